// Starts a reader process under resource limits.

import { fileURLToPath } from 'node:url';
import { Channel } from '#ipc/channel.ts';
import { type Child, spawnChild } from '#ipc/child.ts';
import { readerTempBytesMax, resultFrameBytesMax } from '#limits.ts';
import { type ReaderStart, readerFailed, startReader } from './reader-rpc.ts';

const program = fileURLToPath(new URL('./reader-main.ts', import.meta.url));

/**
 * Startup normally takes 80 ms. The limit is generous because exceeding it fails all waiting
 * requests, which have deadlines of their own.
 */
const startDeadlineMs = 60_000;

/**
 * No core dumps. Address space in KiB, generous because Node reserves several unused GiB. File size
 * in 512-byte blocks.
 */
const ulimitCommands = (tempBytesMax: number): string =>
  `ulimit -c 0; ulimit -v 16000000; ulimit -f ${Math.ceil(tempBytesMax / 512)}`;

/** Each event fires at most once, and none after `kill`. */
export interface ReaderProcessEvents {
  readonly onReady: () => void;
  /** The reader failed to open the database. */
  readonly onFailed: (reason: string) => void;
  /** The process exited unexpectedly. `reason` is its last SQLite error, or empty. */
  readonly onExit: (reason: string) => void;
}

/** A reader process; requests go over its IPC channel once it is ready. */
export interface ReaderProcess {
  readonly pid: number;
  readonly channel: Channel;
  kill(): void;
}

/** The process is idle until it receives `startReader`. */
const spawnReader = (tempBytesMax: number): Child =>
  spawnChild({
    file: program,
    execArguments: ['--max-semi-space-size=4'],
    title: 'stockade-reader',
    takesHandle: false,
    shellLimits: ulimitCommands(tempBytesMax),
    inGroup: true,
  });

/** Starts a reader and has it open the database. */
export const startReaderProcess = (
  {
    tempBytesMax = readerTempBytesMax,
    ...start
  }: ReaderStart & { readonly tempBytesMax?: number | undefined },
  events: ReaderProcessEvents,
): ReaderProcess => {
  const child = spawnReader(tempBytesMax);
  let hasExited = false;
  let reason = '';
  const terminate = (report: () => void): void => {
    if (hasExited) return;
    hasExited = true;
    clearTimeout(timer);
    child.kill();
    report();
  };
  const timer = setTimeout(() => {
    terminate(() => events.onFailed('it did not start in time'));
  }, startDeadlineMs);
  const channel = new Channel(child.stream, {
    frameBytesMax: resultFrameBytesMax,
    onClose: () => terminate(() => events.onExit(reason)),
  });
  channel.on(readerFailed, (failure) => {
    reason = failure;
  });
  channel.call(startReader, start, (response) => {
    if (response.kind === 'gone') return;
    clearTimeout(timer);
    if (response.reply.error !== '') terminate(() => events.onFailed(response.reply.error));
    else events.onReady();
  });
  return { pid: child.pid, channel, kill: () => terminate(() => undefined) };
};
