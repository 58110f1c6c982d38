// Injectable timers, timeouts and backoff.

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

/** Resolves as `promise` does, or with `fallback` after `ms`. */
export const withTimeout = <Value, Fallback>(
  promise: Promise<Value>,
  ms: number,
  fallback: Fallback,
): Promise<Value | Fallback> =>
  new Promise((resolve, reject) => {
    const timer = setTimeout(resolve, ms, fallback);
    promise.then(resolve, reject).finally(() => clearTimeout(timer));
  });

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

/**
 * Calls `poll` again after `busyMs` if it returns true, and otherwise after `idleMs`. It does not
 * keep the process alive.
 */
export class AdaptiveTimer {
  readonly #poll: () => boolean;
  readonly #busyMs: number;
  readonly #idleMs: number;
  #timer: NodeJS.Timeout | undefined;
  #delayMs = 0;

  constructor(poll: () => boolean, { busyMs, idleMs }: { busyMs: number; idleMs: number }) {
    this.#poll = poll;
    this.#busyMs = busyMs;
    this.#idleMs = idleMs;
    this.hurry();
  }

  /** The delay that was chosen for the next call. */
  get delayMs(): number {
    return this.#delayMs;
  }

  /** Work has arrived: the next call comes within `busyMs`. */
  hurry(): void {
    if (this.#delayMs !== this.#busyMs) this.#schedule(this.#busyMs);
  }

  stop(): void {
    clearTimeout(this.#timer);
  }

  #schedule(delayMs: number): void {
    clearTimeout(this.#timer);
    this.#delayMs = delayMs;
    const poll = (): void => this.#schedule(this.#poll() ? this.#busyMs : this.#idleMs);
    this.#timer = setTimeout(poll, delayMs).unref();
  }
}

/** A delay that doubles with each consecutive failure. Without `maxMs` it stays the same. */
export interface Backoff {
  readonly firstMs: number;
  readonly maxMs?: number;
}

/** The delay after this many consecutive failures; 0 after none. */
export const backoffMs = ({ firstMs, maxMs = firstMs }: Backoff, failures: number): number =>
  failures < 1 ? 0 : Math.min(firstMs * 2 ** (failures - 1), maxMs);

/** Resolves to true as soon as `condition` holds, or to false after `timeoutMs`. */
export const pollUntil = async (
  condition: () => boolean | Promise<boolean>,
  timeoutMs: number,
  clock: { monotonicMs(): number },
  intervalMs = 20,
): Promise<boolean> => {
  const deadlineMs = clock.monotonicMs() + timeoutMs;
  while (!(await condition())) {
    if (clock.monotonicMs() > deadlineMs) return false;
    await new Promise((resolve) => setTimeout(resolve, intervalMs));
  }
  return true;
};
