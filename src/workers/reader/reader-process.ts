// Starts a reader process under resource limits.

import { fileURLToPath } from 'node:url';
import { rightsOf } from '#confinement/rights.ts';
import { type CodedError, messageOf } from '#errors.ts';
import { systemFiles } from '#io/file-system.ts';
import type { Channel, Remote } from '#ipc/channel.ts';
import { type Child, spawnChild } from '#ipc/child.ts';
import { connectChild } from '#ipc/child-channel.ts';
import { crashOf } from '#ipc/crash.ts';
import { readerTempBytesMax } from '#limits.ts';
import { readerChecks } from './reader-checks.ts';
import type { ReaderEvents, ReaderService, ReaderStart } from './reader-main.ts';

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

/** Why no reader can start, if the program was deleted under the running node. */
export const missingProgram = (): string | undefined =>
  systemFiles.status(program) === undefined ? `${program} was deleted` : undefined;

/** Each event fires at most once, and none after `kill`. */
export interface ReaderProcessEvents {
  readonly onReady: () => void;
  /** The reader failed to open the database. */
  readonly onFailed: (reason: string) => void;
  /**
   * It exited unexpectedly. `reason` is its SQLite error or invalid message, or empty. See
   * `crashOf`.
   */
  readonly onExit: (reason: string, crash: Promise<CodedError | undefined>) => void;
}

/** A reader process; it takes calls once it is ready. */
export interface ReaderProcess {
  readonly pid: number;
  readonly channel: Channel;
  readonly calls: Remote<ReaderService>;
  /** Ends a snapshot, after the jobs that were sent so far. */
  release(snapshot: string): void;
  kill(): void;
}

/** The process is idle until its `open` is called. */
const spawnReader = (directory: string, tempBytesMax: number): Child =>
  spawnChild({
    file: program,
    execArguments: ['--max-semi-space-size=4'],
    title: 'stockade-reader',
    takesHandle: false,
    shellLimits: ulimitCommands(tempBytesMax),
    inGroup: true,
    rights: rightsOf.reader(directory),
  });

/** Starts a reader and has it open the database. */
export const startReaderProcess = (
  {
    tempBytesMax = readerTempBytesMax,
    ...start
  }: ReaderStart & { readonly tempBytesMax?: number | undefined },
  events: ReaderProcessEvents,
): ReaderProcess => {
  const child = spawnReader(start.directory, tempBytesMax);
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
  const channel = connectChild(child, readerChecks, {
    name: 'the reader',
    onInvalid: (error) => {
      reason = error.message;
    },
    onClose: () => terminate(() => events.onExit(reason, crashOf(child))),
  });
  channel.serve<Pick<ReaderEvents, 'failed'>>({
    failed: (failure) => {
      reason = failure;
    },
  });
  const calls = channel.remote<ReaderService>();
  calls.open(start).then(
    () => {
      clearTimeout(timer);
      if (!hasExited) events.onReady();
    },
    (error: unknown) => terminate(() => events.onFailed(messageOf(error))),
  );
  return {
    pid: child.pid,
    channel,
    calls,
    release: channel.notifier<ReaderService>().release,
    kill: () => terminate(() => undefined),
  };
};
