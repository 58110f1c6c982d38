// What it costs three nodes to load, back up and recover a large database, with a store in a
// directory. Meanwhile a client writes up to ten times a second.
import { execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { report } from '#base/command-line/process-io.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { asInProduction } from '#test/harness/command.ts';
import { removeDirectory } from '#test/harness/files.ts';
import type { ClusterNode } from '#test/harness/node.ts';
import { measureCommand } from './measure-command.ts';
import { cpuMicrosecondsOf, diskBytesOf, memoryMiBOf } from './process-tree.ts';
import { elapsedMs } from './timing.ts';
import { rowBytes, tableOf } from './visits.ts';

export interface RecoveryCost {
  readonly name: string;
  readonly seconds: number;
  /** Of all nodes, and of the command if there is one. */
  readonly cpuSeconds: number;
  /** The longest time between two writes. */
  readonly pauseSeconds: number;
  /** The most that one node had. */
  readonly diskBytes: number;
  readonly memoryMiB: number;
}

export interface RecoveryOptions {
  /** The bundled main program of `stockade`. */
  readonly program: string;
  /** From {@link createDatabase}. */
  readonly database: string;
  /** An unused path, for the store. */
  readonly directory: string;
  /** The budget of each node. */
  readonly memoryMiB: number | undefined;
}

const pollMs = 250;
const writeMs = 100;
const sampleMs = 1000;
const waitMsMax = 4 * 3600 * 1000;
const all = [0, 1, 2];
const createMarks = 'CREATE TABLE mark (id INTEGER PRIMARY KEY)';

export const createDatabase = (path: string, megabytes: number): void => {
  report(`creating a database of ${megabytes} MB`);
  const visits = tableOf('visit', (megabytes * 1e6) / rowBytes.stored);
  execFileSync('sqlite3', [path, `${visits}; ${createMarks}`]);
};

/** Measures operations on three nodes that run as under systemd, and log to standard error. */
class Recovery implements AsyncDisposable {
  readonly cluster: Cluster;
  readonly #program: string;

  private constructor(cluster: Cluster, program: string) {
    this.cluster = cluster;
    this.#program = program;
  }

  static async prepare({ directory, program, memoryMiB }: RecoveryOptions): Promise<Recovery> {
    const store = join(directory, 'store.json');
    const auto = { store, interval: '6h', drillInterval: 'off', rebuild: true };
    const cluster = await Cluster.withoutNodes(
      all.length,
      `backup: ${JSON.stringify({ auto })}\n`,
      {
        runLaunch: { ...asInProduction, program, output: process.stderr.fd },
        settings: memoryMiB === undefined ? [] : [`--node.memoryBytes=${memoryMiB * 2 ** 20}`],
      },
    );
    return new Recovery(cluster, program);
  }

  get nodes(): readonly ClusterNode[] {
    return all.map((at) => this.cluster.node(at));
  }

  /** Restarts all nodes with other settings, and waits until they take writes. */
  async restart(...flags: readonly string[]): Promise<void> {
    for (const node of this.nodes) await node.kill();
    for (const node of this.nodes) node.start(...flags);
    await this.mark();
  }

  /** Repeats a request until one of these nodes gives a matching response. */
  async until(some: readonly number[], path: string, pattern: RegExp, sql?: string) {
    const signal = AbortSignal.timeout(waitMsMax);
    const options = sql === undefined ? {} : { body: JSON.stringify([sql]) };
    for (;;) {
      for (const node of this.nodes) node.requireNoExit();
      for (const at of some) {
        const response = await this.cluster.request(at, path, options).catch(() => undefined);
        const match = response?.status === 200 ? pattern.exec(response.text) : null;
        if (match !== null) return match;
      }
      await delay(pollMs, undefined, { signal });
    }
  }

  /** Returns the index of the write. */
  async write(sql: string): Promise<number> {
    const pattern = /^(?!.*"error").*"raft_index":(\d+)/s;
    const [, index] = await this.until(all, '/db/execute?raft_index', pattern, sql);
    return Number(index);
  }

  /** Writes a row, and waits until these nodes have it. */
  async mark(some: readonly number[] = all): Promise<void> {
    const id = Date.now();
    await this.write(`REPLACE INTO mark VALUES (${id})`);
    const path = `/db/query?level=none&q=SELECT+1+FROM+mark+WHERE+id=${id}`;
    for (const at of some) await this.until([at], path, /\[\[1\]\]/);
  }

  async untilArchived(): Promise<void> {
    const { at } = await this.cluster.waitForLeader();
    await this.until([at], '/metrics', /^stockade_archive_lag_entries\S* 0$/m);
  }

  /** Waits until a node has stored a backup of over a megabyte since its start. */
  async untilBackup(): Promise<void> {
    await this.until(all, '/metrics', /^stockade_backup_last_bytes\S* \d{7}/m);
  }

  async command(...args: readonly string[]): Promise<void> {
    await measureCommand([this.#program, ...args, `--data=${this.cluster.directory}`]);
  }

  async measure(name: string, work: () => Promise<unknown>): Promise<RecoveryCost> {
    report(name);
    const peak = { diskBytes: 0, memoryMiB: 0 };
    using _sampler = setInterval(() => {
      for (const { pid, data } of this.nodes.filter((node) => node.pid !== 0)) {
        peak.diskBytes = Math.max(peak.diskBytes, diskBytesOf([pid], data));
        peak.memoryMiB = Math.max(peak.memoryMiB, memoryMiBOf([pid]));
      }
    }, sampleMs);
    const cpuBefore = cpuMicrosecondsOf([process.pid]);
    const ownBefore = process.cpuUsage();
    const done = new AbortController();
    const [ms, pauseMs] = await Promise.all([
      elapsedMs(work).finally(() => done.abort()),
      this.#longestPauseMs(done.signal),
    ]);
    const { user, system } = process.cpuUsage(ownBefore);
    const cpuSeconds = (cpuMicrosecondsOf([process.pid]) - cpuBefore - user - system) / 1e6;
    return { name, seconds: ms / 1000, cpuSeconds, pauseSeconds: pauseMs / 1000, ...peak };
  }

  async #longestPauseMs(signal: AbortSignal): Promise<number> {
    let longestMs = 0;
    while (!signal.aborted) {
      const write = () => this.write('REPLACE INTO mark VALUES (0)');
      longestMs = Math.max(longestMs, await elapsedMs(write));
      await delay(writeMs);
    }
    return longestMs;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.cluster.remove();
  }
}

/** Each operation needs what the earlier ones have left in the store. */
export const measureRecovery = async (options: RecoveryOptions): Promise<RecoveryCost[]> => {
  const { directory } = options;
  mkdirSync(join(directory, 'store'), { recursive: true });
  writeFileSync(join(directory, 'store', 'stockade-store'), '');
  const store = JSON.stringify({ type: 'directory', path: 'store' });
  writeFileSync(join(directory, 'store.json'), store, { mode: 0o600 });
  const costs = await measureFirstCluster(options);
  await using recovery = await Recovery.prepare(options);
  costs.push(await recovery.measure('Rebuilding', () => recovery.restart()));
  await recovery.cluster.stop('SIGKILL');
  removeDirectory(directory);
  return costs;
};

const measureFirstCluster = async (options: RecoveryOptions): Promise<RecoveryCost[]> => {
  await using recovery = await Recovery.prepare(options);
  for (const node of recovery.nodes) node.start();
  await recovery.write(createMarks);
  const load = await recovery.measure('Loading the file', async () => {
    await recovery.command('restore', options.database, '--force');
    await recovery.mark();
  });
  await recovery.untilBackup();

  await recovery.restart('--backup.auto.interval=1s');
  const backup = await recovery.measure('A scheduled backup', () => recovery.untilBackup());

  await recovery.restart('--backup.auto.drillInterval=1s');
  const drill = await recovery.measure('A drill', () =>
    recovery.until(all, '/status?key=backups.drill.last_success', /"seconds"/),
  );

  await recovery.restart();
  const index = await recovery.write('UPDATE visit SET price = -1 WHERE id <= 1000');
  await recovery.untilArchived();
  const script = `--output=${join(options.directory, 'undo.sql')}`;
  const undo = await recovery.measure('An undo', () =>
    recovery.command('undo', `${index}`, script),
  );

  const replace = await measureReplacement(recovery);
  await recovery.untilArchived();
  return [load, backup, drill, undo, replace];
};

/** A node whose entries have been discarded needs a snapshot, as a new one does. */
const measureReplacement = async (recovery: Recovery): Promise<RecoveryCost> => {
  const { at: leader } = await recovery.cluster.waitForLeader();
  const replaced = leader === 2 ? 1 : 2;
  const others = all.filter((at) => at !== replaced);
  await recovery.cluster.node(replaced).kill();
  const missedIndex = await recovery.write('REPLACE INTO mark VALUES (1)');
  const compactedPath = '/status?key=store.raft.last_snapshot_index';
  for (let compactedIndex = 0; compactedIndex <= missedIndex;) {
    await recovery.mark(others);
    await recovery.untilArchived();
    await recovery.cluster.request(leader, '/snapshot?trailing_logs=1', { method: 'POST' });
    compactedIndex = Number((await recovery.until([leader], compactedPath, /\d+/))[0]);
  }
  return recovery.measure('Replacing a node', async () => {
    recovery.cluster.node(replaced).start();
    await recovery.mark();
  });
};
