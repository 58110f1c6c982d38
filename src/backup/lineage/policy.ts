// Decides which retention applies: the one that the operator last stated. A node's settings alone
// do not show that, because a rebuild often starts from a shorter configuration. So each cluster
// records its retention in a marker, and a setting that is not set never keeps less than that.
import type { Catalog, Retention } from '#backup/store/catalog.ts';
import type { Marker } from '#backup/store/markers.ts';

/** A node's settings. */
export interface ConfiguredRetention extends Retention {
  /** The parts that have their default, because the operator has not set them. */
  readonly unset?: readonly (keyof Retention)[];
}

export interface Policy {
  readonly keep: Retention;
  /** The most that this cluster, or a predecessor that still has backups, has recorded. */
  readonly earlier: Retention | undefined;
  /** No period is set, and the predecessor has recorded none, as before 1.6. No backup expires. */
  readonly isInDoubt: boolean;
}

/** The most that the markers of these clusters keep. A change leaves two for a moment. */
const recordedBy = ({ markers }: Catalog, ids: readonly string[]): Retention | undefined =>
  markers
    .filter((marker) => marker.kind === 'retention')
    .filter(({ cluster }) => ids.includes(cluster))
    .map(({ periodMs, count }) => ({ periodMs: periodMs || undefined, count }))
    .reduce<Retention | undefined>((most, one) => larger(most ?? one, one), undefined);

const larger = (left: Retention, right: Retention): Retention => ({
  periodMs: left.periodMs && right.periodMs && Math.max(left.periodMs, right.periodMs),
  count: Math.max(left.count, right.count),
});

/** Whether `left` deletes anything that `right` keeps. */
export const keepsLess = (left: Retention, right: Retention): boolean =>
  (left.periodMs ?? Infinity) < (right.periodMs ?? Infinity) || left.count < right.count;

/**
 * @param all the catalog of all clusters
 * @param id the short ID of the cluster, as is `predecessor`
 */
export const policyOf = (
  all: Catalog,
  id: string,
  predecessor: string | undefined,
  { unset = [], ...configured }: ConfiguredRetention,
): Policy => {
  const predecessors = predecessor === undefined ? [] : [predecessor];
  const withBackups = predecessors.filter((one) => all.backups.some((to) => to.cluster === one));
  const recorded = recordedBy(all, [id]) ?? recordedBy(all, predecessors);
  const inherited = larger(configured, recorded ?? configured);
  const { periodMs } = unset.includes('periodMs') ? inherited : configured;
  const { count } = unset.includes('count') ? inherited : configured;
  return {
    keep: { periodMs, count },
    earlier: recordedBy(all, [id, ...withBackups]),
    isInDoubt: unset.includes('periodMs') && recorded === undefined && withBackups.length > 0,
  };
};

/** The marker that records a cluster's retention. */
export const retentionMarker = (cluster: string, { periodMs = 0, count }: Retention): Marker => ({
  kind: 'retention',
  cluster,
  periodMs,
  count,
});
