// The policy of the reader pool.
//
// SQL may take over a reader through a bug in SQLite, so it serves one set of rights for life.
// A job goes to the first reader with its rights that has room, so concurrent jobs share messages.
// A reader whose oldest job has taken 25 ms is stuck: its other jobs move to the next reader, which
// is started if necessary. A user whose jobs are slow, or have ended a reader, leaves the shared
// reader to the others for a while, and no user occupies all. A reader with snapshots serves only
// their user. When memory allows no further reader, the one that has been idle longest exits.

import { LRUCache } from 'lru-cache';
import type { Job, PooledReader, PoolUser } from './reader-jobs.ts';

/** Delays are counted in ticks, so that a pause of this process is not blamed on a reader. */
export const tickMs = 10;
const stuckTicks = 3;
/** A stuck reader gets this long before another starts, and as long again for each start. */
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
/** A reader works for this long before it makes room for another. */
const tenureMs = 1000;
/** An idle reader exits after this long. The first of its rights stays three times as long. */
const idleMs = 20_000;

export class ReaderScheduler {
  readonly readers = new Set<PooledReader>();
  readonly starting = new Set<PooledReader>();
  /** The readers that have jobs, apart from those with snapshots. */
  readonly #busy = new Set<PooledReader>();
  tick = 0;
  /** Oldest first. */
  #byRights = new Map<string, readonly PooledReader[]>();
  readonly #users = new LRUCache<string, PoolUser>({ max: 10_000 });
  #lastUserId = 0;
  readonly #limits: Readonly<Record<'readersMax' | 'processesMax' | 'cores', number>>;
  /** The readers that one user may occupy, and that the reads of all users may. */
  readonly #share: number;
  readonly #busyMax: number;

  /** See `ReaderPoolOptions`. */
  constructor(readersMax: number, processesMax: number, cores: number) {
    this.#limits = { readersMax, processesMax, cores };
    this.#share = Math.max(1, Math.min(readersMax, processesMax - 1) - 1);
    this.#busyMax = Math.max(1, Math.min(readersMax + extraReadersMax, processesMax - 1));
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
    reader.sinceMs = now;
  }

  recordSent(reader: PooledReader, job: Job, now: number): void {
    if (reader.jobs.length === 0) reader.sinceMs = now;
    if (reader.holder === undefined) this.#busy.add(reader);
    reader.jobs.push(job);
    reader.sentTicks.push(this.tick);
    reader.backlogMs += job.user.expectedMs;
    reader.hasServedSeveralUsers ||= reader.user !== job.user;
    reader.user = job.user;
  }

  recordReply(reader: PooledReader, now: number): void {
    reader.jobs.shift();
    reader.sentTicks.shift();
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

  isStuck({ sentTicks }: PooledReader, ticks = stuckTicks): boolean {
    return this.tick - (sentTicks[0] ?? this.tick) >= ticks;
  }

  /** The reader to which a job can be sent now. */
  readerFor(job: Job, now: number): PooledReader | undefined {
    for (const reader of this.#candidatesFor(job, now)) {
      if (reader.readySinceMs === undefined || this.isStuck(reader)) continue;
      if (reader.holder === job.user && job.kind === 'begin') return reader;
      if (reader.jobs.length >= jobsMax || reader.backlogMs > backlogMsMax) continue;
      if (reader.holder !== undefined) return reader;
      // At the limit a reader gets one message at a time, so that waiting users have their turn.
      const joinsMessage = reader.jobs.length > 0 && reader.process.channel.hasQueuedMessages;
      if (this.isAtLimit(job) && !joinsMessage) continue;
      if (occupantOf(reader) === job.user || this.#mayOccupyAnother(job)) return reader;
    }
    return undefined;
  }

  /** Whether to start a reader for a waiting job: in a `free` place, or in that of another. */
  vacancyFor(job: Job, now: number): PooledReader | 'free' | undefined {
    const starts = this.starting.size;
    if (this.isAtLimit(job) || starts >= startsMax || !this.#mayOccupyAnother(job)) return;
    const candidates = this.#candidatesFor(job, now);
    const next = candidates.find((reader) => this.starting.has(reader));
    if (next !== undefined) {
      // A slow user must not get there first, or this job would wait for a second start.
      if (yieldsTo(next.user, job.user, now)) next.user = job.user;
      return;
    }
    // Fast jobs keep a core busy in this process too.
    const cores = this.#limits.cores - (isSlow(job.user, now) ? 0 : 1);
    const hasFreeCore = this.#busy.size + starts < cores && !this.#isFull;
    const isBlocked = candidates.every((reader) =>
      this.isStuck(reader, overtakeTicks * (1 + starts) * reader.process.slowness),
    );
    if (!isBlocked && !hasFreeCore) return;
    return this.#isFull ? this.#leastNeeded(job, now) : 'free';
  }

  /** Whether a job waits for a new reader, and not for its turn or because of a limit. */
  awaitsStart(job: Job, now: number): boolean {
    const isUnusable = (reader: PooledReader) => this.starting.has(reader) || this.isStuck(reader);
    const mayStart = this.starting.size > 0 || !this.isAtLimit(job);
    const isBlocked = this.#candidatesFor(job, now).every(isUnusable);
    return isBlocked && mayStart && this.#mayOccupyAnother(job);
  }

  /** Whether a reader has been idle for long enough to exit. */
  isUnused(reader: PooledReader, now: number): boolean {
    if (occupantOf(reader) !== undefined || this.starting.has(reader)) return false;
    return now - reader.sinceMs > (this.#readersWith(reader)[0] === reader ? 3 : 1) * idleMs;
  }

  /** The idle readers that must exit for a load or backup to fit, least recently used first. */
  displacedByBulkJob(): readonly PooledReader[] {
    const staying = Math.max(1, this.#limits.processesMax - readersPerBulkJob);
    return [...this.readers]
      .filter((reader) => occupantOf(reader) === undefined && !this.starting.has(reader))
      .sort((left, right) => left.sinceMs - right.sinceMs)
      .slice(0, Math.max(0, this.readers.size - staying));
  }

  get #isFull(): boolean {
    return this.readers.size >= this.#limits.processesMax;
  }

  #readersWith({ rights }: Job | PooledReader): readonly PooledReader[] {
    return this.#byRights.get(rights) ?? [];
  }

  /** The readers that a job may use once they have room, in order of preference. */
  #candidatesFor(job: Job, now: number): readonly PooledReader[] {
    const all = this.#readersWith(job);
    return isSlow(job.user, now) || all.some(holdsSnapshots) ? this.#restrict(all, job, now) : all;
  }

  #restrict(all: readonly PooledReader[], job: Job, now: number): PooledReader[] {
    const { user, kind } = job;
    const free = all.filter((reader) => !holdsSnapshots(reader));
    const shared = free.find((reader) => !this.isStuck(reader) && yieldsTo(user, reader.user, now));
    const open = free.filter((reader) => reader !== shared);
    // A user's transactions gather in one reader. Its other jobs go there only if they must,
    // because one that is killed ends them all.
    const own = all.filter(({ holder }) => holder === user);
    const areTaken = open.every((reader) => reader.user !== user && this.isStuck(reader));
    if (areTaken && this.#isFull && !this.#leastNeeded(job, now)) return [...free, ...own];
    return kind === 'begin' || own.length >= this.#share ? [...own, ...open] : open;
  }

  /** Reads never occupy every process, so that writes can still be authorized. */
  isAtLimit({ kind }: Job): boolean {
    return kind === 'read' && this.#busy.size >= this.#busyMax;
  }

  #mayOccupyAnother(job: Job): boolean {
    let occupied = 0;
    let isWorking = false;
    for (const reader of this.#readersWith(job)) {
      if (occupantOf(reader) !== job.user) continue;
      occupied += 1;
      isWorking ||= reader.holder === undefined;
    }
    const isContended = job.kind === 'read' && this.#busy.size >= this.#limits.readersMax;
    return occupied < this.#share && !(isWorking && isContended);
  }

  /** A reader may never be idle, so for a user who has none, a working one goes too. */
  #leastNeeded(job: Job, now: number): PooledReader | undefined {
    const hasNone = this.#readersWith(job).every((reader) => occupantOf(reader) !== job.user);
    return [...this.readers]
      .filter(({ rights, holder }) => rights !== job.rights && holder === undefined)
      .filter(({ readySinceMs = now }) => now - readySinceMs >= tenureMs)
      .filter((reader) => reader.jobs.length === 0 || (hasNone && !this.isStuck(reader)))
      .sort((left, right) => left.sinceMs - right.sinceMs)[0];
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

const yieldsTo = (user: PoolUser, other: PoolUser, now: number): boolean =>
  isSlow(user, now) && user.slowUntilMs > other.slowUntilMs;

const holdsSnapshots = ({ holder }: PooledReader): boolean => holder !== undefined;

const occupantOf = ({ holder, jobs, user }: PooledReader): PoolUser | undefined =>
  holder ?? (jobs.length > 0 ? user : undefined);
