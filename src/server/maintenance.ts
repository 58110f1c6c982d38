// How periodic maintenance is held in; docs/LIMITS.md has the numbers too.
import type { ProposeReply } from '#protocol/backend.ts';
import { encodeMaintenance, type MaintenanceKind } from '#protocol/maintenance-codec.ts';
import { decodeOutcome, renderBits } from '#protocol/outcome.ts';
import type { SubmittedWrite } from '#replication/write-path.ts';
import type { Sample } from '#telemetry/exposition.ts';
import type { Logger } from '#telemetry/logger.ts';
import { maintainedMetric, vacuumsSkippedIn } from '#workers/writer/writer-metrics.ts';

const mib = 1024 * 1024;

/**
 * A larger database is left alone: all nodes stand still while they copy or read all of it, about a
 * second for a hundred megabytes.
 */
export const maintainedBytesMax = 256 * mib;
/** Whether it is time is looked at this often, by the leader. */
export const lookEveryMs = 1000;
/** Behind one that was refused or lost. */
export const againMs = 60_000;

// Periodic VACUUM and ANALYZE: the leader puts an entry into the log when it is time, and every
// node does it there. When it was done last stands in the database, so a new leader goes on in
// step.

/** Between two of a kind, milliseconds; undefined: never. */
export type MaintenanceIntervals = Readonly<Record<MaintenanceKind, number | undefined>>;

/** What it needs of the node. */
export interface MaintenanceOptions {
  readonly intervals: MaintenanceIntervals;
  readonly log: Pick<Logger, 'info' | 'warn'>;
  /** This node leads, and neither sends nor takes a copy of the database. */
  readonly mayRun: () => boolean;
  /** What the writer counts: among it when maintenance was done last. */
  readonly samples: () => Promise<readonly Sample[]>;
  /** Size of the database file; on a disk that is short of room, less its free pages. */
  readonly databaseBytes: () => number;
  readonly propose: (proposal: SubmittedWrite, done: (reply: ProposeReply) => void) => void;
  readonly wallMs: () => number;
  readonly monotonicMs: () => number;
}

const noRoom =
  'maintenance was skipped here: the disk has no room for a second copy of the database';

/** See the head of this file. */
export class Maintenance {
  readonly #options: MaintenanceOptions;
  readonly #timer: NodeJS.Timeout | undefined;
  readonly #lastSeconds = new Map<MaintenanceKind, number>();
  /** When it was done here: a writer that is replaced says its old numbers for a moment. */
  readonly #doneMs = new Map<MaintenanceKind, number>();
  #isBusy = false;
  #notBeforeMs = 0;
  #isTold = false;

  constructor(options: MaintenanceOptions) {
    this.#options = options;
    const wanted = Object.values(options.intervals).some((interval) => interval !== undefined);
    this.#timer = wanted ? setInterval(() => void this.look(), lookEveryMs) : undefined;
  }

  /** How long the last one of a kind took, from the proposal until it was applied here. */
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

  /** Does what is due; the timer calls it. */
  async look(): Promise<void> {
    const { mayRun, monotonicMs, samples, databaseBytes, wallMs, intervals, log } = this.#options;
    if (this.#isBusy || monotonicMs() < this.#notBeforeMs || !mayRun()) return;
    this.#isBusy = true;
    try {
      const before = await samples();
      const kind = this.#dueKind(intervals, before, wallMs());
      if (kind === undefined || !mayRun()) return;
      const bytes = databaseBytes();
      if (bytes > maintainedBytesMax) {
        if (!this.#isTold) log.warn({ bytes, kind }, 'the database is too large for maintenance');
        this.#isTold = true;
        return;
      }
      await this.#run(kind, vacuumsSkippedIn(before));
    } catch (error) {
      // A writer that is replaced meanwhile gives no numbers, for instance.
      this.#notBeforeMs = monotonicMs() + againMs;
      log.warn({ err: error }, 'maintenance was not begun; trying again later');
    } finally {
      this.#isBusy = false;
    }
  }

  async #run(kind: MaintenanceKind, skippedBefore: number): Promise<void> {
    const { propose, monotonicMs, log } = this.#options;
    const sinceMs = monotonicMs();
    const proposal: SubmittedWrite = {
      command: encodeMaintenance(kind),
      render: renderBits.wanted,
      user: '',
      requestId: '',
      long: true,
      deadlineMs: Number.POSITIVE_INFINITY,
    };
    const reply = await new Promise<ProposeReply>((resolve) => propose(proposal, resolve));
    const tookMs = Math.round(monotonicMs() - sinceMs);
    const problem = problemOf(reply);
    if (problem === undefined) {
      this.#lastSeconds.set(kind, tookMs / 1000);
      this.#doneMs.set(kind, this.#options.wallMs());
      // The outcome is the same on all nodes; only the writer's numbers tell of this disk.
      const skipped = await this.#options.samples().then(vacuumsSkippedIn, () => 0);
      if (skipped > skippedBefore) log.warn({ kind }, noRoom);
      else log.info({ kind, tookMs }, 'maintenance is done');
      return;
    }
    this.#notBeforeMs = monotonicMs() + againMs;
    log.warn({ kind, reason: problem }, 'maintenance was not done; trying again later');
  }

  /** The first kind whose time has come. */
  #dueKind(
    intervals: MaintenanceIntervals,
    samples: readonly Sample[],
    nowMs: number,
  ): MaintenanceKind | undefined {
    return (['vacuum', 'optimize'] as const).find((kind) => {
      const interval = intervals[kind];
      const last = samples.find(
        ({ name, labels }) => name === maintainedMetric && labels['kind'] === kind,
      );
      const lastMs = Math.max((last?.value ?? 0) * 1000, this.#doneMs.get(kind) ?? 0);
      return interval !== undefined && nowMs - lastMs >= interval;
    });
  }
}

const problemOf = (reply: ProposeReply): string | undefined => {
  if (reply.kind === 'refused') return reply.message;
  const outcome = decodeOutcome(reply.outcome);
  if (outcome.kind === 'results' && outcome.error === '') return undefined;
  return outcome.kind === 'results' ? outcome.error : outcome.kind;
};
