// Schedules backups on the leader, one at a time, and reports their status. The interval counts
// from the newest backup in the store. A child process does the work.
import { describeStore, type StoreSettings } from '#backup/store/backup-store.ts';
import { credentialEnvironment, readStoreSettings } from '#backup/store/open-store.ts';
import type { NodeConfig } from '#config/config.ts';
import { processEnvironment } from '#config/process-environment.ts';
import type { DirectoryIdentity } from '#data-directory/identity-file.ts';
import { CodedError, toCodedError } from '#errors.ts';
import { timeUntilDueMs } from '#io/clock.ts';
import type { NodeEffects } from '#io/effects.ts';
import { type Job, startJob } from '#ipc/job.ts';
import type { Alarms } from '#telemetry/alarms.ts';
import type { Sample } from '#telemetry/exposition.ts';
import type { Logger } from '#telemetry/logger.ts';
import { version } from '#version.ts';
import type { ScheduledEvents, ScheduledService } from './scheduled-main.ts';
import type { BackupProgress, BackupResult, BackupTask } from './take-backup.ts';

/** A new leader lets its cluster settle first. */
const settleMs = 2000;
/** The delay after a failure. It doubles up to `retryMsMax` or the backup interval. */
const retryMsMin = 60_000;
const retryMsMax = 3_600_000;
const tickMs = 1000;
/** A backup that takes longer is cancelled. This allows 100 GB at 3 MB/s. */
const backupMsMax = 12 * 3_600_000;

export interface ScheduledBackupsOptions {
  /**
   * Called for each backup, so that new credentials need no restart.
   * @throws CodedError `config_invalid`
   */
  readonly store: () => StoreSettings;
  readonly task: BackupTask;
  readonly alarms: Alarms;
  readonly log: Logger;
  /** Whether this node is the leader and its data can be trusted. */
  readonly mayRun: () => boolean;
  readonly monotonicMs: () => number;
  readonly wallMs: () => number;
}

type RunResult = 'stored' | 'unchanged' | 'failed';

/** The last backup that this node stored. */
type StoredBackup = Extract<BackupResult, { kind: 'stored' }> & { readonly tookMs: number };

/** The delay after a number of consecutive failures. */
export const retryDelayMs = (failures: number, intervalMs: number): number =>
  Math.min(retryMsMin * 2 ** (failures - 1), retryMsMax, Math.max(intervalMs, retryMsMin));

export class ScheduledBackups {
  readonly #options: ScheduledBackupsOptions;
  readonly #timer: NodeJS.Timeout;
  #storeDescription: string;
  readonly #counts: Record<RunResult, number> = { stored: 0, unchanged: 0, failed: 0 };
  /** The monotonic time of the next attempt; undefined unless this node is the leader. */
  #nextAttemptMs: number | undefined;
  #job: Job<ScheduledService> | undefined;
  #jobStartMs = 0;
  #progress: BackupProgress | undefined;
  #consecutiveFailures = 0;
  #lastFailure: { readonly message: string; readonly atMs: number } | undefined;
  #lastStored: StoredBackup | undefined;
  /** The time of the newest backup in the store; 0 if unknown. */
  #newestMs = 0;

  constructor(options: ScheduledBackupsOptions) {
    this.#options = options;
    this.#storeDescription = describeStore(options.store());
    this.#timer = setInterval(() => this.#tick(), tickMs);
  }

  /** The section of `/status`. Every key is always present. */
  status(): Record<string, unknown> {
    const { task } = this.#options;
    return {
      store: this.#storeDescription,
      interval_seconds: task.intervalMs / 1000,
      running: this.#job === undefined ? null : { pid: this.#job.pid, ...this.#progress },
      runs: { ...this.#counts },
      newest: formatTime(this.#newestMs),
      last_stored: this.#lastStored === undefined ? null : describeBackup(this.#lastStored),
      last_failure:
        this.#lastFailure === undefined
          ? null
          : { error: this.#lastFailure.message, at: formatTime(this.#lastFailure.atMs) },
    };
  }

  /** For `/metrics`. */
  samples(): readonly Sample[] {
    const sample = (name: string, value: number): Sample => ({ name, labels: {}, value });
    const last = this.#lastStored;
    return [
      ...Object.entries(this.#counts).map(([result, value]) => ({
        name: 'stockade_backup_runs_total',
        labels: { result },
        value,
      })),
      sample('stockade_backup_running', this.#job === undefined ? 0 : 1),
      ...(this.#newestMs === 0
        ? []
        : [sample('stockade_backup_newest_timestamp_seconds', this.#newestMs / 1000)]),
      ...(last === undefined
        ? []
        : [
            sample('stockade_backup_last_bytes', last.bytes),
            sample('stockade_backup_last_duration_seconds', last.tookMs / 1000),
          ]),
    ];
  }

  /** Stops the schedule and cancels a running backup. */
  stop(): void {
    clearInterval(this.#timer);
    this.#job?.release();
    this.#job = undefined;
  }

  #tick(): void {
    const { mayRun, monotonicMs, alarms } = this.#options;
    const now = monotonicMs();
    if (!mayRun()) {
      if (this.#nextAttemptMs === undefined) return;
      // The new leader takes over the schedule and the alarm.
      this.#nextAttemptMs = undefined;
      this.#consecutiveFailures = 0;
      alarms.clear('backup_failed');
      this.#job?.release();
      this.#job = undefined;
      return;
    }
    this.#nextAttemptMs ??= now + settleMs;
    if (this.#job !== undefined) {
      if (now - this.#jobStartMs > backupMsMax) this.#job.release();
    } else if (now >= this.#nextAttemptMs) void this.#run(now);
  }

  async #run(now: number): Promise<void> {
    const { task } = this.#options;
    this.#jobStartMs = now;
    let store: StoreSettings;
    try {
      store = this.#options.store();
    } catch (error) {
      this.#onFailure(error instanceof Error ? error : new Error(String(error)));
      return;
    }
    this.#storeDescription = describeStore(store);
    const job = startJob<ScheduledService>(
      new URL('./scheduled-main.ts', import.meta.url),
      'stockade-scheduled-backup',
      { environment: credentialEnvironment(processEnvironment()) },
    );
    this.#job = job;
    this.#progress = undefined;
    job.channel.serve<ScheduledEvents>({
      progress: (progress) => {
        this.#progress = progress;
      },
    });
    const result = await job.calls.take({ task, store }).catch(toCodedError);
    job.release();
    // A backup cancelled by a leader change is not a failure.
    if (this.#job !== job) return;
    this.#job = undefined;
    if (result instanceof CodedError) this.#onFailure(result);
    else this.#onSuccess(result);
  }

  #onSuccess(result: BackupResult): void {
    const { alarms, log, wallMs, monotonicMs, task } = this.#options;
    this.#consecutiveFailures = 0;
    this.#newestMs = result.lastMs;
    alarms.clear('backup_failed');
    const now = monotonicMs();
    this.#nextAttemptMs = now + task.intervalMs;
    if (result.kind === 'early') {
      this.#nextAttemptMs = now + timeUntilDueMs(result.lastMs, task.intervalMs, wallMs());
      return;
    }
    this.#counts[result.kind] += 1;
    if (result.kind === 'unchanged') {
      log.debug({ backup: 'unchanged' }, 'nothing changed since the last backup');
      return;
    }
    this.#lastStored = { ...result, tookMs: Math.round(now - this.#jobStartMs) };
    log.info({ backup: describeBackup(this.#lastStored) }, 'backup stored and verified');
    if (result.pruneError !== '') {
      log.warn({ reason: result.pruneError }, 'old backups could not be removed');
    }
  }

  #onFailure(error: Error): void {
    const { alarms, wallMs, monotonicMs, task } = this.#options;
    this.#consecutiveFailures += 1;
    this.#counts.failed += 1;
    const hint = error instanceof CodedError ? ` ${error.details.hint ?? ''}` : '';
    const message = `a scheduled backup failed: ${error.message}.${hint}`.trim();
    this.#lastFailure = { message, atMs: wallMs() };
    this.#nextAttemptMs = monotonicMs() + retryDelayMs(this.#consecutiveFailures, task.intervalMs);
    alarms.raise('backup_failed', message);
  }
}

const formatTime = (ms: number): string | null => (ms === 0 ? null : new Date(ms).toISOString());

const describeBackup = ({
  kind: _kind,
  lastMs,
  ...rest
}: StoredBackup): Record<string, unknown> => ({
  ...rest,
  at: formatTime(lastMs),
});

export interface OpenScheduledOptions {
  readonly config: NodeConfig;
  readonly effects: NodeEffects;
  readonly identity: DirectoryIdentity;
  readonly log: Logger;
  readonly alarms: Alarms;
  readonly mayRun: () => boolean;
  readonly monotonicMs: () => number;
}

/** Returns undefined if not configured. @throws CodedError `config_invalid`, `file_permissions` */
export const openScheduledBackups = (
  options: OpenScheduledOptions,
): ScheduledBackups | undefined => {
  const { config, effects, identity, log, alarms, mayRun, monotonicMs } = options;
  const {
    store: storeFile,
    interval,
    compress,
    vacuum,
    readBack,
    keep,
    keepFor,
  } = config.backup.auto;
  if (storeFile === undefined || interval === undefined) return undefined;
  const store = (): StoreSettings => readStoreSettings(storeFile, effects.files);
  const { name: node, cluster } = identity;
  return new ScheduledBackups({
    store,
    task: {
      directory: config.node.data,
      cluster,
      node,
      version,
      compress,
      vacuum,
      readBack,
      keep: { count: keep, ageMs: keepFor },
      intervalMs: interval,
    },
    alarms,
    log,
    mayRun,
    monotonicMs,
    wallMs: () => effects.clock.wallMs(),
  });
};
