// Finds objects that are missing from a store or corrupt. This needs no private key.
import { checkSegment } from '#backup/archive/segments.ts';
import { verifyChunks } from '#backup/fetch-backup.ts';
import type { StoreFindings } from '#cluster/peers/peer-calls.ts';
import { CodedError } from '#errors.ts';
import type { BackupStore } from './backup-store.ts';
import { type Catalog, readCatalog } from './catalog.ts';
import { type Backup, readManifest, type Segment } from './object-names.ts';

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

/** `error` is from reading `object`. @throws it, unless it says that the object is corrupt */
export const corruptionFrom = (object: Backup | Segment, error: unknown): Damage => {
  if (!(error instanceof CodedError) || error.code !== 'backup_invalid') throw error;
  const { name, timeline } = object;
  const message = error.message.includes(name) ? error.message : `${error.message}: ${name}`;
  const index = 'index' in object ? object.index : object.lastIndex;
  return { kind: 'corrupt', name, message, timeline, index };
};

/**
 * Downloads an object and compares its checksum. One that was deleted meanwhile is not corrupt.
 *
 * @throws CodedError `store_failed`, `format_too_new`
 */
export const findCorruption = async (
  store: BackupStore,
  object: Backup | Segment,
): Promise<Damage | undefined> => {
  try {
    if ('index' in object) await checkBackup(store, object);
    else await checkSegment(store, object);
    return undefined;
  } catch (error) {
    const { backups, segments } = await readCatalog(store, object.cluster);
    const isListed = [...backups, ...segments].some(({ name }) => name === object.name);
    return isListed ? corruptionFrom(object, error) : undefined;
  }
};

const checkBackup = async (store: BackupStore, { name }: Backup): Promise<void> => {
  const manifest = await readManifest(store, name);
  for await (const _chunk of verifyChunks(store.get(name), manifest));
};
