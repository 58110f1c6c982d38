// Measures and bounds waits, also in a process that is frozen, as a serverless function may be.

/** Measures the time since it was created. */
export class Stopwatch {
  readonly #monotonicMs = performance.now();
  readonly #wallMs = Date.now();

  /**
   * Never too little. The monotonic clock stands still while a machine is suspended, and the wall
   * clock can be set back, so the one that has advanced further counts.
   */
  get elapsedMs(): number {
    return Math.max(performance.now() - this.#monotonicMs, Date.now() - this.#wallMs);
  }
}

/** Resolves as `promise` does, or to undefined if that takes more than `ms`. */
export const within = <Value>(ms: number, promise: Promise<Value>): Promise<Value | undefined> =>
  new Promise((resolve, reject) => {
    // After a freeze, timers run before sockets are read. What has arrived meanwhile must go first.
    const timer = setTimeout(() => setImmediate(resolve, undefined), Math.max(ms, 0));
    promise.then(resolve, reject).finally(() => clearTimeout(timer));
  });
