// Ends this process for certain. `process.exit` waits for V8's threads, and one that compiles may
// just then wait for the main thread to collect garbage: neither goes on, ever (nodejs/node#54918).
// A node or writer would keep its ports and its lock, and nobody would start another. So the
// process becomes a shell that exits with the code: the kernel ends all threads for that.

import { spawnSync } from 'node:child_process';
import { startThread } from '#io/start-thread.ts';

/** As `process.exit`; listeners of 'exit' run first. */
export const exitNow: (code: number) => never = (code) => {
  process.once('exit', () => process.execve?.('/bin/sh', ['sh', '-c', `exit ${code}`], {}));
  process.exit(code);
};

// Ends this process when the node that started it is gone, even while SQLite keeps the main thread
// busy for ever: an orphan that is stuck holds the lock of the data directory, and the node could
// not be started again. (The closed pipe ends everybody else; it is read by the main thread.)

/** Starts the guard; it does not keep the process alive. */
export const exitWithParent = (): void => {
  startThread(new URL('./orphan-guard-thread.ts', import.meta.url), {
    workerData: process.ppid,
    name: 'orphan-guard',
  }).unref();
};

// A process that crashes must not leave its memory on a disk: keys and passwords are in it. Node
// cannot set its own limits, so another program does; what is started later inherits them.

/** Of util-linux; by its full path, so that no directory of a search path is asked. */
const prlimit = '/usr/bin/prlimit';
const timeoutMs = 5000;

/** For this process and all that it starts from now on; false: this machine has no way to. */
export const forbidCoreFiles = (): boolean => {
  const words = [`--pid=${process.pid}`, '--core=0:0'];
  return spawnSync(prlimit, words, { stdio: 'ignore', timeout: timeoutMs }).status === 0;
};
