// Standard streams and signals of a running command.

import { readBounded } from '#base/io/file-streams.ts';
import { exitCodes } from './exit-code.ts';

let isPipeClosed = false;

/** Whether the reader has closed standard output. A command that only prints may then exit. */
export const isOutputClosed = (): boolean => isPipeClosed;

/**
 * Keeps output errors from aborting a command, which may be in the middle of a cluster change. A
 * closed pipe (`| head -1`) is ignored. Any other error is reported once and fails the exit code.
 */
export const handleOutputErrors = (): void => {
  let failed = false;
  process.stdout.on('error', (error: NodeJS.ErrnoException) => {
    // Node.js never closes this stream, so each write fails again.
    if (error.code === 'EPIPE') isPipeClosed = true;
    if (isPipeClosed || failed) return;
    failed = true;
    process.stderr.write(`stockade: the output cannot be written: ${error.message}\n`);
  });
  process.stderr.on('error', () => undefined);
  process.on('exit', (code) => {
    if (failed && code === exitCodes.done) process.exitCode = exitCodes.failed;
  });
};

/** Prints a line on standard output. */
export const print = (line: string): void => void process.stdout.write(`${line}\n`);

/** Prints a line on standard error; standard output is reserved for data. */
export const inform = (line: string): void => void process.stderr.write(`${line}\n`);

/** Like `inform`, with the program's name. */
export const report = (message: string): void => inform(`stockade: ${message}`);

/** Reads standard input to its end, or until it exceeds `bytesMax`. */
export const readStandardInput = (bytesMax: number): Promise<Buffer> =>
  readBounded(process.stdin, bytesMax);

/** Tracks whether SIGINT or SIGTERM has been received. */
export interface StopRequest {
  readonly requested: Promise<void>;
  isRequested(): boolean;
}

/** Installs the signal handlers. */
export const listenForStop = (): StopRequest => {
  let requested = false;
  const promise = new Promise<void>((done) => {
    const stop = (): void => {
      requested = true;
      done();
    };
    process.on('SIGINT', stop);
    process.on('SIGTERM', stop);
  });
  return { requested: promise, isRequested: () => requested };
};
