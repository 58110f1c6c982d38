// Decides whether sampled resources grow. caches.ts fills the large caches. Retention periods,
// compiled code and the allocator's free lists fill up during a warm-up; growth after it is a leak.
import { formatTable } from '#base/text/table.ts';
import { median } from '../bench/timing.ts';

/** Anonymous memory takes longest to level off. */
export const warmUpMinutes = 20;
/** Over a shorter time, noise would hide a leak. */
export const observedMinutesMin = 15;

/**
 * How much a resource may grow over all the time that it is observed, in its unit. That is the
 * noise of recorded runs, with a margin. Only a leak adds up, so a longer run finds slower leaks.
 */
const growthMax = {
  'live heap, MiB': 3,
  'anonymous memory, MiB': 5,
  // They come and go with peer connections, which the faults cut.
  descriptors: 8,
  'disk, MiB': 6,
  objects: 2,
} as const;

/** In a node and an API server, threads and connections hold this much for minutes at a time. */
const serverMemoryGrowthMax = 10;

export type Resource = keyof typeof growthMax;

const limitOf = ({ owner, resource }: Series): number =>
  resource === 'anonymous memory, MiB' && /^(?:node|api)/.test(owner)
    ? serverMemoryGrowthMax
    : growthMax[resource];

/** The limits of a run of this length, for its log. */
export const describeLimits = (minutes: number): string => {
  const limits = { ...growthMax, 'anonymous memory of a server, MiB': serverMemoryGrowthMax };
  const days = (minutes - warmUpMinutes) / (24 * 60);
  return formatTable([
    ['RESOURCE', 'ALLOWED GROWTH', 'A DAY'],
    ...Object.entries(limits).map(([name, limit]) => [
      name,
      String(limit),
      (limit / days).toFixed(0),
    ]),
  ]);
};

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

const observedMinutesOf = (series: Series): number => {
  const samples = afterWarmUp(series);
  return (samples.at(-1)?.[0] ?? 0) - (samples[0]?.[0] ?? 0);
};

/**
 * Total growth after the warm-up, or undefined if too little was observed. Garbage and faults
 * add peaks that last for minutes, and returning memory to the system adds brief dips. So that no
 * few samples decide, this uses the median slope of all pairs (the Theil-Sen estimator).
 */
const growthOf = (series: Series): number | undefined => {
  const samples = afterWarmUp(series);
  if (!isLongEnough(series)) return undefined;
  const slopes = samples.flatMap(([minute, value]) =>
    samples
      .filter(([laterMinute]) => laterMinute > minute)
      .map(([laterMinute, laterValue]) => (laterValue - value) / (laterMinute - minute)),
  );
  return median(slopes) * observedMinutesOf(series);
};

/** Whether a leak could show in a series. */
export const isLongEnough = (series: Series): boolean =>
  observedMinutesOf(series) >= observedMinutesMin;

/** One message for each series that grows, or that is too short to tell. */
export const findLeaks = (all: readonly Series[]): readonly string[] =>
  all.flatMap((series) => {
    const name = `${series.owner}: ${series.resource}`;
    const growth = growthOf(series);
    if (growth === undefined) {
      return `${name} was not observed for long enough, only from minute ${series.samples[0]?.[0]}`;
    }
    return growth > limitOf(series)
      ? `${name} grows by ${growth.toFixed(1)} in ${observedMinutesOf(series).toFixed(0)} minutes`
      : [];
  });

export const describeGrowth = (all: readonly Series[]): string =>
  formatTable([
    ['OF', 'RESOURCE', 'FIRST', 'LAST', 'GROWTH', 'ALLOWED'],
    ...all.map((series) => [
      series.owner,
      series.resource,
      ...[0, -1].map((at) => series.samples.at(at)?.[1].toFixed(1) ?? '-'),
      growthOf(series)?.toFixed(1) ?? '-',
      String(limitOf(series)),
    ]),
  ]);
