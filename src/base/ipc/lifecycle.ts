// Process termination: reliable exit, exit with the parent, and disabling core dumps.

import { spawn, spawnSync } from 'node:child_process';
import { isConfined } from '#base/confinement/plan.ts';
import { disableParentCoreDumps } from '#base/io/platform.ts';
import { systemCall } from '#base/io/system-call.ts';

const terminate = (code: number): void => {
  if (!isConfined()) process.execve?.('/bin/sh', ['sh', '-c', `exit ${code}`], {});
  else {
    try {
      systemCall('exit_group', code);
    } finally {
      process.kill(process.pid, 'SIGKILL');
    }
  }
};

/**
 * Like `process.exit`, which can deadlock with V8's compiler threads (nodejs/node#54918) while
 * holding ports and locks. After the 'exit' listeners, this execs a shell that exits with `code`,
 * so the kernel terminates all threads. A confined process has no shell, and makes the system call.
 */
export const exitNow: (code: number) => never = (code) => {
  process.once('exit', () => terminate(code));
  process.exit(code);
};

/**
 * Kills a child shortly after this process exits. A child that is stuck in SQLite would not see
 * its pipe close, and would hold the data directory lock forever. A shell waits for the end of its
 * input, because it needs a hundredth of the memory of a thread.
 */
export const killIfOrphaned = (child: {
  readonly pid: number;
  readonly exited: Promise<unknown>;
}): void => {
  if (child.pid === 0) return;
  const script = `read _; sleep 0.25; kill -KILL ${child.pid}`;
  const watcher = spawn('/bin/sh', ['-c', script, 'stockade-parent-watcher'], {
    stdio: ['pipe', 'ignore', 'ignore'],
    env: {},
    detached: true,
  });
  // Without a watcher, the child still exits unless it is stuck.
  watcher.on('error', () => undefined);
  if (watcher.pid !== undefined) void child.exited.then(() => watcher.kill('SIGKILL'));
};

/**
 * Disables core dumps, which would contain keys and passwords, for this process and its future
 * children. Returns false if that is not possible.
 */
export const disableCoreDumps = (): boolean =>
  spawnSync('/bin/sh', ['-c', disableParentCoreDumps], { stdio: 'ignore', env: {} }).status === 0;
