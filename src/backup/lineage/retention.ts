// Extends retention to a cluster's predecessors, whose backups count as its own older ones.
import type { BackupStore } from '#backup/store/backup-store.ts';
import {
  type Catalog,
  type Expiry,
  expiredObjects,
  ofClusters,
  unfinishedMsMax,
} from '#backup/store/catalog.ts';
import { isStarting, lineageOf } from '#backup/store/lineage.ts';
import { markerNameOf } from '#backup/store/markers.ts';
import { manifestNameOf } from '#backup/store/object-names.ts';

/** A running predecessor lists the store at each interval. This allows for a slow listing. */
const disputeMarginMs = 30_000;

/**
 * The objects that a cluster deletes, in deletion order. The store must not have forked.
 *
 * @param all the catalog of all clusters
 * @param id the short ID of the cluster
 * @throws CodedError `store_failed`
 */
export const expiredInLineage = async (
  store: BackupStore,
  all: Catalog,
  id: string,
  intervalMs: number,
  expiry: Expiry,
): Promise<readonly string[]> => {
  const nowMs = expiry.now.wallMs;
  const lineage = lineageOf(all.clusters, id);
  const first = all.backups.find(({ cluster }) => cluster === id);
  const isUndisputed =
    first !== undefined && nowMs - first.createdMs > 2 * intervalMs + disputeMarginMs;
  if (lineage.length > 1 && !isUndisputed) return [];
  const expired = await expiredObjects(store, ofClusters(all, lineage), expiry, lineage);
  // A record links its cluster to the older ones, so it outlives their objects and its own.
  const oldestKept = lineage.findIndex((one) => one === id || contentOf(all, one).length > 0);
  const abandoned = all.clusters
    .filter((one) => one.id !== id && isStarting(one))
    .filter(({ startingMs = nowMs }) => nowMs - startingMs > unfinishedMsMax);
  const gone = [...lineage.slice(0, oldestKept), ...abandoned.map((one) => one.id)];
  const unusedBranches = ofClusters(all, [id]).markers.filter(
    (marker) =>
      marker.kind === 'branch' &&
      !all.runs.some(({ cluster, timeline }) => cluster === id && timeline === marker.parent),
  );
  return [
    ...expired,
    ...unusedBranches.map(markerNameOf),
    ...gone.flatMap((one) => [...contentOf(all, one), ...recordsOf(all, one)]),
  ];
};

/** The objects to delete so that restores disregard a cluster, in deletion order. */
export const discardedObjects = (all: Catalog, id: string): readonly string[] => {
  const isLink = all.clusters.some(({ predecessor }) => predecessor?.cluster === id);
  return [...contentOf(all, id), ...(isLink ? [] : recordsOf(all, id))];
};

/** Backups go first: without its segments, one would restore an earlier state as the newest. */
const contentOf = (all: Catalog, id: string): readonly string[] => {
  const { backups, lost, unfinished, segments } = ofClusters(all, [id]);
  return [
    ...[...lost, ...backups].flatMap(({ name }) => [manifestNameOf(name), name]),
    ...[...unfinished, ...segments].map(({ name }) => name),
  ];
};

const recordsOf = (all: Catalog, id: string): readonly string[] => [
  ...ofClusters(all, [id]).markers.map(markerNameOf),
  ...(all.clusters.find((cluster) => cluster.id === id)?.recordNames ?? []),
];
