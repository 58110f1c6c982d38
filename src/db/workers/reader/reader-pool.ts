// The reader processes of an API server. The pool sends them jobs as reader-scheduler.ts decides.
// better-sqlite3 cannot interrupt a statement, so a job that exceeds a limit is stopped by killing
// its reader. The other jobs of that reader then run again elsewhere, which is safe because no job
// changes data.
//
// One timer checks all deadlines and cancellations, so a read needs no timer of its own.

import type { CodedError } from '#base/errors.ts';
import { stalledMsMin } from '#base/io/hang-detection.ts';
import { AdaptiveTimer } from '#base/io/timers.ts';
import { isMessageTooLarge } from '#base/ipc/message-codec.ts';
import {
  readerProcessesMax,
  readerResidentBytesMax,
  readerTempBytesMax,
  snapshotsPerUserMax,
  snapshotUsersMax,
} from '#base/limits.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import type { ReaderRows } from '#db/reader/reply-schemas.ts';
import type {
  AuthorizeReply,
  AuthorizeRequest,
  DoubleQuotedStrings,
} from '#protocol/authorization.ts';
import type { BackendRefusal, JobSignal, ReaderJob } from '#protocol/backend.ts';
import type { ChangesPage, ChangesRange } from '#protocol/changes.ts';
import { refused } from '#protocol/write-request.ts';
import { decodeAuthorizations, encodeAuthorizeRequest } from './authorization-json.ts';
import { authorizeCpuMsFor, schemaLoadsMax, schemaTimeoutOf, timeoutOf } from './job-limits.ts';
import { ReadSnapshots, type SnapshotLimits, snapshotEnded } from './read-snapshots.ts';
import {
  isInSnapshot,
  JobQueues,
  type PooledReader,
  type PoolJob,
  runningJobOf,
  tooManyReads,
  waitingJobsMax,
} from './reader-jobs.ts';
import type { ReaderRead } from './reader-main.ts';
import { missingProgram, startReaderProcess } from './reader-process.ts';
import {
  isSlow,
  poolTickMs,
  ReaderScheduler,
  recordLostReader,
  recordRun,
} from './reader-scheduler.ts';
import { findOverdrawnReader, type TemporaryFiles } from './temporary-charges.ts';

const tickIntervals = { busyMs: poolTickMs, idleMs: 1000 };
const slowReportIntervalMs = 250;
const startRetryMs = 5000;

const overMemoryLimit = refused(
  'statement_too_expensive',
  'the statement exceeded the memory limit of a query and was killed; select fewer or shorter values, or raise db.readMemoryBytes',
);
const overBudget = refused(
  'statement_too_expensive',
  'the statement was killed, because it held the most memory when the node neared its budget (node.memoryBytes); select fewer or shorter values, or raise the budget',
);
const crowdedOut = refused(
  'queue_full',
  'the statement was killed, because all work together exceeded the budget of the node (node.memoryBytes); try again, or raise the budget',
);
const cancelled = refused('killed', 'the request was cancelled before its read completed');
const waitedTooLong = refused('timeout', 'the request timed out waiting for a reader');
const cannotStart = refused('not_ready', 'this node cannot start readers; see its alarms');
const readerLost = snapshotEnded(
  'its reader process was stopped, for example by the time limit of a read of the same user',
);
const walTooLarge = 'it blocked a checkpoint of the write-ahead log, which had grown too large';

/** The user and request that a job belongs to. */
export interface Requester extends Omit<ReaderJob, 'deadlineMs'> {
  readonly signal?: JobSignal;
}

/** The starts that have failed since the last one that succeeded. */
interface FailedStarts {
  readonly count: number;
  /** The reason, the time and the reader of the latest failure. */
  readonly reason: string;
  readonly atMs: number;
  readonly last: PooledReader;
}

export interface ReaderPoolOptions {
  /** The node's data directory. */
  readonly directory: string;
  /** `compat.doubleQuotedStrings`; off unless given. */
  readonly doubleQuotedStrings?: DoubleQuotedStrings;
  /** `db.readers`: once this many readers are busy, a user who has one gets no second for reads. */
  readonly readersMax: number;
  /** The most reader processes, busy or not, that the memory budget allows. */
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

/**
 * The methods that submit a job resolve with its reply, or with a refusal such as `timeout`,
 * `queue_full`, `killed`, `statement_too_expensive` or `transaction_ended`. Their `deadlineMs` is a
 * duration from the call.
 */
export class ReaderPool {
  readonly #options: ReaderPoolOptions;
  readonly #scheduler: ReaderScheduler;
  readonly #snapshots: ReadSnapshots;
  readonly #queues = new JobQueues();
  /**
   * After a pause of this process, timers fire before pipes are read. Without `setImmediate`, the
   * tick would time out jobs whose replies have already arrived.
   */
  readonly #timer = new AdaptiveTimer(() => {
    setImmediate(this.#tick);
    return this.#queues.size > 0 || this.#readers.some(({ jobs }) => jobs.length > 0);
  }, tickIntervals);
  /** The jobs that wait for a reset of the WAL. Undefined unless `hold(true)` is in effect. */
  #delayed: PoolJob[] | undefined;
  /** Jobs that ended their reader, by its process id. They fail once the cause is known. */
  readonly #orphans = new Map<number, PoolJob>();
  #failedStarts: FailedStarts | undefined;
  #slowReportMs = Number.NEGATIVE_INFINITY;
  #isClosed = false;
  /** How many readers were killed because of their job. */
  killed = 0;

  constructor(options: ReaderPoolOptions) {
    this.#options = options;
    const { readersMax, cores, processesMax = readerProcessesMax } = options;
    this.#scheduler = new ReaderScheduler(readersMax, processesMax, cores);
    this.#snapshots = new ReadSnapshots(
      options.snapshots ?? { perUserMax: snapshotsPerUserMax, usersMax: snapshotUsersMax },
      processesMax,
    );
  }

  /** Prepares SQL texts without running them. The reply has one result for each, in order. */
  async authorize(
    requester: Requester,
    request: AuthorizeRequest,
    deadlineMs: number,
  ): Promise<AuthorizeReply | BackendRefusal> {
    const texts = [...(request.prefix ?? []), ...request.texts];
    const cpuMs = authorizeCpuMsFor(texts);
    const encoded = encodeAuthorizeRequest(request);
    const reply = await this.#submit<string>('authorize', requester, encoded, deadlineMs, cpuMs);
    return typeof reply === 'string' ? decodeAuthorizations(reply) : reply;
  }

  /** Reads captured changes; null when there are none. */
  changes(requester: Requester, range: ChangesRange, deadlineMs: number) {
    return this.#submit<ChangesPage | null>('changes', requester, range, deadlineMs);
  }

  /** Returns the first chunk. If that names a new snapshot, the caller must close it. */
  read(requester: Requester, request: ReaderRead, deadlineMs: number) {
    const kind = request.beginsTransaction === true ? 'begin' : 'read';
    return this.#submit<ReaderRows>(kind, requester, request, deadlineMs);
  }

  /** Returns the next chunk of the last read in a snapshot. */
  readMore(requester: Requester & { readonly snapshot: string }, deadlineMs: number) {
    return this.#submit<ReaderRows>('readMore', requester, null, deadlineMs);
  }

  /** Releases a snapshot that `read` has returned. Call it even if the snapshot has ended. */
  closeSnapshot(snapshot: string): void {
    this.#snapshots.close(snapshot);
    this.#dispatch();
  }

  pids(): number[] {
    return this.#readers.map(({ process }) => process.pid);
  }

  /** The number of open snapshots. */
  get snapshots(): number {
    return this.#snapshots.size;
  }

  /** Why readers cannot start, if so. One failed start may be an accident. */
  get startFailure(): string | undefined {
    const { count = 0, reason } = this.#failedStarts ?? {};
    return missingProgram() ?? (count > 1 ? reason : undefined);
  }

  /**
   * Whether a reader has stalled in its start or in an authorization, for which writes wait too.
   * Call it every second, because it samples their progress.
   */
  hasStalledReader(): boolean {
    let hasStalled = false;
    for (const reader of this.#scheduler.readers) {
      const isStarting = this.#scheduler.starting.has(reader);
      if (!isStarting && !reader.isLoading && runningJobOf(reader)?.kind !== 'authorize') continue;
      const { stalledMs } = reader.process.progress.measure(reader.sinceMs, this.#options.now());
      hasStalled ||= stalledMs >= stalledMsMin;
    }
    return hasStalled;
  }

  /** Replaces all readers after the database file was replaced. Their jobs run again. */
  renew(): void {
    const reason = snapshotEnded('the database was replaced');
    for (const reader of this.#readers) this.#remove(reader, reason);
    this.#dispatch();
  }

  /** Has each reader return its unused memory, once it has finished the jobs that it has. */
  freeGarbage(): void {
    for (const { process, readySinceMs } of this.#readers)
      if (readySinceMs !== undefined) process.freeGarbage();
  }

  /** Ends idle readers if the memory budget does not fit a load or backup beside them. */
  makeRoom(): void {
    for (const reader of this.#scheduler.displacedByBulkJob()) this.#remove(reader);
  }

  /**
   * The age of the oldest snapshot, or of the oldest running job of a slow user if that is greater.
   * Undefined if there is neither. These are the reads that can prevent a reset of the WAL.
   */
  oldestSlowMs(): number | undefined {
    const now = this.#options.now();
    const slow = this.#readers.filter(({ jobs: [job] }) => job && isSlow(job.user, now));
    const sinceMs = Math.min(this.#snapshots.oldestSinceMs, ...slow.map((one) => one.sinceMs));
    return sinceMs === Infinity ? undefined : now - sinceMs;
  }

  /**
   * Starts or stops delaying new transactions and the reads of slow users. SQLite resets the WAL
   * only while no read uses it, so long reads that overlap would let it grow without limit. The
   * delay does not count against their deadlines.
   */
  hold(isHolding: boolean): void {
    const released = this.#delayed ?? [];
    this.#delayed = isHolding ? [] : undefined;
    for (const job of released.filter(({ place }) => place === 'delayed')) {
      job.sinceMs = this.#options.now();
      this.#enqueue(job);
    }
    this.#dispatch();
  }

  /** Ends the snapshots and running reads of at least this age, which prevent a WAL reset. */
  endOlderThan(ageMs: number): void {
    const isOld = ({ sinceMs }: { sinceMs: number }) => this.#options.now() - sinceMs >= ageMs;
    if (this.#snapshots.end(isOld, snapshotEnded(walTooLarge)))
      this.#options.log.warn('the snapshots of reads blocked a checkpoint; ended');
    for (const reader of this.#readers) {
      if (isOld(reader) && this.#scheduler.isStuck(reader))
        this.#kill(reader, refused('timeout', `the read was killed: ${walTooLarge}`));
    }
  }

  /**
   * Fails the job of a reader that the node kills to stay within its memory budget. A `small`
   * reader only makes room for the work of others, so its job gets a second try.
   */
  endForBudget(pid: number, size: 'large' | 'small'): void {
    const refusal = size === 'large' ? overBudget : crowdedOut;
    this.#endReader(pid, refusal);
    // The reader's exit may have been noticed before the node's message arrived.
    const orphan = this.#orphans.get(pid);
    if (orphan === undefined) return;
    this.#orphans.delete(pid);
    if (size === 'large' || orphan.call.isSuspect || isInSnapshot(orphan) || this.#isClosed) {
      orphan.resolve(refusal);
      return;
    }
    orphan.call.isSuspect = true;
    this.#enqueue(orphan);
  }

  /** Kills a reader of the user with the most temporary files, if they are too large. */
  chargeTemporaryFiles(files: TemporaryFiles): void {
    const { tempBytesMax = readerTempBytesMax } = this.#options;
    const userOf = (pid: number) => this.#readerOf(pid)?.user.name;
    const overdrawn = findOverdrawnReader(files, userOf, tempBytesMax);
    if (overdrawn !== undefined) this.#endReader(overdrawn.pid, overdrawn.refusal);
  }

  /** Kills all readers, and refuses all jobs. */
  close(): void {
    this.#isClosed = true;
    for (const reader of this.#readers)
      this.#remove(reader, snapshotEnded('this node is stopping'));
    this.hold(false);
    this.#queues.failAll(refused('shutting_down', 'this node is stopping'));
    this.#timer.stop();
  }

  /** A copy, so that a loop may remove readers. */
  get #readers(): PooledReader[] {
    return [...this.#scheduler.readers];
  }

  #readerOf(pid: number): PooledReader | undefined {
    return this.#readers.find(({ process }) => process.pid === pid);
  }

  #submit<Reply>(
    kind: PoolJob['kind'],
    { user: name, rights = `only ${name}`, requestId, snapshot = '', signal }: Requester,
    request: unknown,
    deadlineMs: number,
    cpuMsMax = 0,
  ): Promise<Reply | BackendRefusal> {
    if (this.#isClosed) return Promise.resolve(tooManyReads);
    const { promise, resolve } = Promise.withResolvers<unknown>();
    const user = this.#scheduler.userNamed(name);
    const now = this.#options.now();
    const job: PoolJob = {
      kind,
      call: { user: user.id, snapshot, isSuspect: false, request },
      user,
      rights,
      requestId,
      signal,
      deadlineMs,
      cpuMsMax,
      resolve,
      sinceMs: now,
      place: 'waiting',
    };
    // A job must not overtake those of its user that wait. One in a snapshot does not compete with
    // them, because its reader is already chosen.
    const mustQueue = !isInSnapshot(job) && this.#queues.byUser.has(user);
    if (mustQueue || !this.#place(job, now)) this.#enqueue(job);
    return promise as Promise<Reply | BackendRefusal>;
  }

  /**
   * Makes a job wait for a reader. A job in a snapshot fails instead: it needs another reader only
   * if its snapshot has ended, and no other reader has that version of the data.
   */
  #enqueue(job: PoolJob): void {
    if (isInSnapshot(job)) this.#queues.finish(job, this.#snapshots.reasonOf(job.call.snapshot));
    else this.#queues.add(job);
    this.#timer.hurry();
  }

  /**
   * Sends waiting jobs to readers, with users taking turns.
   *
   * @param extent This runs after every batch of replies, so by default it stops once reads occupy
   *   all the readers that they may. Each tick visits `all-users`, to find the jobs to which that
   *   limit does not apply, such as authorizations.
   */
  #dispatch(extent: 'until-limit' | 'all-users' = 'until-limit'): void {
    if (this.#queues.size === 0 || this.#isClosed) return;
    const now = this.#options.now();
    for (const [user, queue] of this.#queues.byUser) {
      const sizeBefore = queue.size;
      for (const job of queue) {
        if (this.#place(job, now)) continue;
        const hadTurn = queue.size !== sizeBefore;
        if (extent === 'until-limit' && !hadTurn && this.#scheduler.isAtLimit(job)) return;
        break;
      }
      if (queue.size < sizeBefore) this.#queues.endTurn(user);
    }
  }

  /** Sends, delays or cancels a job. Returns false if there is no reader for it now. */
  #place(job: PoolJob, now: number): boolean {
    if (this.#cancelIfAborted(job)) return true;
    if (isInSnapshot(job)) {
      const reader = this.#snapshots.readerOf(job.call.snapshot);
      if (reader !== undefined) this.#send(reader, job, now);
      return reader !== undefined;
    }
    if (this.#maybeDelay(job, now)) return true;
    const reader = this.#scheduler.readerFor(job, now);
    if (reader === undefined) {
      this.#maybeStartReaderFor(job, now);
      return false;
    }
    this.#send(reader, job, now);
    return true;
  }

  #maybeStartReaderFor(job: PoolJob, now: number): void {
    const vacancy = this.#scheduler.vacancyFor(job, now);
    if (vacancy === undefined) return;
    if (vacancy !== 'free') this.#remove(vacancy);
    this.#start(job);
  }

  #cancelIfAborted(job: PoolJob): boolean {
    if (job.signal?.aborted !== true) return false;
    this.#queues.finish(job, cancelled);
    return true;
  }

  /** Sets a job aside if it could prevent the reset of the WAL; see `hold`. */
  #maybeDelay(job: PoolJob, now: number): boolean {
    if (this.#delayed === undefined || this.#delayed.length >= waitingJobsMax) return false;
    const mayLastLong = job.kind === 'begin' || (job.kind === 'read' && isSlow(job.user, now));
    if (!mayLastLong) return false;
    this.#queues.move(job, 'delayed');
    this.#delayed.push(job);
    return true;
  }

  #send(reader: PooledReader, job: PoolJob, now: number): void {
    const method = job.kind === 'begin' ? 'read' : job.kind;
    reader.process.channel.call(method, job.call, reader.onReply, reader.onReply);
    this.#queues.move(job, reader);
    this.#scheduler.recordSent(reader, job, now);
    this.#timer.hurry();
  }

  /**
   * A reader replies in order, and with no error except that a reply is too large. One that does
   * anything else may be hijacked, and is killed.
   */
  #receive(reader: PooledReader, reply: unknown, call: unknown): void {
    const job = reader.jobs[0];
    const isTooLarge = isMessageTooLarge(reply);
    if (job === undefined || (job.call !== call && !isTooLarge)) {
      reader.process.channel.reject('an error, or a reply out of turn');
      return;
    }
    const now = this.#options.now();
    this.#scheduler.recordReply(reader, now);
    if (isTooLarge) {
      this.#queues.finish(job, refused(reply.code, reply.message));
      // The lost reply of a read may have named a snapshot, which could then never be closed.
      if (job.kind !== 'authorize') this.#remove(reader);
    } else if (reply === 'declined') {
      // A job that has moved or finished meanwhile must not be queued a second time.
      if (job.place === reader) this.#enqueue(job);
    } else if (job.kind === 'authorize' || job.kind === 'changes') {
      this.#queues.finish(job, reply);
    } else {
      this.#receiveRows(reader, job, reply as ReaderRows, now);
    }
  }

  #receiveRows(reader: PooledReader, job: PoolJob, rows: ReaderRows, now: number): void {
    recordRun(job.user, rows.microseconds / 1000, now);
    let refusal: BackendRefusal | undefined;
    if (rows.snapshot !== undefined && !isInSnapshot(job)) {
      // The read has opened a snapshot. If the caller never gets its id, it would stay open.
      const isUnwanted = job.place === 'done' || this.#cancelIfAborted(job);
      refusal = isUnwanted ? cancelled : this.#snapshots.add(rows.snapshot, reader, job.user, now);
      if (refusal !== undefined) reader.process.release(rows.snapshot);
    }
    this.#queues.finish(job, refusal ?? rows);
    if (rows.intact) return;
    this.#options.log.warn('a request changed the connection state of its reader; replacing it');
    recordLostReader(job.user, now);
    this.#remove(reader);
  }

  readonly #tick = (): void => {
    if (this.#isClosed) return;
    const now = this.#options.now();
    this.#scheduler.tick += 1;
    for (const reader of this.#scheduler.readers) {
      if (reader.isLoading && !this.#mayGoOnLoading(reader, now)) continue;
      if (this.#scheduler.isStuck(reader)) this.#checkStuck(reader, now);
      else if (this.#scheduler.isUnused(reader, now)) this.#remove(reader);
    }
    this.#checkWaiting(now);
    this.#dispatch('all-users');
    this.#maybeReportSlowReads(now);
    this.#maybeRetryStart(now);
  };

  #maybeReportSlowReads(now: number): void {
    const isDue = now - this.#slowReportMs > slowReportIntervalMs;
    if (!isDue || this.oldestSlowMs() === undefined) return;
    this.#slowReportMs = now;
    this.#options.onSlowReads?.();
  }

  /**
   * Normally only a job starts a reader. But a node whose readers cannot start is not ready, and so
   * gets no requests. Without this retry it would stay that way after the cause was fixed.
   */
  #maybeRetryStart(now: number): void {
    const failed = this.#failedStarts;
    if (failed === undefined || this.#scheduler.starting.size > 0) return;
    if (now - failed.atMs > startRetryMs) this.#start(failed.last);
  }

  /** Queues the jobs that wait for a slow one again, and enforces the limits of the slow one. */
  #checkStuck(reader: PooledReader, now: number): void {
    const running = runningJobOf(reader);
    for (const job of reader.jobs) {
      if (this.#cancelIfAborted(job) || job === running) continue;
      if (job.place === reader && !isInSnapshot(job)) this.#enqueue(job);
    }
    if (running === undefined) return;
    // An earlier tick queued this job again, but this reader has reached it before another became
    // free. Left in the queue, it would run twice, and be killed here as abandoned.
    if (running.place === 'waiting') this.#queues.move(running, reader);
    // A reader is stuck by the time since its oldest job was sent. A job that has only just begun
    // spent that time waiting, and its user must not be blamed for it.
    if (reader.isLoading || now - reader.sinceMs < 2 * poolTickMs) return;
    reader.user = running.user;
    recordRun(running.user, now - reader.sinceMs, now);
    // No statement runs before the first load, whose announcement may still be in the pipe.
    const isOverLimit = reader.schemaObjects !== undefined && this.#isTooLarge(reader);
    const refusal = isOverLimit ? overMemoryLimit : timeoutOf(reader, running, now);
    if (refusal !== undefined) this.#kill(reader, refusal);
  }

  #isTooLarge({ process }: PooledReader): boolean {
    const { residentBytes, residentBytesMax = readerResidentBytesMax } = this.#options;
    return residentBytes(process.pid) > residentBytesMax;
  }

  #onLoadingSchema(reader: PooledReader): void {
    reader.loads += 1;
    const hasReason = reader.jobs.length > 0 || reader.readySinceMs === undefined;
    if (reader.isLoading || !hasReason || reader.loads > schemaLoadsMax) {
      reader.process.channel.reject('a needless load of the schema');
      return;
    }
    reader.isLoading = true;
    reader.sinceMs = this.#options.now();
  }

  /** Extends the deadlines of the jobs that have waited for the schema. */
  #onSchemaLoaded(reader: PooledReader, objects: number): void {
    if (!reader.isLoading) {
      reader.process.channel.reject('the end of a load that had not begun');
      return;
    }
    const now = this.#options.now();
    const queued = [...this.#queues.byUser.values()].flatMap((queue) => [...queue]);
    for (const job of new Set([...reader.jobs, ...queued])) {
      if (job.rights === reader.rights)
        job.sinceMs = Math.min(now, job.sinceMs + now - reader.sinceMs);
    }
    reader.isLoading = false;
    reader.sinceMs = now;
    reader.schemaObjects = objects;
  }

  /** Enforces the limits of a reader that is loading the schema. */
  #mayGoOnLoading(reader: PooledReader, now: number): boolean {
    if (now - reader.sinceMs < 2 * poolTickMs) return true;
    const reason = this.#isTooLarge(reader)
      ? 'the schema needs more memory than db.readMemoryBytes'
      : schemaTimeoutOf(reader, now);
    if (reason !== undefined) this.#onFailedLoad(reader, reason);
    return reason === undefined;
  }

  /**
   * No statement can run without the schema, so this counts as a failed start. The next start loads
   * the schema at once, and shows whether the failure was an accident. A job gets one more try.
   */
  #onFailedLoad(reader: PooledReader, reason: string): void {
    const job = runningJobOf(reader);
    if (job?.call.isSuspect === true) this.#queues.finish(job, refused('not_ready', reason));
    else if (job !== undefined) job.call.isSuspect = true;
    // Earlier jobs may have filled the memory of several readers at once.
    const isFirstOrFresh = this.#failedStarts === undefined || reader.readySinceMs === undefined;
    if (isFirstOrFresh) this.#onFailedStart(reader, reason);
    else this.#remove(reader);
    if (this.startFailure !== undefined) this.#queues.failAll(cannotStart);
  }

  /** Fails the waiting jobs that were cancelled or are past their deadlines. */
  #checkWaiting(now: number): void {
    for (const [user, queue] of this.#queues.byUser) {
      let awaitsStart: boolean | undefined;
      for (const job of queue) {
        awaitsStart ??= this.#scheduler.awaitsStart(job, now);
        // A start can take longer than a short deadline, so the first read after an idle period
        // would always fail. The deadline therefore begins after the start, unless the user has
        // ended a reader meanwhile: a queue of runaway queries would then never expire.
        const hasLostReaderSince = user.lostReaderMs >= job.sinceMs;
        if (awaitsStart && !hasLostReaderSince) job.sinceMs = now;
        if (this.#cancelIfAborted(job) || now - job.sinceMs <= job.deadlineMs) continue;
        if (!this.#scheduler.awaitsSchema(job)) this.#queues.finish(job, waitedTooLong);
      }
    }
  }

  /** Kills a reader for the memory or the files that it holds. */
  #endReader(pid: number, refusal: BackendRefusal): void {
    const reader = this.#readerOf(pid);
    if (reader?.isLoading === true && refusal === overBudget)
      this.#onFailedLoad(reader, 'the schema needs more memory than node.memoryBytes leaves');
    else if (reader !== undefined) this.#kill(reader, refusal, snapshotEnded(refusal.message));
  }

  /**
   * Removes a reader because of the job that it runs.
   *
   * @param refusal the reply to that job
   * @param snapshotRefusal the reply to later jobs in the reader's snapshots
   */
  #kill(reader: PooledReader, refusal: BackendRefusal, snapshotRefusal?: BackendRefusal): void {
    const job = runningJobOf(reader);
    const isAbandoned = job !== undefined && job.place !== reader;
    const reason = isAbandoned ? 'its read was cancelled, or ran elsewhere' : refusal.message;
    const { pid } = reader.process;
    this.#options.log.warn({ pid, requestId: job?.requestId, reason }, 'killing a reader');
    if (refusal.code === 'timeout' || refusal === overMemoryLimit) this.killed += 1;
    if (job !== undefined) recordLostReader(job.user, this.#options.now());
    // In a shared reader, another user's job may have allocated the memory. This job therefore runs
    // once more, as a suspect, and fails only if it ends that reader too.
    const isForMemory = refusal === overMemoryLimit || refusal === overBudget;
    const isShared = reader.hasServedSeveralUsers && reader.holder === undefined;
    const isInDoubt = (isForMemory && isShared) || refusal === crowdedOut;
    if (isInDoubt && job?.call.isSuspect === false) job.call.isSuspect = true;
    else if (job?.place === reader) this.#queues.finish(job, refusal);
    this.#remove(reader, snapshotRefusal);
    this.#dispatch();
  }

  /** Ends a reader and its snapshots, and queues its jobs again. */
  #remove(reader: PooledReader, snapshotRefusal = readerLost): void {
    this.#scheduler.delete(reader);
    this.#snapshots.end((snapshot) => snapshot.reader === reader, snapshotRefusal);
    reader.process.kill();
    for (const job of reader.jobs.splice(0)) if (job.place === reader) this.#enqueue(job);
  }

  #start({ rights, user }: PoolJob | PooledReader): void {
    const options = { ...this.#options, loadsSchema: this.#failedStarts !== undefined };
    const process = startReaderProcess(options, {
      onReady: () => {
        const now = this.#options.now();
        if (options.loadsSchema) this.#failedStarts = undefined;
        this.#checkWaiting(now);
        this.#scheduler.recordReady(reader, now);
        this.#dispatch();
      },
      onReplies: () => this.#dispatch(),
      onLoadingSchema: () => this.#onLoadingSchema(reader),
      onSchemaLoaded: (objects) => this.#onSchemaLoaded(reader, objects),
      onFailed: (reason) => {
        this.#onFailedStart(reader, reason);
        this.#queues.failAll(refused('storage_failed', `the database cannot be opened: ${reason}`));
      },
      onExit: (reason, crash) => {
        const wasReady = reader.readySinceMs !== undefined;
        if (wasReady) {
          void this.#onExit(reader, reason, crash);
        } else {
          this.#onFailedStart(reader, reason || 'they exit at once');
          if (this.startFailure !== undefined) this.#queues.failAll(cannotStart);
        }
        this.#dispatch();
      },
    });
    const reader: PooledReader = {
      process,
      rights,
      jobs: [],
      sentTicks: [],
      onReply: (reply, call) => this.#receive(reader, reply, call),
      backlogMs: 0,
      sinceMs: 0,
      readySinceMs: undefined,
      user,
      hasServedSeveralUsers: false,
      hasRead: false,
      holder: undefined,
      isLoading: false,
      loads: 0,
      schemaObjects: undefined,
    };
    this.#scheduler.add(reader);
  }

  #onFailedStart(last: PooledReader, reason: string): void {
    this.#options.log.error({ reason }, 'a reader cannot start');
    const count = (this.#failedStarts?.count ?? 0) + 1;
    this.#failedStarts = { count, reason, atMs: this.#options.now(), last };
    this.#remove(last);
  }

  /** Fails the job that crashed a reader, which would otherwise crash one reader after another. */
  async #onExit(reader: PooledReader, reason: string, crash: Promise<CodedError | undefined>) {
    const { pid } = reader.process;
    this.#options.log.warn({ pid, reason }, 'a reader exited unexpectedly');
    const job = runningJobOf(reader);
    if (job !== undefined) recordLostReader(job.user, this.#options.now());
    if (job?.place === reader && failsWithReader(job, reader)) {
      this.#queues.move(job, 'done');
      this.#orphans.set(pid, job);
    }
    // Any job of this user may be the cause. The replies to suspects are sent one at a time, so the
    // next crash shows which.
    for (const { user, call, place } of reader.jobs) {
      if (user === job?.user && place !== 'done') call.isSuspect = true;
    }
    this.#remove(reader);
    const exited = `the reader process for this request exited${reason && `: ${reason}`}`;
    const { code = 'storage_failed', message = exited } = (await crash) ?? {};
    this.#orphans.get(pid)?.resolve(refused(code, message));
    this.#orphans.delete(pid);
  }
}

/**
 * Whether the oldest unanswered job of a crashed reader fails, instead of running again. It may be
 * innocent: it may have finished with its reply still buffered, or another user's job may have
 * damaged the process earlier. A suspect has had its second try, and a job in a snapshot cannot
 * have one.
 */
const failsWithReader = (job: PoolJob, reader: PooledReader): boolean => {
  const isOnlyCandidate = reader.jobs.length === 1 && !reader.hasServedSeveralUsers;
  return isOnlyCandidate || job.call.isSuspect || isInSnapshot(job);
};
