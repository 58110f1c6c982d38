// Schedules restore drills on the leader, one at a time, and reports their status. A child process
// does the work. Followers learn of the last success, so a new leader keeps the schedule.
import type { Archiver } from '#backup/archive/archiver.ts';
import type { BackupContext } from '#backup/backup-context.ts';
import { storeRetry } from '#backup/scheduled/scheduled-backups.ts';
import { credentialEnvironment } from '#backup/store/open-store.ts';
import type { StoreWatch } from '#backup/watch/store-watch.ts';
import { CodedError } from '#base/errors.ts';
import { timeUntilDueMs } from '#base/io/clock.ts';
import { removeAll } from '#base/io/file-system.ts';
import { formatTime } from '#base/io/time-text.ts';
import { startJob } from '#base/ipc/job.ts';
import { type Sample, samplesOf } from '#base/telemetry/exposition.ts';
import { processEnvironment } from '#config/process-environment.ts';
import { newBackupPath } from '#db/backup/backup-path.ts';
import type { LeaderTask } from '#replication/leader-tasks.ts';
import type { DrillEvents, DrillService } from './drill-main.ts';
import type { DrillResult } from './run-drill.ts';

/** A new leader has more urgent work. It waits this long, or for a shorter interval. */
const settleMs = 5 * 60_000;
/** A drill that takes longer fails. It restores twice, so it gets twice the time of a backup. */
const drillMsMax = 24 * 3_600_000;
/** A cancelled drill is killed after this long. */
const cleanUpMs = 2000;
/** After two new backups a drill replays nothing older, so a third would not help. */
const repairsMax = 2;

export interface DrillsOptions extends BackupContext {
  readonly dataDirectory: string;
  readonly intervalMs: number;
  /** Without a new backup, a drill restores only this often. Undefined: each one does. */
  readonly intervalMaxMs: number | undefined;
  readonly archiver: Archiver;
  readonly watch: StoreWatch;
}

export class Drills {
  readonly #options: DrillsOptions;
  readonly #task: LeaderTask;

  constructor(options: DrillsOptions) {
    const { tasks, mayRun, intervalMs } = options;
    this.#options = options;
    this.#task = tasks.add({
      mayRun,
      isReady: () => this.#isDue(),
      run: (signal) => this.#run(signal),
      firstDelayMs: Math.min(settleMs, intervalMs),
      timeoutMs: drillMsMax,
      retry: storeRetry(intervalMs),
      failure: 'the restore drill failed',
      alarms: ['drill_failed'],
    });
    options.watch.on('resolved', () => {
      if (this.#task.consecutiveFailures > 0) this.#task.runBy(0);
    });
  }

  /** `backups.drill` in `/status`. Every key is always present. */
  status() {
    const { archiver, intervalMs } = this.#options;
    const { drill } = archiver.findings;
    return {
      interval_seconds: intervalMs / 1000,
      running: this.#task.isRunning,
      last_success:
        drill === undefined
          ? null
          : {
              at: formatTime(drill.atMs),
              seconds: drill.tookMs / 1000,
              checked: drill.checked,
              restored_at: formatTime(drill.restore?.atMs ?? drill.atMs),
            },
      last_failure: this.#task.lastFailure,
    };
  }

  /** For `/metrics`. */
  samples(): readonly Sample[] {
    const { archiver, intervalMs } = this.#options;
    const { atMs = 0, tookMs = 0, checked } = archiver.findings.drill ?? {};
    return samplesOf({
      stockade_backup_drill_interval_seconds: intervalMs / 1000,
      stockade_backup_drill_last_success_timestamp_seconds: atMs / 1000,
      stockade_backup_drill_last_duration_seconds: tookMs / 1000,
      stockade_backup_drill_restored: checked === 'restore' ? 1 : 0,
    });
  }

  #isDue(): boolean {
    const { archiver, intervalMs, clock } = this.#options;
    const lastMs = archiver.findings.drill?.atMs ?? 0;
    // Without a range, the first backup is still being taken, or another alarm is active.
    return timeUntilDueMs(lastMs, intervalMs, clock.wallMs()) === 0 && archiver.hasRanges;
  }

  async #run(signal: AbortSignal): Promise<number> {
    const { archiver, watch, intervalMs, alarms, clock, log } = this.#options;
    // After a restart, the rotation continues about where it was.
    const round = archiver.findings.drill?.nextRound ?? Math.floor(clock.wallMs() / intervalMs);
    const last = archiver.findings.drill;
    const result = await this.#drill(round, signal);
    const { corrupt, fault, restore } = result;
    if (corrupt.length > 0 || watch.corrupt.length > 0) watch.setCorrupt(corrupt);
    if (fault !== undefined) {
      const mayRepair = this.#task.consecutiveFailures < repairsMax;
      if (fault.code === 'backup_invalid' && mayRepair) watch.requestRepair();
      throw new CodedError('backup_invalid', fault.message);
    }
    const tookMs = Math.round(clock.monotonicMs() - this.#task.startMs);
    const atMs = Math.floor(clock.wallMs());
    const isSkipped = last?.restore !== undefined && last.restore.atMs === restore?.atMs;
    // Only a restore finds out whether the node has a key.
    const { checked } = isSkipped ? last : result;
    archiver.findings.drill = {
      atMs,
      tookMs,
      checked,
      nextRound: round + 1,
      ...(restore && { restore: isSkipped ? restore : { ...restore, atMs } }),
    };
    alarms.clear('drill_failed');
    log.info({ checked: isSkipped ? 'checksums' : checked, tookMs }, 'restore drill succeeded');
    return 0;
  }

  async #drill(round: number, signal: AbortSignal): Promise<DrillResult> {
    const { archiver, watch, identity, intervalMaxMs, files, log } = this.#options;
    const store = this.#options.store();
    const directory = newBackupPath(this.#options);
    const job = startJob<DrillService>(
      new URL('./drill-main.ts', import.meta.url),
      'stockade-drill',
      { environment: credentialEnvironment(processEnvironment()), cleanUpMs, signal },
    );
    job.channel.serve<DrillEvents>({
      isForeign: async (segment) => (await archiver.originOf(segment)) === 'foreign',
    });
    // A process that was killed has left its files.
    job.exited
      .then(() => removeAll(directory, files))
      .catch((error: unknown) => log.warn({ err: error }, 'the files of a drill remain'));
    // After a failure, only a restore shows that its cause is gone.
    const lastRestore =
      this.#task.consecutiveFailures > 0 ? undefined : archiver.findings.drill?.restore;
    const corrupt = watch.corrupt.map(({ name }) => name);
    const task = { cluster: identity().cluster, round, corrupt, lastRestore, intervalMaxMs };
    return job.calls.drill({ task, store, directory }).finally(job.release);
  }
}
