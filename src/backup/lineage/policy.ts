// Decides how long backups are kept. A rebuilt cluster often starts with a minimal configuration,
// and the default retention could then delete backups that its predecessor was told to keep. So
// each cluster records its retention in a marker in the store. A setting that the operator has set
// always applies. One that is unset keeps at least as much as the marker says.
import type { Catalog, Retention } from '#backup/store/catalog.ts';
import type { Marker } from '#backup/store/markers.ts';

/** The retention in a node's settings. */
export interface ConfiguredRetention extends Retention {
  /** The fields that have their default value, because the operator has not set them. */
  readonly unset?: readonly (keyof Retention)[];
}

export interface Policy {
  readonly keep: Retention;
  /** The longest retention in the markers of this cluster, and of a predecessor with backups. */
  readonly earlier: Retention | undefined;
  /**
   * Nothing says how long the predecessor's backups should be kept: `keepFor` is unset, and there
   * is no marker, as before 1.6. No backup expires then.
   */
  readonly isInDoubt: boolean;
}

/**
 * The longest retention that these clusters have recorded. A cluster has two markers after a change
 * of its settings, until the old one is deleted.
 */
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
 * The retention that applies to a cluster.
 *
 * @param all the catalog of all clusters in the store
 * @param id the short ID of the cluster
 * @param predecessor the short ID of the cluster that it was rebuilt from, if any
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
