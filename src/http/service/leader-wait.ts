// Holds requests briefly while there is no leader. An election takes about a second, and a client
// that received `no_leader` would only retry. One timer polls for all waiters.

import type { Backend } from '#http/backend.ts';
import { leaderPollMs, leaderRetryMs, leaderWaitersMax, leaderWaitMs } from '#http/limits.ts';

interface Waiter {
  readonly untilMs: number;
  /** The earliest retry of a request that the previous leader refused. */
  readonly notBeforeMs: number;
  readonly done: (found: boolean) => void;
}

/** Waits for a leader to be known. */
export class LeaderWait {
  readonly #backend: Backend;
  readonly #nowMs: () => number;
  #waiters: Waiter[] = [];
  #timer: NodeJS.Timeout | undefined;

  constructor(backend: Backend, nowMs: () => number) {
    this.#backend = backend;
    this.#nowMs = nowMs;
  }

  /** Calls `done` once: immediately if a leader is known, with false on timeout. */
  wait(timeoutMs: number, done: (found: boolean) => void): void {
    if (this.#isLeaderKnown()) done(true);
    else this.#addWaiter(timeoutMs, 0, done);
  }

  /** Like `wait`, after a short delay. For a request that was refused during a leader change. */
  waitAgain(timeoutMs: number, done: (found: boolean) => void): void {
    if (timeoutMs <= leaderRetryMs) done(false);
    else this.#addWaiter(timeoutMs, leaderRetryMs, done);
  }

  /** Fails all waiters. */
  close(): void {
    this.#finish(() => true, false);
  }

  #isLeaderKnown(): boolean {
    const { role, leader } = this.#backend.view;
    return role === 'leader' || leader !== undefined;
  }

  #addWaiter(timeoutMs: number, pauseMs: number, done: (found: boolean) => void): void {
    if (this.#waiters.length >= leaderWaitersMax) {
      done(false);
      return;
    }
    const nowMs = this.#nowMs();
    const untilMs = nowMs + Math.min(timeoutMs, leaderWaitMs);
    this.#waiters.push({ untilMs, notBeforeMs: nowMs + pauseMs, done });
    this.#timer ??= setInterval(() => this.#poll(), leaderPollMs);
  }

  #poll(): void {
    const now = this.#nowMs();
    if (this.#isLeaderKnown()) this.#finish((waiter) => waiter.notBeforeMs <= now, true);
    this.#finish((waiter) => waiter.untilMs <= now, false);
  }

  #finish(matches: (waiter: Waiter) => boolean, found: boolean): void {
    const finished = this.#waiters.filter(matches);
    this.#waiters = this.#waiters.filter((waiter) => !finished.includes(waiter));
    if (this.#waiters.length === 0) {
      clearInterval(this.#timer);
      this.#timer = undefined;
    }
    for (const waiter of finished) waiter.done(found);
  }
}
