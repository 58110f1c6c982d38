// An API server's readers: started on demand, killed when a read passes its deadline, replaced.
// Requests wait FIFO per user, served round robin between users; a user never holds the last reader
// of a pool.
//
// Several requests are under way to a reader at once: batches make a hop cheap. The price is that
// one may stand behind a slow one; so when the first of a reader takes long, those behind it are
// sent to another reader as well, and what this one says of them later is dropped (a read can run
// twice). A flood of slow ones would be done many times each; so only that much is under way to a
// reader as will not take long, going by what reads of each user took before.
import type { ChangesFound, ChangesWanted } from '#db/changes/read-changes.ts';
import type { AuthorizeReply } from '#db/reader/reader.ts';
import type { Child } from '#ipc/child.ts';
import type { AuthorizeRequest } from '#protocol/authorization.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import type { Logger } from '#telemetry/logger.ts';
import type { Holding } from '#workers/writer/wal-watch.ts';
import { HeldReads } from './held-reads.ts';
import {
  type Asker,
  authorizeRunMsFor,
  failOverdue,
  type Job,
  jobOf,
  makeRoom,
  type PooledReader,
  pooled,
  type ReaderCall,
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
import { endOf, isSlow, longestBusy, ReaderScheduler, slowMs } from './reader-scheduler.ts';

/** How exact deadlines are. */
const turnMs = 10;

/** Settings of a pool. */
export interface ReaderPoolOptions {
  readonly directory: string;
  /** `compat.doubleQuotedStrings`; off unless given. */
  readonly doubleQuotedStrings?: boolean;
  readonly readersMax: number;
  /** A monotonic clock, milliseconds. */
  readonly now: () => number;
  /** Memory that a process holds; 0 where nobody knows. */
  readonly residentBytes: (pid: number) => number;
  readonly log: Logger;
}

/** The readers of one API server. */
export class ReaderPool {
  readonly #options: ReaderPoolOptions;
  readonly #readers = new Set<PooledReader>();
  readonly #queues = new Map<string, Job[]>();
  readonly #scheduler: ReaderScheduler;
  readonly #held = new HeldReads();
  readonly #timer: NodeJS.Timeout;
  #waiting = 0;
  #closed = false;
  /** Process ids of the readers. */
  readonly pids = () => [...this.#readers].map((reader) => reader.process.pid);
  /** How many readers were killed because a deadline passed. */
  killed = 0;

  constructor(options: ReaderPoolOptions) {
    this.#options = options;
    this.#scheduler = new ReaderScheduler(this.#readers, options.readersMax);
    // Behind what readers have said: after a pause of the machine that waits to be read.
    this.#timer = setInterval(() => setImmediate(this.#turn), turnMs);
    this.#timer.unref();
  }

  /** Starts the first reader, in a process that is there already: no request waits for it. */
  warm(spawned?: Child): void {
    if (this.#readers.size === 0) this.#start(spawned);
  }

  /** Judges texts; `done` is called once. */
  authorize(
    asker: Asker,
    request: AuthorizeRequest,
    deadlineMs: number,
    done: (reply: AuthorizeReply | BackendRefusal) => void,
  ): void {
    const bounds = {
      deadlineMs,
      runMs: authorizeRunMsFor([...(request.prefix ?? []), ...request.texts]),
    };
    this.#submit(asker, bounds, { method: authorizeTexts, request }, done);
  }

  /** Reads captured changes, null when there are none; `done` is called once. */
  changes(
    asker: Asker,
    wanted: ChangesWanted,
    deadlineMs: number,
    done: (reply: { readonly found: ChangesFound | null } | BackendRefusal) => void,
  ): void {
    const bounds = { deadlineMs, runMs: deadlineMs };
    const found = (reply: ChangesFound | null | BackendRefusal): void =>
      done(reply !== null && 'kind' in reply ? reply : { found: reply });
    this.#submit(asker, bounds, { method: readChanges, request: wanted }, found);
  }

  /** Runs a read; `done` is called once. */
  read(
    asker: Asker,
    request: ReaderRead,
    deadlineMs: number,
    done: (reply: ReaderRows | BackendRefusal) => void,
  ): void {
    const bounds = { deadlineMs, runMs: deadlineMs };
    this.#submit(asker, bounds, { method: runRead, request, reportOf: (rows) => rows }, done);
  }

  /** The database was replaced: every reader is replaced, what was under way runs again. */
  renew(): void {
    for (const reader of [...this.#readers]) this.#replace(reader);
    this.warm();
  }

  /** Whether a reader is at something that is slow, or will be. */
  hasSlow(): boolean {
    const now = this.#options.now();
    return [...this.#readers].some((reader) => isSlow(reader, now));
  }

  /** For how long the read runs that began first; 0 without one. */
  oldestMs(): number {
    const now = this.#options.now();
    return now - (longestBusy(this.#readers)?.headSince ?? now);
  }

  /** Which reads are not begun from now on. */
  hold(holding: Holding): void {
    for (const job of this.#held.hold(holding, this.#options.now())) this.#enqueue(job);
    this.#dispatch();
  }

  /**
   * Ends the read that runs longest, if it does so for `ranMs` at least: its snapshot keeps the
   * write-ahead log from beginning again. False when there is none.
   */
  endOldest(ranMs: number): boolean {
    const oldest = longestBusy(this.#readers);
    const job = oldest?.flights[0]?.job;
    if (oldest === undefined || job === undefined || this.oldestMs() < ranMs) return false;
    this.#held.ran(job, this.oldestMs());
    this.killed += 1;
    const why = 'the read was ended: it held up the write-ahead log, which had grown too large';
    job.fail(refusal('timeout', why));
    this.#options.log.warn({ pid: oldest.process.pid }, 'a read held up the log; killed');
    this.#replace(oldest, job.user);
    return true;
  }

  /**
   * Ends what waits or runs here for a request; a reader that is at it is killed. False: there is
   * nothing.
   */
  cancel(requestId: string): boolean {
    let found = false;
    const end = (job: Job): boolean => {
      if (job.over || job.requestId !== requestId) return false;
      job.fail(refusal('killed', 'the request was ended while a reader was at it'));
      found = true;
      return true;
    };
    // What waits stays in its queue, over; those who hand out pass it by.
    for (const queue of [...this.#queues.values(), this.#held.jobs]) {
      for (const job of queue) end(job);
    }
    for (const reader of [...this.#readers]) {
      const ended = reader.flights.filter(({ job }) => end(job));
      // One behind another has not begun: when its turn comes and it takes long, see #turn.
      if (ended.length === 0 || ended[0] !== reader.flights[0]) continue;
      this.killed += 1;
      this.#options.log.warn({ pid: reader.process.pid, requestId }, 'a read was ended; killed');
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
    asker: Asker,
    bounds: Pick<Job, 'deadlineMs' | 'runMs'>,
    call: ReaderCall<Request, Reply>,
    done: (reply: Reply | BackendRefusal) => void,
  ): void {
    const { user } = asker;
    const isFull = this.#waiting >= waitingMax;
    if (this.#closed || (isFull && !makeRoom(this.#queues, user))) {
      done(tooManyWait);
      return;
    }
    if (isFull) this.#waiting -= 1;
    const job = jobOf(asker, bounds, this.#options.now(), call, done);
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
  }

  /** Hands out what waits, users in turn; what is `late` is worth another reader. */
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
    if (allReady && (late || this.#readers.size === 0)) this.#start();
  }

  #send(reader: PooledReader, job: Job, sentMs: number): void {
    const expectedMs = this.#scheduler.expectedMs(job.user);
    if (this.#held.keeps(job, expectedMs, sentMs)) return;
    if (reader.flights.length === 0) reader.headSince = sentMs;
    reader.flights.push({ job, moved: false });
    reader.aheadMs += expectedMs;
    job.send(reader.process.channel, ({ intact, microseconds }) => {
      const now = this.#options.now();
      // Answers come in batches: seen from here the first one takes the time of all.
      const ranMs = microseconds === undefined ? now - reader.headSince : microseconds / 1000;
      this.#scheduler.ran(job.user, ranMs, now);
      this.#held.ran(job, ranMs);
      reader.flights.shift();
      reader.aheadMs = reader.flights.length === 0 ? 0 : reader.aheadMs - expectedMs;
      reader.headSince = now;
      if (!intact) {
        this.#options.log.warn('a request left its reader in another state; it is replaced');
        this.#replace(reader, job.user);
      }
      if (this.#waiting > 0) this.#dispatch();
    });
  }

  /** Looks for what is late, what is slow and what waits in vain. */
  readonly #turn = (): void => {
    if (this.#closed) return;
    const now = this.#options.now();
    for (const reader of this.#readers) {
      const { job: head, moved } = reader.flights[0] ?? {};
      if (head === undefined || now - reader.headSince <= slowMs) continue;
      this.#scheduler.ran(head.user, now - reader.headSince, now);
      this.#moveThoseBehind(reader);
      const end = endOf(reader, head, now, this.#options.residentBytes);
      if (end === undefined) continue;
      this.killed += 1;
      if (!moved) head.fail(end);
      this.#options.log.warn({ pid: reader.process.pid, why: end.message }, 'a reader is killed');
      this.#replace(reader, head.user);
    }
    if (this.#waiting === 0) return;
    // Whoever is refused may ask again at once.
    const gone = failOverdue(this.#queues, now);
    this.#waiting -= gone;
    this.#dispatch(true);
  };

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

  /** What a reader that is gone had not answered, unless it waits for another one already. */
  #enqueueAgain(reader: PooledReader): void {
    for (const { job, moved } of reader.flights.splice(0)) {
      if (!job.over && !moved) this.#enqueue(job);
    }
  }

  #start(spawned?: Child): PooledReader | undefined {
    if (this.#closed) return undefined;
    const { directory, log, doubleQuotedStrings = false } = this.#options;
    const process = startReaderProcess(
      { directory, doubleQuotedStrings },
      {
        onReady: () => {
          reader.ready = true;
          this.#dispatch();
        },
        onFailed: (reason) => {
          log.error({ reason }, 'a reader cannot open the database');
          this.#readers.delete(reader);
          this.#failWaiting(refusal('storage_failed', `the database cannot be opened: ${reason}`));
        },
        onEnded: (reason) => {
          if (this.#closed || !this.#readers.has(reader)) return;
          log.warn({ pid: process.pid, reason }, 'a reader ended by itself');
          // Whatever ended it may end the next one too: its first request is not tried again.
          const ended = `the reader of this request ended${reason === '' ? '' : `: ${reason}`}`;
          const job = reader.flights.shift()?.job;
          this.#replace(reader, job?.user);
          job?.fail(refusal('storage_failed', ended));
        },
      },
      spawned,
    );
    const reader = pooled(process);
    this.#readers.add(reader);
    return reader;
  }

  #failWaiting(why: BackendRefusal): void {
    const jobs = [...this.#queues.values(), this.#held.hold('none', this.#options.now())].flat();
    this.#queues.clear();
    this.#waiting = 0;
    for (const job of jobs) job.fail(why);
  }
}
