// Selects the objects of one of a cluster's competing histories, for `stockade backups discard`.
import { describeRanges } from '#backup/restore/target.ts';
import { type Catalog, ofClusters, withoutObjects } from '#backup/store/catalog.ts';
import { type Marker, markerNameOf } from '#backup/store/markers.ts';
import { manifestNameOf, type TimelineId } from '#backup/store/object-names.ts';
import { CodedError } from '#errors.ts';
import { findMixedIndex, forkedTimelines, segmentsOf, withSharedPast } from './histories.ts';

/**
 * The objects to delete, in deletion order. What precedes a later timeline stays, as its past.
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
  const keptIndex = lastSharedIndex(catalog, id);
  const backups = [...catalog.lost, ...catalog.backups, ...catalog.unfinished].filter(
    (backup) => backup.timeline === timeline && backup.index > keptIndex,
  );
  const segments = segmentsOf(catalog, id).filter(({ lastIndex }) => lastIndex > keptIndex);
  const isObsolete = (marker: Marker): boolean =>
    (marker.kind === 'fork' && [marker.earlier, marker.later].includes(timeline)) ||
    (marker.kind === 'branch' && marker.timeline === timeline && keptIndex === 0);
  // The markers go last, so that restores still stop if the command is interrupted.
  const names = [
    ...backups.flatMap(({ name }) => [manifestNameOf(name), name]),
    ...segments.map(({ name }) => name).reverse(),
    ...catalog.markers.filter(isObsolete).map(markerNameOf),
  ];
  const left = withoutObjects(catalog, new Set(names));
  const others = forkedTimelines(catalog, id.cluster).filter((other) => other !== timeline);
  const isRestorable = (other: number): boolean => {
    const run = left.runs.findLast((one) => one.timeline === other);
    return run !== undefined && withSharedPast(left, run).backups.length > 0;
  };
  if ((others.length === 0 ? [timeline] : others).some(isRestorable)) return names;
  throw new CodedError('not_found', `no history but timeline ${timeline} has a backup`, {
    hint: 'Start the cluster that is to be kept, and wait for its backup.',
  });
};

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
  const mixedIndex = findMixedIndex(segmentsOf(catalog, id));
  if (mixedIndex !== undefined) return mixedIndex;
  const branches = markers.flatMap((marker) =>
    marker.kind === 'branch' && marker.parent === id.timeline ? marker.index : [],
  );
  if (branches.length > 0) return Math.max(...branches);
  // A timeline that began beside an earlier one is not the past of the next copy.
  const isCopy = markers.some((marker) => marker.kind === 'fork' && marker.later === id.timeline);
  const next = catalog.segments.find(({ timeline }) => timeline > id.timeline);
  if (isCopy || next === undefined) return 0;
  const past = segmentsOf(catalog, id).findLast(
    ({ lastIndex, toMs }) => lastIndex < next.firstIndex && toMs <= next.fromMs,
  );
  return past?.lastIndex ?? 0;
};
