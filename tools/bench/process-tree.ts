// Reads the CPU time, context switches, memory and disk space of process trees from Linux's /proc.
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';

/** Ticks a second of the kernel's CPU accounting, the same on every architecture we run on. */
const ticksPerSecond = 100;
const microsecondsPerTick = 1_000_000 / ticksPerSecond;

const readOr = <Value>(read: () => Value, otherwise: Value): Value => {
  // A process may end between its listing and the reading.
  try {
    return read();
  } catch {
    return otherwise;
  }
};

const allPids = (): readonly number[] =>
  readOr(() => readdirSync('/proc'), [])
    .filter((name) => /^\d+$/.test(name))
    .map(Number);

/** Fields of /proc/PID/stat after the command name: field 3 is the first. */
const statOf = (pid: number): readonly string[] => {
  const stat = readOr(() => readFileSync(`/proc/${pid}/stat`, 'latin1'), '');
  return stat
    .slice(stat.lastIndexOf(')') + 2)
    .trim()
    .split(' ');
};

const parentOf = (pid: number): number => Number(statOf(pid)[1] ?? 0);

/** Ticks of a process, its threads and its children that are gone and were waited for. */
const ticksOf = (pid: number): number =>
  statOf(pid)
    .slice(11, 15)
    .reduce((sum, field) => sum + Number(field), 0);

/** The processes with these ids and all that descend from them. */
export const treeOf = (roots: readonly number[]): readonly number[] => {
  const tree = new Set(roots);
  const rest = new Map(allPids().map((pid) => [pid, parentOf(pid)]));
  for (let grown = true; grown;) {
    grown = false;
    for (const [pid, parent] of rest) {
      if (tree.has(parent) && !tree.has(pid)) {
        tree.add(pid);
        grown = true;
      }
    }
  }
  return [...tree];
};

/** The CPU time that these processes and their descendants have used. */
export const cpuMicrosecondsOf = (roots: readonly number[]): number =>
  treeOf(roots).reduce((sum, pid) => sum + ticksOf(pid) * microsecondsPerTick, 0);

/** The kinds of process in a node. The others have `stockade-` and their kind as an argument. */
export const processKinds = ['api-server', 'node', 'writer', 'reader'] as const;

/** The CPU time of one node, in the order of `processKinds`. */
export const cpuMicrosecondsByKind = (node: number): readonly number[] => {
  const byKind = Map.groupBy(treeOf([node]), (pid) => {
    const command = readOr(() => readFileSync(`/proc/${pid}/cmdline`, 'latin1'), '');
    return processKinds.find((kind) => command.includes(`\0stockade-${kind}`)) ?? 'node';
  });
  return processKinds.map((kind) =>
    (byKind.get(kind) ?? []).reduce((sum, pid) => sum + ticksOf(pid) * microsecondsPerTick, 0),
  );
};

/** Context switches by thread, of these processes and their descendants. */
const switchesByThread = (roots: readonly number[]): ReadonlyMap<string, number> =>
  new Map(
    treeOf(roots).flatMap((pid) =>
      readOr(() => readdirSync(`/proc/${pid}/task`), []).map((thread) => {
        const status = readOr(() => readFileSync(`/proc/${thread}/status`, 'latin1'), '');
        const counts = [...status.matchAll(/ctxt_switches:\s+(\d+)/g)];
        return [thread, counts.reduce((sum, [, count]) => sum + Number(count), 0)] as const;
      }),
    ),
  );

/**
 * Returns a function that counts their context switches from now on. Exited threads are left out.
 */
export const countContextSwitches = (roots: readonly number[]): (() => number) => {
  const before = switchesByThread(roots);
  return () =>
    [...switchesByThread(roots)].reduce(
      (sum, [thread, count]) => sum + Math.max(0, count - (before.get(thread) ?? 0)),
      0,
    );
};

/** Their proportional set size, in which shared pages count once. */
export const memoryMiBOf = (roots: readonly number[]): number =>
  treeOf(roots).reduce((sum, pid) => {
    const summary = readOr(() => readFileSync(`/proc/${pid}/smaps_rollup`, 'latin1'), '');
    return sum + Number(/^Pss:\s+(\d+)/m.exec(summary)?.[1] ?? 0) / 1024;
  }, 0);

const pathsIn = (directory: string, recursive: boolean): readonly string[] =>
  readOr(() => readdirSync(directory, { recursive, encoding: 'utf8' }), []).map((name) =>
    join(directory, name),
  );

/** The space of the files below `directory`, and of deleted files that the processes hold open. */
export const diskBytesOf = (roots: readonly number[], directory: string): number => {
  const statusOf = (path: string) => readOr(() => [statSync(path)], []);
  const named = pathsIn(directory, true).flatMap(statusOf);
  const deleted = treeOf(roots)
    .flatMap((pid) => pathsIn(`/proc/${pid}/fd`, false))
    .flatMap(statusOf)
    .filter(({ nlink }) => nlink === 0);
  const blocksByInode = new Map([...named, ...deleted].map(({ ino, blocks }) => [ino, blocks]));
  return blocksByInode.values().reduce((sum, blocks) => sum + 512 * blocks, 0);
};
