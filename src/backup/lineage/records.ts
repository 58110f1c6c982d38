// Keeps a running cluster's records in the store, and finds other clusters that compete with it.
import { type BackupStore, writeObject } from '#backup/store/backup-store.ts';
import { type Catalog, readCatalog } from '#backup/store/catalog.ts';
import {
  describeFork,
  disputeNameOf,
  forkHint,
  headsOf,
  isStarting,
  recordNameOf,
  startingNameOf,
} from '#backup/store/lineage.ts';
import { shortClusterId } from '#backup/store/object-names.ts';
import type { ArchivePosition } from '#protocol/member.ts';

/** How a cluster appears in the store. */
export interface ArchiveIdentity {
  /** The ID in the names of its objects, full or short. */
  readonly cluster: string;
  /** Set if it keeps a record in the store, for `backup.auto.rebuild`. */
  readonly record?: { readonly predecessor?: ArchivePosition | undefined } | undefined;
}

export interface LineageState {
  /** The store has a backup of this cluster, and a rebuild would not overlook it. */
  readonly isRecorded: boolean;
  /** The text of the alarm if a rebuild could not tell which state is the newest, or empty. */
  readonly fork: string;
}

/**
 * Stores the records that are missing, which needs no request if there are none.
 *
 * @param catalog a new listing, of this cluster or all
 * @throws CodedError `store_failed`, `disk_full`
 */
export const updateRecords = async (
  store: BackupStore,
  catalog: Catalog,
  { cluster, record }: ArchiveIdentity,
): Promise<LineageState> => {
  const id = shortClusterId(cluster);
  const own = catalog.clusters.find((one) => one.id === id);
  const hasBackup = (catalog.runs.findLast((run) => run.cluster === id)?.backups.length ?? 0) > 0;
  // A successor would otherwise delete the objects of an idle cluster.
  const missing = catalog.clusters
    .filter(({ predecessor, isDisputed }) => predecessor?.cluster === id && !isDisputed)
    .map((successor) => disputeNameOf(successor.id));
  if (record !== undefined && hasBackup && own?.isRecorded !== true) {
    missing.push(recordNameOf(id, record.predecessor));
  }
  for (const name of missing) await writeObject(store, name, Buffer.from('\n'));
  const { clusters } = missing.length === 0 ? catalog : await readCatalog(store, id);
  const self = clusters.find((one) => one.id === id);
  if (self === undefined || isStarting(self)) return { isRecorded: false, fork: '' };
  // If it stayed and the record were lost, a restore would ignore this cluster.
  if (self.startingMs !== undefined) await store.remove(startingNameOf(id, self.startingMs));
  const others = headsOf(clusters).filter((head) => head !== self);
  // Clusters that are never rebuilt may share a store.
  const isForked = others.length > 0 && clusters.some(({ isRecorded }) => isRecorded);
  const fork = `${describeFork([self, ...others])}. This one is ${id}. Nothing is deleted, and a rebuild would be refused. ${forkHint}`;
  return { isRecorded: self.isRecorded && hasBackup, fork: isForked ? fork : '' };
};
