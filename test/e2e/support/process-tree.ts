// The processes of a node, as /proc or ps shows them.
import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';

interface ListedProcess {
  readonly pid: number;
  readonly parent: number;
}

/** All processes with their parents. Not every kernel provides a list of children. */
const listProcesses = (): readonly ListedProcess[] =>
  existsSync('/proc/self') ? listFromProc() : listFromPs();

const listFromPs = (): readonly ListedProcess[] => {
  const { stdout } = spawnSync('ps', ['-A', '-o', 'pid=', '-o', 'ppid='], { encoding: 'utf8' });
  // The output is null if there is no ps. On macOS, process 0 is its own parent.
  return [...String(stdout).matchAll(/^ *([1-9]\d*) +(\d+)/gm)].map(([, pid, parent]) => ({
    pid: Number(pid),
    parent: Number(parent),
  }));
};

const listFromProc = (): readonly ListedProcess[] =>
  readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .flatMap((name) => {
      try {
        const stat = readFileSync(`/proc/${name}/stat`, 'latin1');
        const [, parent = ''] = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
        return [{ pid: Number(name), parent: Number(parent) }];
      } catch {
        return [];
      }
    });

/** A process and its descendants. */
export const processTreeOf = (root: number): readonly number[] => {
  const processes = listProcesses();
  const tree = [root];
  for (let at = 0; at < tree.length; at++) {
    tree.push(...processes.filter(({ parent }) => parent === tree[at]).map(({ pid }) => pid));
  }
  return tree;
};

/** Whether a process has this title. */
export const hasTitle = (pid: number, title: string): boolean => {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0').includes(title);
  } catch {
    return false;
  }
};

/** The node's child process with this title. */
export const childOf = (pid: number, title: string): number | undefined =>
  listProcesses().find((child) => child.parent === pid && hasTitle(child.pid, title))?.pid;

/** A child process may exit and be replaced in the meantime. */
export const sendSignal = (pid: number, signal: NodeJS.Signals): void => {
  try {
    process.kill(pid, signal);
  } catch {}
};
