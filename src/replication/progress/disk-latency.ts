// Notices a disk that still responds, but so slowly that every write takes seconds. Single slow
// syncs are normal, so the time in slow operations is added up, and fast ones take from that sum.
//
// This module has no I/O and no clock of its own, so the simulator runs it.
import type { Alarms } from '#telemetry/alarms.ts';
import { progressTickMs, slowMsMin } from './limits.ts';
import type { WriterProgress } from './writer-progress.ts';

/** The disk is slow from when the sum reaches this, until the sum is 0 again. */
const slowSumMs = 6000;
/** So that one pause, however long, does not suffice. */
const operationMsMax = slowSumMs / 2;
/** What a tick with a fast operation takes from the sum, and what one without any takes. */
const [fastCreditMs, idleCreditMs] = [2000, 100];

const alarmMessage = `the disk of this node keeps taking more than ${slowMsMin} ms for one operation, so it leaves the leadership to a faster voter; check the health, the load and the I/O limits of the disk`;

/** Maintains the alarm `disk_slow`. */
export class DiskLatency {
  isSlow = false;
  /** The duration of a recent operation. While slow ones prevail, it is that of a slow one. */
  latencyMs = 0;
  readonly #alarms: Pick<Alarms, 'raise' | 'clear'>;
  #sumMs = 0;
  /** The fastest sync since the last tick. */
  #syncMs: number | undefined;

  constructor(alarms: Pick<Alarms, 'raise' | 'clear'>) {
    this.#alarms = alarms;
  }

  /** Call it for each sync of the Raft log. */
  recordSync(ms: number): void {
    this.#syncMs = Math.min(this.#syncMs ?? ms, ms);
  }

  /** Call it every `progressTickMs`. */
  tick(writerWaitMs: WriterProgress['diskWaitMs']): void {
    const isIdle = this.#syncMs === undefined && writerWaitMs === undefined;
    const syncMs = this.#syncMs ?? 0;
    const ms = typeof writerWaitMs === 'number' ? Math.max(syncMs, writerWaitMs) : syncMs;
    this.#syncMs = undefined;
    // Fast syncs say nothing about a read that is still pending.
    if (ms < slowMsMin && writerWaitMs === 'pending') return;
    if (ms >= slowMsMin) {
      const addedMs = Math.min(Math.max(ms, progressTickMs), operationMsMax);
      this.#sumMs = Math.min(this.#sumMs + addedMs, slowSumMs);
      // A few waits of the writer may be checkpoints, which must not rule out a successor.
      if (syncMs >= slowMsMin || this.#sumMs === slowSumMs) this.latencyMs = ms;
    } else {
      this.#sumMs = Math.max(this.#sumMs - (isIdle ? idleCreditMs : fastCreditMs), 0);
    }
    if (this.#sumMs === slowSumMs) {
      this.isSlow = true;
      this.#alarms.raise('disk_slow', alarmMessage);
    } else if (this.#sumMs === 0) {
      this.isSlow = false;
      this.latencyMs = isIdle ? Math.min(this.latencyMs, slowMsMin) : ms;
      this.#alarms.clear('disk_slow');
    }
  }
}
