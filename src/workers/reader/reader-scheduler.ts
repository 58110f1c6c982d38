// The scheduling policy of the reader pool: which reader gets a job, and when a reader is killed.
// A user's share counts the readers that it has destroyed as well as those that it occupies, and
// those that it owns because they hold its snapshots (read-snapshots.ts).

import { LRUCache } from 'lru-cache';
import { readerResidentBytesMax } from '#limits.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import { refused } from '#protocol/write-request.ts';
import type { Job, PooledReader } from './reader-jobs.ts';

/** A job that runs longer is slow: no other job is queued after it. */
export const slowMs = 25;
/** Jobs in flight to one reader: enough for a batch, few enough to move to another reader. */
const inFlightMax = 64;
/** A reader with more expected work than this gets no further job. */
export const backlogMsMax = 5;
/** A batch is filled with this much work before another reader is woken. */
const batchMs = 1;
/** An abandoned job may run this long, because starting another reader costs as much. */
const abandonedMsMax = 250;
/** The same on a reader whose snapshots would be lost. */
const abandonedWithSnapshotsMsMax = 2000;

/** About the time that a reader needs to start. A shorter delay may just be a busy machine. */
export const readerStartMs = 100;

/** An idle reader exits after this long. The last one stays longer, since a start takes 80 ms. */
const idleMs = 20_000;
const lastIdleMs = 60_000;

/** The moving average of a user's jobs: its initial value, the cap and the weight of a sample. */
const firstExpectedMs = 1;
const sampleMsMax = 50;
const sampleWeight = 0.25;
const usersMax = 10_000;

/** Each destroyed reader adds this much to its user's debt, which decreases over time. */
const debtPerKillMs = 10_000;
const debtMsMax = 6 * debtPerKillMs;
/** An occasional timeout is normal. A user with more debt than this is a repeat offender. */
const toleratedDebtMs = 2 * debtPerKillMs;
/** After a kill a repeat offender waits for this share of its excess debt: 4 seconds at most. */
const waitShare = 0.1;
/** An offender waits only if another user has had a job this recently. */
const contentionMs = 10_000;

interface UserState {
  expectedMs: number;
  lastJobMs: number;
  debtUntilMs: number;
  waitUntilMs: number;
  /** The reader that was started in place of the last one that this user destroyed. */
  replacement: PooledReader | undefined;
}

export class ReaderScheduler {
  readonly #readers: ReadonlySet<PooledReader>;
  readonly #readersMax: number;
  readonly #users = new LRUCache<string, UserState>({ max: usersMax });

  /** @param readers the pool's live set */
  constructor(readers: ReadonlySet<PooledReader>, readersMax: number) {
    this.#readers = readers;
    this.#readersMax = readersMax;
  }

  /** How long the user's next job is likely to take. */
  expectedMs(user: string): number {
    return this.#stateOf(user).expectedMs;
  }

  /** Records that a job took `ms`, or has been running for that long. */
  recordRun(user: string, ms: number, now: number): void {
    const state = this.#stateOf(user);
    state.expectedMs += (Math.min(ms, sampleMsMax) - state.expectedMs) * sampleWeight;
    state.lastJobMs = now;
  }

  /** Records that a user's job caused the loss of a reader. */
  recordKill(user: string, replacement: PooledReader | undefined, now: number): void {
    const state = this.#stateOf(user);
    const debtMs = Math.min(debtMsMax, Math.max(0, state.debtUntilMs - now) + debtPerKillMs);
    state.debtUntilMs = now + debtMs;
    state.replacement = replacement;
    const competitor = this.#users.find(
      (other) => other !== state && now - other.lastJobMs < contentionMs,
    );
    if (competitor !== undefined) state.waitUntilMs = now + (debtMs - toleratedDebtMs) * waitShare;
  }

  /** Whether the user must wait however many readers are free. */
  isSuspended(user: string, now: number): boolean {
    return now < this.#stateOf(user).waitUntilMs;
  }

  /**
   * The reader for a user's next job: one whose small batch is about to leave, else the least
   * loaded. Undefined if the job must wait. A user never occupies all of `readersMax`, and
   * readers beyond that number serve only users who have no other.
   *
   * A user's transactions gather in the readers that it owns. Its other jobs keep away from those
   * while its share allows, because a job that is killed takes the snapshots with it.
   */
  readerFor(user: string, now: number, beginsTransaction = false): PooledReader | undefined {
    if (this.isSuspended(user, now)) return undefined;
    const mustLeaveSpare = this.#readersMax > 1 && this.isOffender(user, now);
    let [owned, occupied, busy] = [0, 0, 0];
    for (const reader of this.#readers) {
      if (reader.owner === user) owned += 1;
      if (reader.owner !== undefined) continue;
      if (isOccupiedBy(reader, user)) occupied += 1;
      if (reader.inFlight.length > 0) busy += 1;
    }
    const share = Math.max(1, this.#readersMax - 1);
    const isAtLimit = owned + occupied >= share || (occupied > 0 && busy >= this.#readersMax);
    let best: PooledReader | undefined;
    for (const reader of this.#readers) {
      // It takes no time, and the steps of other transactions would always keep the backlog full.
      if (beginsTransaction && reader.owner === user && !isStuck(reader, now)) return reader;
      const mayUse =
        reader.owner === undefined
          ? !isAtLimit || isOccupiedBy(reader, user)
          : reader.owner === user && owned >= share;
      if (!mayUse || !canAcceptJob(reader, now)) continue;
      if (mustLeaveSpare && !this.#hasSpareBesides(reader, now)) continue;
      if (isBatchingFor(reader, user)) return reader;
      if (best === undefined || reader.inFlight.length < best.inFlight.length) best = reader;
    }
    return best;
  }

  /** Whether the user has nothing running, and only other users' slow jobs are in its way. */
  isCrowdedOut(user: string, now: number): boolean {
    const isSlowForOthers = (reader: PooledReader): boolean =>
      reader.inFlight.length > 0 &&
      now - reader.headSinceMs > readerStartMs &&
      !isOccupiedBy(reader, user);
    return !this.isOffender(user, now) && sharedOf(this.#readers).every(isSlowForOthers);
  }

  /** Whether the user's jobs killed readers recently, and so must leave one free for others. */
  isOffender(user: string, now: number): boolean {
    const { replacement, debtUntilMs } = this.#stateOf(user);
    if (debtUntilMs - now > toleratedDebtMs) return true;
    return replacement !== undefined && !replacement.ready && this.#readers.has(replacement);
  }

  /** Whether another reader is running that no offender can destroy. */
  #hasSpareBesides(reader: PooledReader, now: number): boolean {
    return sharedOf(this.#readers).some(
      (other) =>
        other !== reader &&
        other.ready &&
        !other.inFlight.some(({ job }) => this.isOffender(job.user, now)),
    );
  }

  #stateOf(user: string): UserState {
    let state = this.#users.get(user);
    if (state === undefined) {
      state = {
        expectedMs: firstExpectedMs,
        lastJobMs: Number.NEGATIVE_INFINITY,
        debtUntilMs: 0,
        waitUntilMs: 0,
        replacement: undefined,
      };
      this.#users.set(user, state);
    }
    return state;
  }
}

/** The readers that any user may use. */
export const sharedOf = (readers: ReadonlySet<PooledReader>): readonly PooledReader[] =>
  [...readers].filter(({ owner }) => owner === undefined);

/** Whether a reader is too busy for a checkpoint to wait for it. */
export const isSlow = ({ inFlight, backlogMs, headSinceMs }: PooledReader, now: number): boolean =>
  inFlight.length > 0 && (backlogMs > backlogMsMax || now - headSinceMs > backlogMsMax);

/** The reader whose current job started first; undefined when all are idle. */
export const longestBusy = (readers: ReadonlySet<PooledReader>): PooledReader | undefined =>
  [...readers]
    .filter(({ inFlight }) => inFlight.length > 0)
    .sort((left, right) => left.headSinceMs - right.headSinceMs)[0];

/** A reader that can exit. While others are busy, one stays free for the next user. */
export const findUnusedReader = (
  readers: ReadonlySet<PooledReader>,
  now: number,
): PooledReader | undefined => {
  const shared = sharedOf(readers);
  const idle = shared.filter(({ ready, inFlight }) => ready && inFlight.length === 0);
  if (shared.length === 1) return idle.find(({ headSinceMs }) => now - headSinceMs > lastIdleMs);
  // The oldest reader stays, because its code and caches are warm.
  return idle.slice(1).find(({ headSinceMs }) => now - headSinceMs > idleMs);
};

/** The running job occupies its reader even if it was moved or cancelled. */
const isOccupiedBy = ({ inFlight }: PooledReader, user: string): boolean =>
  inFlight.some(
    ({ job, moved }, position) => job.user === user && (position === 0 || !(moved || job.isDone)),
  );

/** Never join another user's batch: a job that looks fast may be slow on purpose. */
const isBatchingFor = ({ process, backlogMs, inFlight }: PooledReader, user: string): boolean =>
  process.channel.hasQueuedMessages &&
  backlogMs < batchMs &&
  inFlight.every(({ job }) => job.user === user);

const isStuck = ({ inFlight, headSinceMs }: PooledReader, now: number): boolean =>
  inFlight.length > 0 && now - headSinceMs > slowMs;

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
  { inFlight, headSinceMs, process, owner }: PooledReader,
  head: Job,
  now: number,
  residentBytes: (pid: number) => number,
  residentBytesMax = readerResidentBytesMax,
): BackendRefusal | undefined => {
  const ranMs = now - Math.max(headSinceMs, head.sinceMs);
  // A job that was cancelled or moved before it started occupies this reader needlessly.
  const isAbandoned = head.isDone || inFlight[0]?.moved === true;
  const isLate = now - head.sinceMs > head.deadlineMs || ranMs > head.runMs;
  const sqlGraceMs = owner === undefined ? abandonedMsMax : abandonedWithSnapshotsMsMax;
  // Beginning a transaction runs no SQL. If it is slow, so is the machine, and a kill cannot help.
  const graceMs = head.beginsTransaction === true ? head.runMs : sqlGraceMs;
  if (isAbandoned ? ranMs > graceMs : isLate) return timeLimitExceeded;
  return residentBytes(process.pid) > residentBytesMax ? memoryLimitExceeded : undefined;
};
