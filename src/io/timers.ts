// Injectable timers, pause-tolerant timeouts and batched deadlines.
import { Slab } from './slab.ts';

/** Schedules callbacks. They never run synchronously. */
export interface Timers {
  /** Runs `callback` after the delay. Returns a function that cancels it. */
  after(delayMs: number, callback: () => void): () => void;
  /** Runs `callback` after pending events have been handled. */
  whenIdle(callback: () => void): void;
}

/** The timers of this thread. */
export const systemTimers: Timers = {
  after: (delayMs, callback) => {
    const timer = setTimeout(callback, delayMs);
    return () => clearTimeout(timer);
  },
  whenIdle: (callback) => {
    setImmediate(callback);
  },
};

/** A timeout is counted in this many intervals. A pause of any length consumes only one. */
const intervalCount = 10;

/**
 * Calls `onTimeout` after `ms`, discounting pauses of the machine, which also stop the process
 * being waited for. Returns a function that cancels the timeout.
 */
export const pauseTolerantTimeout = (ms: number, onTimeout: () => void): (() => void) => {
  let intervalsLeft = intervalCount;
  const timer = setInterval(() => {
    intervalsLeft -= 1;
    if (intervalsLeft > 0) return;
    clearInterval(timer);
    onTimeout();
  }, ms / intervalCount);
  return () => clearInterval(timer);
};

/** The resolution of deadlines. */
const resolutionMs = 10;

/** A cancellable deadline. */
export interface Deadline {
  cancel(): void;
}

interface Slot {
  readonly at: number;
  readonly onExpired: () => void;
}

/** Deadlines that share one timer. A timer per request would cost more than the request. */
export class Deadlines {
  readonly #now: () => number;
  readonly #slots = new Slab<Slot>();
  #timer: NodeJS.Timeout | undefined;

  /** @param now a monotonic clock in milliseconds */
  constructor(now: () => number) {
    this.#now = now;
  }

  /** Calls `onExpired` once, after `ms` or a little later, unless it is cancelled before. */
  after(ms: number, onExpired: () => void): Deadline {
    const slot = { at: this.#now() + ms, onExpired };
    const index = this.#slots.put(slot);
    if (this.#timer === undefined) {
      this.#timer = setInterval(() => this.#expire(), resolutionMs);
      this.#timer.unref();
    }
    return {
      cancel: () => {
        if (this.#slots.at(index) === slot) this.#slots.take(index);
      },
    };
  }

  /** Cancels all deadlines. */
  close(): void {
    this.#slots.forEach((_slot, index) => {
      this.#slots.take(index);
    });
    clearInterval(this.#timer);
  }

  #expire(): void {
    const now = this.#now();
    this.#slots.forEach((slot, index) => {
      if (slot.at > now) return;
      this.#slots.take(index);
      slot.onExpired();
    });
    if (this.#slots.size === 0) {
      clearInterval(this.#timer);
      this.#timer = undefined;
    }
  }
}
