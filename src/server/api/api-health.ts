// Decides whether a node's API servers can be relied on. Every write of the cluster passes through
// those of the leader, and Raft cannot see their faults, because the node still sends heartbeats.

import type { Clock } from '#io/clock.ts';
import { type Backoff, backoffMs } from '#io/timers.ts';
import type { Alarms } from '#telemetry/alarms.ts';

/** This many exits are a fault, if each follows the previous one within `exitGapMsMax`. */
const exitsMin = 3;
const exitGapMsMax = 60_000;
/** So is this long without any server, in total over such exits. A restart takes a second. */
const absentMsMax = 5000;
/**
 * How long a fault must stay away. One that only strikes a leader seems cured after each transfer,
 * so the time doubles whenever it returns. Otherwise the leadership would keep circling.
 */
const recovery: Backoff = { firstMs: 60_000, maxMs: 32 * 60_000 };
/** A fault this long after the previous one is taken to be unrelated. */
const unrelatedMs = 60 * 60_000;

const alarmMessage =
  'the API servers of this node keep exiting or do not start, so it leaves the leadership to a voter that can serve: see the log for the cause';

export class ApiHealth {
  readonly #alarms: Pick<Alarms, 'raise' | 'clear'>;
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  #runningCount = 0;
  #isAuditRefusing = false;
  #isStalled = false;
  /** When the last running server exited. Undefined while one runs, and during the node's start. */
  #absentSinceMs: number | undefined;
  /** The time without a server after earlier exits of the current series. */
  #earlierAbsentMs = 0;
  #exitCount = 0;
  #lastExitMs = -Infinity;
  #faultCount = 0;
  #lastFaultMs = -Infinity;

  constructor(alarms: Pick<Alarms, 'raise' | 'clear'>, clock: Pick<Clock, 'monotonicMs'>) {
    this.#alarms = alarms;
    this.#clock = clock;
  }

  /** Whether an API server accepts requests at this moment. */
  get isRunning(): boolean {
    return this.#runningCount > 0 && !this.#isStalled;
  }

  /**
   * Whether a server or its readers hang, most likely on the disk. Writes then never reach the
   * writer, which would look idle and healthy.
   */
  get isStalled(): boolean {
    return this.#isStalled;
  }

  /** Whether there is a fault, or was one so recently that this node should not lead. */
  get isFailing(): boolean {
    return this.#isAuditRefusing || this.#hasFailedRecently;
  }

  get #hasFailedRecently(): boolean {
    return this.#clock.monotonicMs() < this.#lastFaultMs + backoffMs(recovery, this.#faultCount);
  }

  /** Call it when a server has started or exited. */
  reportRunning(count: number): void {
    this.#runningCount = count;
    const nowMs = this.#clock.monotonicMs();
    this.#earlierAbsentMs += nowMs - (this.#absentSinceMs ?? nowMs);
    this.#absentSinceMs = count === 0 ? nowMs : undefined;
  }

  /** Call it when a server has exited unexpectedly, even during its start. */
  reportExit(): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#lastExitMs > exitGapMsMax) {
      this.#exitCount = 0;
      this.#earlierAbsentMs = 0;
    }
    this.#exitCount += 1;
    this.#lastExitMs = nowMs;
    if (this.#exitCount >= exitsMin) this.#fail('api_failed', alarmMessage);
  }

  /** Call it regularly with the reason why readers cannot start, if any. Writes need them too. */
  reportReaders(failure: string | undefined): void {
    if (failure === undefined) this.#alarms.clear('readers_failed');
    else this.#fail('readers_failed', `readers cannot start: ${failure}`);
  }

  /** Reports whether the writes of new logins are refused, because they cannot be audited. */
  reportAudit(isRefusing: boolean): void {
    this.#isAuditRefusing = isRefusing;
  }

  /** Call it when a stall begins or ends. */
  reportStalled(isStalled: boolean): void {
    this.#isStalled = isStalled;
  }

  /** Call it about once a second. */
  tick(): void {
    const sinceMs = this.#absentSinceMs;
    const absentMs =
      sinceMs === undefined ? 0 : this.#earlierAbsentMs + this.#clock.monotonicMs() - sinceMs;
    if (absentMs >= absentMsMax) this.#fail('api_failed', alarmMessage);
    else if (!this.#hasFailedRecently) this.#alarms.clear('api_failed');
  }

  #fail(alarm: 'api_failed' | 'readers_failed', message: string): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#lastFaultMs > unrelatedMs) this.#faultCount = 0;
    if (!this.#hasFailedRecently) this.#faultCount += 1;
    this.#lastFaultMs = nowMs;
    this.#alarms.raise(alarm, message);
  }
}
