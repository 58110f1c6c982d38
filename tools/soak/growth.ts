// Decides whether sampled resources grow. Caches, retention periods and the allocator's free lists
// fill up during a warm-up; growth after it is a leak.
import { formatTable } from '#text/table.ts';
import { median } from '../bench/timing.ts';

/** Anonymous memory takes longest to level off. */
export const warmUpMinutes = 35;
/** Over a shorter time, noise would hide a leak. */
export const observedMinutesMin = 15;

/** The growth per minute that each kind of resource may show, in its unit. */
const growthMax = {
  'live heap, MiB': 0.2,
  'anonymous memory, MiB': 0.5,
  // They come and go with peer connections, which the faults cut.
  descriptors: 0.75,
  'disk, MiB': 0.5,
  objects: 0.1,
} as const;

export type Resource = keyof typeof growthMax;

type Sample = readonly [minute: number, value: number];

/** One resource of one process or directory. A process that restarts begins a new series. */
export interface Series {
  readonly owner: string;
  readonly resource: Resource;
  /** In order of time. */
  readonly samples: readonly Sample[];
}

const afterWarmUp = ({ samples }: Series): readonly Sample[] => {
  const startMinute = samples[0]?.[0] ?? 0;
  return samples.filter(([minute]) => minute >= startMinute + warmUpMinutes);
};

/**
 * Growth per minute after the warm-up, or undefined if too little was observed. Garbage and faults
 * add peaks that last for minutes, and returning memory to the system adds brief dips. So that no
 * few samples decide, this is the median slope of all pairs (the Theil-Sen estimator).
 */
const growthOf = (series: Series): number | undefined => {
  const samples = afterWarmUp(series);
  const [first, last] = [samples[0]?.[0] ?? 0, samples.at(-1)?.[0] ?? 0];
  if (last - first < observedMinutesMin) return undefined;
  const slopes = samples.flatMap(([minute, value]) =>
    samples
      .filter(([laterMinute]) => laterMinute > minute)
      .map(([laterMinute, laterValue]) => (laterValue - value) / (laterMinute - minute)),
  );
  return median(slopes);
};

/** One message for each series that grows, or that is too short to tell. */
export const findLeaks = (all: readonly Series[]): readonly string[] =>
  all.flatMap((series) => {
    const name = `${series.owner}: ${series.resource}`;
    const growth = growthOf(series);
    if (growth === undefined) {
      return `${name} was not observed for long enough, only from minute ${series.samples[0]?.[0]}`;
    }
    return growth > growthMax[series.resource]
      ? `${name} grows by ${growth.toFixed(2)} a minute`
      : [];
  });

export const describeGrowth = (all: readonly Series[]): string =>
  formatTable([
    ['OF', 'RESOURCE', 'FIRST', 'LAST', 'GROWTH A MINUTE', 'ALLOWED'],
    ...all.map((series) => [
      series.owner,
      series.resource,
      ...[0, -1].map((at) => series.samples.at(at)?.[1].toFixed(1) ?? '-'),
      growthOf(series)?.toFixed(3) ?? '-',
      String(growthMax[series.resource]),
    ]),
  ]);
