// Tells a writer that is slow from one that hangs. Elapsed time cannot: an index may take an hour,
// and longer on a busy machine. But a writer that works uses CPU time, waits for a core, or begins
// one wait for the disk after another. One that hangs stays in the same wait. One that does nothing
// but a few long waits has a slow disk. It cannot report that itself before its write has ended.
//
// This module has no I/O and no clock of its own, so the simulator runs it.
import type { ProcessActivity } from '#base/io/proc.ts';

/** The state of a writer that has work to do. */
export interface WriterSample {
  /** Changes whenever the writer has finished something. */
  readonly task: number;
  /** Undefined if no process has been given the work. */
  readonly activity: ProcessActivity | undefined;
}

/** In a tick of long waits, the writer begins at most this many, and uses this little CPU time. */
const slowTick = { waitsMax: 4, cpuMsMax: 50 };
/** The disk is slow after this many such ticks. A hang, or one long sync, advances in fewer. */
const slowDisk = { ticksMin: 6, advancesMin: 3 };

export class WriterActivity {
  /** The CPU time of the current task, since the first tick that saw it. */
  cpuMs = 0;
  /** Consecutive ticks in which the writer had work, and did none of it. */
  stalledTicks = 0;
  #last: WriterSample | undefined;
  /** The ticks of long waits less the others since, and in how many of them a wait began. */
  #waiting = { ticks: 0, advances: 0 };

  get hasSlowDisk(): boolean {
    const { ticks, advances } = this.#waiting;
    return ticks >= slowDisk.ticksMin && advances >= slowDisk.advancesMin;
  }

  /** Call it once a second, without a sample if the writer has nothing to do. */
  tick(sample: WriterSample | undefined): void {
    const work = workBetween(this.#last?.activity, sample?.activity);
    const { cpuMs = 0, waits = 0, isRunnable = false } = work ?? {};
    const isSameTask = sample !== undefined && sample.task === this.#last?.task;
    const hasWorked = isRunnable || cpuMs > 0 || waits > 0;
    this.#last = sample;
    this.cpuMs = isSameTask ? this.cpuMs + cpuMs : 0;
    this.stalledTicks = isSameTask && !hasWorked ? this.stalledTicks + 1 : 0;
    const needsCpu = isRunnable || cpuMs > slowTick.cpuMsMax;
    const isWaiting = work !== undefined && waits <= slowTick.waitsMax;
    // Between two slow writes, the writer is idle or quick for a moment. That must not hide them.
    const ticks = Math.min(this.#waiting.ticks + (isWaiting ? 1 : -1), slowDisk.ticksMin);
    const advances = this.#waiting.advances + (isWaiting ? Math.sign(waits) : 0);
    this.#waiting = needsCpu || ticks <= 0 ? { ticks: 0, advances: 0 } : { ticks, advances };
  }
}

/** A process that was replaced has done no work: a writer that keeps exiting has stalled too. */
const workBetween = (before: ProcessActivity | undefined, now: ProcessActivity | undefined) =>
  now === undefined || now.pid !== before?.pid
    ? undefined
    : { ...now, cpuMs: now.cpuMs - before.cpuMs, waits: now.waits - before.waits };
