// Time, as an argument. Nothing else in the sources reads a clock, so that tests and the simulator
// can hand in a time of their own.

/** Clocks to measure with, and one to tell people. */
export interface Clock {
  /** Milliseconds with fractions since some moment in the past; never decreases. */
  monotonicMs(): number;
  /** Milliseconds since 1970 UTC, whole; may jump when somebody sets the clock. */
  wallMs(): number;
  /** What this thread has had of a processor, milliseconds with fractions. */
  processorMs(): number;
}

/** The clocks of this machine. */
export const systemClock: Clock = {
  monotonicMs: () => performance.now(),
  wallMs: () => Date.now(),
  processorMs: () => {
    const { user, system } = process.threadCpuUsage();
    return (user + system) / 1000;
  },
};

/** Milliseconds with fractions, never going back, and the same in all processes of this machine. */
export const machineMs = (): number => Number(process.hrtime.bigint()) / 1e6;
