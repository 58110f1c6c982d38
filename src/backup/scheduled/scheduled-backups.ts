// Schedules backups on the leader, one at a time, and reports their status. The interval counts
// from the newest backup in the store. A child process does the work.
import { isDeepStrictEqual } from 'node:util';
import type { Archiver } from '#backup/archive/archiver.ts';
import type { BackupContext } from '#backup/backup-context.ts';
import { keepsLess, type Policy } from '#backup/lineage/policy.ts';
import type { ArchiveIdentity } from '#backup/lineage/records.ts';
import { describeStore } from '#backup/store/backup-store.ts';
import type { Retention } from '#backup/store/catalog.ts';
import { credentialEnvironment } from '#backup/store/open-store.ts';
import type { StoreWatch } from '#backup/watch/store-watch.ts';
import { timeUntilDueMs } from '#base/io/clock.ts';
import { type Backoff, backoffMs } from '#base/io/timers.ts';
import { startJob } from '#base/ipc/job.ts';
import { type Sample, samplesOf } from '#base/telemetry/exposition.ts';
import { processEnvironment } from '#config/process-environment.ts';
import type { Raft } from '#raft/raft.ts';
import { logIndex } from '#raft/types.ts';
import type { ApplyFeed } from '#replication/apply-feed.ts';
import type { LeaderTask } from '#replication/leader-tasks.ts';
import type { DurableLog } from '#replication/raft-log/durable-log.ts';
import { ReplayEstimate } from './replay-estimate.ts';
import type { ScheduledEvents, ScheduledService } from './scheduled-main.ts';
import type { BackupProgress, BackupResult, BackupRun, BackupTask } from './take-backup.ts';

const retryMsMin = 60_000;
const retryMsMax = 3_600_000;
/** The least time from one attempt to a repair, in case the store loses every backup at once. */
const repairDelayMs = 5000;
/** A backup that takes longer is cancelled. This allows 100 GB at 3 MB/s. */
const backupMsMax = 12 * 3_600_000;

export interface ScheduledBackupsOptions extends BackupContext {
  readonly task: Omit<BackupTask, 'timeline' | 'appliedIndex' | keyof ArchiveIdentity>;
  readonly archiver: Archiver;
  readonly watch: StoreWatch;
  readonly raft: Pick<Raft, 'softState' | 'commitIndex' | 'termAt'>;
  readonly raftLog: Pick<DurableLog, 'read'>;
  readonly feed: Pick<ApplyFeed, 'on' | 'settledIndex' | 'clusterClock'>;
}

/** The last backup that this node stored. */
type StoredBackup = Extract<BackupResult, { kind: 'stored' }> & { readonly tookMs: number };

/** The backoff of work with the store, which never exceeds its interval. */
export const storeRetry = (intervalMs: number): Backoff => ({
  firstMs: retryMsMin,
  maxMs: Math.min(retryMsMax, intervalMs),
});

export class ScheduledBackups {
  readonly #options: ScheduledBackupsOptions;
  readonly #task: LeaderTask;
  readonly #replay: ReplayEstimate;
  #storeDescription: string;
  readonly #successes = { stored: 0, unchanged: 0, deferred: 0 };
  /** The backup that was the newest when the watch last asked for another. */
  #insufficient = '';
  #requiredIndex = 0;
  #diverged: BackupTask['diverged'];
  #progress: (Partial<BackupProgress> & { readonly pid: number }) | null = null;
  #lastStored: StoredBackup | undefined;
  /** The time of the newest backup in the store; 0 if unknown. */
  #newestMs = 0;
  /** The retention policy that the last run applied. */
  #policy: Policy | undefined;
  /** Consecutive runs that have left expired objects. */
  #pruneFailures = 0;

  constructor(options: ScheduledBackupsOptions) {
    const { tasks, mayRun, archiver, watch, feed } = options;
    this.#options = options;
    this.#replay = new ReplayEstimate(options.raftLog);
    this.#storeDescription = describeStore(options.store());
    this.#task = tasks.add({
      mayRun,
      isReady: () => archiver.timeline !== undefined,
      run: (signal) => this.#run(signal),
      timeoutMs: backupMsMax,
      retry: storeRetry(Math.max(options.task.intervalMs, retryMsMin)),
      failure: 'a scheduled backup failed',
      alarms: ['backup_failed'],
    });
    // Such a run takes a backup only if the archive needs one.
    archiver.on('started', () => this.#task.runNow());
    feed.on('applied', ({ replaced }) => {
      if (replaced) this.#task.runBy(0);
    });
    watch.on('repair', (newest) => this.#repair(newest));
  }

  /** The retention that applies. Before the first run, only the node's settings are known. */
  get retention(): Retention {
    return this.#policy?.keep ?? this.#options.task.keep;
  }

  /** Starts a backup, unless the newest has this entry. A failure is retried as usual. */
  backUpThrough(index: number): void {
    this.#requiredIndex = index;
    this.#task.runNow();
  }

  /** Starts a backup, if one of these nodes took the newest while its data may have been wrong. */
  distrust(diverged: BackupTask['diverged']): void {
    this.#diverged = diverged;
    this.#task.runBy(0);
  }

  /** The section of `/status`. Every key is always present. */
  status() {
    const { task } = this.#options;
    return {
      store: this.#storeDescription,
      interval_seconds: task.intervalMs / 1000,
      interval_max_seconds: Math.max(task.intervalMs, task.intervalMaxMs ?? 0) / 1000,
      running: this.#task.isRunning ? this.#progress : null,
      runs: { ...this.#successes, failed: this.#task.totalFailures },
      newest: formatTime(this.#newestMs),
      last_stored: this.#lastStored === undefined ? null : describeBackup(this.#lastStored),
      last_failure: this.#task.lastFailure,
    };
  }

  /** For `/metrics`. */
  samples(): readonly Sample[] {
    const last = this.#lastStored;
    return [
      ...Object.entries(this.status().runs).map(([result, value]) => ({
        name: 'stockade_backup_runs_total',
        labels: { result },
        value,
      })),
      ...samplesOf({
        stockade_backup_running: Number(this.#task.isRunning),
        stockade_backup_newest_timestamp_seconds: this.#newestMs / 1000 || undefined,
        stockade_backup_last_bytes: last?.bytes,
        stockade_backup_last_duration_seconds: last && last.tookMs / 1000,
      }),
    ];
  }

  /** During an attempt or after a failed one, the schedule stays. The watch asks again. */
  #repair(newest: string): void {
    this.#insufficient = newest;
    const { isRunning, consecutiveFailures, startMs } = this.#task;
    if (!isRunning && consecutiveFailures === 0) this.#task.runBy(startMs + repairDelayMs);
  }

  /** Returns the delay until the next backup. */
  async #run(signal: AbortSignal): Promise<number> {
    const { archiver } = this.#options;
    const { timeline } = archiver.status();
    try {
      return this.#onSuccess(await this.#take(signal));
    } catch (error) {
      if (archiver.status().timeline === timeline) throw error;
      return 0;
    }
  }

  #take(signal: AbortSignal): Promise<BackupRun> {
    const { identity, archiver, watch, raft, feed } = this.#options;
    const task = {
      ...this.#options.task,
      ...identity(),
      timeline: archiver.timeline ?? 0,
      appliedIndex: feed.settledIndex,
      requiredIndex: this.#requiredIndex,
      insufficient: this.#insufficient,
      diverged: this.#diverged,
      corrupt: watch.corrupt.map(({ name }) => name),
    };
    const store = this.#options.store();
    this.#storeDescription = describeStore(store);
    const job = startJob<ScheduledService>(
      new URL('./scheduled-main.ts', import.meta.url),
      'stockade-scheduled-backup',
      { environment: credentialEnvironment(processEnvironment()), signal },
    );
    this.#progress = { pid: job.pid };
    job.channel.serve<ScheduledEvents>({
      isCommitted: async ({ index, term }) => {
        // The log may discard the entry during a long copy. It is then one of this leader's own.
        const isInLog =
          index <= raft.commitIndex &&
          term === (raft.termAt(logIndex(index)) ?? raft.softState.term);
        if (!isInLog) return false;
        // Archiving the entry shows whether another history has taken over the backup's timeline.
        await archiver.archiveThrough(index, signal);
        return archiver.status().timeline === task.timeline;
      },
      clusterTimeMs: () => feed.clusterClock.nowMs(),
      replayMsAfter: (index) => this.#replay.between(index, feed.settledIndex),
      progress: (progress) => {
        this.#progress = { pid: job.pid, ...progress };
      },
    });
    return job.calls.take({ task, store }).finally(job.release);
  }

  /** Returns the delay until the next backup. */
  #onSuccess({ result, policy, pruneError, corrupt }: BackupRun): number {
    const { watch, alarms, log, clock, task } = this.#options;
    this.#newestMs = result.lastMs;
    this.#usePolicy(policy);
    if (corrupt.length > 0) watch.setCorrupt([...watch.corrupt, ...corrupt]);
    else watch.inspectSoon();
    let delayMs = task.intervalMs;
    if (result.kind === 'early') delayMs = timeUntilDueMs(result.lastMs, delayMs, clock.wallMs());
    else this.#successes[result.kind] += 1;
    if (result.kind === 'stored') {
      const tookMs = Math.round(clock.monotonicMs() - this.#task.startMs);
      this.#lastStored = { ...result, tookMs };
      log.info({ backup: describeBackup(this.#lastStored) }, 'backup stored and verified');
    } else if (result.kind === 'unchanged') {
      log.debug({ backup: 'unchanged' }, 'nothing changed since the last backup');
    } else if (result.kind === 'deferred') {
      const lastChanceMs = timeUntilDueMs(result.lastMs, task.intervalMaxMs ?? 0, clock.wallMs());
      delayMs = Math.min(delayMs, lastChanceMs);
    }
    this.#pruneFailures = pruneError === '' ? 0 : this.#pruneFailures + 1;
    if (pruneError === '') {
      alarms.clear('backup_failed');
      return delayMs;
    }
    this.#task.report(`expired objects are not deleted: ${pruneError}`);
    // Each attempt downloads a backup.
    return Math.min(delayMs, backoffMs(storeRetry(task.intervalMs), this.#pruneFailures));
  }

  #usePolicy(policy: Policy): void {
    const { watch, log, task } = this.#options;
    const { keep, earlier } = policy;
    const isNew = !isDeepStrictEqual(keep, this.#policy?.keep);
    this.#policy = policy;
    watch.keepForMs = keep.periodMs;
    if (!isNew) return;
    const retention = describeRetention(keep);
    if (keepsLess(task.keep, keep)) {
      log.info({ retention }, 'retention is inherited from the store, because it is not set here');
    }
    if (earlier !== undefined && keepsLess(keep, earlier)) {
      log.warn(
        { retention, earlier: describeRetention(earlier) },
        'backup.auto.keepFor or keep is lower than the store has recorded, so older backups expire',
      );
    }
  }
}

const describeRetention = ({ periodMs, count }: Retention) => ({
  keepFor: periodMs === undefined ? 'off' : `${periodMs / 1000}s`,
  keep: count,
});

const formatTime = (ms: number): string | null => (ms === 0 ? null : new Date(ms).toISOString());

const describeBackup = ({
  kind: _kind,
  lastMs,
  ...rest
}: StoredBackup): Record<string, unknown> => ({
  ...rest,
  at: formatTime(lastMs),
});
