// Decides whether a node's API servers can be relied on. Every write of the cluster passes through
// those of the leader, and Raft cannot see their faults, because the node still sends heartbeats.

import type { Clock } from '#base/io/clock.ts';
import { StallCounter } from '#base/io/stall-counter.ts';
import type { Alarms } from '#base/telemetry/alarms.ts';

/**
 * A fault is over once it has not recurred for this long. Exits that are further apart than this do
 * not form a series.
 */
const recoveryMs = 60_000;
/** A series of this many exits is a fault. */
const exitsMin = 3;
/** This many ticks without any API server are a fault. A restart takes one tick. */
const absentTicksMax = 4;

const alarmMessage =
  'the API servers of this node keep exiting or do not start, so it leaves the leadership to a voter that can serve: see the log for the cause';

export class ApiHealth {
  /**
   * A server or its readers hang, most likely on the disk. Writes then never reach the writer,
   * which would look idle and healthy.
   */
  isStalled = false;
  /** The writes of new logins are refused, because they cannot be audited. */
  isAuditRefusing = false;
  readonly #alarms: Pick<Alarms, 'raise' | 'clear'>;
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #onRunningChange: () => void;
  readonly #absence = new StallCounter();
  #servers: 'starting' | 'running' | 'absent' = 'starting';
  #exitCount = 0;
  #lastExitMs = -Infinity;
  #lastFaultMs = -Infinity;

  /** @param onRunningChange called after a server has started or exited */
  constructor(
    alarms: Pick<Alarms, 'raise' | 'clear'>,
    clock: Pick<Clock, 'monotonicMs'>,
    onRunningChange: () => void,
  ) {
    this.#alarms = alarms;
    this.#clock = clock;
    this.#onRunningChange = onRunningChange;
  }

  get isRunning(): boolean {
    return this.#servers === 'running';
  }

  /** Whether there is a fault, or was one so recently that this node should not lead. */
  get isFailing(): boolean {
    return this.isAuditRefusing || this.#hasFailedRecently;
  }

  get #hasFailedRecently(): boolean {
    return this.#clock.monotonicMs() < this.#lastFaultMs + recoveryMs;
  }

  /** Call it when a server has started or exited. */
  reportRunning(count: number): void {
    this.#servers = count === 0 ? 'absent' : 'running';
    this.#onRunningChange();
  }

  /** Call it when a server has exited unexpectedly, even during its start. */
  reportExit(): void {
    const nowMs = this.#clock.monotonicMs();
    this.#exitCount = nowMs - this.#lastExitMs > recoveryMs ? 1 : this.#exitCount + 1;
    this.#lastExitMs = nowMs;
    if (this.#exitCount >= exitsMin) this.#fail('api_failed', alarmMessage);
  }

  /** Call it regularly with the reason why readers cannot start, if any. Writes need them too. */
  reportReaders(failure: string | undefined): void {
    if (failure === undefined) this.#alarms.clear('readers_failed');
    else this.#fail('readers_failed', `readers cannot start: ${failure}`);
  }

  /** Call it about once a second. */
  tick(): void {
    this.#absence.tick(this.#servers === 'absent' ? this.#servers : undefined);
    if (this.#absence.ticks >= absentTicksMax) this.#fail('api_failed', alarmMessage);
    else if (!this.#hasFailedRecently) this.#alarms.clear('api_failed');
  }

  #fail(alarm: 'api_failed' | 'readers_failed', message: string): void {
    this.#lastFaultMs = this.#clock.monotonicMs();
    this.#alarms.raise(alarm, message);
  }
}
