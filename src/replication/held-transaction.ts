// The time that a transaction spends holding the writer, and the limits on that: its steps share
// the limits of one write, and its pauses are limited while other requests wait.

import { checkWallTime, Watchdog, type WriterUsage } from '#db/workers/writer/watchdog.ts';
import { refused, type WriteRefusal } from '#protocol/write-request.ts';
import type { PendingBegin, PendingStep } from './fair-queue.ts';

/**
 * The writer's work for a held transaction earns it pauses, up to a multiple of `blockMsMax`.
 * Sending, parsing and authorizing many rows takes several times as long as executing them, and all
 * of that happens between two steps.
 */
const earnedPauses = { msPerRunningMs: 10, blockLimitsMax: 4 };

/** A transaction that runs out of time after this many steps has too much work, and no bad luck. */
const steadyStepsMin = 20;

/** Why a time limit has ended a transaction. */
export interface Expiry extends WriteRefusal {
  readonly isExpiry: true;
}

export const expiry = (message: string): Expiry => ({
  ...refused('timeout', message),
  isExpiry: true,
});

/**
 * For a limit on the sum of all pauses, or on the total time. If the transaction was making steady
 * progress, a retry would stop other writes as long and fail again, so its error invites none.
 */
export const expiryAfterSteps = (message: string, steps: number): Expiry => {
  if (steps < steadyStepsMin) return expiry(message);
  const remedy =
    'commit the work in smaller parts, or give its user more time with `stockade user rules NAME --write-timeout 10m`';
  return {
    ...expiry(`${message}, over ${steps} steps; ${remedy}`),
    code: 'statement_too_expensive',
  };
};

export class HeldTransaction {
  readonly kind = 'holding';
  readonly term: number;
  /** The last entry in the database when it began. */
  readonly baseIndex: number;
  readonly holder: PendingBegin;
  readonly sinceMs: number;
  /** What the writer is running. Undefined while it waits for the client. */
  call: PendingBegin | PendingStep | undefined;
  /** The total time of its steps. */
  runningMs = 0;
  readonly #watchdog: Watchdog;
  #lastTickMs: number;
  #steps = 0;
  /** The total time between its steps during which other requests waited. */
  #blockingMs = 0;
  /** The part of that since its last step. */
  #pauseMs = 0;

  constructor(
    holder: PendingBegin,
    { term, baseIndex }: { readonly term: number; readonly baseIndex: number },
    nowMs: number,
    residentBytesMax: number,
  ) {
    this.term = term;
    this.baseIndex = baseIndex;
    this.holder = holder;
    this.call = holder;
    this.sinceMs = nowMs;
    this.#lastTickMs = nowMs;
    this.#watchdog = new Watchdog(residentBytesMax);
  }

  beginStep(step: PendingStep): void {
    this.call = step;
    this.#steps += 1;
    this.#pauseMs = 0;
  }

  /** A client's pause between two steps harms only requests that wait, so it counts only then. */
  tick(nowMs: number, othersWait: boolean): void {
    const elapsedMs = nowMs - this.#lastTickMs;
    this.#lastTickMs = nowMs;
    if (this.call !== undefined) this.runningMs += elapsedMs;
    else if (othersWait) {
      this.#blockingMs += elapsedMs;
      this.#pauseMs += elapsedMs;
    }
  }

  /** @param usage undefined if the writer may be at earlier work, which must not count */
  checkCall(
    { request: { limit } }: PendingBegin | PendingStep,
    usage: WriterUsage | undefined,
  ): WriteRefusal | undefined {
    return usage === undefined
      ? checkWallTime(this.runningMs, limit)
      : this.#watchdog.check(usage, this.runningMs, limit);
  }

  checkPauses(blockMsMax: number): Expiry | undefined {
    if (this.#pauseMs > blockMsMax) return expiry(`${describeWait(blockMsMax)} ${inOnePause}`);
    const { msPerRunningMs, blockLimitsMax } = earnedPauses;
    const earnedMs = Math.min(msPerRunningMs * this.runningMs, blockLimitsMax * blockMsMax);
    const usualMs = blockMsMax + Math.floor(earnedMs);
    const { pausesMs = 0 } = this.holder.request;
    if (this.#blockingMs <= Math.max(usualMs, pausesMs)) return undefined;
    const message =
      pausesMs > usualMs ? describeWait(pausesMs, userLimitName) : describeWait(usualMs);
    return expiryAfterSteps(message, this.#steps);
  }
}

const inOnePause = 'in one pause; do slow work before or after the transaction';

export const userLimitName = 'write_timeout_ms of the user';

const describeWait = (limitMs: number, name = 'db.transactionBlockMs'): string =>
  `it kept other writes waiting for more than ${limitMs} ms (${name})`;
