// What becomes of a command whose output ends before it does. A reader that has seen enough
// (`| head -1`) is no failure, and what the command still does is done: it may be half-way through
// a change of the cluster. Whatever else is wrong with the output is told once, and is a failure.
import { exitCodes } from './exit-code.ts';

let readerGone = false;

/** Whether nobody takes what is said any more: then a command that only says things may end. */
export const hasNoReader = (): boolean => readerGone;

/** For this process, from now on. */
export const surviveEndsOfOutput = (): void => {
  let failed = false;
  process.stdout.on('error', (error: NodeJS.ErrnoException) => {
    // Node.js never closes this stream, so each write fails again.
    if (error.code === 'EPIPE') readerGone = true;
    if (readerGone || failed) return;
    failed = true;
    process.stderr.write(`stockade: the output cannot be written: ${error.message}\n`);
  });
  process.stderr.on('error', () => undefined);
  process.on('exit', (code) => {
    if (failed && code === exitCodes.done) process.exitCode = exitCodes.failed;
  });
};
