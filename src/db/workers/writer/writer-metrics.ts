// Metrics of the writer process: batches, checkpoints, change capture and maintenance.

import type { Sample } from '#base/telemetry/exposition.ts';
import { Histogram } from '#base/telemetry/histogram.ts';
import type { AppliedBatch, MaintenanceStatus, Writer } from '#db/writer/writer.ts';

/** Empty if change capture is off. */
export const captureSamples = (captured: Writer['captured']): readonly Sample[] => {
  if (captured === undefined) return [];
  const { storedIndex, retainedBytes, gaps } = captured;
  return [
    { name: 'stockade_changes_stored_index', labels: {}, value: storedIndex },
    { name: 'stockade_changes_retained_bytes', labels: {}, value: retainedBytes },
    { name: 'stockade_changes_gaps_total', labels: {}, value: gaps },
  ];
};

export class WriterMetrics {
  readonly #nowMs: () => number;
  readonly #batches = new Histogram();
  readonly #checkpoints = new Histogram();
  #entries = 0;
  #executedMs = 0;

  /** @param nowMs a monotonic clock, milliseconds */
  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  /** Times the leader's execution of a batch. It is counted when the batch commits. */
  execute<Result>(work: () => Result): Result {
    const startMs = this.#nowMs();
    const result = work();
    this.#executedMs = this.#nowMs() - startMs;
    return result;
  }

  /** Times `Writer.apply` or `Writer.commit` of the entries after `appliedIndex`. */
  commit(appliedIndex: number, work: () => AppliedBatch): AppliedBatch {
    const startMs = this.#nowMs() - this.#executedMs;
    const batch = work();
    this.#batches.observe((this.#nowMs() - startMs) / 1000);
    this.#executedMs = 0;
    this.#entries += batch.appliedIndex - appliedIndex;
    return batch;
  }

  /** Checkpoints the WAL if it is large, and times that. */
  maintain(writer: Writer): void {
    const startMs = this.#nowMs();
    if (writer.maintain()) this.#checkpoints.observe((this.#nowMs() - startMs) / 1000);
  }

  samples(): readonly Sample[] {
    return [
      { name: 'stockade_writer_entries_total', labels: {}, value: this.#entries },
      ...this.#batches.samples('stockade_writer_batch_duration_seconds'),
      ...this.#checkpoints.samples('stockade_wal_checkpoint_duration_seconds'),
    ];
  }
}

/** Unix time of the last run, by kind. The leader schedules maintenance from it. */
export const lastMaintenanceMetric = 'stockade_maintenance_last_timestamp_seconds';

const skippedMetric = 'stockade_maintenance_skipped_total';

/** The number of VACUUM runs skipped for lack of disk space. */
export const vacuumsSkippedIn = (samples: readonly Sample[]): number =>
  samples.find(({ name }) => name === skippedMetric)?.value ?? 0;

export const maintenanceSamples = ({
  lastMs,
  vacuumsSkipped,
}: MaintenanceStatus): readonly Sample[] => [
  ...Object.entries(lastMs).map(([kind, timeMs]) => ({
    name: lastMaintenanceMetric,
    labels: { kind },
    value: timeMs / 1000,
  })),
  { name: skippedMetric, labels: {}, value: vacuumsSkipped },
];
