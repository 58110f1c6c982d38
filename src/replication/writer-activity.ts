// Tells a writer that is slow from one that hangs. Elapsed time cannot: an index may take an hour,
// and longer on a busy machine. But a writer that works uses CPU time, waits for a core, or begins
// one wait for the disk after another. One that hangs stays in the same wait.
//
// This module has no I/O and no clock of its own, so the simulator runs it.
import type { ProcessActivity } from '#io/proc.ts';

/** The state of a writer that has work to do. */
export interface WriterSample {
  /** Changes whenever the writer has finished something. */
  readonly task: number;
  /** Undefined if no process has been given the work. */
  readonly activity: ProcessActivity | undefined;
}

export class WriterActivity {
  /** The CPU time of the current task, since the first tick that saw it. */
  cpuMs = 0;
  /** Consecutive ticks in which the writer had work, and did none of it. */
  stalledTicks = 0;
  #last: WriterSample | undefined;

  /** Call it once a second, without a sample if the writer has nothing to do. */
  tick(sample: WriterSample | undefined): void {
    const { cpuMs, hasWorked } = workBetween(this.#last?.activity, sample?.activity);
    const isSameTask = sample !== undefined && sample.task === this.#last?.task;
    this.#last = sample;
    this.cpuMs = isSameTask ? this.cpuMs + cpuMs : 0;
    this.stalledTicks = isSameTask && !hasWorked ? this.stalledTicks + 1 : 0;
  }
}

/** A process that was replaced has done no work: a writer that keeps exiting has stalled too. */
const workBetween = (before: ProcessActivity | undefined, now: ProcessActivity | undefined) => {
  if (now === undefined || now.pid !== before?.pid) return { cpuMs: 0, hasWorked: false };
  const cpuMs = now.cpuMs - before.cpuMs;
  return { cpuMs, hasWorked: now.isRunnable || cpuMs > 0 || now.waits > before.waits };
};
