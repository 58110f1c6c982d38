// What it costs three nodes to load, back up and recover a large database, with a store in a
// directory. Meanwhile a client writes up to ten times a second.
import assert from 'node:assert/strict';
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { report } from '#base/command-line/process-io.ts';
import { runtimeEnvironment, runtimeOptions, smallYoungGeneration } from '#base/ipc/child.ts';
import { Cluster, removeDirectory } from '#test/e2e/support/cluster.ts';
import { runtimeOf } from '#test/e2e/support/old-release.ts';
import { killAndWait } from '#test/e2e/support/run-node.ts';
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

/** Three nodes that run as under systemd. Their logs go to standard error. */
class Nodes implements AsyncDisposable {
  readonly cluster: Cluster;
  readonly #options: RecoveryOptions;
  readonly #running = new Map<number, ChildProcess>();

  private constructor(cluster: Cluster, options: RecoveryOptions) {
    this.cluster = cluster;
    this.#options = options;
  }

  static async prepare(options: RecoveryOptions): Promise<Nodes> {
    const store = join(options.directory, 'store.json');
    const auto = { store, interval: '6h', drillInterval: 'off', rebuild: true };
    const cluster = await Cluster.withoutNodes(all.length, `backup: ${JSON.stringify({ auto })}\n`);
    return new Nodes(cluster, options);
  }

  start(some: readonly number[], ...flags: readonly string[]): void {
    const { program, memoryMiB } = this.#options;
    const budget = memoryMiB === undefined ? [] : [`--node.memoryBytes=${memoryMiB * 2 ** 20}`];
    const env = { PATH: '/usr/bin:/bin', ...runtimeEnvironment };
    for (const at of some) {
      const run = ['run', '--config', this.cluster.file.nodes[at]?.config ?? '', ...budget];
      const args = [...runtimeOptions, smallYoungGeneration, program, ...run, ...flags];
      this.#running.set(at, spawn(runtimeOf(program), args, { stdio: ['ignore', 2, 2], env }));
    }
  }

  async kill(some: readonly number[]): Promise<void> {
    for (const at of some) {
      const child = this.#running.get(at);
      this.#running.delete(at);
      if (child !== undefined) await killAndWait(child, 'SIGKILL');
    }
  }

  /** Restarts all nodes with other settings, and waits until they take writes. */
  async restart(...flags: readonly string[]): Promise<void> {
    await this.kill(all);
    this.start(all, ...flags);
    await this.mark();
  }

  /** Repeats a request until one of these nodes gives a matching response. */
  async until(some: readonly number[], path: string, pattern: RegExp, sql?: string) {
    const signal = AbortSignal.timeout(waitMsMax);
    const options = sql === undefined ? {} : { body: JSON.stringify([sql]) };
    while (this.#running.values().every(({ exitCode }) => exitCode === null)) {
      for (const at of some) {
        const response = await this.cluster.request(at, path, options).catch(() => undefined);
        const match = response?.status === 200 ? pattern.exec(response.text) : null;
        if (match !== null) return match;
      }
      await delay(pollMs, undefined, { signal });
    }
    return assert.fail('a node has exited');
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
    await measureCommand([this.#options.program, ...args, `--data=${this.cluster.directory}`]);
  }

  async measure(name: string, work: () => Promise<unknown>): Promise<RecoveryCost> {
    report(name);
    const peak = { diskBytes: 0, memoryMiB: 0 };
    using _sampler = setInterval(() => {
      for (const [at, { pid = 0 }] of this.#running) {
        const data = this.cluster.file.nodes[at]?.data ?? '';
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

  async [Symbol.asyncDispose](): Promise<void> {
    await this.kill(all);
    await this.cluster.remove();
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
  await using nodes = await Nodes.prepare(options);
  const rebuild = async (): Promise<void> => {
    nodes.start(all);
    await nodes.mark();
  };
  costs.push(await nodes.measure('Rebuilding', rebuild));
  await nodes.kill(all);
  removeDirectory(directory);
  return costs;
};

const measureFirstCluster = async (options: RecoveryOptions): Promise<RecoveryCost[]> => {
  await using nodes = await Nodes.prepare(options);
  nodes.start(all);
  await nodes.write(createMarks);
  const load = await nodes.measure('Loading the file', async () => {
    await nodes.command('restore', options.database, '--force');
    await nodes.mark();
  });
  await nodes.untilBackup();

  await nodes.restart('--backup.auto.interval=1s');
  const backup = await nodes.measure('A scheduled backup', () => nodes.untilBackup());

  await nodes.restart('--backup.auto.drillInterval=1s');
  const drill = await nodes.measure('A drill', () =>
    nodes.until(all, '/status?key=backups.drill.last_success', /"seconds"/),
  );

  await nodes.restart();
  const index = await nodes.write('UPDATE visit SET price = -1 WHERE id <= 1000');
  await nodes.untilArchived();
  const script = `--output=${join(options.directory, 'undo.sql')}`;
  const undo = await nodes.measure('An undo', () => nodes.command('undo', `${index}`, script));

  const replace = await measureReplacement(nodes);
  await nodes.untilArchived();
  return [load, backup, drill, undo, replace];
};

/** A node whose entries have been discarded needs a snapshot, as a new one does. */
const measureReplacement = async (nodes: Nodes): Promise<RecoveryCost> => {
  const { at: leader } = await nodes.cluster.waitForLeader();
  const replaced = leader === 2 ? 1 : 2;
  const others = all.filter((at) => at !== replaced);
  await nodes.kill([replaced]);
  const missedIndex = await nodes.write('REPLACE INTO mark VALUES (1)');
  const compactedPath = '/status?key=store.raft.last_snapshot_index';
  for (let compactedIndex = 0; compactedIndex <= missedIndex; ) {
    await nodes.mark(others);
    await nodes.untilArchived();
    await nodes.cluster.request(leader, '/snapshot?trailing_logs=1', { method: 'POST' });
    compactedIndex = Number((await nodes.until([leader], compactedPath, /\d+/))[0]);
  }
  return nodes.measure('Replacing a node', async () => {
    nodes.start([replaced]);
    await nodes.mark();
  });
};
