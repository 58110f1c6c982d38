// The reader processes of an API server: started on demand, stopped when idle, and replaced when a
// read exceeds its deadline. Jobs wait in one FIFO queue per user, served round robin. One user
// never occupies the whole pool, and several together cannot keep a reader from another.
//
// Jobs are pipelined to amortize IPC. When a reader's current job is slow, the jobs after it are
// also sent to another reader and the later reply is dropped, so a read can run twice. To bound
// that duplicate work, a pipeline is limited by the expected duration of its jobs.

import type { ChangesPage, ChangesRange } from '#db/changes/read-changes.ts';
import type { AuthorizeReply } from '#db/reader/reader.ts';
import type { AuthorizeRequest } from '#protocol/authorization.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import { refused } from '#protocol/write-request.ts';
import type { Logger } from '#telemetry/logger.ts';
import type { HoldPolicy } from '#workers/writer/wal-watch.ts';
import { decodeAuthorizations } from './authorization-json.ts';
import { HeldReads } from './held-reads.ts';
import {
  authorizeRunMsFor,
  createJob,
  createPooledReader,
  evictFromLongestQueue,
  failOverdue,
  type Job,
  type PooledReader,
  queueFull,
  type ReaderCall,
  type Requester,
  waitingMax,
} from './reader-jobs.ts';
import type { ReaderRead, ReaderRows } from './reader-main.ts';
import { startReaderProcess } from './reader-process.ts';
import {
  findUnusedReader,
  isSlow,
  killReasonOf,
  longestBusy,
  ReaderScheduler,
  readerStartMs,
  slowMs,
} from './reader-scheduler.ts';

/** Resolution of deadlines. */
const tickMs = 10;
/** After a slow job, more are expected for this long. */
const slowPeriodMs = 10_000;

/** Readers beyond `readersMax`, each for a user whom the slow reads of others keep waiting. */
const extraReadersMax = 8;

const cancelled = refused('killed', 'the request was cancelled before its read completed');

export interface ReaderPoolOptions {
  readonly directory: string;
  /** `compat.doubleQuotedStrings`; off unless given. */
  readonly doubleQuotedStrings?: boolean;
  readonly readersMax: number;
  /** The cores that this process may use. */
  readonly cores: number;
  /** `db.readMemoryBytes` and `db.readTempBytes`; their defaults unless given. */
  readonly residentBytesMax?: number;
  readonly tempBytesMax?: number;
  /** A monotonic clock, milliseconds. */
  readonly now: () => number;
  /** Resident memory of a process, or 0 if unknown. */
  readonly residentBytes: (pid: number) => number;
  readonly log: Logger;
}

export class ReaderPool {
  readonly #options: ReaderPoolOptions;
  readonly #readers = new Set<PooledReader>();
  readonly #queues = new Map<string, Job[]>();
  readonly #scheduler: ReaderScheduler;
  readonly #held = new HeldReads();
  /** Runs while there are readers or waiting jobs. */
  #timer: NodeJS.Timeout | undefined;
  /** The first reader has yet to start. That time does not count against deadlines. */
  #isCold = true;
  #waiting = 0;
  /** When a reader last reported a slow job. */
  #slowJobAtMs = Number.NEGATIVE_INFINITY;
  #closed = false;
  /** Process ids of the readers. */
  readonly pids = () => [...this.#readers].map((reader) => reader.process.pid);
  /** How many readers were killed because a deadline passed. */
  killed = 0;

  constructor(options: ReaderPoolOptions) {
    this.#options = options;
    this.#scheduler = new ReaderScheduler(this.#readers, options.readersMax);
  }

  async authorize(
    requester: Requester,
    request: AuthorizeRequest,
    deadlineMs: number,
  ): Promise<AuthorizeReply | BackendRefusal> {
    const runMs = authorizeRunMsFor([...(request.prefix ?? []), ...request.texts]);
    const json = JSON.stringify(request);
    const reply = await this.#submit(
      requester,
      { deadlineMs, runMs },
      { send: (reader) => reader.authorize(json) },
    );
    return typeof reply === 'string' ? decodeAuthorizations(reply) : reply;
  }

  /** Reads captured changes; null when there are none. */
  changes(
    requester: Requester,
    range: ChangesRange,
    deadlineMs: number,
  ): Promise<ChangesPage | null | BackendRefusal> {
    const limits = { deadlineMs, runMs: deadlineMs };
    return this.#submit(requester, limits, { send: (reader) => reader.changes(range) });
  }

  read(
    requester: Requester,
    request: ReaderRead,
    deadlineMs: number,
  ): Promise<ReaderRows | BackendRefusal> {
    const limits = { deadlineMs, runMs: deadlineMs };
    const { user, texts = [] } = requester;
    return this.#submit(requester, limits, {
      send: (reader) => reader.read({ ...request, user, texts }),
      reportOf: (rows) => rows,
    });
  }

  /** Replaces all readers after the database file was replaced. Jobs in flight run again. */
  renew(): void {
    for (const reader of [...this.#readers]) this.#replace(reader);
  }

  /** Whether any reader has work that is slow or expected to be. */
  hasSlowReads(): boolean {
    const now = this.#options.now();
    return [...this.#readers].some((reader) => isSlow(reader, now));
  }

  /** Age of the oldest running read, or 0. */
  oldestMs(): number {
    const now = this.#options.now();
    return now - (longestBusy(this.#readers)?.headSinceMs ?? now);
  }

  /** Sets which reads are delayed. */
  hold(policy: HoldPolicy): void {
    for (const job of this.#held.hold(policy, this.#options.now())) this.#enqueue(job);
    this.#dispatch();
  }

  /**
   * Kills the oldest read if it has run for at least `ranMs`, because its snapshot prevents a WAL
   * reset. Returns whether there was one.
   */
  killOldest(ranMs: number): boolean {
    const oldest = longestBusy(this.#readers);
    const job = oldest?.inFlight[0]?.job;
    if (oldest === undefined || job === undefined || this.oldestMs() < ranMs) return false;
    this.#held.recordRun(job, this.oldestMs());
    this.killed += 1;
    const reason =
      'the read was killed: it blocked a checkpoint of the write-ahead log, which had grown too large';
    job.fail(refused('timeout', reason));
    this.#options.log.warn({ pid: oldest.process.pid }, 'a read blocked a checkpoint; killed');
    this.#replace(oldest, job.user);
    return true;
  }

  /** Kills all readers; waiting requests are refused. */
  close(): void {
    this.#closed = true;
    clearInterval(this.#timer);
    for (const reader of this.#readers) reader.process.kill();
    this.#failWaiting(refused('shutting_down', 'this node is stopping'));
  }

  async #submit<Reply>(
    requester: Requester,
    limits: Pick<Job, 'deadlineMs' | 'runMs'>,
    call: ReaderCall<Reply>,
  ): Promise<Reply | BackendRefusal> {
    const { user, signal } = requester;
    if (signal?.aborted === true) return cancelled;
    const isFull = this.#waiting >= waitingMax;
    if (this.#closed || (isFull && !evictFromLongestQueue(this.#queues, user))) return queueFull;
    if (isFull) this.#waiting -= 1;
    const { promise, resolve } = Promise.withResolvers<Reply | BackendRefusal>();
    const job = createJob(requester, limits, this.#options.now(), call, resolve);
    const cancel = (): void => this.#cancel(job);
    signal?.addEventListener('abort', cancel);
    const reader = this.#waiting === 0 ? this.#scheduler.readerFor(user, job.sinceMs) : undefined;
    if (reader === undefined) {
      this.#enqueue(job);
      this.#dispatch();
    } else this.#send(reader, job, job.sinceMs);
    return promise.finally(() => signal?.removeEventListener('abort', cancel));
  }

  /**
   * Kills a reader that is running the job. A queued job is skipped by #dispatch. A pipelined one
   * has not started; if it turns out to be slow, #tick kills its reader.
   */
  #cancel(job: Job): void {
    if (job.isDone) return;
    job.fail(cancelled);
    for (const reader of [...this.#readers].filter(({ inFlight }) => inFlight[0]?.job === job)) {
      this.killed += 1;
      const { requestId } = job;
      this.#options.log.warn(
        { pid: reader.process.pid, requestId },
        'a read was cancelled; killed',
      );
      this.#replace(reader, job.user);
    }
  }

  #enqueue(job: Job): void {
    const queue = this.#queues.get(job.user);
    if (queue === undefined) this.#queues.set(job.user, [job]);
    else queue.push(job);
    this.#waiting += 1;
    // setImmediate lets pending replies be read first, which matters after a machine pause.
    this.#timer ??= setInterval(() => setImmediate(this.#tick), tickMs).unref();
  }

  /** Assigns waiting jobs round robin. With `mayGrow`, may start another reader. */
  #dispatch(mayGrow = false): void {
    const now = this.#options.now();
    let starved = false;
    for (let progress = true; progress; ) {
      progress = false;
      starved = false;
      for (const [user, queue] of [...this.#queues]) {
        const reader = this.#scheduler.readerFor(user, now);
        if (reader === undefined) {
          starved ||= !this.#scheduler.isSuspended(user, now);
          continue;
        }
        const job = queue.shift();
        // The user goes to the end of the round.
        this.#queues.delete(user);
        if (queue.length > 0) this.#queues.set(user, queue);
        if (job === undefined) continue;
        this.#waiting -= 1;
        progress = true;
        if (!job.isDone) this.#send(reader, job, now);
      }
    }
    if (!starved) return;
    const allReady = [...this.#readers].every((reader) => reader.ready);
    if (this.#readers.size === 0 || (allReady && mayGrow && this.#needsAnotherReader(now)))
      this.#start();
  }

  /** Once every free core has a reader, another is useful only to overtake slow jobs. */
  #needsAnotherReader(now: number): boolean {
    const { readersMax, cores } = this.#options;
    const users = [...this.#queues.keys()];
    if (this.#readers.size >= readersMax + extraReadersMax) return false;
    if (this.#readers.size >= readersMax)
      return users.some((user) => this.#scheduler.isCrowdedOut(user, now));
    if (this.#readers.size < cores - 1) return true;
    if (users.some((user) => this.#scheduler.isOffender(user, now))) return true;
    return this.oldestMs() > readerStartMs || now - this.#slowJobAtMs < slowPeriodMs;
  }

  #send(reader: PooledReader, job: Job, sentMs: number): void {
    const expectedMs = this.#scheduler.expectedMs(job.user);
    if (this.#held.holdIfNeeded(job, expectedMs, sentMs)) return;
    if (reader.inFlight.length === 0) reader.headSinceMs = sentMs;
    reader.inFlight.push({ job, moved: false });
    reader.backlogMs += expectedMs;
    job.send(reader.process, ({ intact, microseconds }) => {
      const now = this.#options.now();
      // Prefer the reader's own timing: replies arrive in batches.
      const ranMs = microseconds === undefined ? now - reader.headSinceMs : microseconds / 1000;
      this.#scheduler.recordRun(job.user, ranMs, now);
      this.#held.recordRun(job, ranMs);
      if (microseconds !== undefined && ranMs > slowMs) this.#slowJobAtMs = now;
      reader.inFlight.shift();
      reader.backlogMs = reader.inFlight.length === 0 ? 0 : reader.backlogMs - expectedMs;
      reader.headSinceMs = now;
      if (!intact) {
        this.#options.log.warn(
          'a request changed the connection state of its reader; replacing the reader',
        );
        this.#replace(reader, job.user);
      }
      if (this.#waiting > 0) this.#dispatch();
    });
  }

  /** Enforces deadlines and moves jobs away from slow readers. */
  readonly #tick = (): void => {
    if (this.#closed) return;
    const now = this.#options.now();
    for (const reader of this.#readers) {
      const { job: head, moved } = reader.inFlight[0] ?? {};
      if (head === undefined || now - reader.headSinceMs <= slowMs) continue;
      this.#scheduler.recordRun(head.user, now - reader.headSinceMs, now);
      this.#movePipelinedJobs(reader);
      const reason = killReasonOf(
        reader,
        head,
        now,
        this.#options.residentBytes,
        this.#options.residentBytesMax,
      );
      if (reason === undefined) continue;
      this.killed += 1;
      if (!moved) head.fail(reason);
      this.#options.log.warn(
        { pid: reader.process.pid, reason: reason.message },
        'killing a reader',
      );
      this.#replace(reader, head.user);
    }
    if (this.#waiting === 0) {
      this.#shrink(now);
      return;
    }
    if (!this.#isCold) this.#waiting -= failOverdue(this.#queues, now);
    this.#dispatch(true);
  };

  #shrink(now: number): void {
    const unused = findUnusedReader(this.#readers, now);
    if (unused !== undefined) {
      this.#readers.delete(unused);
      unused.process.kill();
    }
    if (this.#readers.size > 0) return;
    clearInterval(this.#timer);
    this.#timer = undefined;
    this.#isCold = true;
  }

  #startDeadlines(): void {
    if (!this.#isCold) return;
    this.#isCold = false;
    for (const job of [...this.#queues.values()].flat()) job.sinceMs = this.#options.now();
  }

  #movePipelinedJobs(reader: PooledReader): void {
    for (const pipelined of reader.inFlight.slice(1)) {
      if (pipelined.job.isDone || pipelined.moved) continue;
      pipelined.moved = true;
      this.#enqueue(pipelined.job);
    }
  }

  /** Kills a reader and queues its jobs again. `culprit` is the user whose job is the cause. */
  #replace(reader: PooledReader, culprit?: string): void {
    const wasPooled = this.#readers.delete(reader);
    reader.process.kill();
    if (wasPooled && culprit !== undefined) {
      this.#scheduler.recordKill(culprit, this.#start(), this.#options.now());
    }
    this.#requeueJobs(reader);
    this.#dispatch();
  }

  /** Requeues the unfinished jobs of a dead reader, except those already moved. */
  #requeueJobs(reader: PooledReader): void {
    for (const { job, moved } of reader.inFlight.splice(0)) {
      if (!job.isDone && !moved) this.#enqueue(job);
    }
  }

  #start(): PooledReader | undefined {
    if (this.#closed) return undefined;
    const { directory, log, tempBytesMax, doubleQuotedStrings = false } = this.#options;
    const process = startReaderProcess(
      { directory, doubleQuotedStrings, tempBytesMax },
      {
        onReady: () => {
          reader.ready = true;
          reader.headSinceMs = this.#options.now();
          this.#startDeadlines();
          this.#dispatch();
        },
        onFailed: (reason) => {
          log.error({ reason }, 'a reader cannot open the database');
          this.#readers.delete(reader);
          this.#failWaiting(refused('storage_failed', `the database cannot be opened: ${reason}`));
        },
        onExit: (reason) => {
          if (this.#closed || !this.#readers.has(reader)) return;
          log.warn({ pid: process.pid, reason }, 'a reader exited unexpectedly');
          this.#startDeadlines();
          // Do not retry the running job: it might crash the next reader too.
          const message = `the reader process for this request exited${reason === '' ? '' : `: ${reason}`}`;
          const job = reader.inFlight.shift()?.job;
          this.#replace(reader, job?.user);
          job?.fail(refused('storage_failed', message));
        },
      },
    );
    const reader = createPooledReader(process);
    this.#readers.add(reader);
    return reader;
  }

  #failWaiting(reason: BackendRefusal): void {
    const jobs = [...this.#queues.values(), this.#held.hold('none', this.#options.now())].flat();
    this.#queues.clear();
    this.#waiting = 0;
    for (const job of jobs) job.fail(reason);
  }
}
