// The active alarms of a node, shown in the log, `/status` and `/metrics`. An alarm is logged when
// it is raised or changes, and stays active until it is cleared.
import { EventEmitter } from 'node:events';
import { lineLengthMax } from '#ipc/child-output.ts';
import type { Logger } from './logger.ts';

export const alarmNames = [
  'apply_stalled',
  'apply_blocked',
  'log_stalled',
  'writes_stalled',
  'link_stalled',
  'disk_slow',
  'disk_full',
  'quota_exceeded',
  'memory_low',
  'readers_failed',
  'api_failed',
  'snapshot_failed',
  'quarantined',
  'outcomes_differ',
  'content_differs',
  'values_unverified',
  'history_lost',
  'removed',
  'impossible_term',
  'clock_differs',
  'certificate_expiring',
  'renewal_failed',
  'renewer_missing',
  'handshakes_unbounded',
  'token_expiring',
  'issuer_unreachable',
  'backup_failed',
  'archive_failed',
  'archive_unknown',
  'store_failed',
  'backup_damaged',
  'drill_failed',
  'archive_forked',
  'rebuild_failed',
  'cdc_failed',
  'audit_failed',
  'audit_changed',
  'logging_failed',
  'file_stalled',
  'settings_differ',
  'store_not_shared',
  'users_differ',
  'auth_file_ignored',
] as const;

export type AlarmName = (typeof alarmNames)[number];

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

  /** Active alarms, oldest first. */
  get active(): readonly Alarm[] {
    return [...this.#active.values()];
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
