// Notices a disk that still responds, but so slowly that every write takes seconds. Single slow
// syncs are normal, so the time in slow syncs is added up, and fast ones take from that sum.
//
// This module has no I/O and no clock of its own, so the simulator runs it.
import type { Alarms } from '#base/telemetry/alarms.ts';
import { rankingTickMs } from './limits.ts';

/** A hard disk syncs in about 20 ms, and a network volume in less. */
const slowMsMin = 200;
/** The disk is slow from when the sum reaches this, until the sum is 0 again. */
const slowSumMs = 6000;
/** So that one pause, however long, does not suffice. */
const syncMsMax = slowSumMs / 2;
/** What a tick with a fast sync takes from the sum, and what one without any takes. */
const [fastCreditMs, idleCreditMs] = [2000, 100];

const alarmMessage = `the disk of this node keeps taking more than ${slowMsMin} ms for one sync, read or write, so it leaves the leadership to a faster voter; check the health, the load and the I/O limits of the disk`;

/** Maintains the alarm `disk_slow`. */
export class DiskLatency {
  isSlow = false;
  readonly #alarms: Pick<Alarms, 'raise' | 'clear'>;
  #sumMs = 0;
  /** The fastest sync since the last tick. */
  #fastestMs: number | undefined;
  #lastMs = 0;
  #beforeLastMs = 0;

  constructor(alarms: Pick<Alarms, 'raise' | 'clear'>) {
    this.#alarms = alarms;
  }

  /** The disk may be turning slow. */
  get isSuspect(): boolean {
    return this.#sumMs > 0;
  }

  /** How long the next sync is likely to take; 0 on a fast disk. One pause is no evidence. */
  get syncMs(): number {
    return this.isSuspect ? Math.min(this.#lastMs, this.#beforeLastMs) : 0;
  }

  /** Call it for each sync of the Raft log. */
  recordSync(ms: number): void {
    this.#fastestMs = Math.min(this.#fastestMs ?? ms, ms);
    this.#beforeLastMs = this.#lastMs;
    this.#lastMs = ms;
  }

  /**
   * Call it every `rankingTickMs`.
   *
   * @param isDatabaseSlow the writer finds its files slow, which may be on another disk
   */
  tick(isDatabaseSlow = false): void {
    const changeMs = isDatabaseSlow ? slowSumMs : changeOfSum(this.#fastestMs);
    this.#sumMs = Math.min(Math.max(this.#sumMs + changeMs, 0), slowSumMs);
    this.#fastestMs = undefined;
    if (this.#sumMs === slowSumMs) {
      this.isSlow = true;
      this.#alarms.raise('disk_slow', alarmMessage);
    } else if (this.#sumMs === 0) {
      this.isSlow = false;
      this.#alarms.clear('disk_slow');
    }
  }
}

const changeOfSum = (fastestMs: number | undefined): number => {
  if (fastestMs === undefined) return -idleCreditMs;
  if (fastestMs < slowMsMin) return -fastCreditMs;
  return Math.min(Math.max(fastestMs, rankingTickMs), syncMsMax);
};
