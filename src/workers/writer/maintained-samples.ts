// What a writer says of maintenance among its numbers; the leader reads from them when it is time.
import type { Maintained } from '#db/writer/writer.ts';
import type { Sample } from '#telemetry/exposition.ts';

/** Seconds since 1970, by the log's time; labelled with the kind. */
export const maintainedMetric = 'stockade_maintenance_last_timestamp_seconds';

const skippedMetric = 'stockade_maintenance_skipped_total';

/** How often there was no room for a VACUUM, by these numbers of a writer. */
export const vacuumsSkippedIn = (samples: readonly Sample[]): number =>
  samples.find(({ name }) => name === skippedMetric)?.value ?? 0;

/** For `/metrics`. */
export const maintainedSamples = ({ lastMs, vacuumsSkipped }: Maintained): readonly Sample[] => [
  ...Object.entries(lastMs).map(([kind, timeMs]) => ({
    name: maintainedMetric,
    labels: { kind },
    value: timeMs / 1000,
  })),
  { name: skippedMetric, labels: {}, value: vacuumsSkipped },
];
