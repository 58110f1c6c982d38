// One reader as a child process, with limits from the shell that starts it.
import { fileURLToPath } from 'node:url';
import { Channel } from '#ipc/channel.ts';
import { type Child, spawnChild } from '#ipc/child.ts';
import { resultFrameBytesMax } from '#limits.ts';
import { type ReaderStart, readerFailed, startReader } from './reader-rpc.ts';

const program = fileURLToPath(new URL('./reader-main.ts', import.meta.url));

/**
 * How long a new reader may take to open the database; idle machines need about 80 ms. It fails
 * everything that waits, and requests have deadlines of their own: this is for one that never will.
 */
const startDeadlineMs = 60_000;

/**
 * No core files; address space in KiB: what a statement cannot allocate beyond (Node reserves
 * several GiB of it without using them, so the bound is generous); the size of a file in blocks of
 * 512 bytes: what a query may spill to disk, 1 GiB for each of its sorts.
 */
const limits = 'ulimit -c 0; ulimit -v 16000000; ulimit -f 2097152';

/** What a pool hears of a reader; each at most once, and nothing after `kill`. */
export interface ReaderProcessEvents {
  readonly onReady: () => void;
  /** It cannot open the database. */
  readonly onFailed: (reason: string) => void;
  /** It ended by itself; `reason`: what SQLite said to it last, or empty. */
  readonly onEnded: (reason: string) => void;
}

/** A reader process; requests go over its IPC channel once it is ready. */
export interface ReaderProcess {
  readonly pid: number;
  readonly channel: Channel;
  kill(): void;
}

/** The process of a reader that was told nothing yet. */
export const spawnReader = (): Child =>
  spawnChild({
    file: program,
    execArguments: ['--max-semi-space-size=4'],
    title: 'stockade-reader',
    takesHandle: false,
    shellLimits: limits,
    inGroup: true,
  });

const runs = ({ process }: Child): boolean =>
  process.exitCode === null && process.signalCode === null;

/** Starts a reader on a data directory; in the process `spawned`, if that is still there. */
export const startReaderProcess = (
  start: ReaderStart,
  events: ReaderProcessEvents,
  spawned?: Child,
): ReaderProcess => {
  const child = spawned !== undefined && runs(spawned) ? spawned : spawnReader();
  let over = false;
  let reason = '';
  const end = (report: () => void): void => {
    if (over) return;
    over = true;
    clearTimeout(timer);
    child.kill();
    report();
  };
  const timer = setTimeout(() => {
    end(() => events.onFailed('it did not start in time'));
  }, startDeadlineMs);
  const channel = new Channel(child.stream, {
    frameBytesMax: resultFrameBytesMax,
    onClose: () => end(() => events.onEnded(reason)),
  });
  channel.hear(readerFailed, (said) => {
    reason = said;
  });
  channel.call(startReader, start, (answer) => {
    if (answer.kind === 'gone') return;
    clearTimeout(timer);
    if (answer.reply.error !== '') end(() => events.onFailed(answer.reply.error));
    else events.onReady();
  });
  return { pid: child.pid, channel, kill: () => end(() => undefined) };
};
