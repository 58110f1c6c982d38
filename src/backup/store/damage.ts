// Finds objects that are missing from a store or corrupt. This needs no private key.
//
// An object that the store withholds for good, as in cold storage or under a lost key, counts as
// corrupt: a restore cannot use it either, and the same new backup repairs that.
import { checkSegment } from '#backup/archive/segments.ts';
import { requireChecksum } from '#backup/fetch-backup.ts';
import { requireWritable } from '#backup/sharing/try-store.ts';
import { CodedError } from '#base/errors.ts';
import type { StoreFindings } from '#cluster/peers/peer-calls.ts';
import type { BackupStore } from './backup-store.ts';
import { type Catalog, readCatalog } from './catalog.ts';
import {
  type Backup,
  manifestNameOf,
  readManifest,
  restoreFieldsDigest,
  type Segment,
} from './object-names.ts';
import { failureOf, isUnusableObject } from './store-error.ts';

/** Something that the store should have and does not. */
export type Damage = Readonly<StoreFindings['damage'][number]>;

export const missingBackup = ({ name, timeline, index }: Backup): Damage => ({
  kind: 'missing',
  name,
  message: `the backup ${name} is missing from the store`,
  timeline,
  index,
});

/**
 * The holes between the runs of one timeline.
 *
 * @param isAfterBackup include those that follow a backup without segments. Retention leaves them
 *   after the backups that it keeps beyond its period.
 */
export const findHoles = ({ runs }: Catalog, isAfterBackup = false): readonly Damage[] =>
  runs
    .filter(({ segments }) => isAfterBackup || segments.length > 0)
    .flatMap(({ cluster, timeline, startIndex, segments }, at, selected) => {
      const previous = selected[at - 1];
      if (previous?.cluster !== cluster || previous.timeline !== timeline) return [];
      // A backup can be ahead of the archive.
      if (segments.length === 0) return [];
      const name = `entries ${previous.lastIndex + 1} to ${startIndex} of timeline ${timeline}`;
      const message = `${name} are missing from the store`;
      return { kind: 'missing', name, message, timeline, index: startIndex };
    });

/** A backup can be ahead of the archive, but not of segments that were written after it. */
const findOvertaken = ({ runs }: Catalog): readonly Damage[] =>
  runs
    .flatMap(({ backups, segments }) => (segments.length === 0 ? backups : []))
    .flatMap(({ name, cluster, timeline, index, createdMs }) => {
      const archive = runs.findLast(
        (run) => run.cluster === cluster && run.timeline === timeline && run.segments.length > 0,
      );
      const last = archive?.segments.at(-1);
      if (last === undefined || last.lastIndex >= index || last.toMs <= createdMs) return [];
      const message = `the backup ${name} claims entry ${index}, but the archive ended later, at entry ${last.lastIndex}: its position is false, or entries are missing`;
      return { kind: 'corrupt', name, message, timeline, index };
    });

/** Entries after the newest state, of which a voter has said that they were not archived. */
export const findUnarchived = ({ runs, markers }: Catalog): readonly Damage[] => {
  const newest = runs.at(-1);
  if (newest === undefined) return [];
  const { cluster, timeline, lastIndex } = newest;
  const indexes = markers.flatMap((marker) =>
    marker.kind === 'unarchived' && marker.cluster === cluster ? marker.index : [],
  );
  const index = Math.max(0, ...indexes);
  if (index <= lastIndex) return [];
  const message = `the store is out of date: it ends at entry ${lastIndex}, but the cluster went on to at least entry ${index} under a leader that did not archive`;
  return [{ kind: 'missing', name: `entries after ${lastIndex}`, message, timeline, index }];
};

/** What one listing shows to be missing. Neither a leader nor retention leaves such a state. */
export const findLosses = (catalog: Catalog): readonly Damage[] => [
  ...findHoles(catalog),
  ...findOvertaken(catalog),
  ...findUnarchived(catalog),
  ...catalog.lost.map(missingBackup),
];

/**
 * Downloads an object and compares its checksum. One that was deleted meanwhile is not corrupt.
 *
 * @throws CodedError `store_failed`, `format_too_new`
 */
export const findCorruption = (
  store: BackupStore,
  object: Backup | Segment,
): Promise<Damage | undefined> =>
  findDamageBy(store, object, () =>
    'index' in object ? checkBackup(store, object) : checkSegment(store, object),
  );

/** As {@link findCorruption}, but a backup that was deleted meanwhile is missing. */
export const verifyBackup = async (
  store: BackupStore,
  backup: Backup,
): Promise<Damage | undefined> => {
  let isIntact = false;
  const damage = await findDamageBy(store, backup, async () => {
    await checkBackup(store, backup);
    isIntact = true;
  });
  return isIntact ? undefined : (damage ?? missingBackup(backup));
};

const checkBackup = async (store: BackupStore, { name }: Backup): Promise<void> => {
  const manifest = await readManifest(store, name);
  const { restoreFields } = manifest;
  if (restoreFields !== undefined && restoreFields !== restoreFieldsDigest(manifest))
    throw new CodedError('backup_invalid', `the manifest of ${name} is corrupt`);
  return requireChecksum(store.get(name), manifest);
};

/** As {@link findCorruption}, but downloads only the first byte, and the manifest of a backup. */
export const findUnreadable = (
  store: BackupStore,
  object: Backup | Segment,
): Promise<Damage | undefined> =>
  findDamageBy(store, object, async () => {
    if ('index' in object) await readManifest(store, object.name);
    await Array.fromAsync(store.get(object.name, { end: 1 }));
  });

/**
 * The objects that a lifecycle rule has moved to cold storage. Some stores serve that storage class
 * like any other, so one object is tried for all.
 *
 * @throws CodedError `store_failed`
 */
export const findCold = async (
  store: BackupStore,
  { backups, segments, coldNames }: Catalog,
): Promise<readonly Damage[]> => {
  const [sample] = coldNames;
  if (sample === undefined) return [];
  try {
    await Array.fromAsync(store.get(sample, { end: 1 }));
    return [];
  } catch (error) {
    if (failureOf(error) !== 'refused') throw error;
  }
  return [...backups, ...segments]
    .filter(({ name }) => coldNames.has(name) || coldNames.has(manifestNameOf(name)))
    .map((one) => corruptObject(one, `${one.name} cannot be read, because it is in cold storage`));
};

const findDamageBy = async (
  store: BackupStore,
  object: Backup | Segment,
  read: () => Promise<void>,
): Promise<Damage | undefined> => {
  const { name, cluster } = object;
  let fault = await faultOf(read);
  if (failureOf(fault) === 'refused') {
    // Wrong credentials look the same. The object is to blame only if the store serves a new
    // object, and then still refuses this one.
    await requireWritable(store);
    fault = await faultOf(read);
  }
  if (fault === undefined) return undefined;
  const { backups, segments } = await readCatalog(store, cluster);
  if (![...backups, ...segments].some((listed) => listed.name === name)) return undefined;
  if (!isUnusableObject(fault)) throw fault;
  const { message } = fault;
  if (failureOf(fault) === 'refused')
    return corruptObject(object, `${name} cannot be read: ${message}`);
  return corruptObject(object, message.includes(name) ? message : `${message}: ${name}`);
};

/** What `read` throws, or undefined. */
const faultOf = (read: () => Promise<void>): Promise<unknown> =>
  read().catch((error: unknown) => error);

const corruptObject = (object: Backup | Segment, message: string): Damage => {
  const { name, timeline } = object;
  const index = 'index' in object ? object.index : object.lastIndex;
  return { kind: 'corrupt', name, message, timeline, index };
};
