// Periodic VACUUM and ANALYZE. The leader proposes an entry when one is due, and every node runs it
// at that index. The time of the last run is stored in the database, so a new leader keeps the
// schedule.
import { timeUntilDueMs } from '#io/clock.ts';
import type { ProposeReply } from '#protocol/backend.ts';
import {
  encodeMaintenance,
  type MaintenanceKind,
  maintenanceKinds,
} from '#protocol/maintenance-codec.ts';
import { decodeOutcome, renderBits } from '#protocol/outcome.ts';
import type { SubmittedWrite } from '#replication/write-path.ts';
import type { Sample } from '#telemetry/exposition.ts';
import type { Logger } from '#telemetry/logger.ts';
import { lastMaintenanceMetric, vacuumsSkippedIn } from '#workers/writer/writer-metrics.ts';

const mib = 1024 * 1024;

/** Larger databases are skipped: maintenance blocks all nodes for about a second per 100 MB. */
export const maintenanceBytesMax = 256 * mib;
export const pollIntervalMs = 1000;
/** Delay before a failed attempt is retried. */
export const retryMs = 60_000;

/** Milliseconds between runs. Undefined disables a kind. */
export type MaintenanceIntervals = Readonly<Record<MaintenanceKind, number | undefined>>;

export interface MaintenanceOptions {
  readonly intervals: MaintenanceIntervals;
  readonly log: Pick<Logger, 'info' | 'warn'>;
  /** Whether this node is the leader and no copy of the database is being made or sent. */
  readonly mayRun: () => boolean;
  /** The writer's metrics, which include the time of the last run. */
  readonly samples: () => Promise<readonly Sample[]>;
  /** Size of the database file, less its free pages if disk space is low. */
  readonly databaseBytes: () => number;
  readonly propose: (proposal: SubmittedWrite, done: (reply: ProposeReply) => void) => void;
  readonly wallMs: () => number;
  readonly monotonicMs: () => number;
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
  readonly #timer: NodeJS.Timeout | undefined;
  readonly #lastSeconds = new Map<MaintenanceKind, number>();
  readonly #schedules = new Map<MaintenanceKind, Schedule>();
  #isBusy = false;
  #notBeforeMs = 0;
  #hasWarned = false;

  constructor(options: MaintenanceOptions) {
    this.#options = options;
    const isEnabled = Object.values(options.intervals).some((interval) => interval !== undefined);
    this.#timer = isEnabled ? setInterval(() => void this.poll(), pollIntervalMs) : undefined;
  }

  /** The duration of the last run of each kind, from proposal to local apply. */
  samples(): readonly Sample[] {
    return [...this.#lastSeconds].map(([kind, value]) => ({
      name: 'stockade_maintenance_last_duration_seconds',
      labels: { kind },
      value,
    }));
  }

  stop(): void {
    clearInterval(this.#timer);
  }

  /** Runs the maintenance that is due, if any. */
  async poll(): Promise<void> {
    const { mayRun, monotonicMs, samples, databaseBytes, log } = this.#options;
    if (this.#isBusy || monotonicMs() < this.#notBeforeMs || !mayRun()) return;
    this.#isBusy = true;
    try {
      const writerSamples = await samples();
      const kind = maintenanceKinds.find((candidate) => this.#isDue(candidate, writerSamples));
      if (kind === undefined || !mayRun()) return;
      const bytes = databaseBytes();
      if (bytes > maintenanceBytesMax) {
        if (!this.#hasWarned)
          log.warn({ bytes, kind }, 'the database is too large for maintenance');
        this.#hasWarned = true;
        return;
      }
      await this.#run(kind, vacuumsSkippedIn(writerSamples));
    } catch (error) {
      // For example, the writer is being replaced.
      this.#notBeforeMs = monotonicMs() + retryMs;
      log.warn({ err: error }, 'maintenance could not start; trying again later');
    } finally {
      this.#isBusy = false;
    }
  }

  async #run(kind: MaintenanceKind, skippedBefore: number): Promise<void> {
    const { propose, monotonicMs, log } = this.#options;
    const startMs = monotonicMs();
    const proposal: SubmittedWrite = {
      command: encodeMaintenance(kind),
      render: renderBits.wanted,
      user: '',
      requestId: '',
      long: true,
      deadlineMs: Number.POSITIVE_INFINITY,
    };
    const reply = await new Promise<ProposeReply>((resolve) => propose(proposal, resolve));
    const tookMs = Math.round(monotonicMs() - startMs);
    const problem = errorMessageOf(reply);
    if (problem === undefined) {
      this.#lastSeconds.set(kind, tookMs / 1000);
      // The writer's metrics are briefly stale while it is being replaced.
      const schedule = this.#schedules.get(kind);
      if (schedule) schedule.dueMs = monotonicMs() + (this.#options.intervals[kind] ?? 0);
      // The outcome is the same on all nodes. Only the writer's metrics show a local skip.
      const skipped = await this.#options.samples().then(vacuumsSkippedIn, () => 0);
      if (skipped > skippedBefore) log.warn({ kind }, noSpaceMessage);
      else log.info({ kind, tookMs }, 'maintenance is done');
      return;
    }
    this.#notBeforeMs = monotonicMs() + retryMs;
    log.warn({ kind, reason: problem }, 'maintenance failed; trying again later');
  }

  #isDue(kind: MaintenanceKind, samples: readonly Sample[]): boolean {
    const { intervals, monotonicMs, wallMs } = this.#options;
    const intervalMs = intervals[kind];
    if (intervalMs === undefined) return false;
    const last = samples.find(
      ({ name, labels }) => name === lastMaintenanceMetric && labels['kind'] === kind,
    );
    const known = this.#schedules.get(kind);
    const lastMs = last === undefined ? (known?.lastMs ?? 0) : last.value * 1000;
    let dueMs = known?.dueMs ?? 0;
    if (lastMs !== known?.lastMs) {
      dueMs = Math.max(dueMs, monotonicMs() + timeUntilDueMs(lastMs, intervalMs, wallMs()));
    }
    this.#schedules.set(kind, { lastMs, dueMs });
    return monotonicMs() >= dueMs;
  }
}

const errorMessageOf = (reply: ProposeReply): string | undefined => {
  if (reply.kind === 'refused') return reply.message;
  const outcome = decodeOutcome(reply.outcome);
  if (outcome.kind === 'results' && outcome.error === '') return undefined;
  return outcome.kind === 'results' ? outcome.error : outcome.kind;
};
