// Reduces a listing to the few segments that a leader has to compare with its log.
import type { Catalog } from '#backup/store/catalog.ts';
import type { Marker } from '#backup/store/markers.ts';
import type { Segment } from '#backup/store/object-names.ts';
import { findMixedIndex, segmentsOf } from './histories.ts';

/** Of each kind, because each costs the leader a read of its log. */
const samplesMax = 16;

/** The last entry that a node knows its own cluster to have archived. */
export interface KnownEnd {
  readonly timeline: number;
  readonly index: number;
}

export interface TimelineSurvey {
  readonly timeline: number;
  /** The entry before the run that ends with `last`. */
  readonly startIndex: number;
  /** Undefined if the timeline has only backups. */
  readonly last: Segment | undefined;
  /** Where another history would show: at the end, after the known end, and in overlaps. */
  readonly samples: readonly Segment[];
  /** See {@link findMixedIndex}. */
  readonly mixedIndex: number | undefined;
}

export interface Survey {
  /** In ascending order. */
  readonly timelines: readonly TimelineSurvey[];
  readonly markers: readonly Marker[];
}

/** @param catalog that of the one cluster */
export const surveyOf = (
  catalog: Catalog,
  cluster: string,
  known: KnownEnd | undefined,
): Survey => {
  const numbers = new Set(catalog.runs.map(({ timeline }) => timeline));
  const timelines = [...numbers].map((timeline): TimelineSurvey => {
    const run = catalog.runs.findLast(
      (one) => one.timeline === timeline && one.segments.length > 0,
    );
    const last = run?.segments.at(-1);
    const segments = segmentsOf(catalog, { cluster, timeline });
    const unknown = segments.filter(
      ({ lastIndex }) => timeline === known?.timeline && lastIndex > known.index,
    );
    const samples = new Set([
      ...overlapping(segments).slice(-samplesMax),
      ...unknown.slice(0, samplesMax),
      ...(last === undefined ? [] : [last]),
    ]);
    return {
      timeline,
      startIndex: run?.startIndex ?? 0,
      last,
      samples: [...samples],
      mixedIndex: findMixedIndex(segments),
    };
  });
  return { timelines, markers: catalog.markers };
};

/** `segments` are in the order of their first entries. */
const overlapping = (segments: readonly Segment[]): readonly Segment[] => {
  const found = new Set<Segment>();
  let furthest: Segment | undefined;
  for (const segment of segments) {
    if (furthest !== undefined && segment.firstIndex <= furthest.lastIndex) {
      found.add(furthest).add(segment);
    }
    if (furthest === undefined || segment.lastIndex > furthest.lastIndex) furthest = segment;
  }
  return [...found];
};
