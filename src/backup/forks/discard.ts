// Selects the objects of one of a cluster's competing histories, for `stockade backups discard`.
//
// A history is not simply a timeline. If a copy of a node has continued timeline 1, and the
// original has moved to timeline 2, the start of timeline 1 is the past of both:
//
//   timeline 1:  1 ... 40  41 ... 45    the copy's entries begin at 41
//   timeline 2:        40  41 ... 90    the original's
//
// Discarding timeline 1 then deletes only what follows entry 40. The invariants:
//
// - What another history shares stays.
// - A history with a backup remains.
// - The markers go last, so that restores still refuse to guess if the command is interrupted.
import { describeRanges } from '#backup/restore/target.ts';
import { type Catalog, ofClusters, withoutObjects } from '#backup/store/catalog.ts';
import { type Marker, markerNameOf } from '#backup/store/markers.ts';
import { manifestNameOf, type TimelineId } from '#backup/store/object-names.ts';
import { CodedError } from '#base/errors.ts';
import { findMixedIndex, forkedTimelines, segmentsOf, withSharedPast } from './histories.ts';

/**
 * The objects to delete, in deletion order.
 *
 * @param cluster its short ID; by default the one in which the timeline is forked
 * @throws CodedError `not_found` if the timeline has no rival, or nothing else could be restored
 */
export const discardedHistory = (
  all: Catalog,
  timeline: number,
  cluster?: string,
): readonly string[] => {
  const id = { cluster: forkedCluster(all, timeline, cluster), timeline };
  const catalog = ofClusters(all, [id.cluster]);
  const names = objectsAfter(catalog, id, lastSharedIndex(catalog, id));
  if (leavesBackup(catalog, id, names)) return names;
  throw new CodedError('not_found', `no history but timeline ${timeline} has a backup`, {
    hint: 'Start the cluster that is to be kept, and wait for its backup.',
  });
};

/** Segments go from the newest to the oldest, so that an interruption leaves no hole. */
const objectsAfter = (catalog: Catalog, id: TimelineId, keptIndex: number): readonly string[] => {
  const { timeline } = id;
  const backups = [...catalog.lost, ...catalog.backups, ...catalog.unfinished].filter(
    (backup) => backup.timeline === timeline && backup.index > keptIndex,
  );
  const segments = segmentsOf(catalog, id).filter(({ lastIndex }) => lastIndex > keptIndex);
  const isObsolete = (marker: Marker): boolean =>
    (marker.kind === 'fork' && [marker.earlier, marker.later].includes(timeline)) ||
    (marker.kind === 'denials' && marker.timeline === timeline && keptIndex === 0) ||
    (marker.kind === 'branch' && marker.timeline === timeline && keptIndex === 0);
  return [
    ...backups.flatMap(({ name }) => [manifestNameOf(name), name]),
    ...segments.map(({ name }) => name).reverse(),
    ...catalog.markers.filter(isObsolete).map(markerNameOf),
  ];
};

/** Whether a competing history can still be restored once the objects `names` are deleted. */
const leavesBackup = (catalog: Catalog, id: TimelineId, names: readonly string[]): boolean => {
  const left = withoutObjects(catalog, new Set(names));
  const others = forkedTimelines(catalog, id.cluster).filter((other) => other !== id.timeline);
  const isRestorable = (other: number): boolean => {
    const run = left.runs.findLast((one) => one.timeline === other);
    return run !== undefined && withSharedPast(left, run).backups.length > 0;
  };
  // A timeline that mixes two histories competes with itself, and what remains is their past.
  return (others.length === 0 ? [id.timeline] : others).some(isRestorable);
};

/** The short ID of the only cluster in which this timeline has a rival. */
const forkedCluster = (all: Catalog, timeline: number, cluster: string | undefined): string => {
  const [only, other] = all.clusters
    .map(({ id }) => id)
    .filter((id) => id === (cluster ?? id) && forkedTimelines(all, id).includes(timeline));
  if (only === undefined) {
    throw new CodedError('not_found', `timeline ${timeline} competes with no other history`, {
      hint: `Other timelines expire with backup.auto.keepFor. ${describeRanges(all)}`,
    });
  }
  if (other === undefined) return only;
  throw new CodedError('not_found', `clusters ${only} and ${other} both have such a timeline`, {
    hint: 'Choose one with --cluster.',
  });
};

/** The last entry of a timeline that also belongs to another history, or 0. */
const lastSharedIndex = (catalog: Catalog, id: TimelineId): number => {
  const { markers } = catalog;
  // Both writers have added to this timeline, and the names do not say which segments are whose.
  const mixedIndex = findMixedIndex(segmentsOf(catalog, id));
  if (mixedIndex !== undefined) return mixedIndex;
  // A writer that left this timeline has recorded where.
  const branches = markers.flatMap((marker) =>
    marker.kind === 'branch' && marker.parent === id.timeline ? marker.index : [],
  );
  if (branches.length > 0) return Math.max(...branches);
  // A timeline that began as the rival of an earlier one has only its own writer's entries.
  const isCopy = markers.some((marker) => marker.kind === 'fork' && marker.later === id.timeline);
  const next = catalog.segments.find(({ timeline }) => timeline > id.timeline);
  if (isCopy || next === undefined) return 0;
  // The cluster began the next timeline after a gap, and an old copy has continued this one since.
  // What was written before the next timeline began is the cluster's own past.
  const past = segmentsOf(catalog, id).findLast(
    ({ lastIndex, toMs }) => lastIndex < next.firstIndex && toMs <= next.fromMs,
  );
  return past?.lastIndex ?? 0;
};
