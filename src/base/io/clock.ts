// Injectable clocks, so that tests and the simulator control time.

/** Monotonic, wall and CPU clocks. */
export interface Clock {
  /** Fractional milliseconds since an arbitrary origin. Never decreases. */
  monotonicMs(): number;
  /** Integer Unix time in milliseconds. Jumps when the system clock is set. */
  wallMs(): number;
  /** CPU time of this thread, in fractional milliseconds. */
  cpuMs(): number;
}

/** The clocks of this machine. */
export const systemClock: Clock = {
  monotonicMs: () => performance.now(),
  wallMs: () => Date.now(),
  cpuMs: () => {
    const { user, system } = process.threadCpuUsage();
    return (user + system) / 1000;
  },
};

/** Monotonic fractional milliseconds, comparable between processes on this machine. */
export const machineMs = (): number => Number(process.hrtime.bigint()) / 1e6;

/** More than the clocks of two healthy nodes differ. */
export const clockSkewMsMax = 60_000;

/**
 * The time until a periodic job is due; 0 if it is. A last run that is dated in the future shows
 * that a clock is or was wrong, and delays nothing.
 *
 * @param lastMs the wall time of its last run, on any node
 */
export const timeUntilDueMs = (lastMs: number, intervalMs: number, wallMs: number): number =>
  lastMs > wallMs + clockSkewMsMax ? 0 : Math.max(0, Math.min(lastMs - wallMs, 0) + intervalMs);
