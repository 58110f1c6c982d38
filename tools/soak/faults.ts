// The faults of the soak test. Each restores the cluster or throws. The caller checks readiness
// afterwards.
import { spawn, spawnSync } from 'node:child_process';
import { copyFileSync, rmSync, statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { type Nodes, newDirectory, pause } from './nodes.ts';
import type { Below } from './seeded-random.ts';

/** Writing that many zeros would block the clients, which run in this process. */
const fallocateFile = '/usr/bin/fallocate';

const mib = 1024 * 1024;
const three = [0, 1, 2] as const;

export interface Stage {
  readonly nodes: Nodes;
  readonly below: Below;
  /** The small file system that the third node is on; undefined when none could be mounted. */
  readonly disk: string | undefined;
  /** The parent of new node directories. */
  readonly directory: string;
  readonly straceFile: string | undefined;
}

/** A kind of fault. `weight` is its relative frequency. */
export interface Fault {
  readonly name: string;
  readonly weight: number;
  readonly run: (stage: Stage) => Promise<string>;
}

const anyNode = ({ below }: Stage): number => below(3);

const seconds = ({ below }: Stage, from: number, to: number): number =>
  (from + below(to - from + 1)) * 1000;

const named = (at: number): string => `n${at + 1}`;

const killNode = async (stage: Stage): Promise<string> => {
  const at = anyNode(stage);
  await stage.nodes.end(at, 'SIGKILL');
  await pause(seconds(stage, 0, 6));
  stage.nodes.start(at);
  return named(at);
};

const killAll = async ({ nodes }: Stage): Promise<string> => {
  await Promise.all(three.map((at) => nodes.end(at, 'SIGKILL')));
  for (const at of three) nodes.start(at);
  return 'all three';
};

const killPart = async (stage: Stage): Promise<string> => {
  const at = anyNode(stage);
  const { processes } = await stage.nodes.status(at);
  const [part, pid] =
    stage.below(2) === 0
      ? ['writer', processes.writer.pid]
      : ['api', processes.api_servers.pids[0] ?? 0];
  if (pid !== 0) process.kill(pid, 'SIGKILL');
  return `${part} of ${named(at)}`;
};

const pauseProcess = async (pid: number, ms: number): Promise<void> => {
  if (pid === 0) return;
  process.kill(pid, 'SIGSTOP');
  await pause(ms);
  process.kill(pid, 'SIGCONT');
};

const pauseNode = async (stage: Stage): Promise<string> => {
  const at = anyNode(stage);
  const ms = seconds(stage, 1, 12);
  await pauseProcess(stage.nodes.pidOf(at), ms);
  return `${named(at)} for ${ms / 1000} s`;
};

const pauseWriter = async (stage: Stage): Promise<string> => {
  const at = anyNode(stage);
  const ms = seconds(stage, 1, 8);
  const { processes } = await stage.nodes.status(at);
  await pauseProcess(processes.writer.pid, ms);
  return `${named(at)} for ${ms / 1000} s`;
};

const restart = async (stage: Stage): Promise<string> => {
  const at = anyNode(stage);
  const code = await stage.nodes.end(at, 'SIGTERM');
  if (code !== 0) throw new Error(`${named(at)} ended with ${code} when it was asked to stop`);
  stage.nodes.start(at);
  return named(at);
};

/** Leaves a random amount of free space, between none and the level at which writes are refused. */
const fillDisk = async (stage: Stage): Promise<string> => {
  const { disk } = stage;
  if (disk === undefined) return 'no small disk could be mounted';
  const ballast = join(disk, 'ballast');
  const leave = [0, 5 * mib, 30 * mib][stage.below(3)] ?? 0;
  const { bavail, bsize } = statfsSync(disk);
  // Concurrent writes may fill the disk first, which serves the same purpose.
  const bytes = Math.max(1, bavail * bsize - leave);
  spawnSync(fallocateFile, ['-l', String(bytes), ballast]);
  const ms = seconds(stage, 5, 15);
  await pause(ms);
  rmSync(ballast, { force: true });
  return `n3 has ${leave / mib} MiB left for ${ms / 1000} s`;
};

/** Delays every fsync of a node with strace. */
const slowDisk = async (stage: Stage): Promise<string> => {
  const { straceFile } = stage;
  if (straceFile === undefined) return 'no strace here';
  const at = anyNode(stage);
  const delayMs = 50 + stage.below(400);
  const syncs = 'fsync,fdatasync';
  const inject = `inject=${syncs}:delay_exit=${delayMs * 1000}`;
  const args = ['-f', '-qq', '-o', '/dev/null', '-e', `trace=${syncs}`, '-e', inject];
  const child = spawn(straceFile, [...args, '-p', String(stage.nodes.pidOf(at))], {
    stdio: 'ignore',
  });
  const gone = new Promise((resolve) => child.once('exit', resolve));
  const ms = seconds(stage, 5, 15);
  await pause(ms);
  child.kill('SIGINT');
  await gone;
  return `each sync of ${named(at)} takes ${delayMs} ms more for ${ms / 1000} s`;
};

const transfer = async (stage: Stage): Promise<string> => {
  const from = stage.nodes.directoryOf(anyNode(stage));
  const to = named(anyNode(stage));
  await stage.nodes.stockade('transfer', to, '--data', from);
  return `to ${to}`;
};

const renew = async ({ nodes }: Stage): Promise<string> => {
  for (const at of three) {
    await nodes.certs('renew', join(nodes.directoryOf(at), 'certs'));
    process.kill(nodes.pidOf(at), 'SIGHUP');
  }
  return 'all certificates of all nodes';
};

/** Rotates the peer CA in three stages, one node at a time. */
const rotate = async ({ nodes }: Stage): Promise<string> => {
  const certsOf = (at: number): string => join(nodes.directoryOf(at), 'certs');
  const directories = three.flatMap((at) => ['--directory', certsOf(at)]);
  const hangUp = (at: number): void => void process.kill(nodes.pidOf(at), 'SIGHUP');
  const trust = async (): Promise<void> => {
    for (const at of three) {
      const file = join(nodes.directoryOf(0), 'authority', 'peer-ca.crt');
      copyFileSync(file, join(certsOf(at), 'peer-ca.crt'));
      hangUp(at);
    }
    await pause(2000);
  };
  await nodes.certs('rotate', '--kind', 'peer', ...directories);
  await trust();
  await nodes.certs('rotate', '--kind', 'peer', ...directories);
  for (const at of three) {
    await nodes.certs('renew', join(certsOf(at), 'peer.crt'));
    hangUp(at);
  }
  await pause(2000);
  await nodes.certs('rotate', '--kind', 'peer', ...directories);
  await trust();
  return 'the peer CA';
};

/** Checks that a backup taken under load is valid and has only complete transactions. */
const backup = async (stage: Stage): Promise<string> => {
  const at = anyNode(stage);
  const { status, body } = await stage.nodes.request(at, '/db/backup', { timeoutMs: 60_000 });
  if (status !== 200) throw new Error(`backup: ${status} ${body.toString().slice(0, 200)}`);
  const file = join(stage.directory, 'backup.sqlite');
  writeFileSync(file, body, { mode: 0o600 });
  const database = new DatabaseSync(file, { readOnly: true });
  try {
    const intact = database.prepare('PRAGMA integrity_check').all();
    if (JSON.stringify(intact) !== '[{"integrity_check":"ok"}]') throw new Error('backup: damaged');
    const torn = database
      .prepare(
        'SELECT count(*) AS n FROM counters AS c WHERE c.n <> (SELECT count(*) FROM rows AS r WHERE r.client = c.client)',
      )
      .get() as { readonly n: number };
    if (torn.n !== 0) throw new Error(`backup: ${torn.n} clients have half a transaction in it`);
  } finally {
    database.close();
    rmSync(file);
  }
  return `of ${named(at)}, ${(body.length / mib).toFixed(1)} MiB`;
};

const snapshot = async (stage: Stage): Promise<string> => {
  const at = anyNode(stage);
  const { status, body } = await stage.nodes.request(at, '/snapshot', { method: 'POST' });
  if (status !== 200) throw new Error(`snapshot: ${status} ${body.toString().slice(0, 200)}`);
  return named(at);
};

/** The second or third node loses its disk and comes back under its old name and address. */
const replace = async (stage: Stage): Promise<string> => {
  const { nodes } = stage;
  const at = 1 + stage.below(2);
  const old = nodes.directoryOf(at);
  await nodes.end(at, 'SIGKILL');
  await nodes.stockade('remove', named(at), '--data', nodes.directoryOf(0));
  const parent = at === 2 && stage.disk !== undefined ? stage.disk : stage.directory;
  rmSync(old, { recursive: true, force: true });
  await nodes.admit(at, named(at), newDirectory(parent, named(at)));
  return named(at);
};

/** Adds, promotes and removes a read replica. */
const grow = async (stage: Stage): Promise<string> => {
  const { nodes } = stage;
  const directory = newDirectory(stage.directory, 'n4');
  await nodes.admit(3, 'n4', directory, ['--read-replica']);
  await nodes.stockade('promote', 'n4', '--data', nodes.directoryOf(0));
  await pause(seconds(stage, 2, 8));
  await nodes.stockade('remove', 'n4', '--data', nodes.directoryOf(0));
  // Otherwise a CA rotation would wait for it forever.
  await nodes.certs('revoke', 'node:n4');
  await nodes.end(3, 'SIGKILL');
  nodes.forget(3);
  rmSync(directory, { recursive: true, force: true });
  return 'n4 comes, votes and goes';
};

export const faults: readonly Fault[] = [
  { name: 'kill a node', weight: 4, run: killNode },
  { name: 'kill all nodes', weight: 1, run: killAll },
  { name: 'kill a writer or API server', weight: 3, run: killPart },
  { name: 'pause a node', weight: 4, run: pauseNode },
  { name: 'pause a writer', weight: 2, run: pauseWriter },
  { name: 'restart a node', weight: 3, run: restart },
  { name: 'full disk', weight: 3, run: fillDisk },
  { name: 'slow disk', weight: 3, run: slowDisk },
  { name: 'transfer', weight: 2, run: transfer },
  { name: 'renew certificates', weight: 2, run: renew },
  { name: 'replace the peer CA', weight: 1, run: rotate },
  { name: 'backup', weight: 3, run: backup },
  { name: 'trim the log', weight: 2, run: snapshot },
  { name: 'replace a node', weight: 2, run: replace },
  { name: 'grow and shrink', weight: 2, run: grow },
];

/**
 * Picks a fault by weight among those whose name contains `part`.
 *
 * @throws Error if none matches
 */
export const drawFault = (below: Below, part: string): Fault => {
  const bag = faults
    .filter(({ name }) => name.includes(part))
    .flatMap((fault) => Array.from({ length: fault.weight }, () => fault));
  const drawn = bag[below(bag.length)];
  if (drawn === undefined) throw new Error(`no fault has "${part}" in its name`);
  return drawn;
};
