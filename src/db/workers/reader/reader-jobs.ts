// The state of the reader pool: its jobs, their users, the readers, and the queues in between.
// Points in time are milliseconds of the pool's monotonic clock.

import type { BackendRefusal, JobSignal } from '#protocol/backend.ts';
import { refused } from '#protocol/write-request.ts';
import type { JobCall, JobMethod } from './reader-main.ts';
import type { ReaderProcess } from './reader-process.ts';

/** What the pool has learned about a user. */
export interface PoolUser {
  readonly name: string;
  /** Stands for the user in messages to readers. */
  readonly id: number;
  /** The moving average of the duration of its reads. */
  expectedMs: number;
  /** Until then the user counts as slow, and leaves one reader to faster users. */
  slowUntilMs: number;
  /** When one of its jobs last ended a reader. */
  lostReaderMs: number;
}

/** A call to a reader, from its submission until its reply or refusal. */
export interface PoolJob {
  /** `begin` is a read that opens a transaction, and runs no SQL. */
  readonly kind: JobMethod | 'begin';
  readonly call: JobCall<unknown>;
  readonly user: PoolUser;
  /** Equal for users with the same permissions and table rules, who may share a reader. */
  readonly rights: string;
  readonly requestId: string;
  readonly signal: JobSignal | undefined;
  /** How long the job may take, from `sinceMs`. */
  readonly deadlineMs: number;
  /** The limit of an authorization, which replaces the deadline once it runs. Otherwise 0. */
  readonly cpuMsMax: number;
  readonly resolve: (reply: unknown) => void;
  /** The time from which the deadline counts. */
  sinceMs: number;
  /**
   * The reader from which a reply is expected, or else:
   * - `waiting`: in `JobQueues`
   * - `delayed`: set aside until the WAL is reset
   * - `done`: answered or failed
   *
   * A call cannot be taken back, so a job that leaves a reader stays in that reader's `jobs`, and
   * may run twice. The first reply counts.
   */
  place: PooledReader | 'waiting' | 'delayed' | 'done';
}

/** A reader process, and what the pool knows about its work. */
export interface PooledReader {
  readonly process: ReaderProcess;
  /** It serves only users with these rights, for life. */
  readonly rights: string;
  /** The jobs that it was sent and has not answered, oldest first. */
  readonly jobs: PoolJob[];
  /** For each of `jobs`, the tick in which it was sent. */
  readonly sentTicks: number[];
  readonly onReply: (reply: unknown, call?: unknown) => void;
  /** The expected duration of `jobs`. */
  backlogMs: number;
  /** When the first of `jobs` began to run or, without any, when the reader became idle. */
  sinceMs: number;
  /** Undefined while it starts. */
  readySinceMs: number | undefined;
  /** The user who is charged for it: that of the job on which it is stuck, or of its latest job. */
  user: PoolUser;
  /** If so, a crash or its use of memory may not be the fault of the running job. */
  hasServedSeveralUsers: boolean;
  /** It has run queries, and not only authorized statements or fetched changes. */
  hasRead: boolean;
  /** The user whose snapshots it holds. */
  holder: PoolUser | undefined;
  /** It is loading the schema, since `sinceMs`. No job is charged for that time. */
  isLoading: boolean;
  /** How often it has loaded the schema for the running job. */
  loads: number;
  /** The number of objects in the schema. Undefined until it has loaded one. */
  schemaObjects: number | undefined;
}

/** Whether a job continues an open snapshot, and so can run only on the reader that has it. */
export const isInSnapshot = (job: PoolJob): boolean => job.call.snapshot !== '';

/**
 * The job to blame if a reader hangs or crashes: the oldest without a reply. Undefined if the
 * reader has another user's snapshots, because it then declines that job without running it.
 */
export const runningJobOf = ({ jobs, holder }: PooledReader): PoolJob | undefined => {
  const oldest = jobs[0];
  const isAdmitted = holder === undefined || holder.name === oldest?.user.name;
  return isAdmitted ? oldest : undefined;
};

/** Jobs waiting for a reader, all users together. */
export const waitingJobsMax = 10_000;

export const tooManyReads = refused(
  'queue_full',
  'too many reads are waiting for a reader; try again',
);

/** The waiting jobs: one FIFO queue for each user. */
export class JobQueues {
  /** In the order of the users' turns. No queue is empty. */
  readonly byUser = new Map<PoolUser, Set<PoolJob>>();
  size = 0;

  /**
   * Queues a job. If too many wait, the newest job of the longest queue fails with `queue_full`.
   * Always refusing the new job would let one user's flood lock out all others.
   */
  add(job: PoolJob): void {
    const own = this.byUser.get(job.user) ?? new Set();
    this.byUser.set(job.user, own.add(job));
    job.place = 'waiting';
    this.size += 1;
    if (this.size <= waitingJobsMax) return;
    let longest = own;
    for (const queue of this.byUser.values()) {
      if (queue.size > longest.size) longest = queue;
    }
    const newest = longest === own ? job : [...longest].at(-1);
    this.finish(newest ?? job, tooManyReads);
  }

  /** Gives a job another place, and takes it out of its queue if it is in one. */
  move(job: PoolJob, place: PoolJob['place']): void {
    const queue = job.place === 'waiting' ? this.byUser.get(job.user) : undefined;
    if (queue?.delete(job) === true) this.size -= 1;
    if (queue?.size === 0) this.byUser.delete(job.user);
    job.place = place;
  }

  /** Completes a job, wherever it is. Only the first call has an effect. */
  finish(job: PoolJob, reply: unknown): void {
    this.move(job, 'done');
    job.resolve(reply);
  }

  /** Puts a user after all others. */
  endTurn(user: PoolUser): void {
    const queue = this.byUser.get(user);
    this.byUser.delete(user);
    if (queue !== undefined) this.byUser.set(user, queue);
  }

  failAll(refusal: BackendRefusal): void {
    for (const queue of this.byUser.values()) {
      for (const job of queue) this.finish(job, refusal);
    }
  }
}
