// Periodic VACUUM and ANALYZE. The leader proposes an entry when one is due, and every node runs it
// at that index. The time of the last run is stored in the database, so a new leader keeps the
// schedule.

import { type Clock, timeUntilDueMs } from '#base/io/clock.ts';
import type { Sample } from '#base/telemetry/exposition.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import { lastMaintenanceMetric, vacuumsSkippedIn } from '#db/workers/writer/writer-metrics.ts';
import type { WriterSupervisor } from '#db/workers/writer/writer-supervisor.ts';
import {
  encodeMaintenance,
  type MaintenanceKind,
  maintenanceKinds,
} from '#protocol/maintenance-codec.ts';
import { renderBits } from '#protocol/outcome.ts';
import type { WriteReply } from '#protocol/write-request.ts';
import type { LeaderTasks } from '#replication/leader-tasks.ts';
import type { SubmittedWrite, WritePath } from '#replication/write-path.ts';

const mib = 1024 * 1024;

/** Larger databases are skipped: maintenance blocks all nodes for about a second per 100 MB. */
export const maintenanceBytesMax = 256 * mib;
/** Delay before a failed attempt is retried. */
export const retryMs = 60_000;

/** Milliseconds between runs. Undefined disables a kind. */
export type MaintenanceIntervals = Readonly<Record<MaintenanceKind, number | undefined>>;

export interface MaintenanceOptions {
  readonly intervals: MaintenanceIntervals;
  readonly log: Pick<Logger, 'info' | 'warn'>;
  readonly tasks: LeaderTasks;
  readonly isLeader: () => boolean;
  /** Whether the node accepts writes, and no copy of the database is being made or sent. */
  readonly isReady: () => boolean;
  /** Size of the database file, less its free pages if disk space is low. */
  readonly databaseBytes: () => number;
  /** The writer's metrics include the time of the last run. */
  readonly supervisor: Pick<WriterSupervisor, 'samples'>;
  readonly writes: Pick<WritePath, 'submit'>;
  readonly clock: Pick<Clock, 'wallMs' | 'monotonicMs'>;
}

/** The wall clock is read once for each run, so a jump in between changes nothing. */
interface Schedule {
  /** The stored time of the run that `dueMs` follows. */
  readonly lastMs: number;
  /** Monotonic time. */
  dueMs: number;
}

const noSpaceMessage =
  'maintenance was skipped here: the disk has no space for a second copy of the database';

export class Maintenance {
  readonly #options: MaintenanceOptions;
  readonly #lastSeconds = new Map<MaintenanceKind, number>();
  readonly #schedules = new Map<MaintenanceKind, Schedule>();
  #hasWarned = false;

  constructor(options: MaintenanceOptions) {
    this.#options = options;
    options.tasks.add({
      mayRun: options.isLeader,
      isReady: options.isReady,
      run: () => this.#runIfDue(),
      retry: { firstMs: retryMs },
      failure: 'maintenance failed',
    });
  }

  /** The duration of the last run of each kind, from proposal to local apply. */
  samples(): readonly Sample[] {
    return [...this.#lastSeconds].map(([kind, value]) => ({
      name: 'stockade_maintenance_last_duration_seconds',
      labels: { kind },
      value,
    }));
  }

  /** Returns the delay until the schedule is read again. */
  async #runIfDue(): Promise<number> {
    const { isLeader, isReady, supervisor, databaseBytes, log } = this.#options;
    const writerSamples = await supervisor.samples();
    const delays = maintenanceKinds.map((kind) => this.#timeUntilDueMs(kind, writerSamples));
    const kind = maintenanceKinds[delays.indexOf(0)];
    if (kind === undefined || !isLeader() || !isReady()) return Math.min(...delays);
    const bytes = databaseBytes();
    if (bytes > maintenanceBytesMax) {
      if (!this.#hasWarned) log.warn({ bytes, kind }, 'the database is too large for maintenance');
      this.#hasWarned = true;
      return Math.min(retryMs, this.#options.intervals[kind] ?? retryMs);
    }
    await this.#run(kind, vacuumsSkippedIn(writerSamples));
    return 0;
  }

  async #run(kind: MaintenanceKind, skippedBefore: number): Promise<void> {
    const { writes, supervisor, clock, log } = this.#options;
    const startMs = clock.monotonicMs();
    const reply = await writes.submit(ownWriteOf(encodeMaintenance(kind)));
    const tookMs = Math.round(clock.monotonicMs() - startMs);
    const problem = errorMessageOf(reply);
    if (problem !== undefined) throw new Error(`${kind}: ${problem}`);
    this.#lastSeconds.set(kind, tookMs / 1000);
    // The writer's metrics are briefly stale while it is being replaced.
    const schedule = this.#schedules.get(kind);
    if (schedule) schedule.dueMs = clock.monotonicMs() + (this.#options.intervals[kind] ?? 0);
    // The outcome is the same on all nodes. Only the writer's metrics show a local skip.
    const skipped = await supervisor.samples().then(vacuumsSkippedIn, () => 0);
    if (skipped > skippedBefore) log.warn({ kind }, noSpaceMessage);
    else log.info({ kind, tookMs }, 'maintenance is done');
  }

  #timeUntilDueMs(kind: MaintenanceKind, samples: readonly Sample[]): number {
    const { intervals, clock } = this.#options;
    const intervalMs = intervals[kind];
    if (intervalMs === undefined) return Infinity;
    const last = samples.find(
      ({ name, labels }) => name === lastMaintenanceMetric && labels['kind'] === kind,
    );
    const known = this.#schedules.get(kind);
    const lastMs = last === undefined ? (known?.lastMs ?? 0) : last.value * 1000;
    let dueMs = known?.dueMs ?? 0;
    if (lastMs !== known?.lastMs) {
      dueMs = Math.max(
        dueMs,
        clock.monotonicMs() + timeUntilDueMs(lastMs, intervalMs, clock.wallMs()),
      );
    }
    this.#schedules.set(kind, { lastMs, dueMs });
    return Math.max(0, dueMs - clock.monotonicMs());
  }
}

/** A command of the node itself, which waits for as long as it takes. */
export const ownWriteOf = (command: Uint8Array): SubmittedWrite => ({
  command,
  render: renderBits.wanted,
  user: '',
  requestId: '',
  long: true,
  deadlineMs: Number.POSITIVE_INFINITY,
});

/** Why a command of the node itself has failed, if it has. */
export const errorMessageOf = (reply: WriteReply): string | undefined => {
  if (reply.kind === 'refused') return reply.message;
  const { outcome } = reply;
  if (outcome.kind === 'results' && outcome.error === '') return undefined;
  return outcome.kind === 'results' ? outcome.error : outcome.kind;
};
