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

// What a command tells while it works: on standard error, so that standard output stays data.

/** One line. */
export const say = (what: string): void => {
  process.stderr.write(`stockade: ${what}\n`);
};

// Ctrl-C or SIGTERM to a command that stays.

/** Whether the command was asked to stop. */
export interface StopRequest {
  readonly asked: Promise<void>;
  isAsked(): boolean;
}

/** Listens for both signals from now on. */
export const stopRequest = (): StopRequest => {
  let asked = false;
  const promise = new Promise<void>((done) => {
    const stop = (): void => {
      asked = true;
      done();
    };
    process.on('SIGINT', stop);
    process.on('SIGTERM', stop);
  });
  return { asked: promise, isAsked: () => asked };
};
