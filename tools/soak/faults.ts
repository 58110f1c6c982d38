// The faults of the soak test. Each restores the cluster or throws. The caller checks readiness
// afterwards.

import { spawnSync } from 'node:child_process';
import { rmSync, statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { setTimeout as pause } from 'node:timers/promises';
import { systemErrorCode } from '#base/io/file-system.ts';
import type { FileFaults } from '#test/e2e/support/file-faults.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { pauseSecondsMax } from './availability.ts';
import type { Namespaces } from './network.ts';
import { addNode, runCommand, statusOf, within } from './nodes.ts';
import type { RandomInteger } from './seeded-random.ts';

/** Writing that many zeros would block the clients, which run in this process. */
const fallocateFile = '/usr/bin/fallocate';

const mib = 1024 * 1024;
const voters = [0, 1, 2] as const;

export interface FaultContext {
  readonly cluster: Cluster;
  readonly network: Namespaces;
  readonly randomInteger: RandomInteger;
  /** The small file system that the third node is on. */
  readonly disk: string;
  /** The store's directory, and the file that names it. */
  readonly archive: string;
  readonly storeFile: string;
  readonly filesOf: (index: number) => FileFaults;
  /** No process of the first node may end, because a restart would hide a leak. */
  readonly sparesFirst: boolean;
}

/** A kind of fault. `weight` is its relative frequency. */
export interface Fault {
  readonly name: string;
  readonly weight: number;
  /** Set if no quorum stays healthy, so that writes may stop for any time. */
  readonly breaksQuorum?: true;
  readonly run: (context: FaultContext) => Promise<string>;
}

const randomNode = ({ randomInteger }: FaultContext): number => randomInteger(3);

export const randomVictim = ({ randomInteger, sparesFirst }: FaultContext): number =>
  sparesFirst ? 1 + randomInteger(2) : randomInteger(3);

export const randomDurationMs = (
  { randomInteger }: FaultContext,
  from: number,
  to: number,
): number => (from + randomInteger(to - from + 1)) * 1000;

/** Outlasts the allowed pause, or a cluster that only waits for the end of a fault would pass. */
export const hold = async (context: FaultContext): Promise<string> => {
  const ms = randomDurationMs(context, pauseSecondsMax + 3, pauseSecondsMax + 8);
  await pause(ms);
  return `for ${ms / 1000} s`;
};

/** The index of the leader that the first node knows, or -1. */
export const leaderOf = async ({ cluster }: FaultContext): Promise<number> =>
  Number((await statusOf(cluster, 0)).store.leader.node_id.slice(1)) - 1;

export const nodeName = (index: number): string => `n${index + 1}`;

/** Makes a node the leader two times in three, because a leader's faults are the harder ones. */
export const mostlyMakeLeader = async (context: FaultContext, index: number): Promise<void> => {
  const { cluster, randomInteger } = context;
  if (randomInteger(3) > 0)
    await runCommand(cluster, 'transfer', nodeName(index), '--data', cluster.node(0).directory);
};

const killNode = async (context: FaultContext): Promise<string> => {
  const index = randomVictim(context);
  await context.cluster.node(index).kill();
  await pause(randomDurationMs(context, 0, 6));
  context.cluster.node(index).start();
  return nodeName(index);
};

const killMajority = async ({ cluster, sparesFirst }: FaultContext): Promise<string> => {
  const victims = voters.slice(sparesFirst ? 1 : 0);
  await Promise.all(victims.map((index) => cluster.node(index).kill()));
  for (const index of victims) cluster.node(index).start();
  return victims.map(nodeName).join(', ');
};

/** Cuts the leader or any node off from one or both others. Clients still reach every node. */
const cutLinks = async (context: FaultContext): Promise<string> => {
  const { network, randomInteger } = context;
  const leader = await leaderOf(context);
  const index = randomInteger(2) === 0 && leader >= 0 ? leader : randomNode(context);
  const others = voters.filter((other) => other !== index).slice(randomInteger(2));
  const isOneWay = randomInteger(3) === 0;
  using cuts = new DisposableStack();
  for (const other of others) {
    cuts.use(network.cut(index, other));
    if (!isOneWay) cuts.use(network.cut(other, index));
  }
  const ms = randomDurationMs(context, 2, 20);
  await pause(ms);
  const ends = `${nodeName(index)} ${isOneWay ? '->' : '<->'} ${others.map(nodeName).join(', ')}`;
  return `${ends} for ${ms / 1000} s, with ${nodeName(leader)} as the leader`;
};

const killChildProcess = async (context: FaultContext): Promise<string> => {
  const index = randomVictim(context);
  const { processes } = await statusOf(context.cluster, index);
  const [role, pid] =
    context.randomInteger(2) === 0
      ? ['writer', processes.writer.pid]
      : ['api', processes.api_servers.pids[0] ?? 0];
  if (pid !== 0) process.kill(pid, 'SIGKILL');
  return `${role} of ${nodeName(index)}`;
};

/**
 * A leader that is deposed during the pause kills its writer, to stop the write that was running.
 * So a pause can end a process, and takes its node from `randomVictim`.
 */
const pauseProcess = async (pid: number, ms: number): Promise<void> => {
  if (pid === 0) return;
  process.kill(pid, 'SIGSTOP');
  await pause(ms);
  try {
    process.kill(pid, 'SIGCONT');
  } catch (error) {
    if (systemErrorCode(error) !== 'ESRCH') throw error;
  }
};

const pauseNode = async (context: FaultContext): Promise<string> => {
  const index = randomVictim(context);
  const ms = randomDurationMs(context, 1, 12);
  await pauseProcess(context.cluster.node(index).pid, ms);
  return `${nodeName(index)} for ${ms / 1000} s`;
};

const pauseWriter = async (context: FaultContext): Promise<string> => {
  const index = randomVictim(context);
  const ms = randomDurationMs(context, 1, 8);
  const { processes } = await statusOf(context.cluster, index);
  await pauseProcess(processes.writer.pid, ms);
  return `${nodeName(index)} for ${ms / 1000} s`;
};

const restart = async (context: FaultContext): Promise<string> => {
  const index = randomVictim(context);
  const code = await context.cluster.node(index).stop('SIGTERM');
  if (code !== 0)
    throw new Error(`${nodeName(index)} exited with ${code} when it was asked to stop`);
  context.cluster.node(index).start();
  return nodeName(index);
};

/** Leaves a random amount of free space, between none and the level at which writes are refused. */
const fillDisk = async (context: FaultContext): Promise<string> => {
  const { disk } = context;
  await mostlyMakeLeader(context, 2);
  const leader = await leaderOf(context);
  const ballast = join(disk, 'ballast');
  const freeBytes = [0, 5 * mib, 30 * mib][context.randomInteger(3)] ?? 0;
  const { bavail, bsize } = statfsSync(disk);
  // Concurrent writes may fill the disk first, which serves the same purpose.
  const bytes = Math.max(1, bavail * bsize - freeBytes);
  spawnSync(fallocateFile, ['-l', String(bytes), ballast]);
  const duration = await hold(context);
  rmSync(ballast, { force: true });
  return `n3 has ${freeBytes / mib} MiB left ${duration} (${nodeName(leader)} led)`;
};

const transfer = async (context: FaultContext): Promise<string> => {
  const from = context.cluster.node(randomNode(context)).directory;
  const to = nodeName(randomNode(context));
  await runCommand(context.cluster, 'transfer', to, '--data', from);
  return `to ${to}`;
};

const renew = async ({ cluster }: FaultContext): Promise<string> => {
  await runCommand(cluster, 'renew', '--data', cluster.node(0).directory);
  return 'all certificates of all nodes';
};

const rotate = async ({ cluster }: FaultContext): Promise<string> => {
  await runCommand(cluster, 'rotate-ca', '--kind', 'peer', '--data', cluster.node(0).directory);
  return 'the peer CA';
};

/** Checks that a backup taken under load is valid and has only complete transactions. */
const backup = async (context: FaultContext): Promise<string> => {
  const index = randomNode(context);
  const { cluster } = context;
  const { status, text, bytes } = await cluster.request(index, '/db/backup', within(60_000));
  if (status !== 200) throw new Error(`backup: ${status} ${text.slice(0, 200)}`);
  const file = join(cluster.directory, 'backup.sqlite');
  writeFileSync(file, bytes, { mode: 0o600 });
  const database = new DatabaseSync(file, { readOnly: true });
  try {
    const integrity = database.prepare('PRAGMA integrity_check').all();
    if (JSON.stringify(integrity) !== '[{"integrity_check":"ok"}]')
      throw new Error('backup: damaged');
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
  return `of ${nodeName(index)}, ${(bytes.length / mib).toFixed(1)} MiB`;
};

const snapshot = async (context: FaultContext): Promise<string> => {
  const index = randomNode(context);
  const { status, text } = await context.cluster.request(index, '/snapshot', {
    ...within(),
    method: 'POST',
  });
  if (status !== 200) throw new Error(`snapshot: ${status} ${text.slice(0, 200)}`);
  return nodeName(index);
};

/** The second or third node loses its disk and comes back under its old name and address. */
const replace = async (context: FaultContext): Promise<string> => {
  const { cluster } = context;
  const index = 1 + context.randomInteger(2);
  const { directory } = cluster.node(index);
  await cluster.node(index).kill();
  await runCommand(cluster, 'remove', nodeName(index), '--data', cluster.node(0).directory);
  rmSync(directory, { recursive: true, force: true });
  await addNode(cluster, index);
  return nodeName(index);
};

/** Adds, promotes and removes a read replica. */
const grow = async (context: FaultContext): Promise<string> => {
  const { cluster } = context;
  const { directory } = cluster.node(3);
  const remove = () => runCommand(cluster, 'remove', 'n4', '--data', cluster.node(0).directory);
  try {
    await addNode(cluster, 3, ['--read-replica']);
    await runCommand(cluster, 'promote', 'n4', '--data', cluster.node(0).directory);
    await pause(randomDurationMs(context, 2, 8));
    await remove();
  } catch (error) {
    // This fails too if n4 never became a member.
    await remove().catch(() => undefined);
    throw error;
  } finally {
    await cluster.node(3).kill();
    // The children of the killed node may still be writing.
    rmSync(directory, { recursive: true, force: true, maxRetries: 10 });
  }
  return 'n4 joined, was promoted and was removed';
};

export const faults: readonly Fault[] = [
  { name: 'kill a node', weight: 4, run: killNode },
  { name: 'kill a majority', weight: 2, run: killMajority, breaksQuorum: true },
  { name: 'cut links', weight: 8, run: cutLinks },
  { name: 'kill a writer or API server', weight: 3, run: killChildProcess },
  { name: 'pause a node', weight: 4, run: pauseNode },
  { name: 'pause a writer', weight: 2, run: pauseWriter },
  { name: 'restart a node', weight: 3, run: restart },
  { name: 'full disk', weight: 3, run: fillDisk },
  { name: 'transfer', weight: 2, run: transfer },
  { name: 'renew certificates', weight: 1, run: renew },
  { name: 'replace the peer CA', weight: 1, run: rotate },
  { name: 'backup', weight: 3, run: backup },
  { name: 'compact the log', weight: 2, run: snapshot },
  { name: 'replace a node', weight: 2, run: replace },
  { name: 'grow and shrink', weight: 2, run: grow },
];

/** Yields faults in random order, in rounds that have each as often as its weight says. */
export function* dealFaults(
  kinds: readonly Fault[],
  randomInteger: RandomInteger,
): Generator<Fault> {
  if (kinds.length === 0) throw new Error('no fault has such a name');
  while (true) {
    const round = kinds.flatMap((fault) => Array.from({ length: fault.weight }, () => fault));
    while (round.length > 0) yield* round.splice(randomInteger(round.length), 1);
  }
}
