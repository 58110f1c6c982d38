// The policy of the reader pool: which reader gets a job, and when readers start and exit.
//
// - A reader serves one set of rights for life. SQL that took it over through a bug in SQLite could
//   otherwise see the results of users with more rights.
// - A job goes to the oldest such reader that has room. Concurrent jobs then share messages, and
//   readers that are not needed become idle and exit.
// - A reader is *stuck* if a job has had no reply for about 25 ms. Its other jobs move to another
//   reader, which is started if necessary, so that they do not wait for a runaway query.
// - A user is *slow* for a while after jobs that took long or ended a reader. Such a user leaves
//   one reader to the others, whose jobs would otherwise get stuck again and again.
// - A user *occupies* the readers that have the user's jobs or snapshots, and may occupy only a
//   share of the pool. A reader with snapshots serves only their user; see read-snapshots.ts.
// - The most recently used reader does not exit for being idle, so that a quiet application does
//   not wait for a start. It makes room like any other.
// - When memory allows no further reader, the one that has been idle longest makes room.

import { LRUCache } from 'lru-cache';
import type { PooledReader, PoolJob, PoolUser } from './reader-jobs.ts';

/** Delays are counted in ticks, so that a pause of this process is not blamed on a reader. */
export const poolTickMs = 10;
const stuckTicks = 3;
/**
 * How long jobs wait for a stuck reader before another is started without a free core. A start
 * costs more than most slow jobs, so each one under way adds this time again.
 */
const overtakeTicks = 8;

/** The room of a reader: enough for a batch, and little enough to repeat on another reader. */
const jobsMax = 64;
const backlogMsMax = 5;

/** How long a user counts as slow after a slow job, and after one that ended its reader. */
const slowPeriodMs = 2000;
const lostReaderPeriodMs = 60_000;
/** The moving average of a user's reads: the cap and the weight of a sample. */
const sampleMsMax = 50;
const sampleWeight = 0.25;

/** Readers that may work beyond `readersMax`, for users who occupy none. */
const extraReadersMax = 8;
/** A load or backup, with its chunks in other processes, takes the memory of this many readers. */
const readersPerBulkJob = 6;
/** More starts at once would leave no CPU time for running jobs. */
const startsMax = 6;
/**
 * A younger reader is not ended to make room. With more sets of rights than processes, readers
 * would otherwise replace each other before they had done any work.
 */
const tenureMs = 1000;
/** An idle reader exits after this long. */
const idleMs = 20_000;
/** The oldest reader for a set of rights stays longer: without it, a read waits for a start. */
const oldestIdleMs = 3 * idleMs;

/** Decides and keeps count; the pool acts. `now` is monotonic time in milliseconds. */
export class ReaderScheduler {
  readonly readers = new Set<PooledReader>();
  readonly starting = new Set<PooledReader>();
  /** The readers that have jobs, apart from those with snapshots. */
  readonly #busy = new Set<PooledReader>();
  /** The number of the current tick. The pool advances it. */
  tick = 0;
  /** Oldest first. */
  #byRights = new Map<string, readonly PooledReader[]>();
  readonly #users = new LRUCache<string, PoolUser>({ max: 10_000 });
  #lastUserId = 0;
  readonly #limits: Readonly<Record<'readersMax' | 'processesMax' | 'cores', number>>;
  /** The readers that one user may occupy. If possible, that leaves one for other users. */
  readonly #perUserMax: number;
  /** The readers that the reads of all users may keep busy; see `isAtLimit`. */
  readonly #busyMax: number;

  /** See `ReaderPoolOptions`. */
  constructor(readersMax: number, processesMax: number, cores: number) {
    this.#limits = { readersMax, processesMax, cores };
    const processesForReads = processesMax - 1;
    this.#perUserMax = Math.max(1, Math.min(readersMax, processesForReads) - 1);
    this.#busyMax = Math.max(1, Math.min(readersMax + extraReadersMax, processesForReads));
  }

  add(reader: PooledReader): void {
    this.readers.add(reader);
    this.starting.add(reader);
    this.#byRights = Map.groupBy(this.readers, ({ rights }) => rights);
  }

  delete(reader: PooledReader): void {
    for (const set of [this.readers, this.starting, this.#busy]) set.delete(reader);
    this.#byRights = Map.groupBy(this.readers, ({ rights }) => rights);
  }

  recordReady(reader: PooledReader, now: number): void {
    this.starting.delete(reader);
    reader.readySinceMs = now;
    reader.loads = 0;
    reader.sinceMs = now;
  }

  recordSent(reader: PooledReader, job: PoolJob, now: number): void {
    if (reader.jobs.length === 0) reader.sinceMs = now;
    if (reader.holder === undefined) this.#busy.add(reader);
    reader.jobs.push(job);
    reader.sentTicks.push(this.tick);
    reader.backlogMs += job.user.expectedMs;
    reader.hasServedSeveralUsers ||= reader.user !== job.user;
    reader.hasRead ||= job.kind === 'read';
    reader.user = job.user;
  }

  recordReply(reader: PooledReader, now: number): void {
    reader.jobs.shift();
    reader.sentTicks.shift();
    reader.loads = 0;
    // Remove an average job's part. The user's `expectedMs` may have changed since the job was
    // sent, so subtracting that would not bring the backlog back to 0.
    reader.backlogMs *= reader.jobs.length / (reader.jobs.length + 1);
    reader.sinceMs = now;
    if (reader.jobs.length === 0 || reader.holder !== undefined) this.#busy.delete(reader);
  }

  userNamed(name: string): PoolUser {
    const known = this.#users.get(name);
    if (known !== undefined) return known;
    this.#lastUserId += 1;
    const user = { name, id: this.#lastUserId, expectedMs: 1, slowUntilMs: 0, lostReaderMs: -1 };
    this.#users.set(name, user);
    return user;
  }

  /** Whether the reader's oldest unanswered job was sent at least `ticks` ago. */
  isStuck({ sentTicks }: PooledReader, ticks = stuckTicks): boolean {
    return this.tick - (sentTicks[0] ?? this.tick) >= ticks;
  }

  /** The reader to which a job can be sent now. Undefined if the job has to wait. */
  readerFor(job: PoolJob, now: number): PooledReader | undefined {
    for (const reader of this.#candidatesFor(job, now)) {
      if (reader.readySinceMs === undefined || this.isStuck(reader)) continue;
      // Beginning a transaction runs no SQL, so it needs no room. Elsewhere it would reserve a
      // second reader for this user.
      if (reader.holder === job.user && job.kind === 'begin') return reader;
      if (!hasRoom(reader)) continue;
      // A candidate with snapshots is already this user's, so the limits below do not apply.
      if (holdsSnapshots(reader)) return reader;
      // At the limit, a job may only join a message that has not left yet. A reader that was always
      // refilled would never cease to be busy, and users with other rights would starve.
      const joinsMessage = reader.jobs.length > 0 && reader.process.channel.hasQueuedMessages;
      if (this.isAtLimit(job) && !joinsMessage) continue;
      if (occupantOf(reader) === job.user || this.#mayOccupyAnother(job)) return reader;
    }
    return undefined;
  }

  /**
   * Decides whether to start a reader for a waiting job. Returns `free` if there is memory for one,
   * a reader if that one must exit first, and undefined if the job should go on waiting.
   */
  vacancyFor(job: PoolJob, now: number): PooledReader | 'free' | undefined {
    const starts = this.starting.size;
    if (this.isAtLimit(job) || starts >= startsMax || !this.#mayOccupyAnother(job)) return;
    const candidates = this.#candidatesFor(job, now);
    const next = candidates.find((reader) => this.starting.has(reader));
    if (next !== undefined) {
      // A reader is already starting. If that is for a slower user, claim it: that user's job would
      // get it stuck at once, and this one would wait for a second start.
      if (yieldsTo(next.user, job.user, now)) next.user = job.user;
      return;
    }
    // While the readers make progress, another helps only if it gets a core. A stream of fast jobs
    // also keeps the API server busy, which then needs one of the cores.
    const apiServerCores = isSlow(job.user, now) ? 0 : 1;
    const hasFreeCore = this.#busy.size + starts + apiServerCores < this.#limits.cores;
    if (hasFreeCore && !this.#isFull) return 'free';
    // This also holds if there is no candidate at all.
    const areAllStuck = candidates.every((reader) =>
      this.isStuck(reader, overtakeTicks * (1 + starts) * reader.process.slowness),
    );
    if (!areAllStuck) return;
    return this.#isFull ? this.#leastNeeded(job, now) : 'free';
  }

  /** Whether a job waits for a new reader, and not for its turn or because of a limit. */
  awaitsStart(job: PoolJob, now: number): boolean {
    const isUnusable = (reader: PooledReader) => this.starting.has(reader) || this.isStuck(reader);
    const mayStart = this.starting.size > 0 || !this.isAtLimit(job);
    const isBlocked = this.#candidatesFor(job, now).every(isUnusable);
    return isBlocked && mayStart && this.#mayOccupyAnother(job);
  }

  /** Whether a reader that could take a job is loading the schema. */
  awaitsSchema(job: PoolJob): boolean {
    return this.#readersWith(job).some(({ isLoading }) => isLoading);
  }

  /** Whether a reader has been idle for long enough to exit. */
  isUnused(reader: PooledReader, now: number): boolean {
    if (!this.#isIdle(reader)) return false;
    const isOldest = this.#readersWith(reader)[0] === reader;
    return now - reader.sinceMs > (isOldest ? oldestIdleMs : idleMs) && reader !== this.#kept;
  }

  /** Queries count first: every one needs a reader, whereas authorizations are cached. */
  get #kept(): PooledReader | undefined {
    const byUse = [...this.readers].sort(leastRecentlyUsedFirst);
    return byUse.findLast(({ hasRead }) => hasRead) ?? byUse.at(-1);
  }

  /** The idle readers that must exit for a load or backup to fit, least recently used first. */
  displacedByBulkJob(): readonly PooledReader[] {
    const staying = Math.max(1, this.#limits.processesMax - readersPerBulkJob);
    return [...this.readers]
      .filter((reader) => this.#isIdle(reader))
      .sort(leastRecentlyUsedFirst)
      .slice(0, Math.max(0, this.readers.size - staying));
  }

  #isIdle(reader: PooledReader): boolean {
    return occupantOf(reader) === undefined && !this.starting.has(reader);
  }

  get #isFull(): boolean {
    return this.readers.size >= this.#limits.processesMax;
  }

  #readersWith({ rights }: PoolJob | PooledReader): readonly PooledReader[] {
    return this.#byRights.get(rights) ?? [];
  }

  /** The readers that a job may use once they have room, in order of preference. */
  #candidatesFor(job: PoolJob, now: number): readonly PooledReader[] {
    const all = this.#readersWith(job);
    const isRestricted = isSlow(job.user, now) || all.some(holdsSnapshots);
    return isRestricted ? this.#restrict(all, job, now) : all;
  }

  /** Leaves out the readers with other users' snapshots, and one that is kept for faster users. */
  #restrict(all: readonly PooledReader[], job: PoolJob, now: number): PooledReader[] {
    const { user, kind } = job;
    const withOwnSnapshots = all.filter(({ holder }) => holder === user);
    const withoutSnapshots = all.filter((reader) => !holdsSnapshots(reader));
    const keptForOthers = withoutSnapshots.find(
      (reader) => !this.isStuck(reader) && yieldsTo(user, reader.user, now),
    );
    const usable = withoutSnapshots.filter((reader) => reader !== keptForOthers);

    // If no reader is left and none can start, the preferences would make the job time out.
    const areTaken = usable.every((reader) => reader.user !== user && this.isStuck(reader));
    const hasNoChoice = areTaken && this.#isFull && this.#leastNeeded(job, now) === undefined;
    if (hasNoChoice) return [...withoutSnapshots, ...withOwnSnapshots];

    // A user's transactions gather in one reader, or each would reserve a process. Other jobs go
    // there only if the user may occupy no more, because killing one would end the transactions.
    const joinsSnapshots = kind === 'begin' || withOwnSnapshots.length >= this.#perUserMax;
    return joinsSnapshots ? [...withOwnSnapshots, ...usable] : usable;
  }

  /**
   * Whether this is a read, and reads may keep no further reader busy. Writes need a reader to be
   * authorized, so endless reads in every process would stop them too.
   */
  isAtLimit({ kind }: PoolJob): boolean {
    return kind === 'read' && this.#busy.size >= this.#busyMax;
  }

  /**
   * Whether the job's user may occupy one more reader. Those beyond `readersMax` are kept for users
   * who have no working reader yet.
   */
  #mayOccupyAnother(job: PoolJob): boolean {
    let occupied = 0;
    let isWorking = false;
    for (const reader of this.#readersWith(job)) {
      if (occupantOf(reader) !== job.user) continue;
      occupied += 1;
      isWorking ||= reader.holder === undefined;
    }
    const isContended = job.kind === 'read' && this.#busy.size >= this.#limits.readersMax;
    return occupied < this.#perUserMax && !(isWorking && isContended);
  }

  /**
   * The reader with other rights that should exit to make room for a job, if any. Under steady load
   * none is ever idle, so a user without a reader may also displace a working one, whose short jobs
   * then run again. A stuck one stays, because its long job would have to start over.
   */
  #leastNeeded(job: PoolJob, now: number): PooledReader | undefined {
    const hasNone = this.#readersWith(job).every((reader) => occupantOf(reader) !== job.user);
    return [...this.readers]
      .filter(({ rights, holder }) => rights !== job.rights && holder === undefined)
      .filter(({ readySinceMs = now }) => now - readySinceMs >= tenureMs)
      .filter((reader) => reader.jobs.length === 0 || (hasNone && !this.isStuck(reader)))
      .sort(leastRecentlyUsedFirst)[0];
  }
}

/** Records that a job of the user took `ms`, or has been running for that long. */
export const recordRun = (user: PoolUser, ms: number, now: number): void => {
  user.expectedMs += (Math.min(ms, sampleMsMax) - user.expectedMs) * sampleWeight;
  if (user.expectedMs > backlogMsMax)
    user.slowUntilMs = Math.max(user.slowUntilMs, now + slowPeriodMs);
};

/** Records that a job of the user crashed its reader, or had to be killed with it. */
export const recordLostReader = (user: PoolUser, now: number): void => {
  user.lostReaderMs = now;
  user.slowUntilMs = now + lostReaderPeriodMs;
};

export const isSlow = ({ slowUntilMs }: PoolUser, now: number): boolean => slowUntilMs > now;

/**
 * Whether `user` leaves a reader to `other`. Of two slow users, only the one who stays slow for
 * longer does, or both would avoid the same reader.
 */
const yieldsTo = (user: PoolUser, other: PoolUser, now: number): boolean =>
  isSlow(user, now) && user.slowUntilMs > other.slowUntilMs;

const hasRoom = ({ jobs, backlogMs }: PooledReader): boolean =>
  jobs.length < jobsMax && backlogMs <= backlogMsMax;

const leastRecentlyUsedFirst = (left: PooledReader, right: PooledReader): number =>
  left.sinceMs - right.sinceMs;

const holdsSnapshots = ({ holder }: PooledReader): boolean => holder !== undefined;

const occupantOf = ({ holder, jobs, user }: PooledReader): PoolUser | undefined =>
  holder ?? (jobs.length > 0 ? user : undefined);
