// Which cluster in a store was rebuilt from which, and so whose state is the newest. As for backups
// and segments, the names of the objects say everything (docs/internals/formats.md#backup-stores).
import type { ArchivePosition } from '#protocol/member.ts';

/** What the names in a store say about one cluster. */
export interface StoredCluster {
  readonly id: string;
  /** The last entry of its backups and segments. */
  end?: ArchivePosition;
  /** When it was about to be created, until it is recorded. It accepts no write before that. */
  startingMs?: number;
  isRecorded: boolean;
  /** The state that it began with. */
  predecessor?: ArchivePosition;
  /** Its predecessor has seen it, and so was still running. */
  isDisputed: boolean;
  /** The objects that say so. */
  readonly recordNames: string[];
}

export const startingNameOf = (cluster: string, nowMs: number): string =>
  `stockade-cluster-${cluster}-starting-${Math.floor(nowMs)}`;

export const recordNameOf = (cluster: string, predecessor?: ArchivePosition): string =>
  predecessor === undefined
    ? `stockade-cluster-${cluster}-first`
    : `stockade-cluster-${cluster}-after-${predecessor.cluster}-${predecessor.timeline}-${predecessor.index}`;

export const disputeNameOf = (cluster: string): string => `stockade-cluster-${cluster}-disputed`;

const recordPattern =
  /^stockade-cluster-([0-9a-f]{8})-(?:starting-(\d{1,15})|(disputed)|first|after-([0-9a-f]{8})-(\d{1,9})-(\d{1,16}))$/;

const isAfter = (left: ArchivePosition, right: ArchivePosition): boolean =>
  (left.timeline - right.timeline || left.index - right.index) > 0;

/**
 * @param ends the last entry of each backup and segment
 * @param others the IDs of further clusters that have objects
 */
export const clustersFrom = (
  names: Iterable<string>,
  ends: Iterable<ArchivePosition>,
  others: readonly string[],
): readonly StoredCluster[] => {
  const clusters = new Map<string, StoredCluster>();
  const clusterOf = (id: string): StoredCluster => {
    const known = clusters.get(id) ?? { id, isRecorded: false, isDisputed: false, recordNames: [] };
    clusters.set(id, known);
    return known;
  };
  for (const id of others) clusterOf(id);
  for (const end of ends) {
    const cluster = clusterOf(end.cluster);
    if (cluster.end === undefined || isAfter(end, cluster.end)) cluster.end = end;
  }
  for (const name of names) {
    const [, id, startingMs, disputed, from, timeline, index] = recordPattern.exec(name) ?? [];
    if (id === undefined) continue;
    const cluster = clusterOf(id);
    cluster.recordNames.push(name);
    if (startingMs !== undefined) cluster.startingMs = Number(startingMs);
    else if (disputed !== undefined) cluster.isDisputed = true;
    else cluster.isRecorded = true;
    if (from !== undefined) {
      cluster.predecessor = { cluster: from, timeline: Number(timeline), index: Number(index) };
    }
  }
  return [...clusters.values()].sort((left, right) => left.id.localeCompare(right.id));
};

/** Such a cluster has no data of its own, so a restore ignores it. */
export const isStarting = ({ startingMs, isRecorded }: StoredCluster): boolean =>
  startingMs !== undefined && !isRecorded;

/** Whether `successor` began with all that the store has of `cluster`, and it has not run since. */
const replaces = ({ predecessor, isDisputed }: StoredCluster, { id, end }: StoredCluster) =>
  predecessor?.cluster === id && (end === undefined || (!isDisputed && !isAfter(end, predecessor)));

/** The clusters that no other has replaced. If there are several, none has the newest state. */
export const headsOf = (clusters: readonly StoredCluster[]): readonly StoredCluster[] =>
  clusters.filter(
    (cluster) => !isStarting(cluster) && !clusters.some((other) => replaces(other, cluster)),
  );

/** The IDs of a cluster and of its predecessors in the store, oldest first. */
export const lineageOf = (clusters: readonly StoredCluster[], id: string): readonly string[] => {
  const byId = new Map(clusters.map((cluster) => [cluster.id, cluster]));
  const lineage = [id];
  let previous = byId.get(id)?.predecessor?.cluster;
  while (previous !== undefined && byId.has(previous) && !lineage.includes(previous)) {
    lineage.unshift(previous);
    previous = byId.get(previous)?.predecessor?.cluster;
  }
  return lineage;
};

/** Names the clusters that each have a newest state, and where they began. */
export const describeFork = (heads: readonly StoredCluster[]): string => {
  const names = heads.map(({ id, predecessor: from }) =>
    from === undefined ? id : `${id} (from ${from.cluster} at entry ${from.index})`,
  );
  return `the store holds ${heads.length} clusters that do not continue each other: ${names.join(', ')}`;
};

export const forkHint =
  'Stop the cluster that does not belong there, and run: stockade backups discard --store FILE --cluster ID';
