// The reader processes of an API server: started on demand, ended when idle, and replaced when a
// read exceeds its deadline. Jobs wait in one FIFO queue per user, served round robin. One user
// never occupies the whole pool.
//
// Jobs are pipelined to amortize IPC. When a reader's current job is slow, the jobs after it are
// also sent to another reader and the later reply is dropped, so a read can run twice. To bound
// that duplicate work, a pipeline is limited by the expected duration of its jobs.
import type { ChangesFound, ChangesRange } from '#db/changes/read-changes.ts';
import type { AuthorizeReply } from '#db/reader/reader.ts';
import type { AuthorizeRequest } from '#protocol/authorization.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import type { Logger } from '#telemetry/logger.ts';
import type { Holding } from '#workers/writer/wal-watch.ts';
import { HeldReads } from './held-reads.ts';
import {
  authorizeRunMsFor,
  evictFromLongestQueue,
  failOverdue,
  type Job,
  jobOf,
  type PooledReader,
  pooled,
  type ReaderCall,
  type Requester,
  refusal,
  tooManyWait,
  waitingMax,
} from './reader-jobs.ts';
import { startReaderProcess } from './reader-process.ts';
import {
  authorizeTexts,
  type ReaderRead,
  type ReaderRows,
  readChanges,
  runRead,
} from './reader-rpc.ts';
import {
  endOf,
  isSlow,
  longestBusy,
  ReaderScheduler,
  slowMs,
  unusedReader,
} from './reader-scheduler.ts';

/** Resolution of deadlines. */
const turnMs = 10;
/** About the time that a reader needs to start. A shorter delay may just be a busy machine. */
const startMs = 100;
/** After a slow job, more are expected for this long. */
const slowPeriodMs = 10_000;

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

  /** Authorizes SQL texts; `done` is called once. */
  authorize(
    requester: Requester,
    request: AuthorizeRequest,
    deadlineMs: number,
    done: (reply: AuthorizeReply | BackendRefusal) => void,
  ): void {
    const bounds = {
      deadlineMs,
      runMs: authorizeRunMsFor([...(request.prefix ?? []), ...request.texts]),
    };
    this.#submit(requester, bounds, { method: authorizeTexts, request }, done);
  }

  /** Reads captured changes, null when there are none; `done` is called once. */
  changes(
    requester: Requester,
    wanted: ChangesRange,
    deadlineMs: number,
    done: (reply: { readonly found: ChangesFound | null } | BackendRefusal) => void,
  ): void {
    const bounds = { deadlineMs, runMs: deadlineMs };
    const found = (reply: ChangesFound | null | BackendRefusal): void =>
      done(reply !== null && 'kind' in reply ? reply : { found: reply });
    this.#submit(requester, bounds, { method: readChanges, request: wanted }, found);
  }

  /** Runs a read; `done` is called once. */
  read(
    requester: Requester,
    request: ReaderRead,
    deadlineMs: number,
    done: (reply: ReaderRows | BackendRefusal) => void,
  ): void {
    const bounds = { deadlineMs, runMs: deadlineMs };
    this.#submit(requester, bounds, { method: runRead, request, reportOf: (rows) => rows }, done);
  }

  /** Replaces all readers after the database file was replaced. Jobs in flight run again. */
  renew(): void {
    for (const reader of [...this.#readers]) this.#replace(reader);
  }

  /** Whether any reader has work that is slow or expected to be. */
  hasSlow(): boolean {
    const now = this.#options.now();
    return [...this.#readers].some((reader) => isSlow(reader, now));
  }

  /** Age of the oldest running read, or 0. */
  oldestMs(): number {
    const now = this.#options.now();
    return now - (longestBusy(this.#readers)?.headSince ?? now);
  }

  /** Sets which reads are delayed. */
  hold(holding: Holding): void {
    for (const job of this.#held.hold(holding, this.#options.now())) this.#enqueue(job);
    this.#dispatch();
  }

  /**
   * Kills the oldest read if it has run for at least `ranMs`, because its snapshot prevents a WAL
   * reset. Returns whether there was one.
   */
  endOldest(ranMs: number): boolean {
    const oldest = longestBusy(this.#readers);
    const job = oldest?.flights[0]?.job;
    if (oldest === undefined || job === undefined || this.oldestMs() < ranMs) return false;
    this.#held.ran(job, this.oldestMs());
    this.killed += 1;
    const reason =
      'the read was killed: it blocked a checkpoint of the write-ahead log, which had grown too large';
    job.fail(refusal('timeout', reason));
    this.#options.log.warn({ pid: oldest.process.pid }, 'a read blocked a checkpoint; killed');
    this.#replace(oldest, job.user);
    return true;
  }

  /** Cancels a request's jobs and kills any reader that runs one. Returns whether any existed. */
  cancel(requestId: string): boolean {
    let found = false;
    const end = (job: Job): boolean => {
      if (job.over || job.requestId !== requestId) return false;
      job.fail(refusal('killed', 'the request was ended before its read completed'));
      found = true;
      return true;
    };
    // Cancelled jobs stay queued, and #dispatch skips them.
    for (const queue of [...this.#queues.values(), this.#held.jobs]) {
      for (const job of queue) end(job);
    }
    for (const reader of [...this.#readers]) {
      const ended = reader.flights.filter(({ job }) => end(job));
      // A pipelined job has not started. If it turns out to be slow, #turn kills its reader.
      if (ended.length === 0 || ended[0] !== reader.flights[0]) continue;
      this.killed += 1;
      this.#options.log.warn(
        { pid: reader.process.pid, requestId },
        'a read was cancelled; killed',
      );
      this.#replace(reader, ended[0]?.job.user);
    }
    return found;
  }

  /** Kills all readers; waiting requests are refused. */
  close(): void {
    this.#closed = true;
    clearInterval(this.#timer);
    for (const reader of this.#readers) reader.process.kill();
    this.#failWaiting(refusal('shutting_down', 'this node is stopping'));
  }

  #submit<Request, Reply>(
    requester: Requester,
    bounds: Pick<Job, 'deadlineMs' | 'runMs'>,
    call: ReaderCall<Request, Reply>,
    done: (reply: Reply | BackendRefusal) => void,
  ): void {
    const { user } = requester;
    const isFull = this.#waiting >= waitingMax;
    if (this.#closed || (isFull && !evictFromLongestQueue(this.#queues, user))) {
      done(tooManyWait);
      return;
    }
    if (isFull) this.#waiting -= 1;
    const job = jobOf(requester, bounds, this.#options.now(), call, done);
    const reader = this.#waiting === 0 ? this.#scheduler.readerFor(user, job.since) : undefined;
    if (reader !== undefined) {
      this.#send(reader, job, job.since);
      return;
    }
    this.#enqueue(job);
    this.#dispatch();
  }

  #enqueue(job: Job): void {
    const queue = this.#queues.get(job.user);
    if (queue === undefined) this.#queues.set(job.user, [job]);
    else queue.push(job);
    this.#waiting += 1;
    // setImmediate lets pending replies be read first, which matters after a machine pause.
    this.#timer ??= setInterval(() => setImmediate(this.#turn), turnMs).unref();
  }

  /** Assigns waiting jobs round robin. With `late`, may start another reader. */
  #dispatch(late = false): void {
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
        if (!job.over) this.#send(reader, job, now);
      }
    }
    if (!starved || this.#readers.size >= this.#options.readersMax) return;
    const allReady = [...this.#readers].every((reader) => reader.ready);
    if (this.#readers.size === 0 || (allReady && late && this.#needsAnotherReader(now)))
      this.#start();
  }

  /** Beyond the cores that the API server leaves free, a reader only helps to pass slow jobs. */
  #needsAnotherReader(now: number): boolean {
    if (this.#readers.size < this.#options.cores - 1) return true;
    if ([...this.#queues.keys()].some((user) => this.#scheduler.isOffender(user, now))) return true;
    return this.oldestMs() > startMs || now - this.#slowJobAtMs < slowPeriodMs;
  }

  #send(reader: PooledReader, job: Job, sentMs: number): void {
    const expectedMs = this.#scheduler.expectedMs(job.user);
    if (this.#held.keeps(job, expectedMs, sentMs)) return;
    if (reader.flights.length === 0) reader.headSince = sentMs;
    reader.flights.push({ job, moved: false });
    reader.aheadMs += expectedMs;
    job.send(reader.process.channel, ({ intact, microseconds }) => {
      const now = this.#options.now();
      // Prefer the reader's own timing: replies arrive in batches.
      const ranMs = microseconds === undefined ? now - reader.headSince : microseconds / 1000;
      this.#scheduler.ran(job.user, ranMs, now);
      this.#held.ran(job, ranMs);
      if (microseconds !== undefined && ranMs > slowMs) this.#slowJobAtMs = now;
      reader.flights.shift();
      reader.aheadMs = reader.flights.length === 0 ? 0 : reader.aheadMs - expectedMs;
      reader.headSince = now;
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
  readonly #turn = (): void => {
    if (this.#closed) return;
    const now = this.#options.now();
    for (const reader of this.#readers) {
      const { job: head, moved } = reader.flights[0] ?? {};
      if (head === undefined || now - reader.headSince <= slowMs) continue;
      this.#scheduler.ran(head.user, now - reader.headSince, now);
      this.#moveThoseBehind(reader);
      const end = endOf(
        reader,
        head,
        now,
        this.#options.residentBytes,
        this.#options.residentBytesMax,
      );
      if (end === undefined) continue;
      this.killed += 1;
      if (!moved) head.fail(end);
      this.#options.log.warn({ pid: reader.process.pid, reason: end.message }, 'killing a reader');
      this.#replace(reader, head.user);
    }
    if (this.#waiting === 0) {
      this.#shrink(now);
      return;
    }
    // A failed job's callback may submit again, which changes #waiting.
    const gone = this.#isCold ? 0 : failOverdue(this.#queues, now);
    this.#waiting -= gone;
    this.#dispatch(true);
  };

  #shrink(now: number): void {
    const unused = unusedReader(this.#readers, now);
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
    for (const job of [...this.#queues.values()].flat()) job.since = this.#options.now();
  }

  #moveThoseBehind(reader: PooledReader): void {
    for (const flight of reader.flights.slice(1)) {
      if (flight.job.over || flight.moved) continue;
      flight.moved = true;
      this.#enqueue(flight.job);
    }
  }

  /** Kills a reader and queues its jobs again. `culprit` is the user whose job is the cause. */
  #replace(reader: PooledReader, culprit?: string): void {
    const wasPooled = this.#readers.delete(reader);
    reader.process.kill();
    if (wasPooled && culprit !== undefined) {
      this.#scheduler.destroyed(culprit, this.#start(), this.#options.now());
    }
    this.#enqueueAgain(reader);
    this.#dispatch();
  }

  /** Requeues the unfinished jobs of a dead reader, except those already moved. */
  #enqueueAgain(reader: PooledReader): void {
    for (const { job, moved } of reader.flights.splice(0)) {
      if (!job.over && !moved) this.#enqueue(job);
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
          reader.headSince = this.#options.now();
          this.#startDeadlines();
          this.#dispatch();
        },
        onFailed: (reason) => {
          log.error({ reason }, 'a reader cannot open the database');
          this.#readers.delete(reader);
          this.#failWaiting(refusal('storage_failed', `the database cannot be opened: ${reason}`));
        },
        onEnded: (reason) => {
          if (this.#closed || !this.#readers.has(reader)) return;
          log.warn({ pid: process.pid, reason }, 'a reader exited unexpectedly');
          this.#startDeadlines();
          // Do not retry the running job: it might crash the next reader too.
          const ended = `the reader of this request ended${reason === '' ? '' : `: ${reason}`}`;
          const job = reader.flights.shift()?.job;
          this.#replace(reader, job?.user);
          job?.fail(refusal('storage_failed', ended));
        },
      },
    );
    const reader = pooled(process);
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
