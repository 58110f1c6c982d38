// The leader's write queue: one queue per user, served round robin.
//
// Writer time above `freeMs` for one request is that user's debt. For three times the debt, the
// user gives way to those with less, and so takes at most a quarter of the writer from a busy user.
// The writer is not kept idle for a user who only writes now and then: that one waits for the slow
// write that is running, and goes next.
//
// SQL that was killed has wasted the writer's time, so its user also gives way to occasional
// writers. That SQL is refused for a while without being run, which stops retry storms.

import { backoffMs } from '#base/io/timers.ts';
import {
  type Respond,
  refused,
  type WriteRefusal,
  type WriteRequest,
} from '#protocol/write-request.ts';
import {
  type BeginRequest,
  bytesOf,
  type CommitRequest,
  type StepReply,
  type StepRequest,
  type WriterRequest,
} from './writer-requests.ts';

/** The user of the node's own requests. It is never in debt, and no user gives way to it. */
const nodeUser = '';

const freeMs = 20;
const debtFactor = 3;
/** Less than a request may wait in the queue, so that a long migration does not lock a user out. */
const pauseMsMax = 20_000;
/** A client that writes without a pause sends its next request within this time of a response. */
const followUpMs = 50;
/** For a user whose SQL was killed, another counts as writing for this long after a request. */
const activeMs = 10_000;

const userRequestsMax = 4096;
const userBytesMax = 32 * 1024 * 1024;
const totalBytesMax = 4 * userBytesMax;
/** Each user may queue this much even if others have reached the total. */
const userBytesReserved = 1024 * 1024;

const batchRequestsMax = 512;
const batchBytesMax = 1024 * 1024;

const blockLength = { firstMs: 10_000, maxMs: 600_000 };
const blocksPerUserMax = 64;

interface Pending {
  readonly queuedMs: number;
  /** The writer has already crashed once while executing this request. */
  crashed?: boolean;
  /** Added to the deadline: the longest time that the request has waited for one running write. */
  extensionMs?: number;
}

/** A request that becomes an entry. */
export interface PendingEntry extends Pending {
  readonly request: WriteRequest | CommitRequest;
  readonly respond: Respond;
}

export interface PendingStep extends Pending {
  readonly request: StepRequest;
  readonly respond: (reply: StepReply) => void;
}

export interface PendingBegin extends Pending {
  readonly request: BeginRequest;
  /** Called without a refusal once the transaction holds the writer. */
  readonly respond: (refusal?: WriteRefusal) => void;
  /** Called if the transaction then ends without a commit. */
  readonly onLost: (reason: WriteRefusal) => void;
}

export type BatchedWrite = PendingEntry | PendingStep;

/** A request that has not been proposed yet. */
export type PendingWrite = BatchedWrite | PendingBegin;

/** Whether the request begins a held transaction. */
export const beginsHold = (write: PendingWrite): write is PendingBegin =>
  write.request.kind === 'begin';

export const isStep = (write: PendingWrite): write is PendingStep => write.request.kind === 'step';

/** Whether the request's client is about to give up, so that the request must not begin. */
export const isOverdue = ({ request, queuedMs }: PendingWrite, nowMs: number): boolean =>
  request.startWithinMs !== undefined && nowMs - queuedMs >= request.startWithinMs;

/** Records that a request has waited `ms` for one running write; see `FairQueue.expire`. */
export const extendDeadline = (write: PendingWrite, ms: number): void => {
  write.extensionMs = Math.max(write.extensionMs ?? 0, ms);
};

/** SQL that was killed, and is refused until `untilMs`. */
interface Block {
  readonly untilMs: number;
  /** How often it was killed. */
  readonly count: number;
  readonly reason: string;
}

interface UserQueue {
  writes: PendingWrite[];
  bytes: number;
  /** When its last request was queued. */
  lastWriteMs: number;
  /** When its last turn at the writer began or ended. */
  lastTurnMs: number;
  /** Until then the user is in debt, and gives way to others. */
  pausedUntilMs: number;
  /** Until then the debt is for killed SQL, so the user gives way to occasional writers too. */
  killedUntilMs: number;
  /** By fingerprint of the SQL, oldest first. */
  readonly blocks: Map<string, Block>;
}

/**
 * Whether two requests can share a batch. A held transaction needs the writer to itself.
 */
const canShare = (first: PendingWrite, next: PendingWrite): boolean =>
  !beginsHold(first) && !beginsHold(next);

/** Whether a user who is in debt has to leave the writer to another. */
const givesWay = (user: UserQueue, other: UserQueue, nowMs: number): boolean => {
  const wasKilled = user.killedUntilMs > nowMs;
  if (wasKilled && nowMs - other.lastWriteMs < activeMs) return true;
  // If the other's SQL was killed, it gives way by the rule above, and both would wait.
  const otherGoesFirst = other.pausedUntilMs < user.pausedUntilMs && other.killedUntilMs <= nowMs;
  // A client that sends one write at a time has none queued just after a response. If that counted
  // as idle, it would wait for a slow write before each of its own.
  const otherIsBusy = other.writes.length > 0 || nowMs - other.lastTurnMs < followUpMs;
  return otherGoesFirst && otherIsBusy;
};

/** Requests that wait for the writer. All times use the same monotonic clock. */
export class FairQueue {
  /** Users are never removed. Only authenticated ones get here, which bounds their number. */
  readonly #users = new Map<string, UserQueue>();
  /** Users with waiting requests, in round-robin order. */
  readonly #rotation = new Set<UserQueue>();
  readonly #fingerprint: (request: WriterRequest) => string;
  /** The users of the batch that was taken last, until `endTurn`. */
  readonly #served: UserQueue[] = [];
  #size = 0;
  #bytes = 0;

  /** @param fingerprint equal for requests with the same SQL and values */
  constructor(fingerprint: (request: WriterRequest) => string) {
    this.#fingerprint = fingerprint;
  }

  get size(): number {
    return this.#size;
  }

  /** All waiting requests. */
  get writes(): readonly PendingWrite[] {
    return [...this.#rotation].flatMap(({ writes }) => writes);
  }

  /** Adds a request at the end of its user's queue; false if that is full. */
  push(write: PendingWrite): boolean {
    const user = this.#user(write.request.user);
    const isFull =
      user.writes.length >= userRequestsMax ||
      user.bytes >= userBytesMax ||
      (user.bytes >= userBytesReserved && this.#bytes >= totalBytesMax);
    if (isFull) return false;
    user.lastWriteMs = write.queuedMs;
    user.writes.push(write);
    this.#updateTotals(user, write, 1);
    return true;
  }

  /** Returns requests to the heads of their queues. Their users keep the turns they had. */
  putBack(writes: readonly PendingWrite[]): void {
    if (writes.length === 0) return;
    const others = [...this.#rotation];
    this.#rotation.clear();
    for (const { request } of writes) this.#rotation.add(this.#user(request.user));
    for (const user of others) this.#rotation.add(user);
    for (const write of writes.toReversed()) {
      const user = this.#user(write.request.user);
      user.writes.unshift(write);
      this.#updateTotals(user, write, 1);
    }
  }

  /**
   * Call it when a transaction of this user has timed out. Its client may hang with a whole pool of
   * further ones in the queue, each of which would stop all writes again. So those go behind the
   * user's other writes, with the newest first: a client that hangs sends no new ones.
   */
  deferHolds(name: string): void {
    const user = this.#user(name);
    const others = user.writes.filter((write) => !beginsHold(write));
    const holds = user.writes.filter(beginsHold);
    user.writes = [...others, ...holds.sort((left, right) => right.queuedMs - left.queuedMs)];
  }

  /** Takes the next batch: requests, or a single one that begins a transaction. May be empty. */
  takeBatch(nowMs: number): PendingWrite[] {
    const batch: PendingWrite[] = [];
    let bytes = 0;
    // A Set's iterator also visits what is added meanwhile. `#updateTotals` adds a user with more
    // requests at the end again, so this loop goes round until the batch is full.
    for (const user of this.#rotation) {
      const write = user.writes[0];
      if (write === undefined || this.#isPaused(user, nowMs)) continue;
      if (batch[0] !== undefined && !canShare(batch[0], write)) break;
      user.writes.shift();
      this.#rotation.delete(user);
      this.#updateTotals(user, write, -1);
      // This user's queue may be empty now. If it no longer counted as busy, a user in debt could
      // add a slow write to this batch, and delay its response.
      user.lastTurnMs = nowMs;
      if (!this.#served.includes(user)) this.#served.push(user);
      batch.push(write);
      bytes += bytesOf(write.request);
      if (batch.length >= batchRequestsMax || bytes >= batchBytesMax) break;
    }
    return batch;
  }

  /** Call when the last batch is about to get its responses. `followUpMs` counts from then. */
  endTurn(nowMs: number): void {
    for (const user of this.#served) user.lastTurnMs = nowMs;
    this.#served.length = 0;
  }

  /** Removes and returns the requests that match. */
  remove(matches: (write: PendingWrite) => boolean): PendingWrite[] {
    return [...this.#rotation].flatMap((user) => {
      const removed = user.writes.filter(matches);
      if (removed.length > 0) user.writes = user.writes.filter((write) => !matches(write));
      for (const write of removed) this.#updateTotals(user, write, -1);
      return removed;
    });
  }

  /**
   * Removes and returns the requests that have waited too long. A request's longest wait for a
   * single write does not count, so that a migration delays other writes but does not fail them,
   * unless they are overdue.
   *
   * @param runningMs how long the current write has been running
   */
  expire(nowMs: number, runningMs: number): PendingWrite[] {
    return this.remove((write) => {
      const waitedMs = nowMs - write.queuedMs;
      extendDeadline(write, Math.min(waitedMs, runningMs));
      const hasExpired = waitedMs - (write.extensionMs ?? 0) > write.request.deadlineMs;
      return hasExpired || isOverdue(write, nowMs);
    });
  }

  /** Records that one request of a user has occupied the writer for `wallMs`. */
  charge(name: string, wallMs: number, nowMs: number): void {
    if (wallMs <= freeMs || name === nodeUser) return;
    const user = this.#user(name);
    // Debts do not add up. A user in debt runs only if no other needs the writer, so a sum would
    // punish work that delayed no other user.
    const pauseMs = Math.min(debtFactor * (wallMs - freeMs), pauseMsMax);
    user.pausedUntilMs = Math.max(user.pausedUntilMs, nowMs + pauseMs);
    // If the user has requests waiting, it moves to the end of the rotation.
    if (this.#rotation.delete(user)) this.#rotation.add(user);
  }

  /** Adds the time that it took to replace the writer, after a user's request had ended it. */
  chargeForKill(name: string, recoveryMs: number, nowMs: number): void {
    const user = this.#user(name);
    const debtMs = Math.max(0, user.pausedUntilMs - nowMs) / debtFactor;
    this.charge(name, debtMs + recoveryMs, nowMs);
    user.killedUntilMs = user.pausedUntilMs;
  }

  /** Refuses this SQL for its user for 10 s, and twice as long each time it is killed again. */
  block(request: WriterRequest, reason: string, nowMs: number): void {
    const { blocks } = this.#user(request.user);
    const key = this.#keyOf(request);
    const count = (blocks.get(key)?.count ?? 0) + 1;
    blocks.delete(key);
    blocks.set(key, { untilMs: nowMs + backoffMs(blockLength, count), count, reason });
    const [oldest = ''] = blocks.keys();
    if (blocks.size > blocksPerUserMax) blocks.delete(oldest);
  }

  /** Returns a `statement_too_expensive` refusal if the request's SQL is blocked now. */
  blocked(request: WriterRequest, nowMs: number): WriteRefusal | undefined {
    const { blocks } = this.#user(request.user);
    if (blocks.size === 0) return undefined;
    let hasActiveBlock = false;
    for (const [key, { untilMs }] of blocks) {
      hasActiveBlock ||= untilMs > nowMs;
      // An expired block is kept for a while, so that the next kill still doubles its length.
      if (nowMs > untilMs + blockLength.maxMs) blocks.delete(key);
    }
    // The key is a hash of the whole command, so it is computed only if it can match.
    const block = hasActiveBlock ? blocks.get(this.#keyOf(request)) : undefined;
    if (block === undefined || block.untilMs <= nowMs) return undefined;
    const seconds = Math.ceil((block.untilMs - nowMs) / 1000);
    return refused(
      'statement_too_expensive',
      `the same SQL was stopped recently and is refused for another ${seconds} s: ${block.reason}`,
    );
  }

  /** The limit is part of the key, so that raising it takes effect at once. */
  #keyOf(request: WriterRequest): string {
    return `${request.limit.ms} ${this.#fingerprint(request)}`;
  }

  #isPaused(user: UserQueue, nowMs: number): boolean {
    if (user.pausedUntilMs <= nowMs) return false;
    for (const [name, other] of this.#users) {
      if (other !== user && name !== nodeUser && givesWay(user, other, nowMs)) return true;
    }
    // No other user needs the writer, so a debt for kills is forgiven. `chargeForKill` adds to what
    // remains, so it would otherwise grow with kills that delayed no other user.
    if (user.killedUntilMs > nowMs) {
      user.pausedUntilMs = 0;
      user.killedUntilMs = 0;
    }
    return false;
  }

  /** Counts a request in (1) or out (-1), and keeps the user in the rotation while it has any. */
  #updateTotals(user: UserQueue, { request }: PendingWrite, sign: 1 | -1): void {
    this.#size += sign;
    const bytes = sign * bytesOf(request);
    this.#bytes += bytes;
    user.bytes += bytes;
    if (user.writes.length > 0) this.#rotation.add(user);
    else this.#rotation.delete(user);
  }

  #user(name: string): UserQueue {
    let user = this.#users.get(name);
    if (user === undefined) {
      user = {
        writes: [],
        bytes: 0,
        lastWriteMs: Number.NEGATIVE_INFINITY,
        lastTurnMs: Number.NEGATIVE_INFINITY,
        pausedUntilMs: 0,
        killedUntilMs: 0,
        blocks: new Map(),
      };
      this.#users.set(name, user);
    }
    return user;
  }
}
