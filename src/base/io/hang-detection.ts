// Tells a slow process from one that hangs. A limit on wall time cannot: on a slow or starved
// machine it ends work that would have succeeded.

import { systemFiles } from './file-system.ts';
import { processCpuMs } from './proc.ts';

/** A longer time between two measurements is a pause of the whole machine. */
const intervalMsMax = 2000;

export class Progress {
  readonly #pid: number;
  #last = { task: Number.NaN, nowMs: 0, totalMs: 0, cpuMs: 0, stalledMs: 0 };

  constructor(pid: number) {
    this.#pid = pid;
  }

  /**
   * The CPU time that the process has used since the first call with this `task`, and for how long
   * it has used none. Call it at least once a second. Without /proc, all time counts as CPU time.
   */
  measure(task: number, nowMs: number): { readonly cpuMs: number; readonly stalledMs: number } {
    const last = this.#last;
    const totalMs = processCpuMs(this.#pid, systemFiles);
    const next = { task, nowMs, totalMs: totalMs ?? last.totalMs, cpuMs: 0, stalledMs: 0 };
    if (task === last.task) {
      const wallMs = Math.min(nowMs - last.nowMs, intervalMsMax);
      const usedMs = totalMs === undefined ? wallMs : totalMs - last.totalMs;
      next.cpuMs = last.cpuMs + usedMs;
      next.stalledMs = usedMs > 0 ? 0 : last.stalledMs + wallMs;
    }
    this.#last = next;
    return next;
  }
}

const checkIntervalMs = 1000;

/** A start may take any time while it makes progress, short of an endless loop. */
export const startLimits = { stalledMs: 60_000, cpuMs: 600_000 };

/** A process that has work, and uses no CPU time for this long, has stalled. */
export const stalledMsMin = 4000;

/**
 * A timeout that leaves out waits for a core. Calls `onHung` once the process has used `cpuMs` of
 * CPU time, or none for `stalledMs`, both counted from a second after this call. Returns a function
 * that cancels it.
 *
 * @param onStalled is called every second while the process has stalled, before that limit
 */
export const watchProgress = (
  pid: number,
  limits: { readonly cpuMs: number; readonly stalledMs: number },
  onHung: () => void,
  onStalled?: () => void,
): (() => void) => {
  const progress = new Progress(pid);
  let elapsedMs = 0;
  const timer = setInterval(() => {
    elapsedMs += checkIntervalMs;
    const { cpuMs, stalledMs } = progress.measure(0, elapsedMs);
    if (stalledMs >= stalledMsMin) onStalled?.();
    if (cpuMs < limits.cpuMs && stalledMs < limits.stalledMs) return;
    clearInterval(timer);
    onHung();
  }, checkIntervalMs);
  return () => clearInterval(timer);
};
