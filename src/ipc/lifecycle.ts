// Process termination: reliable exit, exit with the parent, and disabling core dumps.

import { spawnSync } from 'node:child_process';
import { startThread } from '#io/start-thread.ts';

/**
 * Like `process.exit`, which can deadlock with V8's compiler threads (nodejs/node#54918) while
 * holding ports and locks. After the 'exit' listeners, this execs a shell that exits with `code`,
 * so the kernel terminates all threads.
 */
export const exitNow: (code: number) => never = (code) => {
  process.once('exit', () => process.execve?.('/bin/sh', ['sh', '-c', `exit ${code}`], {}));
  process.exit(code);
};

/**
 * Kills this process when its parent exits. A separate thread checks, because a main thread stuck
 * in SQLite would not see the pipe close and would hold the data directory lock forever.
 */
export const exitWithParent = (): void => {
  startThread(new URL('./orphan-guard-thread.ts', import.meta.url), {
    workerData: process.ppid,
    name: 'orphan-guard',
  }).unref();
};

/** From util-linux; Node cannot set resource limits. The absolute path avoids a PATH search. */
const prlimit = '/usr/bin/prlimit';
const timeoutMs = 5000;

/**
 * Disables core dumps, which would contain keys and passwords, for this process and its future
 * children. Returns false if that is not possible.
 */
export const forbidCoreFiles = (): boolean => {
  const words = [`--pid=${process.pid}`, '--core=0:0'];
  return spawnSync(prlimit, words, { stdio: 'ignore', timeout: timeoutMs }).status === 0;
};
