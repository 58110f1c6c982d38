// The scheduling policy of the reader pool: which reader gets a job, when another starts, and when
// one is killed.
//
// SQL may take over a reader through a bug in SQLite, so a reader keeps the rights of its first
// user for life. It also keeps that user, unless the pool is crowded: an idle reader then passes to
// the next user with equal rights, because a start costs as much as a thousand small reads.

import { LRUCache } from 'lru-cache';
import { readerResidentBytesMax } from '#limits.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import { refused } from '#protocol/write-request.ts';
import type { Job, PooledReader } from './reader-jobs.ts';

/** A job that runs longer is slow: no other job is queued after it. Also the length of a turn. */
export const slowMs = 25;
/** Jobs in flight to one reader: enough for a batch, few enough to move to another reader. */
const inFlightMax = 64;
/** A reader with more expected work than this gets no further job. */
export const backlogMsMax = 5;
/** A batch is filled with this much work before another reader is woken. */
const batchMs = 1;
/**
 * A job must have run this long before a reader is started to overtake it, and as long again for
 * each start under way. Starts make short jobs seem slow, and so would cause more starts.
 */
const overtakeMs = 100;
/** After this wait a job takes an idle reader, because those at work may never become fewer. */
const patienceMs = 250;
/** An abandoned job may run this long, because starting another reader costs as much. */
const abandonedMsMax = 250;
/** The same on a reader whose snapshots would be lost. */
const abandonedWithSnapshotsMsMax = 2000;

/** Readers beyond `readersMax`, for users who have none. With all of them, the pool is crowded. */
const extraReadersMax = 8;

/** More starts at once would leave no CPU time for running jobs, which would then be killed. */
const startsMax = 6;

/** A full pool replaces readers of other rights, but only of this age, and so many at a time. */
const tenureMs = 1000;
const evictionsMax = 2;

/** An idle reader exits after this long. A user's last one stays longer. */
const idleMs = 20_000;
const lastIdleMs = 60_000;

/** The moving average of a user's jobs: its initial value, the cap and the weight of a sample. */
const firstExpectedMs = 1;
const sampleMsMax = 50;
const sampleWeight = 0.25;
const usersMax = 10_000;

export interface SchedulerLimits {
  /** `db.readers`. */
  readonly readersMax: number;
  /** All readers together, also those with snapshots. */
  readonly processesMax: number;
  /** The cores that this process may use. */
  readonly cores: number;
}

/** How a user gets another reader: it takes an unused one, or starts one in place of `evicted`. */
export type Vacancy =
  | { readonly kind: 'take'; readonly reader: PooledReader }
  | { readonly kind: 'start'; readonly evicted?: PooledReader };

const newReader: Vacancy = { kind: 'start' };

export class ReaderScheduler {
  readonly #readers: ReadonlySet<PooledReader>;
  readonly #limits: SchedulerLimits;
  /** The readers that one user may have. */
  readonly #share: number;
  readonly #expectedMs = new LRUCache<string, number>({ max: usersMax });

  /** @param readers the pool's live set */
  constructor(readers: ReadonlySet<PooledReader>, limits: SchedulerLimits) {
    this.#readers = readers;
    this.#limits = limits;
    this.#share = Math.max(1, Math.min(limits.readersMax, limits.processesMax - 1) - 1);
  }

  /** How long the user's next job is likely to take. */
  expectedMs(user: string): number {
    return this.#expectedMs.get(user) ?? firstExpectedMs;
  }

  /** Records that a job took `ms`, or has been running for that long. */
  recordRun(user: string, ms: number): void {
    const expectedMs = this.expectedMs(user);
    const sampleMs = Math.min(ms, sampleMsMax);
    this.#expectedMs.set(user, expectedMs + (sampleMs - expectedMs) * sampleWeight);
  }

  /**
   * The user's own reader for a job: one whose small batch is about to leave, else the least
   * loaded.
   *
   * A user's transactions gather in one reader. Its other jobs keep away from that while the limits
   * allow, because a job that is killed takes the snapshots with it.
   *
   * @param othersWait a reader then runs dry after each turn, so that it can pass to another user
   */
  readerFor(job: Job, now: number, othersWait: boolean): PooledReader | undefined {
    const own = this.#ownReaders(job);
    const mustUseSnapshots =
      own.every(({ holdsSnapshots }) => holdsSnapshots) &&
      (own.length >= this.#share || this.#isFull);
    let best: PooledReader | undefined;
    for (const reader of own) {
      if (reader.holdsSnapshots) {
        // It takes no time, and the steps of other transactions would always keep the backlog full.
        if (job.beginsTransaction === true && !isStuck(reader, now)) return reader;
        if (!mustUseSnapshots) continue;
      }
      if (!canAcceptJob(reader, now)) continue;
      const isTurnOver = othersWait && now - reader.turnSinceMs > slowMs;
      if (isBusy(reader) ? isTurnOver : !this.#mayOccupyAnother(job, own, now)) continue;
      if (reader.process.channel.hasQueuedMessages && reader.backlogMs < batchMs) return reader;
      if (best === undefined || reader.inFlight.length < best.inFlight.length) best = reader;
    }
    return best;
  }

  /**
   * Another reader for a job that has none, unless it must wait. A user has one start at a time. So
   * one who destroys readers waits for each replacement, and cannot go on to those of others.
   */
  vacancyFor(job: Job, now: number): Vacancy | undefined {
    const own = this.#ownReaders(job);
    if (own.length >= this.#share || own.some(({ ready }) => !ready)) return undefined;
    if (!this.#mayOccupyAnother(job, own, now)) return undefined;
    const { cores } = this.#limits;
    const { isCrowded } = this;
    // Once every free core has a reader, another is useful only to overtake slow jobs.
    const hasFreeCore = !isCrowded && own.length < cores - 1;
    if (!hasFreeCore && !areBlocked(own, now, slowMs)) return undefined;
    const free = [...this.#readers].filter(({ holdsSnapshots }) => !holdsSnapshots);
    const spare = free.find(({ user }) => user === undefined);
    if (spare !== undefined && own.length === 0) return { kind: 'take', reader: spare };
    const equals = isCrowded ? free.filter(({ rights }) => rights === job.rights) : [];
    const idle = equals.find(isIdle);
    if (idle !== undefined) {
      // A few warm readers are faster than many that take turns at the cores.
      const working = equals.filter((reader) => isBusy(reader) && !isStuck(reader, now));
      const mustWait = working.length > cores && now - job.sinceMs < patienceMs;
      return mustWait ? undefined : { kind: 'take', reader: idle };
    }
    const starts = this.#count(({ ready }) => !ready);
    const blockedMs = overtakeMs * (1 + starts);
    if (!hasFreeCore && !areBlocked([...own, ...equals], now, blockedMs)) return undefined;
    if (spare !== undefined) return { kind: 'take', reader: spare };
    if (this.#isFull) return evictionFrom(free, now);
    return starts < startsMax ? newReader : undefined;
  }

  /** Whether users with equal rights share readers. */
  get isCrowded(): boolean {
    const free = this.#count(({ holdsSnapshots }) => !holdsSnapshots);
    return this.#isFull || free >= this.#limits.readersMax + extraReadersMax;
  }

  /** Whether the job waits for a start that its user did not cause. */
  awaitsStart(job: Job): boolean {
    const isStarting = ({ ready, isReplacement, rights }: PooledReader): boolean =>
      !ready && !isReplacement && rights === job.rights;
    const own = this.#ownReaders(job);
    const isServed = own.some(
      (reader) => !reader.holdsSnapshots && (reader.ready || reader.isReplacement),
    );
    return !isServed && this.#count(isStarting) > 0;
  }

  get #isFull(): boolean {
    return this.#readers.size >= this.#limits.processesMax;
  }

  /** Reads never occupy every process, so that writes can still be authorized. */
  #mayOccupyAnother(job: Job, own: readonly PooledReader[], now: number): boolean {
    if (job.texts.length === 0) return true;
    const { readersMax, processesMax } = this.#limits;
    if (own.some(isBusy) && this.#count((reader) => isStuck(reader, now)) >= readersMax)
      return false;
    const busyMax = Math.min(readersMax + extraReadersMax, Math.max(1, processesMax - 1));
    return this.#count((reader) => isBusy(reader) && !reader.holdsSnapshots) < busyMax;
  }

  #ownReaders({ user, rights }: Job): readonly PooledReader[] {
    const own: PooledReader[] = [];
    for (const reader of this.#readers) {
      if (reader.user === user && reader.rights === rights) own.push(reader);
    }
    return own;
  }

  #count(matches: (reader: PooledReader) => boolean): number {
    let count = 0;
    for (const reader of this.#readers) if (matches(reader)) count += 1;
    return count;
  }
}

const evictionFrom = (readers: readonly PooledReader[], now: number): Vacancy | undefined => {
  if (readers.filter(({ ready }) => !ready).length >= evictionsMax) return undefined;
  const [evicted] = readers
    .filter((reader) => isIdle(reader) && now - reader.readySinceMs >= tenureMs)
    .sort((left, right) => left.headSinceMs - right.headSinceMs);
  return evicted && { kind: 'start', evicted };
};

/** Whether a reader is too busy for a checkpoint to wait for it. */
export const isSlow = ({ inFlight, backlogMs, headSinceMs }: PooledReader, now: number): boolean =>
  inFlight.length > 0 && (backlogMs > backlogMsMax || now - headSinceMs > backlogMsMax);

/** The reader whose current job started first; undefined when all are idle. */
export const longestBusy = (readers: ReadonlySet<PooledReader>): PooledReader | undefined =>
  [...readers].filter(isBusy).sort((left, right) => left.headSinceMs - right.headSinceMs)[0];

/** A reader that can exit. A user's oldest stays longest, because its code and caches are warm. */
export const findUnusedReader = (
  readers: ReadonlySet<PooledReader>,
  now: number,
): PooledReader | undefined => {
  const unused = [...readers].filter(
    (reader) => isIdle(reader) && !reader.holdsSnapshots && now - reader.headSinceMs > idleMs,
  );
  return unused.find((reader) => {
    const oldest = [...readers].find((other) => other.user === reader.user);
    return reader !== oldest || now - reader.headSinceMs > lastIdleMs;
  });
};

export const isBusy = ({ inFlight }: PooledReader): boolean => inFlight.length > 0;

const isIdle = (reader: PooledReader): boolean => reader.ready && !isBusy(reader);

const isStuck = (reader: PooledReader, now: number, ms = slowMs): boolean =>
  isBusy(reader) && now - reader.headSinceMs > ms;

/** Whether each of the readers holds snapshots, or has been running its job for `ms`. */
const areBlocked = (readers: readonly PooledReader[], now: number, ms: number): boolean =>
  readers.every((reader) => reader.holdsSnapshots || isStuck(reader, now, ms));

const canAcceptJob = (reader: PooledReader, now: number): boolean =>
  reader.ready &&
  reader.inFlight.length < inFlightMax &&
  reader.backlogMs <= backlogMsMax &&
  !isStuck(reader, now);

const timeLimitExceeded = refused(
  'timeout',
  'the statement exceeded its time limit and was killed; see db.statementDeadlineMs, db_timeout and the deadline of the user',
);
const memoryLimitExceeded = refused(
  'statement_too_expensive',
  'the statement exceeded the memory limit of a query and was killed; select fewer or shorter values, or raise db.readMemoryBytes',
);

/** Why the reader must be killed while it runs `head`, or undefined. */
export const killReasonOf = (
  { inFlight, headSinceMs, process, holdsSnapshots }: PooledReader,
  head: Job,
  now: number,
  residentBytes: (pid: number) => number,
  residentBytesMax = readerResidentBytesMax,
): BackendRefusal | undefined => {
  const ranMs = now - Math.max(headSinceMs, head.sinceMs);
  // A job that was cancelled or moved before it started occupies this reader needlessly.
  const isAbandoned = head.isDone || inFlight[0]?.moved === true;
  const isLate = now - head.sinceMs > head.deadlineMs || ranMs > head.runMs;
  const sqlGraceMs = holdsSnapshots ? abandonedWithSnapshotsMsMax : abandonedMsMax;
  // Beginning a transaction runs no SQL. If it is slow, so is the machine, and a kill cannot help.
  const graceMs = head.beginsTransaction === true ? head.runMs : sqlGraceMs;
  if (isAbandoned ? ranMs > graceMs : isLate) return timeLimitExceeded;
  return residentBytes(process.pid) > residentBytesMax ? memoryLimitExceeded : undefined;
};
