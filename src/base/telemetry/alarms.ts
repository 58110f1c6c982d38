// The active alarms of a node, shown in the log, `/status` and `/metrics`. An alarm is logged when
// it is raised or changes, and stays active until it is cleared.
import { EventEmitter } from 'node:events';
import { lineLengthMax } from '#base/ipc/child-output.ts';
import { type AlarmName, worstFirst } from './alarm-table.ts';
import type { Logger } from './logger.ts';

export interface Alarm {
  readonly name: AlarmName;
  /** What happened and what to do. */
  readonly message: string;
  /** Milliseconds since 1970. */
  readonly sinceMs: number;
}

export class Alarms extends EventEmitter<{ change: [] }> {
  readonly #active = new Map<AlarmName, Alarm>();
  readonly #log: Logger;
  readonly #nowMs: () => number;

  constructor(log: Logger, nowMs: () => number) {
    super();
    this.#log = log;
    this.#nowMs = nowMs;
  }

  /** Active alarms: the worst first, and among those the oldest. */
  get active(): readonly Alarm[] {
    return worstFirst(this.#active.values());
  }

  /** Raises an alarm or updates its message, which is cut because it may quote a child process. */
  raise(name: AlarmName, text: string): void {
    const message = text.slice(0, lineLengthMax);
    const existing = this.#active.get(name);
    if (existing?.message === message) return;
    this.#active.set(name, { name, message, sinceMs: existing?.sinceMs ?? this.#nowMs() });
    this.#log.error({ alarm: name }, message);
    this.emit('change');
  }

  /** Does nothing if the alarm is not active. */
  clear(name: AlarmName): void {
    if (!this.#active.delete(name)) return;
    this.#log.info({ alarm: name }, 'alarm cleared');
    this.emit('change');
  }
}
