// The reader processes of an API server. The pool sends them jobs as reader-scheduler.ts decides,
// and kills one whose job exceeds a limit. Its other jobs then run again, so a read can run twice.
// One timer checks all deadlines and cancellations.

import type { ReaderRows } from '#db/reader/reply-schemas.ts';
import type { CodedError } from '#errors.ts';
import { AdaptiveTimer } from '#io/timers.ts';
import {
  readerProcessesMax,
  readerResidentBytesMax,
  readerTempBytesMax,
  snapshotsPerUserMax,
  snapshotUsersMax,
} from '#limits.ts';
import type { AuthorizeReply, AuthorizeRequest } from '#protocol/authorization.ts';
import type { BackendRefusal, JobSignal, ReaderJob } from '#protocol/backend.ts';
import type { ChangesPage, ChangesRange } from '#protocol/changes.ts';
import { refused } from '#protocol/write-request.ts';
import type { Logger } from '#telemetry/logger.ts';
import { decodeAuthorizations, encodeRequest } from './authorization-json.ts';
import { authorizeCpuMsFor, timeoutOf } from './job-limits.ts';
import { ReadSnapshots, type SnapshotLimits, snapshotEnded } from './read-snapshots.ts';
import {
  type Job,
  JobQueues,
  type PooledReader,
  queueFull,
  runningJobOf,
  waitingMax,
} from './reader-jobs.ts';
import type { ReaderRead } from './reader-main.ts';
import { missingProgram, startReaderProcess } from './reader-process.ts';
import {
  isSlow,
  ReaderScheduler,
  recordLostReader,
  recordRun,
  tickMs,
} from './reader-scheduler.ts';
import { findOverdrawnReader, type TemporaryFiles } from './temporary-charges.ts';

const tickIntervals = { busyMs: tickMs, idleMs: 1000 };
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

export interface ReaderPoolOptions {
  readonly directory: string;
  /** `compat.doubleQuotedStrings`; off unless given. */
  readonly doubleQuotedStrings?: boolean;
  /** `db.readers`. */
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
  readonly #scheduler: ReaderScheduler;
  readonly #snapshots: ReadSnapshots;
  readonly #queues = new JobQueues();
  /** setImmediate lets pending replies be read first, which matters after a machine pause. */
  readonly #timer = new AdaptiveTimer(() => {
    setImmediate(this.#tick);
    return this.#queues.size > 0 || this.#readers.some(({ jobs }) => jobs.length > 0);
  }, tickIntervals);
  /** Defined while slow reads wait for a reset of the WAL. */
  #held: Job[] | undefined;
  /** Jobs whose reader has exited, and which wait for the reason, by its process id. */
  readonly #orphans = new Map<number, Job>();
  /** Since the last start that succeeded. */
  #failedStarts: { count: number; reason: string; atMs: number; last: PooledReader } | undefined;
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

  async authorize(
    requester: Requester,
    request: AuthorizeRequest,
    deadlineMs: number,
  ): Promise<AuthorizeReply | BackendRefusal> {
    const texts = [...(request.prefix ?? []), ...request.texts];
    const cpuMs = Math.min(authorizeCpuMsFor(texts), deadlineMs);
    const encoded = encodeRequest(request);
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

  /** Replaces all readers after the database file was replaced. Their jobs run again. */
  renew(): void {
    const reason = snapshotEnded('the database was replaced');
    for (const reader of this.#readers) this.#remove(reader, reason);
    this.#dispatch();
  }

  /** Ends idle readers if the memory budget does not fit a load or backup beside them. */
  makeRoom(): void {
    for (const reader of this.#scheduler.displacedByBulkJob()) this.#remove(reader);
  }

  /** The age of the oldest snapshot or running job of a slow user, if there is one. */
  oldestSlowMs(): number | undefined {
    const now = this.#options.now();
    const slow = this.#readers.filter(({ jobs: [job] }) => job && isSlow(job.user, now));
    const sinceMs = Math.min(this.#snapshots.oldestSinceMs, ...slow.map((one) => one.sinceMs));
    return sinceMs === Infinity ? undefined : now - sinceMs;
  }

  /** Delays new transactions and the reads of slow users, without charging their deadlines. */
  hold(isHolding: boolean): void {
    const released = this.#held ?? [];
    this.#held = isHolding ? [] : undefined;
    for (const job of released.filter(({ place }) => place === 'held')) {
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

  /** Fails the job of a reader that the node kills to stay within its memory budget. */
  endForBudget(pid: number): void {
    this.#orphans.get(pid)?.resolve(overBudget);
    this.#endReader(pid, overBudget);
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

  get #readers(): PooledReader[] {
    return [...this.#scheduler.readers];
  }

  #readerOf(pid: number): PooledReader | undefined {
    return this.#readers.find(({ process }) => process.pid === pid);
  }

  #submit<Reply>(
    kind: Job['kind'],
    { user: name, rights = `only ${name}`, requestId, snapshot = '', signal }: Requester,
    request: unknown,
    deadlineMs: number,
    cpuMsMax = 0,
  ): Promise<Reply | BackendRefusal> {
    if (this.#isClosed) return Promise.resolve(queueFull);
    const { promise, resolve } = Promise.withResolvers<unknown>();
    const user = this.#scheduler.userNamed(name);
    const now = this.#options.now();
    const job: Job = {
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
    if (snapshot === '' && this.#queues.byUser.has(user)) this.#enqueue(job);
    else if (!this.#place(job, now)) this.#enqueue(job);
    return promise as Promise<Reply | BackendRefusal>;
  }

  /** A job in a snapshot can run only on its reader, so it gets here when that has ended. */
  #enqueue(job: Job): void {
    if (job.call.snapshot === '') this.#queues.add(job);
    else this.#queues.finish(job, this.#snapshots.reasonOf(job.call.snapshot));
    this.#timer.hurry();
  }

  /** Gives users their turns. Only a tick looks further once all readers that may are working. */
  readonly #dispatch = (isTick = false): void => {
    if (this.#queues.size === 0 || this.#isClosed) return;
    const now = this.#options.now();
    for (const [user, queue] of this.#queues.byUser) {
      const { size } = queue;
      for (const job of queue) {
        if (this.#place(job, now)) continue;
        if (!isTick && queue.size === size && this.#scheduler.isAtLimit(job)) return;
        break;
      }
      if (queue.size < size) this.#queues.endTurn(user);
    }
  };

  /** Returns false if the job has to wait for a reader, which may then have been started. */
  #place(job: Job, now: number): boolean {
    if (this.#cancelIfAborted(job)) return true;
    const { snapshot } = job.call;
    if (snapshot === '' && this.#holdIfSlow(job, now)) return true;
    const reader =
      snapshot === '' ? this.#scheduler.readerFor(job, now) : this.#snapshots.readerOf(snapshot);
    if (reader !== undefined) {
      this.#send(reader, job, now);
      return true;
    }
    const vacancy = snapshot === '' ? this.#scheduler.vacancyFor(job, now) : undefined;
    if (vacancy === undefined) return false;
    if (vacancy !== 'free') this.#remove(vacancy);
    this.#start(job);
    return false;
  }

  #cancelIfAborted(job: Job): boolean {
    if (job.signal?.aborted !== true) return false;
    this.#queues.finish(job, cancelled);
    return true;
  }

  #holdIfSlow(job: Job, now: number): boolean {
    if (this.#held === undefined || this.#held.length >= waitingMax) return false;
    if (job.kind !== 'begin' && !(job.kind === 'read' && isSlow(job.user, now))) return false;
    this.#queues.move(job, 'held');
    this.#held.push(job);
    return true;
  }

  #send(reader: PooledReader, job: Job, now: number): void {
    const method = job.kind === 'begin' ? 'read' : job.kind;
    reader.process.channel.call(method, job.call, reader.onReply, reader.onReply);
    this.#queues.move(job, reader);
    this.#scheduler.recordSent(reader, job, now);
    this.#timer.hurry();
  }

  #receive(reader: PooledReader, reply: unknown, call: unknown): void {
    const job = reader.jobs[0];
    if (job === undefined || job.call !== call) {
      reader.process.channel.reject('an error, or a reply out of turn');
      return;
    }
    const now = this.#options.now();
    this.#scheduler.recordReply(reader, now);
    if (reply === 'declined') {
      if (job.place === reader) this.#enqueue(job);
    } else if (job.kind === 'authorize' || job.kind === 'changes') this.#queues.finish(job, reply);
    else this.#receiveRows(reader, job, reply as ReaderRows, now);
  }

  #receiveRows(reader: PooledReader, job: Job, rows: ReaderRows, now: number): void {
    recordRun(job.user, rows.microseconds / 1000, now);
    let refusal: BackendRefusal | undefined;
    if (rows.snapshot !== undefined && job.call.snapshot === '') {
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
      if (this.#scheduler.isStuck(reader)) this.#checkStuck(reader, now);
      else if (this.#scheduler.isUnused(reader, now)) this.#remove(reader);
    }
    this.#checkWaiting(now);
    this.#dispatch(true);
    if (now - this.#slowReportMs > slowReportIntervalMs && this.oldestSlowMs() !== undefined) {
      this.#slowReportMs = now;
      this.#options.onSlowReads?.();
    }
    // A node that is not ready gets no reads, which would start a reader.
    const failed = this.#failedStarts;
    if (failed && now - failed.atMs > startRetryMs && this.#scheduler.starting.size === 0)
      this.#start(failed.last);
  };

  /** Moves the jobs after a slow one away, and enforces the limits of that one. */
  #checkStuck(reader: PooledReader, now: number): void {
    const running = runningJobOf(reader);
    for (const job of reader.jobs) {
      if (this.#cancelIfAborted(job) || job === running) continue;
      if (job.place === reader && job.call.snapshot === '') this.#enqueue(job);
    }
    if (running === undefined) return;
    // It was to move, but has begun here first.
    if (running.place === 'waiting') this.#queues.move(running, reader);
    // It may only have waited for the job that was slow.
    if (now - reader.sinceMs < 2 * tickMs) return;
    reader.user = running.user;
    recordRun(running.user, now - reader.sinceMs, now);
    const { residentBytes, residentBytesMax = readerResidentBytesMax } = this.#options;
    const isTooLarge = residentBytes(reader.process.pid) > residentBytesMax;
    const refusal = isTooLarge ? overMemoryLimit : timeoutOf(reader, running, now);
    if (refusal !== undefined) this.#kill(reader, refusal);
  }

  /** A start counts against the deadline of a job only if its user has since ended a reader. */
  #checkWaiting(now: number): void {
    for (const [user, queue] of this.#queues.byUser) {
      let awaitsStart: boolean | undefined;
      for (const job of queue) {
        awaitsStart ??= this.#scheduler.awaitsStart(job, now);
        if (awaitsStart && job.sinceMs > user.lostReaderMs) job.sinceMs = now;
        if (!this.#cancelIfAborted(job) && now - job.sinceMs > job.deadlineMs)
          this.#queues.finish(job, waitedTooLong);
      }
    }
  }

  /** Kills a reader for the memory or the files that it holds. */
  #endReader(pid: number, refusal: BackendRefusal): void {
    const reader = this.#readerOf(pid);
    if (reader !== undefined) this.#kill(reader, refusal, snapshotEnded(refusal.message));
  }

  /** Fails the running job, and removes its reader. */
  #kill(reader: PooledReader, refusal: BackendRefusal, ofSnapshots?: BackendRefusal): void {
    const job = runningJobOf(reader);
    const isAbandoned = job !== undefined && job.place !== reader;
    const reason = isAbandoned ? 'its read was cancelled, or ran elsewhere' : refusal.message;
    const { pid } = reader.process;
    this.#options.log.warn({ pid, requestId: job?.requestId, reason }, 'killing a reader');
    if (refusal.code === 'timeout' || refusal === overMemoryLimit) this.killed += 1;
    if (job !== undefined) recordLostReader(job.user, this.#options.now());
    // Another user may have left the memory behind, so the job gets a second try.
    const isForMemory = refusal === overMemoryLimit || refusal === overBudget;
    const isInDoubt = isForMemory && reader.hasServedSeveralUsers && !reader.holder;
    if (isInDoubt && job?.call.isSuspect === false) job.call.isSuspect = true;
    else if (job?.place === reader) this.#queues.finish(job, refusal);
    this.#remove(reader, ofSnapshots);
    this.#dispatch();
  }

  /** Ends a reader and its snapshots, and queues its jobs again. */
  #remove(reader: PooledReader, ofSnapshots = readerLost): void {
    this.#scheduler.delete(reader);
    this.#snapshots.end((snapshot) => snapshot.reader === reader, ofSnapshots);
    reader.process.kill();
    for (const job of reader.jobs.splice(0)) if (job.place === reader) this.#enqueue(job);
  }

  #start({ rights, user }: Job | PooledReader): void {
    const process = startReaderProcess(this.#options, {
      onReady: () => {
        const now = this.#options.now();
        this.#failedStarts = undefined;
        this.#checkWaiting(now);
        this.#scheduler.recordReady(reader, now);
        this.#dispatch();
      },
      onReplies: this.#dispatch,
      onFailed: (reason) => {
        this.#onFailedStart(reader, reason);
        this.#queues.failAll(refused('storage_failed', `the database cannot be opened: ${reason}`));
      },
      onExit: (reason, crash) => {
        if (reader.readySinceMs !== undefined) void this.#onExit(reader, reason, crash);
        else {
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
      holder: undefined,
    };
    this.#scheduler.add(reader);
  }

  #onFailedStart(last: PooledReader, reason: string): void {
    this.#options.log.error({ reason }, 'a reader cannot start');
    const count = (this.#failedStarts?.count ?? 0) + 1;
    this.#failedStarts = { count, reason, atMs: this.#options.now(), last };
    this.#remove(last);
  }

  /** Fails the job that was running, because it might crash the next reader too. */
  async #onExit(reader: PooledReader, reason: string, crash: Promise<CodedError | undefined>) {
    const { pid } = reader.process;
    this.#options.log.warn({ pid, reason }, 'a reader exited unexpectedly');
    const job = runningJobOf(reader);
    if (job !== undefined) recordLostReader(job.user, this.#options.now());
    // Unsent replies, or what another user left behind, leave a doubt: the job then runs again.
    const wasAlone = reader.jobs.length === 1 && !reader.hasServedSeveralUsers;
    const isCertain = wasAlone || job?.call.isSuspect || job?.call.snapshot !== '';
    for (const { user, call } of reader.jobs) call.isSuspect ||= user === job?.user;
    if (job?.place === reader && isCertain) {
      this.#queues.move(job, 'done');
      this.#orphans.set(pid, job);
    }
    this.#remove(reader);
    const exited = `the reader process for this request exited${reason && `: ${reason}`}`;
    const { code = 'storage_failed', message = exited } = (await crash) ?? {};
    this.#orphans.get(pid)?.resolve(refused(code, message));
    this.#orphans.delete(pid);
  }
}
