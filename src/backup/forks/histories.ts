// Finds out from a listing whether a store holds several histories of one cluster, as it does after
// a copy of a node has run. Restores, rebuilds, retention, the watch and the drill all ask here.
//
// Several timelines are normal, because a gap or a recovery begins one. Without a log to compare
// with, only two things show a fork: a marker from a leader that has seen a rival, and segments in
// one timeline that contradict each other.
import { type Catalog, ofClusters, type Run } from '#backup/store/catalog.ts';
import type { Segment, TimelineId } from '#backup/store/object-names.ts';
import { CodedError } from '#base/errors.ts';
import { formatTime } from '#base/io/time-text.ts';

/** Includes those that overlap, in the order of their first entries. */
export const segmentsOf = ({ segments }: Catalog, id: TimelineId): readonly Segment[] =>
  segments.filter(({ cluster, timeline }) => cluster === id.cluster && timeline === id.timeline);

/** The segments that share an entry with another, in the order of their first entries. */
export const overlappingSegments = (segments: readonly Segment[]): readonly Segment[] => {
  const found = new Set<Segment>();
  let furthest: Segment | undefined;
  for (const segment of segments.toSorted((left, right) => left.firstIndex - right.firstIndex)) {
    if (furthest !== undefined && segment.firstIndex <= furthest.lastIndex) {
      found.add(furthest).add(segment);
    }
    if (furthest === undefined || segment.lastIndex > furthest.lastIndex) furthest = segment;
  }
  return [...found];
};

/**
 * The entry after which the segments of a timeline cannot come from one log, if there is one. In a
 * log, an index has one entry, and terms never decrease.
 */
export const findMixedIndex = (segments: readonly Segment[]): number | undefined => {
  const byEnd = segments.toSorted((left, right) => left.lastIndex - right.lastIndex);
  const conflict = byEnd.find((segment, at) => {
    const next = byEnd[at + 1];
    if (next === undefined) return false;
    return next.lastIndex === segment.lastIndex
      ? next.lastDigest !== segment.lastDigest
      : next.lastTerm < segment.lastTerm;
  });
  if (conflict === undefined) return undefined;
  // A name identifies only the last entry, so the histories may part in any overlapping segment.
  let index = conflict.firstIndex - 1;
  for (const { firstIndex, lastIndex } of byEnd.reverse()) {
    if (lastIndex > index) index = Math.min(index, firstIndex - 1);
  }
  return index;
};

/**
 * The timelines that compete for a cluster's newest state, in ascending order. Empty if it has one
 * history. A single timeline is one in which two are mixed.
 */
export const forkedTimelines = (all: Catalog, cluster: string): readonly number[] => {
  const marked = all.markers.flatMap((marker) =>
    marker.kind === 'fork' && marker.cluster === cluster ? [marker.earlier, marker.later] : [],
  );
  const newest = all.runs.findLast((run) => run.cluster === cluster);
  if (newest === undefined) return [];
  if (marked.length === 0 && findMixedIndex(segmentsOf(all, newest)) === undefined) return [];
  return [...new Set([...marked, newest.timeline])].sort((left, right) => left - right);
};

/** Says where each of the competing timelines ends. Empty if the cluster has one history. */
export const describeHistories = (all: Catalog, cluster: string): string => {
  const ends = forkedTimelines(all, cluster).map((timeline) => {
    const segments = segmentsOf(all, { cluster, timeline });
    const mixedIndex = findMixedIndex(segments);
    if (mixedIndex !== undefined) return `timeline ${timeline} mixes two after entry ${mixedIndex}`;
    const last = segments.toSorted((left, right) => left.lastIndex - right.lastIndex).at(-1);
    if (last === undefined) return `timeline ${timeline} has no entries`;
    return `timeline ${timeline} ends at entry ${last.lastIndex} (${formatTime(last.toMs)})`;
  });
  if (ends.length === 0) return '';
  return `the store holds more than one history of cluster ${cluster}: ${ends.join(', ')}`;
};

export const discardHint =
  'Stop the copy that does not belong there, and delete its history: stockade backups discard --store FILE --timeline N';

/** @throws CodedError `not_found` if the store holds several histories of the cluster */
export const requireOneHistory = (all: Catalog, cluster: string): void => {
  const histories = describeHistories(all, cluster);
  if (histories === '') return;
  throw new CodedError('not_found', histories, {
    hint: `Compare them with stockade history, and choose one with stockade restore --timeline. ${discardHint}.`,
  });
};

/**
 * Prepends to a run what it shares with the timeline that it branched from. It can then be restored
 * before its first backup.
 */
export const withSharedPast = (all: Catalog, run: Run): Run => {
  const { markers, runs } = ofClusters(all, [run.cluster]);
  const branch = markers
    .filter((marker) => marker.kind === 'branch')
    .find(({ timeline, index }) => timeline === run.timeline && index === run.startIndex + 1);
  if (branch === undefined) return run;
  const parent = runs.find(
    ({ timeline, segments }) =>
      timeline === branch.parent && segments.some(({ lastIndex }) => lastIndex === branch.index),
  );
  if (parent === undefined) return run;
  const backups = parent.backups.filter(({ index }) => index <= branch.index);
  const isShared = ({ lastIndex }: Segment): boolean => lastIndex <= branch.index;
  return {
    ...run,
    startIndex: parent.startIndex,
    backups: [...backups, ...run.backups],
    segments: [...parent.segments.filter(isShared), ...run.segments],
    duplicates: [...parent.duplicates.filter(isShared), ...run.duplicates],
  };
};
