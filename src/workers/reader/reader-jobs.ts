// The state of the reader pool: its jobs, their users, the readers, and the queues in between.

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
  /** Until then it keeps away from the reader that other users share. */
  slowUntilMs: number;
  /** When one of its jobs last ended a reader. */
  lostReaderMs: number;
}

export interface Job {
  /** `begin` is a read that opens a transaction, and runs no SQL. */
  readonly kind: JobMethod | 'begin';
  readonly call: JobCall<unknown>;
  readonly user: PoolUser;
  readonly rights: string;
  readonly requestId: string;
  readonly signal: JobSignal | undefined;
  readonly deadlineMs: number;
  /** The limit of an authorization, which replaces the deadline once it runs. Otherwise 0. */
  readonly cpuMsMax: number;
  readonly resolve: (reply: unknown) => void;
  /** The time from which the deadline counts. */
  sinceMs: number;
  /** A job that has moved is also still in its earlier reader. The first reply counts. */
  place: PooledReader | 'waiting' | 'held' | 'done';
}

export interface PooledReader {
  readonly process: ReaderProcess;
  /** It serves only users with these rights, for life. */
  readonly rights: string;
  /** The jobs that it was sent, in the order of their replies, and the tick in which each was. */
  readonly jobs: Job[];
  readonly sentTicks: number[];
  readonly onReply: (reply: unknown, call?: unknown) => void;
  /** The expected duration of `jobs`. */
  backlogMs: number;
  /** When the first of `jobs` began to run or, without any, when the reader became idle. */
  sinceMs: number;
  /** Undefined while it starts. */
  readySinceMs: number | undefined;
  /** The user of its slow job, or else of its latest. */
  user: PoolUser;
  hasServedSeveralUsers: boolean;
  /** The user whose snapshots it holds. */
  holder: PoolUser | undefined;
}

/** The job that a reader runs. It declines those of other users while it holds snapshots. */
export const runningJobOf = ({ jobs: [job], holder }: PooledReader): Job | undefined =>
  holder === undefined || holder.name === job?.user.name ? job : undefined;

/** Jobs waiting for a reader, all users together. */
export const waitingMax = 10_000;

export const queueFull = refused(
  'queue_full',
  'too many reads are waiting for a reader; try again',
);

/** The waiting jobs: one FIFO queue for each user. */
export class JobQueues {
  /** In the order of the users' turns. No queue is empty. */
  readonly byUser = new Map<PoolUser, Set<Job>>();
  size = 0;

  /** If that makes too many, the longest queue loses its newest job. */
  add(job: Job): void {
    const own = this.byUser.get(job.user) ?? new Set();
    this.byUser.set(job.user, own.add(job));
    job.place = 'waiting';
    this.size += 1;
    if (this.size <= waitingMax) return;
    let longest = own;
    for (const queue of this.byUser.values()) if (queue.size > longest.size) longest = queue;
    this.finish(longest === own ? job : ([...longest].at(-1) ?? job), queueFull);
  }

  /** Gives a job another place, and takes it out of its queue if it is in one. */
  move(job: Job, place: Job['place']): void {
    const queue = job.place === 'waiting' ? this.byUser.get(job.user) : undefined;
    if (queue?.delete(job) === true) this.size -= 1;
    if (queue?.size === 0) this.byUser.delete(job.user);
    job.place = place;
  }

  /** Completes a job, wherever it is. Only the first call has an effect. */
  finish(job: Job, reply: unknown): void {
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
    for (const queue of this.byUser.values()) for (const job of queue) this.finish(job, refusal);
  }
}
