// Injectable timers, pause-tolerant timeouts and batched deadlines.
import { Slab } from '#slab.ts';

/** Schedules callbacks. They never run synchronously. */
export interface Timers {
  /** Runs `step` after the delay. Returns a function that cancels it. */
  after(delayMs: number, step: () => void): () => void;
  /** Runs `step` after pending events have been handled. */
  whenIdle(step: () => void): void;
}

/** The timers of this thread. */
export const systemTimers: Timers = {
  after: (delayMs, step) => {
    const timer = setTimeout(step, delayMs);
    return () => clearTimeout(timer);
  },
  whenIdle: (step) => {
    setImmediate(step);
  },
};

/** A timeout is counted in this many intervals. A pause of any length consumes only one. */
const parts = 10;

/**
 * Calls `over` after `ms`, discounting pauses of the machine, which also stop the process being
 * waited for. Returns a function that cancels the timeout.
 */
export const awakeTimeout = (ms: number, over: () => void): (() => void) => {
  let left = parts;
  const timer = setInterval(() => {
    left -= 1;
    if (left > 0) return;
    clearInterval(timer);
    over();
  }, ms / parts);
  return () => clearInterval(timer);
};

/** The resolution of deadlines. */
const turnMs = 10;

/** A cancellable deadline. */
export interface Deadline {
  cancel(): void;
}

interface Slot {
  readonly at: number;
  readonly passed: () => void;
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

  /** Calls `passed` once, after `ms` or a little later, unless it is cancelled before. */
  after(ms: number, passed: () => void): Deadline {
    const slot = { at: this.#now() + ms, passed };
    const place = this.#slots.put(slot);
    if (this.#timer === undefined) {
      this.#timer = setInterval(() => this.#turn(), turnMs);
      this.#timer.unref();
    }
    return {
      cancel: () => {
        if (this.#slots.at(place) === slot) this.#slots.take(place);
      },
    };
  }

  /** Cancels all deadlines. */
  close(): void {
    this.#slots.forEach((_slot, place) => {
      this.#slots.take(place);
    });
    clearInterval(this.#timer);
  }

  #turn(): void {
    const now = this.#now();
    this.#slots.forEach((slot, place) => {
      if (slot.at > now) return;
      this.#slots.take(place);
      slot.passed();
    });
    if (this.#slots.size === 0) {
      clearInterval(this.#timer);
      this.#timer = undefined;
    }
  }
}
