// Deletes expired backups and archive segments, after each run of the backup schedule. The backup
// that becomes the oldest is first downloaded and compared with its checksum, because restores will
// depend on it.
import { forkedTimelines } from '#backup/forks/histories.ts';
import { type Policy, retentionMarker } from '#backup/lineage/policy.ts';
import { type ArchiveIdentity, updateRecords } from '#backup/lineage/records.ts';
import { expiredInLineage } from '#backup/lineage/retention.ts';
import type { BackupStore } from '#backup/store/backup-store.ts';
import type { Catalog, Now } from '#backup/store/catalog.ts';
import { type Damage, verifyBackup } from '#backup/store/damage.ts';
import { markerNameOf } from '#backup/store/markers.ts';
import { type Backup, shortClusterId } from '#backup/store/object-names.ts';
import { CodedError, describeFailure } from '#base/errors.ts';

export interface PruneTask extends ArchiveIdentity {
  /** The timeline of the archive that this node is writing. */
  readonly timeline: number;
  /** The next backup is due this long after the newest. */
  readonly intervalMs: number;
  /** The names of the objects that are known to be corrupt. */
  readonly corrupt?: readonly string[];
}

export interface PruneResult {
  /** Why expired objects could not be deleted, or empty. The backup succeeds regardless. */
  readonly pruneError: string;
  /** The backups of this cluster that were found to be corrupt. */
  readonly corrupt: readonly Damage[];
}

/**
 * @param all a new catalog of all clusters
 * @throws CodedError `store_failed`, `disk_full` if the cluster's records cannot be stored
 */
export const prune = async (
  store: BackupStore,
  all: Catalog,
  task: PruneTask,
  { keep, isInDoubt }: Policy,
  now: Now,
): Promise<PruneResult> => {
  const id = shortClusterId(task.cluster);
  const corrupt: Damage[] = [];
  let pruneError = '';
  if (await isForked(store, all, task)) return { pruneError, corrupt };
  const mayReplaceOlder = async (base: Backup): Promise<boolean> => {
    if (isInDoubt) throw unknownPolicyError();
    const damage = await verifyBackup(store, base);
    if (damage === undefined) return true;
    // The store's watch reports damage only to this cluster's backups, so that of a predecessor is
    // reported as an error of pruning.
    if (base.cluster === id) corrupt.push(damage);
    else pruneError = `${damage.message}. The backup before it is kept.`;
    return false;
  };
  const current = markerNameOf(retentionMarker(id, keep));
  const outdated = all.markers
    .filter(({ kind, cluster }) => kind === 'retention' && cluster === id)
    .map(markerNameOf)
    .filter((name) => name !== current);
  try {
    for (const name of outdated) await store.remove(name);
    const expiry = { keep, now, corrupt: task.corrupt ?? [], mayReplaceOlder };
    const expired = await expiredInLineage(store, all, id, task.intervalMs, expiry);
    for (const name of expired) await store.remove(name);
  } catch (error) {
    pruneError = describeFailure(error);
  }
  return { pruneError, corrupt };
};

const isForked = async (store: BackupStore, all: Catalog, task: PruneTask): Promise<boolean> => {
  const id = shortClusterId(task.cluster);
  const { fork } = await updateRecords(store, all, task);
  return (
    fork !== '' ||
    forkedTimelines(all, id).length > 0 ||
    // A higher timeline is a fork too, even before the leader has written its marker.
    all.runs.some((run) => run.cluster === id && run.timeline > task.timeline)
  );
};

const unknownPolicyError = (): CodedError =>
  new CodedError(
    'config_invalid',
    'the cluster that this one was rebuilt from has not recorded how long it kept its backups',
    { hint: 'Set backup.auto.keepFor on every voter.' },
  );
