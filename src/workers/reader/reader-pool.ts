// The reader processes of an API server: started on demand, stopped when idle, and replaced when a
// read exceeds its deadline. Jobs wait in one FIFO queue per user, served round robin. A reader
// works for one user at a time, so a runaway query stops the work of no other user. For who may
// get which reader, see reader-scheduler.ts.
//
// Jobs are pipelined to amortize IPC. When a reader's current job is slow, the jobs after it are
// also sent to another reader and the later reply is dropped, so a read can run twice. To bound
// that duplicate work, a pipeline is limited by the expected duration of its jobs.
//
// A job in a snapshot goes straight to its reader, and is never moved.

import { AdaptiveTimer } from '#io/timers.ts';
import {
  readerProcessesMax,
  readerTempBytesMax,
  snapshotsPerUserMax,
  snapshotUsersMax,
} from '#limits.ts';
import type { AuthorizeReply, AuthorizeRequest } from '#protocol/authorization.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import type { ChangesPage, ChangesRange } from '#protocol/changes.ts';
import { refused } from '#protocol/write-request.ts';
import type { Logger } from '#telemetry/logger.ts';
import type { HoldPolicy } from '#workers/writer/wal-watch.ts';
import { decodeAuthorizations } from './authorization-json.ts';
import { HeldReads } from './held-reads.ts';
import { ReadSnapshots, type SnapshotLimits, snapshotEnded } from './read-snapshots.ts';
import {
  authorizeRunMsFor,
  createJob,
  createPooledReader,
  evictFromLongestQueue,
  exitRefusal,
  failOverdue,
  type Job,
  type JobReport,
  type PooledReader,
  queueFull,
  type ReaderCall,
  type Requester,
  takeRunningJob,
  waitingMax,
} from './reader-jobs.ts';
import type { ReaderRead, ReaderRows } from './reader-main.ts';
import { missingProgram, startReaderProcess } from './reader-process.ts';
import {
  findUnusedReader,
  isBusy,
  isSlow,
  killReasonOf,
  longestBusy,
  ReaderScheduler,
  slowMs,
} from './reader-scheduler.ts';
import { findOverdrawnReader, type TemporaryFiles } from './temporary-charges.ts';

/** The resolution of deadlines, and of stopping unused readers. */
const tickIntervals = { busyMs: 10, idleMs: 1000 };

/** With this many users, more are expected, and a spare reader is kept for the next. */
const usersForSpare = 3;

const slowReportIntervalMs = 250;

const overBudget = refused(
  'statement_too_expensive',
  'the statement was killed, because it held the most memory when the node neared its budget (node.memoryBytes); select fewer or shorter values, or raise the budget',
);
const cancelled = refused('killed', 'the request was cancelled before its read completed');

const readerLost = snapshotEnded(
  'its reader process was stopped, for example by the time limit of a read of the same user',
);
const databaseReplaced = snapshotEnded('the database was replaced');
const walTooLarge = snapshotEnded(
  'it blocked a checkpoint of the write-ahead log, which had grown too large',
);

export interface ReaderPoolOptions {
  readonly directory: string;
  /** `compat.doubleQuotedStrings`; off unless given. */
  readonly doubleQuotedStrings?: boolean;
  readonly readersMax: number;
  /** All readers together, as the memory budget allows. */
  readonly processesMax?: number;
  /** The cores that this process may use. */
  readonly cores: number;
  /** `db.readMemoryBytes` and `db.readTempBytes`; their defaults unless given. */
  readonly residentBytesMax?: number;
  readonly tempBytesMax?: number;
  /** The defaults of the settings unless given. */
  readonly snapshots?: SnapshotLimits;
  /** A monotonic clock, milliseconds. */
  readonly now: () => number;
  /** Resident memory of a process, or 0 if unknown. */
  readonly residentBytes: (pid: number) => number;
  /** Called several times a second while reads are slow, so that the node watches their memory. */
  readonly onSlowReads?: () => void;
  readonly log: Logger;
}

export class ReaderPool {
  readonly #options: ReaderPoolOptions;
  readonly #readers = new Set<PooledReader>();
  readonly #queues = new Map<string, Job[]>();
  readonly #scheduler: ReaderScheduler;
  readonly #held = new HeldReads();
  readonly #snapshots: ReadSnapshots;
  /** setImmediate lets pending replies be read first, which matters after a machine pause. */
  readonly #timer = new AdaptiveTimer(() => {
    setImmediate(this.#tick);
    return this.#hasJobs;
  }, tickIntervals);
  #lastSentMs = Number.NEGATIVE_INFINITY;
  #slowReportMs = Number.NEGATIVE_INFINITY;
  /** Readers that have exited, and whose job waits for the reason, by process id. */
  readonly #exited = new Map<number, Job | undefined>();
  #waiting = 0;
  #closed = false;
  /** The reasons of the last two starts of a reader, if they failed. One may be an accident. */
  #failedStarts: readonly string[] = [];
  /** Process ids of the readers. */
  readonly pids = () => [...this.#readers].map((reader) => reader.process.pid);
  /** How many readers were killed because a deadline passed. */
  killed = 0;

  constructor(options: ReaderPoolOptions) {
    this.#options = options;
    const { readersMax, cores, processesMax = readerProcessesMax } = options;
    this.#scheduler = new ReaderScheduler(this.#readers, { readersMax, processesMax, cores });
    this.#snapshots = new ReadSnapshots(
      options.snapshots ?? { perUserMax: snapshotsPerUserMax, usersMax: snapshotUsersMax },
      processesMax,
    );
  }

  async authorize(
    requester: Requester,
    request: AuthorizeRequest,
    deadlineMs: number,
  ): Promise<AuthorizeReply | BackendRefusal> {
    const runMs = authorizeRunMsFor([...(request.prefix ?? []), ...request.texts]);
    const { snapshot } = requester;
    const json = JSON.stringify(request);
    const limits = { deadlineMs, runMs };
    const reply = await this.#submit(requester, limits, (reader) =>
      reader.authorize({ snapshot, json }),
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
    return this.#submit(requester, limits, (reader) => reader.changes(range));
  }

  /** Returns the first chunk. If that names a new snapshot, the caller must close it. */
  read(
    requester: Requester,
    request: ReaderRead,
    deadlineMs: number,
  ): Promise<ReaderRows | BackendRefusal> {
    const limits = { deadlineMs, runMs: deadlineMs };
    const { snapshot } = requester;
    const { beginsTransaction } = request;
    // An undefined property would make the message slower to encode.
    const call = snapshot === undefined ? request : { ...request, snapshot };
    const owner = beginsTransaction ? { ...requester, beginsTransaction } : requester;
    return this.#submit(owner, limits, (reader, isSuspect) => reader.read({ ...call, isSuspect }));
  }

  /** Returns the next chunk of the last read in a snapshot. */
  readMore(
    requester: Requester & { readonly snapshot: string },
    deadlineMs: number,
  ): Promise<ReaderRows | BackendRefusal> {
    const limits = { deadlineMs, runMs: deadlineMs };
    const { snapshot } = requester;
    return this.#submit(requester, limits, (reader) => reader.readMore({ snapshot }));
  }

  closeSnapshot(snapshot: string): void {
    this.#snapshots.close(snapshot);
    if (this.#waiting > 0) this.#dispatch();
  }

  /** Why readers cannot start, if so. */
  get startFailure(): string | undefined {
    return missingProgram() ?? this.#failedStarts[1];
  }

  /** Call regularly: a node that is not ready gets no reads, which would start a reader. */
  retryStart(): void {
    const isStarting = [...this.#readers].some(({ ready }) => !ready);
    if (this.#failedStarts.length > 0 && !isStarting && !this.#closed) this.#start();
  }

  /** The number of open snapshots. */
  get snapshots(): number {
    return this.#snapshots.size;
  }

  /** Whether there are jobs or snapshots, or was a job just now. */
  get isInUse(): boolean {
    const isRecent = this.#options.now() - this.#lastSentMs < tickIntervals.idleMs;
    return isRecent || this.#hasJobs || this.#snapshots.size > 0;
  }

  get #hasJobs(): boolean {
    return this.#waiting > 0 || [...this.#readers].some(isBusy);
  }

  /** Replaces all readers after the database file was replaced. Jobs in flight run again. */
  renew(): void {
    this.#snapshots.end(() => true, databaseReplaced);
    for (const reader of [...this.#readers]) this.#remove(reader);
    this.#dispatch();
  }

  /** Whether any reader holds a snapshot, or has work that is slow or expected to be. */
  hasSlowReads(): boolean {
    const now = this.#options.now();
    return this.#snapshots.size > 0 || [...this.#readers].some((reader) => isSlow(reader, now));
  }

  /** Age of the oldest running read or snapshot, or 0. */
  oldestMs(): number {
    const now = this.#options.now();
    return Math.max(this.#longestRunMs(now), now - (this.#snapshots.oldestSinceMs ?? now));
  }

  /** Sets which reads are delayed. */
  hold(policy: HoldPolicy): void {
    for (const job of this.#held.hold(policy, this.#options.now())) this.#enqueue(job);
    this.#dispatch();
  }

  /**
   * Ends the snapshots that are at least `ranMs` old, and kills the oldest read if it has run for
   * that long, because they prevent a WAL reset. Returns whether there were any.
   */
  killOldest(ranMs: number): boolean {
    const now = this.#options.now();
    const hasEnded = this.#snapshots.end(({ sinceMs }) => now - sinceMs >= ranMs, walTooLarge);
    if (hasEnded) this.#options.log.warn('the snapshots of reads blocked a checkpoint; ended');
    const oldest = longestBusy(this.#readers);
    const job = oldest?.inFlight[0]?.job;
    if (oldest === undefined || job === undefined || this.#longestRunMs(now) < ranMs)
      return hasEnded;
    this.#held.recordRun(job, this.#longestRunMs(now));
    this.killed += 1;
    const reason =
      'the read was killed: it blocked a checkpoint of the write-ahead log, which had grown too large';
    job.fail(refused('timeout', reason));
    this.#options.log.warn({ pid: oldest.process.pid }, 'a read blocked a checkpoint; killed');
    this.#replace(oldest);
    return true;
  }

  /** Fails the job of a reader that the node kills to stay within its memory budget. */
  endForBudget(pid: number): void {
    this.#exited.get(pid)?.fail(overBudget);
    this.#end(pid, overBudget);
  }

  /** Kills a reader of the user with the most temporary files, if they are too large. */
  chargeTemporaryFiles(files: TemporaryFiles): void {
    const { tempBytesMax = readerTempBytesMax, log } = this.#options;
    const overdrawn = findOverdrawnReader(files, (pid) => this.#readerOf(pid)?.user, tempBytesMax);
    if (overdrawn === undefined) return;
    log.warn({ pid: overdrawn.pid, reason: overdrawn.refusal.message }, 'killing a reader');
    this.#end(overdrawn.pid, overdrawn.refusal);
  }

  /** Kills all readers; waiting requests are refused. */
  close(): void {
    this.#closed = true;
    this.#timer.stop();
    for (const reader of this.#readers) reader.process.kill();
    this.#snapshots.end(() => true, snapshotEnded('this node is stopping'));
    this.#failWaiting(refused('shutting_down', 'this node is stopping'));
  }

  #readerOf(pid: number): PooledReader | undefined {
    return [...this.#readers].find(({ process }) => process.pid === pid);
  }

  /** Kills a reader for what it holds. An idle one is not replaced. */
  #end(pid: number, refusal: BackendRefusal): void {
    const reader = this.#readerOf(pid);
    if (reader === undefined) return;
    this.#snapshots.end((snapshot) => snapshot.reader === reader, snapshotEnded(refusal.message));
    const [running] = reader.inFlight;
    if (running?.moved === false) running.job.fail(refusal);
    if (running === undefined) this.#remove(reader);
    else this.#replace(reader);
  }

  #longestRunMs(now: number): number {
    return now - (longestBusy(this.#readers)?.headSinceMs ?? now);
  }

  #submit<Reply>(
    requester: Requester,
    limits: Pick<Job, 'deadlineMs' | 'runMs'>,
    send: ReaderCall<Reply>,
  ): Promise<Reply | BackendRefusal> {
    const { user, signal, snapshot } = requester;
    if (signal?.aborted === true) return Promise.resolve(cancelled);
    const isFull = this.#waiting >= waitingMax && snapshot === undefined;
    if (this.#closed || (isFull && !evictFromLongestQueue(this.#queues, user)))
      return Promise.resolve(queueFull);
    if (isFull) this.#waiting -= 1;
    const { promise, resolve } = Promise.withResolvers<Reply | BackendRefusal>();
    // A job must not lose all snapshots of its reader because it had to wait for another of them.
    const ownLimits = snapshot === undefined ? limits : { ...limits, deadlineMs: Infinity };
    const job = createJob(requester, ownLimits, this.#options.now(), send, resolve);
    if (signal !== undefined) signal.onabort = () => this.#cancel(job);
    const reader = this.#readerForNewJob(job);
    if (reader === undefined) {
      this.#enqueue(job);
      this.#serve(user, job.sinceMs);
    } else this.#send(reader, job, job.sinceMs);
    return promise;
  }

  #readerForNewJob(job: Job): PooledReader | undefined {
    if (job.snapshot !== undefined) return this.#snapshots.readerOf(job.snapshot);
    return this.#waiting > 0 ? undefined : this.#scheduler.readerFor(job, job.sinceMs, false);
  }

  /**
   * Kills a reader that is running the job. A queued job is skipped by #serve. A pipelined one
   * has not started; if it turns out to be slow, #tick kills its reader. The same goes for a reader
   * that holds snapshots.
   */
  #cancel(job: Job): void {
    if (job.isDone) return;
    job.fail(cancelled);
    for (const reader of [...this.#readers]) {
      if (reader.holdsSnapshots || reader.inFlight[0]?.job !== job) continue;
      this.killed += 1;
      const { requestId } = job;
      this.#options.log.warn(
        { pid: reader.process.pid, requestId },
        'a read was cancelled; killed',
      );
      this.#replace(reader);
    }
  }

  /** A job in a snapshot gets here only when that has ended. */
  #enqueue(job: Job): void {
    if (job.snapshot !== undefined) {
      job.fail(this.#snapshots.reasonOf(job.snapshot));
      return;
    }
    const queue = this.#queues.get(job.user);
    if (queue === undefined) this.#queues.set(job.user, [job]);
    else queue.push(job);
    this.#waiting += 1;
    this.#timer.hurry();
  }

  /** Assigns the waiting jobs of all users. */
  #dispatch(): void {
    const now = this.#options.now();
    for (const user of [...this.#queues.keys()]) this.#serve(user, now);
  }

  /** After a reply there is room for one user. To try them all would cost more than the read. */
  #dispatchAfterReply(reader: PooledReader, user: string, now: number): void {
    if (isBusy(reader)) {
      this.#serve(user, now);
      return;
    }
    for (const next of this.#queues.keys()) if (this.#serve(next, now)) return;
  }

  /** Assigns a user's waiting jobs while there is room. Returns whether it assigned any. */
  #serve(user: string, now: number): boolean {
    const queue = this.#queues.get(user) ?? [];
    let isServed = false;
    for (let job = queue[0]; job !== undefined; job = queue[0]) {
      const reader = job.isDone ? undefined : this.#findReader(job, now);
      if (reader === undefined && !job.isDone) break;
      queue.shift();
      this.#waiting -= 1;
      if (reader === undefined) continue;
      isServed = true;
      this.#send(reader, job, now);
    }
    // A user who was served goes to the end of the round.
    if (isServed || queue.length === 0) this.#queues.delete(user);
    if (queue.length > 0) this.#queues.set(user, queue);
    return isServed;
  }

  /** A running reader for the job. If its user needs one more, that is taken or started. */
  #findReader(job: Job, now: number): PooledReader | undefined {
    const own = this.#scheduler.readerFor(job, now, this.#queues.size > 1);
    if (own !== undefined || this.#closed) return own;
    const vacancy = this.#scheduler.vacancyFor(job, now);
    if (vacancy === undefined) return undefined;
    if (vacancy.kind === 'start' && vacancy.evicted !== undefined) this.#remove(vacancy.evicted);
    const reader = vacancy.kind === 'take' ? vacancy.reader : this.#start();
    const isNew = reader.user === undefined;
    reader.user = job.user;
    reader.rights = job.rights;
    if (isNew && !this.#scheduler.isCrowded) {
      const users = new Set([...this.#readers].map(({ user }) => user));
      if (users.size >= usersForSpare) this.#start();
    }
    return reader.ready ? reader : undefined;
  }

  #send(reader: PooledReader, job: Job, sentMs: number): void {
    const expectedMs = this.#scheduler.expectedMs(job.user);
    if (job.snapshot === undefined && this.#held.holdIfNeeded(job, expectedMs, sentMs)) return;
    if (!isBusy(reader)) {
      reader.headSinceMs = sentMs;
      reader.turnSinceMs = sentMs;
    }
    this.#lastSentMs = sentMs;
    this.#timer.hurry();
    reader.inFlight.push({ job, moved: false });
    reader.backlogMs += expectedMs;
    job.send(reader.process, (report) => {
      const now = this.#options.now();
      const waitedMs = now - reader.headSinceMs;
      reader.inFlight.shift();
      reader.backlogMs = reader.inFlight.length === 0 ? 0 : reader.backlogMs - expectedMs;
      reader.headSinceMs = now;
      if (report === 'ended') job.fail(this.#snapshots.reasonOf(job.snapshot ?? ''));
      else this.#recordReply(reader, job, report, waitedMs);
      if (this.#waiting > 0) this.#dispatchAfterReply(reader, job.user, now);
    });
  }

  #recordReply(reader: PooledReader, job: Job, report: JobReport, waitedMs: number): void {
    const { intact, microseconds, snapshot } = report;
    const now = this.#options.now();
    // Prefer the reader's own timing: replies arrive in batches.
    const ranMs = microseconds === undefined ? waitedMs : microseconds / 1000;
    this.#scheduler.recordRun(job.user, ranMs);
    this.#held.recordRun(job, ranMs);
    if (snapshot !== undefined && job.snapshot === undefined && this.#readers.has(reader)) {
      // The job may have been cancelled, or completed by another reader.
      const refusal = job.isDone ? cancelled : this.#snapshots.add(snapshot, reader, job.user, now);
      if (refusal !== undefined) {
        reader.process.release(snapshot);
        job.fail(refusal);
      }
    }
    if (intact) return;
    this.#options.log.warn(
      'a request changed the connection state of its reader; replacing the reader',
    );
    this.#replace(reader);
  }

  /** Enforces deadlines and moves jobs away from slow readers. */
  readonly #tick = (): void => {
    if (this.#closed) return;
    const now = this.#options.now();
    if (now - this.#slowReportMs > slowReportIntervalMs && this.#hasJobs && this.hasSlowReads()) {
      this.#slowReportMs = now;
      this.#options.onSlowReads?.();
    }
    for (const reader of this.#readers) {
      const { job: head, moved } = reader.inFlight[0] ?? {};
      if (head === undefined || now - reader.headSinceMs <= slowMs) continue;
      this.#scheduler.recordRun(head.user, now - reader.headSinceMs);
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
      this.#replace(reader);
    }
    const unused = findUnusedReader(this.#readers, now);
    if (unused !== undefined) this.#remove(unused);
    if (this.#waiting === 0) return;
    this.#excuseStarts(now);
    this.#waiting -= failOverdue(this.#queues, now);
    this.#dispatch();
  };

  /** The start of a user's first reader does not count against deadlines. */
  #excuseStarts(now: number): void {
    for (const queue of this.#queues.values()) {
      if (queue[0] === undefined || !this.#scheduler.awaitsStart(queue[0])) continue;
      for (const job of queue) job.sinceMs = now;
    }
  }

  #movePipelinedJobs(reader: PooledReader): void {
    for (const pipelined of reader.inFlight.slice(1)) {
      const { isDone, snapshot } = pipelined.job;
      if (isDone || pipelined.moved || snapshot !== undefined) continue;
      pipelined.moved = true;
      this.#enqueue(pipelined.job);
    }
  }

  /** Kills a reader because of its user's job, and starts another for that user. */
  #replace(reader: PooledReader): void {
    const wasPooled = this.#readers.has(reader);
    this.#remove(reader);
    if (wasPooled && !this.#closed) {
      const { user, rights } = reader;
      Object.assign(this.#start(), { user, rights, isReplacement: true });
    }
    this.#dispatch();
  }

  /** Kills a reader, and queues its unfinished jobs again, except those already moved. */
  #remove(reader: PooledReader): void {
    this.#readers.delete(reader);
    this.#snapshots.end((snapshot) => snapshot.reader === reader, readerLost);
    reader.process.kill();
    for (const { job, moved } of reader.inFlight.splice(0)) {
      if (!job.isDone && !moved) this.#enqueue(job);
    }
  }

  /** Starts a reader that has no user yet. */
  #start(): PooledReader {
    const { directory, log, tempBytesMax, doubleQuotedStrings = false } = this.#options;
    const process = startReaderProcess(
      { directory, doubleQuotedStrings, tempBytesMax },
      {
        onReady: () => {
          const now = this.#options.now();
          this.#excuseStarts(now);
          this.#failedStarts = [];
          reader.ready = true;
          reader.readySinceMs = now;
          reader.headSinceMs = now;
          this.#dispatch();
        },
        onFailed: (reason) => {
          log.error({ reason }, 'a reader cannot open the database');
          this.#readers.delete(reader);
          this.#failedStarts = [...this.#failedStarts.slice(-1), reason];
          this.#failWaiting(refused('storage_failed', `the database cannot be opened: ${reason}`));
        },
        onExit: (reason, crash) => {
          if (this.#closed || !this.#readers.has(reader)) return;
          log.warn({ pid: process.pid, reason }, 'a reader exited unexpectedly');
          if (!reader.ready) {
            this.#failedStarts = [...this.#failedStarts.slice(-1), reason || 'they exit at once'];
            if (this.startFailure !== undefined)
              this.#failWaiting(
                refused('not_ready', 'this node cannot start readers; see its alarms'),
              );
          }
          const isNeeded = isBusy(reader) || this.#queues.has(reader.user ?? '');
          // Do not retry the running job: it might crash the next reader too.
          const job = takeRunningJob(reader);
          if (isNeeded) this.#replace(reader);
          else this.#remove(reader);
          this.#exited.set(process.pid, job);
          void crash.then((error) => {
            this.#exited.delete(process.pid);
            job?.fail(exitRefusal(reason, error));
          });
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
