// Tells a writer that is slow from one that hangs. Elapsed time cannot: an index may take an hour,
// and longer on a busy machine. But a writer that works uses CPU time, waits for a core, or begins
// one wait for the disk after another. One that hangs stays in the same wait.
//
// This module has no I/O and no clock of its own, so the simulator runs it.
import type { ProcessActivity } from '#io/proc.ts';
import { progressTickMs } from './limits.ts';

/** The state of a writer that has work to do. */
export interface WriterSample {
  /** Changes whenever the writer has finished something. */
  readonly task: number;
  /** Undefined if no process has been given the work. */
  readonly activity: ProcessActivity | undefined;
}

export class WriterProgress {
  /** Consecutive ticks in which the writer had work, and did none of it. */
  stalledTicks = 0;
  /** The CPU time of the current task, since the first tick that saw it. */
  cpuMs = 0;
  /**
   * If the writer did nothing but wait for the disk during the last tick: the mean duration of the
   * waits that ended. Otherwise undefined.
   */
  diskWaitMs: number | undefined;
  #last: WriterSample | undefined;

  /** Call it every `progressTickMs`, without a sample if the writer has nothing to do. */
  tick(sample: WriterSample | undefined): void {
    const last = this.#last;
    this.#last = sample;
    this.diskWaitMs = undefined;
    if (sample === undefined || sample.task !== last?.task) {
      this.stalledTicks = 0;
      this.cpuMs = 0;
      return;
    }
    this.stalledTicks += 1;
    const [before, now] = [last.activity, sample.activity];
    if (now === undefined || now.pid !== before?.pid) return;
    this.cpuMs += now.cpuMs - before.cpuMs;
    const hasComputed = now.isRunnable || now.cpuMs > before.cpuMs;
    const waits = now.waits - before.waits;
    if (!hasComputed && waits > 0) this.diskWaitMs = (this.stalledTicks * progressTickMs) / waits;
    if (hasComputed || waits > 0) this.stalledTicks = 0;
  }
}
