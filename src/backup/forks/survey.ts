// Reduces a listing to the few segments that a leader has to compare with its log.
import type { Catalog } from '#backup/store/catalog.ts';
import type { Marker } from '#backup/store/markers.ts';
import type { Segment } from '#backup/store/object-names.ts';
import { type RunEnd, runEndOf } from './compare-log.ts';
import { findMixedIndex, overlappingSegments, segmentsOf, withSharedPast } from './histories.ts';

/** Bounds the overlapping samples, and the new ones. Each costs the leader a read of its log. */
const samplesMax = 16;

/** The last entry that a node knows its own cluster to have archived. */
export interface KnownEnd {
  readonly timeline: number;
  readonly index: number;
}

export interface TimelineSurvey {
  readonly timeline: number;
  /** The entry before the timeline's last run. */
  readonly startIndex: number;
  /** Undefined if the timeline has only backups. */
  readonly end: RunEnd | undefined;
  /** Where another history would show: at both ends, after the known end, and in overlaps. */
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
    const end = run && runEndOf(withSharedPast(catalog, run));
    const segments = segmentsOf(catalog, { cluster, timeline });
    const unknown = segments.filter(
      ({ lastIndex }) => timeline === known?.timeline && lastIndex > known.index,
    );
    const samples = new Set([
      ...overlappingSegments(segments).slice(-samplesMax),
      ...unknown.slice(0, samplesMax),
      ...[run?.segments[0], end?.lastWithWrites, end?.last].filter((one) => one !== undefined),
    ]);
    return {
      timeline,
      startIndex: run?.startIndex ?? 0,
      end,
      samples: [...samples],
      mixedIndex: findMixedIndex(segments),
    };
  });
  return { timelines, markers: catalog.markers };
};
