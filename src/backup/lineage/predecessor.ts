// Decides what a new cluster with `backup.auto.rebuild` begins with.

import { requireOneHistory } from '#backup/forks/histories.ts';
import { type BackupStore, type StoreSettings, writeObject } from '#backup/store/backup-store.ts';
import { readCatalog } from '#backup/store/catalog.ts';
import { describeFork, forkHint, headsOf, startingNameOf } from '#backup/store/lineage.ts';
import { CodedError } from '#base/errors.ts';
import type { ArchivePosition } from '#protocol/member.ts';

/** The operator creates it. Without it, a new directory looks like a mount point with no disk. */
const newDirectoryMarker = 'stockade-store';

/**
 * The newest state in a store, or undefined if the store is empty.
 *
 * @throws CodedError `store_failed`, `backup_invalid`, `not_found`
 */
export const findPredecessor = async (
  store: BackupStore,
  kind: StoreSettings['kind'],
): Promise<ArchivePosition | undefined> => {
  const catalog = await readCatalog(store);
  const { clusters } = catalog;
  if (clusters.length === 0 && kind === 'directory') await requireMarker(store);
  const heads = headsOf(clusters);
  const [head] = heads;
  if (heads.length > 1) {
    throw new CodedError('backup_invalid', describeFork(heads), { hint: forkHint });
  }
  if (head !== undefined) requireOneHistory(catalog, head.id);
  if (head === undefined || head.end !== undefined) return head?.end;
  throw new CodedError('backup_invalid', `the store has no backup of its cluster ${head.id}`, {
    hint: `Put its objects back. To do without its data, run: stockade backups discard --store FILE --cluster ${head.id}`,
  });
};

/**
 * A backup in an empty mount point would clear every alarm, and the next rebuild would restore the
 * older state of the real store.
 *
 * @throws CodedError `store_failed` if a directory has neither a backup nor the marker
 */
export const requireMounted = async (store: BackupStore): Promise<void> => {
  if ((await readCatalog(store)).backups.length === 0) await requireMarker(store);
};

const requireMarker = async (store: BackupStore): Promise<void> => {
  if ((await store.list()).some(({ name }) => name === newDirectoryMarker)) return;
  const { description } = store;
  throw new CodedError('store_failed', `${description} has no backups, and may not be mounted`, {
    hint: `Mount it. If it is a new store, run: touch ${description}/${newDirectoryMarker}`,
  });
};

/**
 * Says that a cluster is about to be created, so that its first objects mislead no restore.
 *
 * @throws CodedError `store_failed`, `disk_full`
 */
export const announceCluster = (store: BackupStore, cluster: string, nowMs: number) =>
  writeObject(store, startingNameOf(cluster, nowMs), Buffer.from('\n'));
