// Schedules backups on the leader, one at a time, and reports their status. The interval counts
// from the newest backup in the store. A child process does the work.
import type { Archiver } from '#backup/archive/archiver.ts';
import { describeFailure } from '#backup/describe-failure.ts';
import type { ArchiveIdentity } from '#backup/lineage/records.ts';
import { describeStore, type StoreSettings } from '#backup/store/backup-store.ts';
import { credentialEnvironment } from '#backup/store/open-store.ts';
import type { StoreWatch } from '#backup/watch/store-watch.ts';
import { processEnvironment } from '#config/process-environment.ts';
import { CodedError, toCodedError } from '#errors.ts';
import { type Clock, timeUntilDueMs } from '#io/clock.ts';
import { type Job, startJob } from '#ipc/job.ts';
import type { Raft } from '#raft/raft.ts';
import { logIndex } from '#raft/types.ts';
import type { ApplyFeed } from '#replication/apply-feed.ts';
import type { Alarms } from '#telemetry/alarms.ts';
import type { Sample } from '#telemetry/exposition.ts';
import type { Logger } from '#telemetry/logger.ts';
import type { ScheduledEvents, ScheduledService } from './scheduled-main.ts';
import type { BackupProgress, BackupResult, BackupRun, BackupTask } from './take-backup.ts';

/** The delay after a failure. It doubles up to `retryMsMax` or the backup interval. */
const retryMsMin = 60_000;
const retryMsMax = 3_600_000;
const tickMs = 1000;
/** The least time from one attempt to a repair, in case the store loses every backup at once. */
const repairDelayMs = 5000;
/** A backup that takes longer is cancelled. This allows 100 GB at 3 MB/s. */
const backupMsMax = 12 * 3_600_000;

export interface ScheduledBackupsOptions {
  /**
   * Called for each backup, so that new credentials need no restart.
   * @throws CodedError `config_invalid`
   */
  readonly store: () => StoreSettings;
  readonly task: Omit<BackupTask, 'timeline' | 'appliedIndex' | keyof ArchiveIdentity>;
  readonly identity: () => ArchiveIdentity;
  readonly archiver: Archiver;
  readonly watch: StoreWatch;
  readonly raft: Pick<Raft, 'softState' | 'commitIndex' | 'termAt'>;
  readonly feed: Pick<ApplyFeed, 'on' | 'settledIndex'>;
  readonly alarms: Alarms;
  readonly log: Logger;
  /** Whether this node is the leader and its data can be trusted. */
  readonly mayRun: () => boolean;
  readonly clock: Clock;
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
  /** The monotonic time of the next attempt. */
  #nextAttemptMs = 0;
  #isCheckWanted = false;
  /** The backup that was the newest when the watch last asked for another. */
  #insufficient = '';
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
    options.archiver.on('started', () => this.#check());
    options.watch.on('repair', (newest) => this.#repair(newest));
    options.feed.on('applied', ({ replaced }) => {
      this.#isCheckWanted ||= replaced;
    });
  }

  /** The section of `/status`. Every key is always present. */
  status() {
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

  /** Takes a backup now, if the archive needs one. */
  #check(): void {
    this.#isCheckWanted = true;
    this.#tick();
  }

  /** During an attempt or after a failed one, the schedule stays. The watch asks again. */
  #repair(newest: string): void {
    this.#insufficient = newest;
    if (this.#job !== undefined || this.#consecutiveFailures > 0) return;
    this.#nextAttemptMs = Math.min(this.#nextAttemptMs, this.#jobStartMs + repairDelayMs);
  }

  #tick(): void {
    const { mayRun, archiver, clock, alarms } = this.#options;
    const now = clock.monotonicMs();
    if (!mayRun()) {
      // The new leader takes over the schedule and the alarm.
      this.#consecutiveFailures = 0;
      alarms.clear('backup_failed');
      this.#job?.release();
      this.#job = undefined;
    } else if (this.#job !== undefined) {
      if (now - this.#jobStartMs > backupMsMax) this.#job.release();
    } else if (
      archiver.timeline !== undefined &&
      (this.#isCheckWanted || now >= this.#nextAttemptMs)
    ) {
      void this.#run(now, archiver.timeline);
    }
  }

  async #run(now: number, timeline: number): Promise<void> {
    const task = {
      ...this.#options.task,
      ...this.#options.identity(),
      timeline,
      appliedIndex: this.#options.feed.settledIndex,
      insufficient: this.#insufficient,
    };
    this.#isCheckWanted = false;
    this.#jobStartMs = now;
    let store: StoreSettings;
    try {
      store = this.#options.store();
    } catch (error) {
      this.#onFailure(error);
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
    const { raft } = this.#options;
    job.channel.serve<ScheduledEvents>({
      // The log may discard the entry during a long copy. It is then one of this leader's own.
      isCommitted: ({ index, term }) =>
        index <= raft.commitIndex && term === (raft.termAt(logIndex(index)) ?? raft.softState.term),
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

  #onSuccess({ pruneError, result }: BackupRun): void {
    const { watch, alarms, log, clock, task } = this.#options;
    this.#consecutiveFailures = 0;
    this.#newestMs = result.lastMs;
    const now = clock.monotonicMs();
    let delayMs = task.intervalMs;
    if (result.kind === 'early') delayMs = timeUntilDueMs(result.lastMs, delayMs, clock.wallMs());
    if (pruneError === '') alarms.clear('backup_failed');
    else {
      this.#raise(`expired objects are not deleted: ${pruneError}`);
      delayMs = Math.min(delayMs, retryMsMin);
    }
    this.#nextAttemptMs = now + delayMs;
    watch.inspectSoon();
    if (result.kind === 'early') return;
    this.#counts[result.kind] += 1;
    if (result.kind === 'unchanged') {
      log.debug({ backup: 'unchanged' }, 'nothing changed since the last backup');
      return;
    }
    this.#lastStored = { ...result, tookMs: Math.round(now - this.#jobStartMs) };
    log.info({ backup: describeBackup(this.#lastStored) }, 'backup stored and verified');
  }

  #onFailure(error: unknown): void {
    const { clock, task } = this.#options;
    this.#consecutiveFailures += 1;
    this.#counts.failed += 1;
    this.#nextAttemptMs =
      clock.monotonicMs() + retryDelayMs(this.#consecutiveFailures, task.intervalMs);
    this.#raise(`a scheduled backup failed: ${describeFailure(error)}`);
  }

  #raise(message: string): void {
    this.#lastFailure = { message, atMs: this.#options.clock.wallMs() };
    this.#options.alarms.raise('backup_failed', message);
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
