// Jobs are child processes that work on one backup, snapshot, load or webhook. They keep slow work
// and untrusted files out of the server's own processes. A job exits when its channel closes.

import { fileURLToPath } from 'node:url';
import type { Rights } from '#base/confinement/rights.ts';
import { CodedError, toCodedError } from '#base/errors.ts';
import { isDiskFull, systemErrorCode } from '#base/io/file-system.ts';
import { limitAddressSpace } from '#base/io/platform.ts';
import { resultFrameBytesMax } from '#base/limits.ts';
import { Channel, type Remote } from './channel.ts';
import { type Child, pipeToParent, spawnChild } from './child.ts';
import { type ChildChecks, connectChild } from './child-channel.ts';
import { exitNow } from './lifecycle.ts';

const shellLimits = `ulimit -c 0; ${limitAddressSpace}`;

/** Gives an error without a code the code `disk_full` or `storage_failed`. */
export const toJobError = (error: unknown): CodedError => {
  const isFull = isDiskFull(error) || systemErrorCode(error) === 'SQLITE_FULL';
  return toCodedError(error, isFull ? 'disk_full' : 'storage_failed');
};

/** The parent's handle on a job. */
export interface Job<Service> extends Disposable {
  readonly pid: number;
  /** They reject with the job's CodedError, or with its `lostCode` if it has exited. */
  readonly calls: Remote<Service>;
  /** For serving the job's own calls. */
  readonly channel: Channel;
  /** Resolves when the process has exited. */
  readonly exited: Child['exited'];
  /** Tells the job to clean up and exit. May be called more than once. Disposal calls it. */
  readonly release: () => void;
  /** SIGKILL. */
  readonly kill: () => void;
}

/** A job that opens a database is confined to a row of `rightsOf`, and its messages are checked. */
type Distrust<Service> =
  | { readonly rights?: Rights; readonly checks: ChildChecks<Service> }
  | { readonly rights?: undefined; readonly checks?: undefined };

interface JobOptions {
  /** Further environment variables. */
  readonly environment?: Readonly<Record<string, string>>;
  /** How long a released job has to remove its files before it is killed. */
  readonly cleanUpMs?: number;
  /** Releases the job when it aborts. */
  readonly signal?: AbortSignal;
  /** A terminal's Ctrl-C stops the job too, even inside SQLite. */
  readonly inGroup?: boolean;
  /**
   * `storage_failed` unless given. The job of a request is not the server's fault when it is lost:
   * it may be ended for the memory budget, or crash on its input.
   */
  readonly lostCode?: 'statement_too_expensive';
  /** Called if the job exits before it is released, with an error if it sent an invalid message. */
  readonly onLost?: (invalid: CodedError | undefined) => void;
}

/**
 * Starts `program`, which must call {@link serveJob}. The caller must release the job.
 * @param title the process name that `ps` shows
 */
export const startJob = <Service>(
  program: URL,
  title: string,
  options: JobOptions & Distrust<NoInfer<Service>> = {},
): Job<Service> => {
  const { rights, checks, environment = {}, cleanUpMs = 60_000, inGroup = false, onLost } = options;
  options.signal?.throwIfAborted();
  const child = spawnChild({
    file: fileURLToPath(program),
    execArguments: ['--max-semi-space-size=2'],
    title,
    takesHandle: false,
    shellLimits,
    inGroup,
    environment,
    rights,
  });
  const kill = (): void => child.kill();
  let isReleased = false;
  let invalid: CodedError | undefined;
  const release = (): void => {
    if (isReleased) return;
    isReleased = true;
    options.signal?.removeEventListener('abort', release);
    const timer = setTimeout(kill, cleanUpMs);
    void child.exited.then(() => clearTimeout(timer));
    channel.close();
  };
  const events = {
    closedError: () =>
      new CodedError(options.lostCode ?? 'storage_failed', `the process ${title} exited`, {
        hint: 'It may have needed too much time, or more memory than node.memoryBytes leaves; see the log.',
      }),
    onClose: () => {
      if (isReleased) return;
      release();
      onLost?.(invalid);
    },
  };
  const onInvalid = (error: CodedError): void => {
    invalid = error;
  };
  const channel =
    checks === undefined
      ? new Channel(child.stream, { ...events, frameBytesMax: resultFrameBytesMax })
      : connectChild(child, checks, { ...events, name: `the process ${title}`, onInvalid });
  options.signal?.addEventListener('abort', release);
  const { pid, exited } = child;
  return {
    pid,
    calls: channel.remote(),
    channel,
    exited,
    release,
    kill,
    [Symbol.dispose]: release,
  };
};

const cancellation = new AbortController();
let lastWork: Promise<unknown> = Promise.resolve();

/**
 * In the job's process: makes a method that cleans up after itself. When the channel closes, its
 * signal aborts, and the process waits for its last call to end.
 */
export const cancellable =
  <Request, Reply>(work: (request: Request, signal: AbortSignal) => Promise<Reply>) =>
  (request: Request): Promise<Reply> => {
    const reply = work(request, cancellation.signal);
    lastWork = reply.catch(() => undefined);
    return reply;
  };

/** In the job's process: serves the parent. When the channel closes, runs `cleanUp` and exits. */
export const serveJob = (service: object, cleanUp?: () => unknown): Channel => {
  const channel = new Channel(pipeToParent(), {
    frameBytesMax: resultFrameBytesMax,
    onClose: () => {
      cancellation.abort();
      void lastWork.then(cleanUp).then(() => exitNow(0));
    },
  });
  channel.serve(service, { errorOf: toJobError });
  return channel;
};

/** A byte range of a job's file. */
export interface ChunkRange {
  readonly position: number;
  readonly bytes: number;
}

/** Whether a job's reply could be this range. No range that is asked for is beyond the file. */
export const fitsRange = (chunk: Uint8Array, { bytes }: ChunkRange): boolean =>
  chunk.length > 0 && chunk.length <= bytes;

/** Reads a range, which is shorter than requested at the end of the file. */
export const readRange = (
  file: { read(into: Buffer, position: number): number } | undefined,
  { position, bytes }: ChunkRange,
): Uint8Array => {
  const chunk = Buffer.allocUnsafe(bytes);
  return chunk.subarray(0, file?.read(chunk, position) ?? 0);
};
