// Jobs are child processes that work on one backup, snapshot or load. They keep slow work and
// untrusted files out of the server's own processes. A job exits when its channel closes.

import { fileURLToPath } from 'node:url';
import { CodedError, type ErrorCode } from '#errors.ts';
import { writeCodeCache } from '#io/code-cache.ts';
import { isDiskFull, systemErrorCode } from '#io/file-system.ts';
import { resultFrameBytesMax } from '#limits.ts';
import { Channel, type Method } from './channel.ts';
import { type Child, pipeToParent, spawnChild } from './child.ts';
import { exitNow } from './lifecycle.ts';

/** A released job has this long to remove its files before it is killed. */
const cleanUpMs = 60_000;

/** No core files, and address space in KiB. Node reserves several GiB without using them. */
const shellLimits = 'ulimit -c 0; ulimit -v 16000000';

const timerMsMax = 2 ** 31 - 1;

/** An error of a job, as it crosses the channel. */
export interface JobFailure {
  readonly kind: 'failed';
  readonly code: ErrorCode;
  readonly message: string;
  readonly hint: string;
}

/** Serializes an error. One without a code becomes `disk_full` or `storage_failed`. */
export const toJobFailure = (error: unknown): JobFailure => {
  const codedError = error instanceof CodedError ? error : undefined;
  const isFull = isDiskFull(error) || systemErrorCode(error) === 'SQLITE_FULL';
  return {
    kind: 'failed',
    code: codedError?.code ?? (isFull ? 'disk_full' : 'storage_failed'),
    message: error instanceof Error ? error.message : String(error),
    hint: codedError?.details.hint ?? '',
  };
};

export const jobFailureToError = ({ code, message, hint }: JobFailure): CodedError =>
  new CodedError(code, message, { hint });

const isFailure = (reply: object): reply is JobFailure =>
  'kind' in reply && reply.kind === 'failed';

/** The parent's handle on a job. */
export interface Job {
  readonly pid: number;
  readonly channel: Channel;
  /** Resolves when the process has exited. */
  readonly exited: Promise<unknown>;
  /**
   * Calls a method, and kills the job if it has not replied after `deadlineMs`.
   *
   * @throws CodedError the job's failure, or `storage_failed` if it has exited
   */
  call<Request, Reply extends object>(
    method: Method<Request, Reply>,
    request: Request,
    deadlineMs?: number,
  ): Promise<Exclude<Reply, JobFailure>>;
  /** Tells the job to clean up and exit. May be called more than once. */
  readonly release: () => void;
}

interface JobOptions {
  /** Further environment variables. */
  readonly environment?: Readonly<Record<string, string>>;
  /** Called if the job exits before it is released. */
  readonly onLost?: () => void;
}

/**
 * Starts `program`, which must call {@link serveJob}. The caller must release the job.
 * @param title the process name that `ps` shows
 */
export const startJob = (
  program: URL,
  title: string,
  { environment = {}, onLost }: JobOptions = {},
): Job => {
  const child = spawnChild({
    file: fileURLToPath(program),
    execArguments: ['--max-semi-space-size=2'],
    title,
    takesHandle: false,
    shellLimits,
    environment,
  });
  let isReleased = false;
  const channel = new Channel(child.stream, {
    frameBytesMax: resultFrameBytesMax,
    onClose: () => {
      if (isReleased) return;
      release();
      onLost?.();
    },
  });
  const close = createChildCloser(child, channel, cleanUpMs);
  const release = (): void => {
    isReleased = true;
    close();
  };
  const call: Job['call'] = async (method, request, deadlineMs = timerMsMax) => {
    const timer = setTimeout(() => child.kill(), Math.min(deadlineMs, timerMsMax));
    const reply = await channel
      .request(method, request)
      .catch((cause: unknown) => {
        throw new CodedError('storage_failed', `the process ${title} exited`, {
          hint: 'It may have needed too much memory or time; see the log.',
          cause,
        });
      })
      .finally(() => clearTimeout(timer));
    if (isFailure(reply)) throw jobFailureToError(reply);
    return reply as Exclude<typeof reply, JobFailure>;
  };
  return { pid: child.pid, channel, exited: child.exited, call, release };
};

/** In the job's process: opens the channel. When that closes, runs `cleanUp` and exits. */
export const serveJob = (cleanUp: () => void | Promise<void>): Channel => {
  // Write now: most jobs exit before `scheduleCodeCacheWrite` would fire.
  writeCodeCache();
  return new Channel(pipeToParent(), {
    frameBytesMax: resultFrameBytesMax,
    onClose: () => void Promise.resolve(cleanUp()).then(() => exitNow(0)),
  });
};

/**
 * Returns an idempotent function that closes the channel, so that the child cleans up and exits,
 * and kills the child if it is still running after `killAfterMs`.
 */
export const createChildCloser = (
  child: Pick<Child, 'kill' | 'exited'>,
  channel: Pick<Channel, 'close'>,
  killAfterMs: number,
): (() => void) => {
  let released = false;
  return () => {
    if (released) return;
    released = true;
    const timer = setTimeout(() => child.kill(), killAfterMs);
    void child.exited.then(() => clearTimeout(timer));
    channel.close();
  };
};
