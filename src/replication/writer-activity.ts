// Tells a writer that is slow from one that hangs. Elapsed time cannot do that, because building an
// index may take an hour. So each tick compares the kernel's counters for the writer's process:
//
// - A writer that works uses CPU time, waits for a core, or begins many waits for the disk.
// - A writer that hangs stays in the same wait.
// - A writer with a slow disk does nothing but a few long waits. It could report the slow disk
//   itself only after its write has ended, which is too late.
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

/**
 * A tick is slow if the writer spends it on a few long waits: at most this many begin, and it uses
 * at most this much CPU time.
 */
const slowTick = { waitsMax: 4, cpuMsMax: 50 };
/**
 * The disk counts as slow once the score of slow ticks reaches `ticksMin`, if a new wait has begun
 * in at least `advancesMin` of them. A hang, or one long sync, begins too few new waits.
 */
const slowDisk = { ticksMin: 6, advancesMin: 3 };

export class WriterActivity {
  /** The CPU time of the current task, since the first tick that saw it. */
  cpuMs = 0;
  /** Consecutive ticks in which the writer had work, and did none of it. */
  stalledTicks = 0;
  #last: WriterSample | undefined;
  /**
   * The evidence of a slow disk. `ticks` is a score: a slow tick adds one, up to
   * `slowDisk.ticksMin`, and any other tick subtracts one. `advances` counts the slow ticks in
   * which a new wait began. Both start again when the score falls to zero, or when the writer needs
   * the CPU.
   */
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
    // Between two slow writes, the writer is idle or quick for a moment. Such a tick only lowers
    // the score, because a reset would hide the slow disk.
    const ticks = Math.min(this.#waiting.ticks + (isWaiting ? 1 : -1), slowDisk.ticksMin);
    const advances = this.#waiting.advances + (isWaiting ? Math.sign(waits) : 0);
    this.#waiting = needsCpu || ticks <= 0 ? { ticks: 0, advances: 0 } : { ticks, advances };
  }
}

/**
 * The work between two samples. Undefined if a process is missing or was replaced, so that a writer
 * that keeps exiting counts as stalled.
 */
const workBetween = (before: ProcessActivity | undefined, now: ProcessActivity | undefined) =>
  now === undefined || now.pid !== before?.pid
    ? undefined
    : { ...now, cpuMs: now.cpuMs - before.cpuMs, waits: now.waits - before.waits };
