// Starts a reader process under resource limits.

import { fileURLToPath } from 'node:url';
import { rightsOf } from '#base/confinement/rights.ts';
import { type CodedError, type Condition, conditionOf, messageOf } from '#base/errors.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { Progress, startLimits, watchProgress } from '#base/io/hang-detection.ts';
import { limitAddressSpace } from '#base/io/platform.ts';
import { processCpuMs } from '#base/io/proc.ts';
import type { Channel, Remote } from '#base/ipc/channel.ts';
import { spawnChild } from '#base/ipc/child.ts';
import { connectChild } from '#base/ipc/child-channel.ts';
import { crashOf } from '#base/ipc/crash.ts';
import { readerTempBytesMax } from '#base/limits.ts';
import { readerChecks } from './reader-checks.ts';
import type { ReaderEvents, ReaderService, ReaderStart } from './reader-main.ts';

const program = fileURLToPath(new URL('./reader-main.ts', import.meta.url));

/** A start on an ordinary machine takes less CPU time than this. It is the unit of `slowness`. */
const startCpuMs = 400;

/**
 * Limits that the kernel enforces, because a query can grow between two checks of the pool. A core
 * dump would copy the user's data to disk. `ulimit -f` counts blocks of 512 bytes.
 */
const ulimitCommands = (tempBytesMax: number): string =>
  `ulimit -c 0; ${limitAddressSpace}; ulimit -f ${Math.ceil(tempBytesMax / 512)}`;

/** Why no reader can start, if the program was deleted under the running node. */
export const missingProgram = (): string | undefined =>
  systemFiles.status(program) === undefined ? `${program} was deleted` : undefined;

/** No event fires after `kill`. */
export interface ReaderProcessEvents {
  readonly onReady: () => void;
  /** The replies that arrived together have been handled. */
  readonly onReplies?: () => void;
  /** See `SchemaEvents`. */
  readonly onLoadingSchema?: () => void;
  readonly onSchemaLoaded?: (objects: number) => void;
  /** The reader failed to open the database. */
  readonly onFailed: (reason: string, condition?: Condition) => void;
  /**
   * The reader exited without a call of `kill`.
   *
   * @param reason its last SQLite error, or what was wrong with a message that it sent; else empty
   * @param crash resolves to the error for the running statement if native code crashed
   */
  readonly onExit: (reason: string, crash: Promise<CodedError | undefined>) => void;
}

/** A reader process; it takes calls once it is ready. */
export interface ReaderProcess {
  readonly pid: number;
  readonly channel: Channel;
  readonly calls: Remote<ReaderService>;
  readonly progress: Progress;
  /**
   * The factor, at least 1, by which its start took more CPU time than `startCpuMs`. Built-in time
   * limits are multiplied by it, or a slow machine would kill every statement.
   */
  slowness: number;
  /** Ends a snapshot, after the jobs that were sent so far. */
  release(snapshot: string): void;
  freeGarbage(): void;
  kill(): void;
}

/** Starts a reader and has it open the database. `events` reports whether that succeeds. */
export const startReaderProcess = (
  options: ReaderStart & { readonly tempBytesMax?: number },
  events: ReaderProcessEvents,
): ReaderProcess => {
  const {
    directory,
    doubleQuotedStrings = false,
    loadsSchema = false,
    tempBytesMax = readerTempBytesMax,
  } = options;
  const child = spawnChild({
    file: program,
    execArguments: ['--max-semi-space-size=4'],
    title: 'stockade-reader',
    takesHandle: false,
    shellLimits: ulimitCommands(tempBytesMax),
    inGroup: true,
    rights: rightsOf.reader(directory),
  });
  let hasExited = false;
  let reason = '';
  // One failure can show in several ways, such as a closed pipe and a rejected `open`. Only the
  // first is reported.
  const terminate = (report: () => void): void => {
    if (hasExited) return;
    hasExited = true;
    stopWatching();
    child.kill();
    channel.close();
    report();
  };
  let usedCpuMs: number | undefined;
  // Only the first call counts, because loading a schema says nothing about the machine.
  const measureSlowness = (): void => {
    usedCpuMs ??= processCpuMs(child.pid, systemFiles) ?? 0;
    reader.slowness = Math.max(1, usedCpuMs / startCpuMs);
  };
  const stopWatching = watchProgress(child.pid, startLimits, () =>
    terminate(() => events.onFailed('the reader process hung while it started')),
  );
  const channel = connectChild(child, readerChecks, {
    name: 'the reader',
    onInvalid: (error) => {
      reason = error.message;
    },
    onBatchEnd: () => events.onReplies?.(),
    onClose: () => terminate(() => events.onExit(reason, crashOf(child))),
  });
  channel.serve<Omit<ReaderEvents, 'snapshotOpen'>>({
    loadingSchema: () => {
      measureSlowness();
      events.onLoadingSchema?.();
    },
    schemaLoaded: (objects) => events.onSchemaLoaded?.(objects),
    failed: (failure) => {
      reason = failure;
    },
  });
  const calls = channel.remote<ReaderService>();
  calls.open({ directory, doubleQuotedStrings, loadsSchema, sqlite: options.sqlite }).then(
    () => {
      stopWatching();
      measureSlowness();
      if (!hasExited) events.onReady();
    },
    (error: unknown) => terminate(() => events.onFailed(messageOf(error), conditionOf(error))),
  );
  const reader: ReaderProcess = {
    pid: child.pid,
    channel,
    calls,
    progress: new Progress(child.pid),
    slowness: 1,
    release: channel.notifier<ReaderService>().release,
    freeGarbage: channel.notifier<ReaderService>().freeGarbage,
    kill: () => terminate(() => undefined),
  };
  return reader;
};
