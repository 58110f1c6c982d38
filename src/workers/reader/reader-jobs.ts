// The jobs of the reader pool, their queues and their time limits.

import type { CodedError } from '#errors.ts';
import type { BackendRefusal, JobSignal, ReaderJob } from '#protocol/backend.ts';
import { refused } from '#protocol/write-request.ts';
import type { SnapshotEnded } from './reader-main.ts';
import type { ReaderProcess } from './reader-process.ts';

/** The user and request that a job belongs to. */
export interface Requester extends Omit<ReaderJob, 'deadlineMs'> {
  /** The SQL texts, if the job is a read. */
  readonly texts?: readonly string[];
  readonly beginsTransaction?: boolean | undefined;
  /** Cancels the job. */
  readonly signal?: JobSignal;
}

/** Metadata that accompanies a result. */
export interface JobReport {
  /** If false, the reader must be replaced. */
  readonly intact: boolean;
  /** Execution time. */
  readonly microseconds?: number;
  /** The snapshot that the reader holds after the job. */
  readonly snapshot?: string;
}

/** Only the reply to a read is its own report. */
const hasReport = (reply: unknown): reply is JobReport =>
  typeof reply === 'object' && reply !== null && 'intact' in reply;

/** Returns the promise of the call itself, so that replies are handled in order. */
export type ReaderCall<Reply> = (
  reader: ReaderProcess['calls'],
  isSuspect: boolean,
) => Promise<Reply | SnapshotEnded>;

export interface Job extends Requester {
  readonly rights: string;
  /** Empty unless the job is a read. */
  readonly texts: readonly string[];
  readonly deadlineMs: number;
  /** Limit on execution time, excluding time in queues. */
  readonly runMs: number;
  /** The time from which the deadline counts. */
  sinceMs: number;
  /** Time spent waiting for a WAL reset. */
  heldMs: number;
  /** `onReply` runs before the job completes, and may still fail it. */
  readonly send: (
    reader: ReaderProcess,
    onReply: (report: JobReport | SnapshotEnded) => void,
  ) => void;
  readonly fail: (refusal: BackendRefusal) => void;
  /** Set on completion or refusal. Later replies are dropped. */
  isDone: boolean;
  /** It may have crashed a reader, so its reply is never batched with others. */
  isSuspect: boolean;
}

/** Creates a job whose deadline counts from `sinceMs`. `done` is called once, even on a resend. */
export const createJob = <Reply>(
  { user, rights = `only ${user}`, requestId, texts = [], snapshot, beginsTransaction }: Requester,
  { deadlineMs, runMs }: Pick<Job, 'deadlineMs' | 'runMs'>,
  sinceMs: number,
  send: ReaderCall<Reply>,
  done: (reply: Reply | BackendRefusal) => void,
): Job => {
  const finish = (reply: Reply | BackendRefusal): void => {
    if (job.isDone) return;
    job.isDone = true;
    done(reply);
  };
  const job: Job = {
    user,
    rights,
    requestId,
    texts,
    snapshot,
    beginsTransaction,
    deadlineMs,
    runMs,
    sinceMs,
    heldMs: 0,
    isDone: false,
    isSuspect: false,
    fail: finish,
    send: (reader, onReply) => {
      const onResult = (reply: Reply | SnapshotEnded): void => {
        const report = hasReport(reply) ? reply : { intact: true };
        onReply(reply === 'ended' ? 'ended' : report);
        if (reply !== 'ended') finish(reply);
      };
      // If the reader exits, the pool fails its jobs or sends them again.
      send(reader.calls, job.isSuspect).then(onResult, () => undefined);
    },
  };
  return job;
};

/** A job that was sent to a reader. */
export interface InFlightJob {
  readonly job: Job;
  /** The job was also queued for another reader, because this one is slow. */
  moved: boolean;
}

export interface PooledReader {
  readonly process: ReaderProcess;
  /** Oldest first, which is the order of the replies. */
  readonly inFlight: InFlightJob[];
  /** Estimated total duration of `inFlight`. */
  backlogMs: number;
  /** When the first of `inFlight` started to run or, without any, when the reader became idle. */
  headSinceMs: number;
  /** When it last went from idle to busy. */
  turnSinceMs: number;
  ready: boolean;
  readySinceMs: number;
  /** The user for whom it works, and the rights that it keeps for life. A spare has neither. */
  user: string | undefined;
  rights: string | undefined;
  /** It took the place of a reader that a job of its user destroyed. */
  isReplacement: boolean;
  holdsSnapshots: boolean;
}

/**
 * Time limit for authorization, which typically takes 50 µs per text plus any schema reload. It
 * keeps a statement that is very slow to prepare (nested views) from occupying a reader.
 */
const authorizeRunMs = 2000;
const authorizeRunMsPerText = 5;
/** DDL runs on the schema-only database, and SQLite may parse the whole schema for each. */
const authorizeRunMsPerDdl = 250;
/** An INSERT of 1,000 rows compiles to 10,000 instructions. */
const authorizeRunMsPerKiB = 10;

/** The time limit for authorizing these texts. */
export const authorizeRunMsFor = (texts: readonly string[]): number => {
  const length = texts.reduce((sum, text) => sum + text.length, 0);
  const ddl = texts.flatMap((text) => text.match(/\b(?:alter|create|drop|rollback)\s/gi) ?? []);
  return (
    authorizeRunMs +
    ddl.length * authorizeRunMsPerDdl +
    texts.length * authorizeRunMsPerText +
    (length / 1024) * authorizeRunMsPerKiB
  );
};

/** The state of a reader that is still starting. */
export const createPooledReader = (process: ReaderProcess): PooledReader => ({
  process,
  inFlight: [],
  backlogMs: 0,
  headSinceMs: 0,
  turnSinceMs: 0,
  ready: false,
  readySinceMs: 0,
  user: undefined,
  rights: undefined,
  isReplacement: false,
  holdsSnapshots: false,
});

/**
 * Removes and returns the job that a dead reader was running. The replies to reads are
 * batched, and die with the reader. If that leaves a doubt, they all stay, as suspects.
 */
export const takeRunningJob = ({ inFlight }: PooledReader): Job | undefined => {
  const [first, second] = inFlight.map(({ job }) => job);
  if (
    first === undefined ||
    first.isSuspect ||
    first.snapshot !== undefined ||
    second === undefined
  )
    return inFlight.shift()?.job;
  for (const { job } of inFlight) job.isSuspect = true;
  return undefined;
};

/** For the job of a dead reader. The parameters are those of `ReaderProcessEvents.onExit`. */
export const exitRefusal = (reason: string, crash: CodedError | undefined): BackendRefusal => {
  if (crash !== undefined) return refused(crash.code, crash.message);
  const detail = reason === '' ? '' : `: ${reason}`;
  return refused('storage_failed', `the reader process for this request exited${detail}`);
};

/** Requests waiting for a reader, all users together. */
export const waitingMax = 10_000;

export const queueFull = refused(
  'queue_full',
  'too many reads are waiting for a reader; try again',
);

/**
 * Rejects the newest job of the longest queue in favour of `user`. Returns false if no queue is
 * longer than this user's would be.
 */
export const evictFromLongestQueue = (
  queues: ReadonlyMap<string, Job[]>,
  user: string,
): boolean => {
  let longest: Job[] = [];
  for (const queue of queues.values()) if (queue.length > longest.length) longest = queue;
  if (longest.length <= (queues.get(user)?.length ?? 0) + 1) return false;
  longest.pop()?.fail(queueFull);
  return true;
};

/** Fails jobs past their deadline. Returns the number removed, including finished ones. */
export const failOverdue = (queues: Map<string, Job[]>, now: number): number => {
  let removed = 0;
  for (const [user, queue] of queues) {
    const remaining = queue.filter((job) => {
      if (now - job.sinceMs <= job.deadlineMs) return !job.isDone;
      job.fail(refused('timeout', 'the request timed out waiting for a reader'));
      return false;
    });
    removed += queue.length - remaining.length;
    if (remaining.length === 0) queues.delete(user);
    else queues.set(user, remaining);
  }
  return removed;
};
