// Tells a writer that is slow from one that hangs. Elapsed time cannot: an index may take an hour,
// and longer on a busy machine. But a writer that works uses CPU time, waits for a core, or begins
// one wait for the disk after another. One that hangs stays in the same wait.
//
// This module has no I/O and no clock of its own, so the simulator runs it.
import type { ProcessActivity } from '#io/proc.ts';
import { progressTickMs, slowMsMin } from './limits.ts';

/** The state of a writer that has work to do. */
export interface WriterSample {
  /** Changes whenever the writer has finished something. */
  readonly task: number;
  /** Undefined if no process has been given the work. */
  readonly activity: ProcessActivity | undefined;
}

/** With more CPU time in a tick, the writer was computing. */
const waitingCpuMsMax = progressTickMs / 10;

/** Too few for a client that times its statements to make a slow disk of one real long wait. */
const countedTaskEndsMax = 2;

/** What one process has done between two ticks. */
interface Interval {
  readonly cpuMs: number;
  /** The number of waits that it has begun. */
  readonly waits: number;
  readonly wasRunnable: boolean;
  readonly isRunnable: boolean;
}

const intervalBetween = (
  before: ProcessActivity | undefined,
  now: ProcessActivity | undefined,
): Interval | undefined => {
  if (now === undefined || now.pid !== before?.pid) return undefined;
  return {
    cpuMs: now.cpuMs - before.cpuMs,
    waits: now.waits - before.waits,
    wasRunnable: before.isRunnable,
    isRunnable: now.isRunnable,
  };
};

export class WriterProgress {
  /** Consecutive ticks in which the writer had work, and did none of it. */
  stalledTicks = 0;
  /** The CPU time of the current task, since the first tick that saw it. */
  cpuMs = 0;
  /**
   * If the writer did little but wait for the disk during the last tick: the duration of a wait
   * that has ended, or `pending` if none is known yet. Otherwise undefined.
   */
  diskWaitMs: number | 'pending' | undefined;
  #last: WriterSample | undefined;
  /** The whole ticks that the current wait has lasted. */
  #waitTicks = 0;
  /** The writer computes, or is in the wait that follows. That may be a long sync of much data. */
  #isInLargeWork = false;
  /** Consecutive ticks that each saw another task than the tick before. */
  #taskEnds = 0;

  /** Call it every `progressTickMs`, without a sample if the writer has nothing to do. */
  tick(sample: WriterSample | undefined): void {
    const interval = intervalBetween(this.#last?.activity, sample?.activity);
    const isSameTask = sample !== undefined && sample.task === this.#last?.task;
    this.#last = sample;
    const { cpuMs = 0, waits = 0, isRunnable = false } = interval ?? {};
    const hasWorked = isRunnable || cpuMs > 0 || waits > 0;
    this.stalledTicks = isSameTask && !hasWorked ? this.stalledTicks + 1 : 0;
    this.cpuMs = isSameTask ? this.cpuMs + cpuMs : 0;
    this.#taskEnds = isSameTask ? 0 : this.#taskEnds + 1;
    this.#isInLargeWork =
      cpuMs > waitingCpuMsMax || (this.#isInLargeWork && isSameTask && waits === 0);
    this.diskWaitMs = this.#isInLargeWork ? undefined : this.#measureWait(interval, isSameTask);
    this.#waitTicks = this.diskWaitMs === 'pending' && waits === 0 ? this.#waitTicks + 1 : 0;
  }

  #measureWait(interval: Interval | undefined, isSameTask: boolean): WriterProgress['diskWaitMs'] {
    // With slow reads, a small write may consist of one wait, so the end of a task has to count.
    // By itself such a tick proves nothing, because the writer may have been idle between tasks.
    const wasWaiting = this.diskWaitMs === 'pending' || (this.diskWaitMs ?? 0) >= slowMsMin;
    if (!isSameTask && !wasWaiting) return undefined;
    const waitedMs = this.#waitTicks * progressTickMs;
    if (interval === undefined || interval.wasRunnable || interval.isRunnable)
      return waitedMs > 0 ? waitedMs : undefined;
    if (interval.waits === 0) return 'pending';
    const waitMs = waitedMs + progressTickMs / interval.waits;
    // Writes of just over a tick look like timed statements, until one of them spans two ticks.
    return waitMs >= slowMsMin && this.#taskEnds > countedTaskEndsMax ? 'pending' : waitMs;
  }
}
