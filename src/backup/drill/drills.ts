// Schedules restore drills on the leader, one at a time, and reports their status. A child process
// does the work. Followers learn of the last success, so a new leader keeps the schedule.
import type { Archiver } from '#backup/archive/archiver.ts';
import { describeFailure } from '#backup/describe-failure.ts';
import { retryDelayMs } from '#backup/scheduled/scheduled-backups.ts';
import type { StoreSettings } from '#backup/store/backup-store.ts';
import { credentialEnvironment } from '#backup/store/open-store.ts';
import type { StoreWatch } from '#backup/watch/store-watch.ts';
import { processEnvironment } from '#config/process-environment.ts';
import { newBackupPath } from '#db/backup/backup-path.ts';
import { timeUntilDueMs } from '#io/clock.ts';
import type { NodeEffects } from '#io/effects.ts';
import { removeAll } from '#io/file-system.ts';
import { formatTime } from '#io/time-text.ts';
import { type Job, startJob } from '#ipc/job.ts';
import type { Alarms } from '#telemetry/alarms.ts';
import type { Sample } from '#telemetry/exposition.ts';
import type { Logger } from '#telemetry/logger.ts';
import type { DrillService } from './drill-main.ts';
import type { DrillResult } from './run-drill.ts';

const tickMs = 250;
/** A new leader has more urgent work. It waits this long, or for a shorter interval. */
const settleMs = 5 * 60_000;
/** A drill that takes longer fails. It restores twice, so it gets twice the time of a backup. */
const drillMsMax = 24 * 3_600_000;
/** A cancelled drill is killed after this long. */
const cleanUpMs = 2000;
/** After two new backups a drill replays nothing older, so a third would not help. */
const repairsMax = 2;

export interface DrillsOptions {
  readonly cluster: () => string;
  readonly dataDirectory: string;
  readonly intervalMs: number;
  /** @throws CodedError `config_invalid` */
  readonly store: () => StoreSettings;
  readonly archiver: Archiver;
  readonly watch: StoreWatch;
  /** Whether this node is the leader and its data can be trusted. */
  readonly mayRun: () => boolean;
  readonly alarms: Alarms;
  readonly effects: NodeEffects;
  readonly log: Logger;
}

interface RunningDrill {
  /** Monotonic. */
  readonly startMs: number;
  job?: Job<DrillService>;
}

export class Drills {
  readonly #options: DrillsOptions;
  readonly #timer: NodeJS.Timeout;
  /** The monotonic time before which no drill starts. Undefined on a follower. */
  #notBeforeMs: number | undefined;
  #running: RunningDrill | undefined;
  #consecutiveFailures = 0;
  #lastFailure: { readonly error: string; readonly at: string } | undefined;

  constructor(options: DrillsOptions) {
    this.#options = options;
    this.#timer = setInterval(() => this.#tick(), tickMs);
  }

  /** `backups.drill` in `/status`. Every key is always present. */
  status() {
    const { archiver, intervalMs } = this.#options;
    const { drill } = archiver.findings;
    return {
      interval_seconds: intervalMs / 1000,
      running: this.#running !== undefined,
      last_success:
        drill === undefined
          ? null
          : { at: formatTime(drill.atMs), seconds: drill.tookMs / 1000, checked: drill.checked },
      last_failure: this.#lastFailure ?? null,
    };
  }

  /** For `/metrics`. */
  samples(): readonly Sample[] {
    const { archiver, intervalMs } = this.#options;
    const { atMs = 0, tookMs = 0, checked } = archiver.findings.drill ?? {};
    return Object.entries({
      stockade_backup_drill_interval_seconds: intervalMs / 1000,
      stockade_backup_drill_last_success_timestamp_seconds: atMs / 1000,
      stockade_backup_drill_last_duration_seconds: tookMs / 1000,
      stockade_backup_drill_restored: checked === 'restore' ? 1 : 0,
    }).map(([name, value]) => ({ name, labels: {}, value }));
  }

  /** Stops the schedule and cancels a running drill. */
  stop(): void {
    clearInterval(this.#timer);
    this.#cancel();
  }

  #cancel(): void {
    this.#running?.job?.release();
    this.#running = undefined;
  }

  #tick(): void {
    const { mayRun, archiver, alarms, intervalMs } = this.#options;
    const { clock } = this.#options.effects;
    const nowMs = clock.monotonicMs();
    if (!mayRun()) {
      // The new leader takes over the schedule and the alarm.
      this.#cancel();
      this.#notBeforeMs = undefined;
      this.#consecutiveFailures = 0;
      alarms.clear('drill_failed');
      return;
    }
    this.#notBeforeMs ??= nowMs + Math.min(settleMs, intervalMs);
    if (this.#running !== undefined) {
      if (nowMs - this.#running.startMs > drillMsMax) this.#running.job?.release();
      return;
    }
    const last = archiver.findings.drill;
    const isDue = last === undefined || timeUntilDueMs(last.atMs, intervalMs, clock.wallMs()) === 0;
    // Without a range, the first backup is still being taken, or another alarm is active.
    if (isDue && nowMs >= this.#notBeforeMs && archiver.hasRanges) void this.#run(nowMs);
  }

  async #run(startMs: number): Promise<void> {
    const { archiver, watch, intervalMs, alarms, log } = this.#options;
    const { clock } = this.#options.effects;
    const running: RunningDrill = { startMs };
    this.#running = running;
    // After a restart, the rotation continues about where it was.
    const round = archiver.findings.drill?.nextRound ?? Math.floor(clock.wallMs() / intervalMs);
    const result = await this.#drill(running, round).catch(describeFailure);
    // A drill cancelled by a leader change is not a failure.
    if (this.#running !== running) return;
    this.#running = undefined;
    if (typeof result === 'string') return this.#onFailure(result);
    const { checked, corrupt, fault } = result;
    if (corrupt.length > 0 || this.#knownCorrupt().length > 0) watch.setCorrupt(corrupt);
    if (fault !== undefined) {
      this.#onFailure(fault.message);
      const mayRepair = fault.code === 'backup_invalid' && this.#consecutiveFailures <= repairsMax;
      return mayRepair ? watch.requestRepair() : undefined;
    }
    const tookMs = Math.round(clock.monotonicMs() - startMs);
    const atMs = Math.floor(clock.wallMs());
    archiver.findings.drill = { atMs, tookMs, checked, nextRound: round + 1 };
    this.#consecutiveFailures = 0;
    alarms.clear('drill_failed');
    log.info({ checked, tookMs }, 'restore drill succeeded');
  }

  async #drill(running: RunningDrill, round: number): Promise<DrillResult> {
    const { cluster, dataDirectory, effects, log } = this.#options;
    const store = this.#options.store();
    const directory = newBackupPath({ dataDirectory, ...effects });
    const job = startJob<DrillService>(
      new URL('./drill-main.ts', import.meta.url),
      'stockade-drill',
      { environment: credentialEnvironment(processEnvironment()), cleanUpMs },
    );
    running.job = job;
    // A process that was killed has left its files.
    job.exited
      .then(() => removeAll(directory, effects.files))
      .catch((error: unknown) => log.warn({ err: error }, 'the files of a drill remain'));
    const task = { cluster: cluster(), round, corrupt: this.#knownCorrupt() };
    return job.calls.drill({ task, store, directory }).finally(job.release);
  }

  #knownCorrupt(): readonly string[] {
    const { damage } = this.#options.archiver.findings;
    return damage.filter(({ kind }) => kind === 'corrupt').map(({ name }) => name);
  }

  #onFailure(reason: string): void {
    const { alarms, intervalMs } = this.#options;
    const { clock } = this.#options.effects;
    const error = `the restore drill failed: ${reason}`;
    this.#consecutiveFailures += 1;
    this.#lastFailure = { error, at: formatTime(clock.wallMs()) };
    const delayMs = Math.min(intervalMs, retryDelayMs(this.#consecutiveFailures, intervalMs));
    this.#notBeforeMs = clock.monotonicMs() + delayMs;
    alarms.raise('drill_failed', error);
  }
}
