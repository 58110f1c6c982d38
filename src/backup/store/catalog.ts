// The catalog of a backup store: object names, manifests and retention
// (docs/internals/formats/backup.md). A backup consists of a database file and a manifest. The
// manifest is written last and deleted first, so its presence marks a complete backup. Names
// include the cluster ID, which lets clusters share a store.
import * as Type from 'typebox';
import { CodedError } from '#errors.ts';
import { parseJsonFile } from '#json/schema.ts';
import { count, hexDigits } from '#json/shapes.ts';
import type { BackupStore, StoredObject } from './backup-store.ts';

/** The fields encoded in a backup's object name. */
export interface BackupName {
  /** Milliseconds since the Unix epoch. */
  readonly createdMs: number;
  readonly cluster: string;
  /** Index of the last log entry in the backup. */
  readonly index: number;
  readonly compressed: boolean;
}

const namePattern =
  /^stockade-(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z-([0-9a-f]{8})-(\d{1,16})\.sqlite(\.gz)?(?:\.age)?$/;

/** The prefix of a cluster ID that appears in object names. */
export const shortClusterId = (cluster: string): string => cluster.replaceAll('-', '').slice(0, 8);

/** Names sort by time, with a resolution of one second. */
export const formatBackupName = ({ createdMs, cluster, index, compressed }: BackupName): string => {
  const time = `${new Date(createdMs).toISOString().slice(0, 19).replaceAll(/[-:]/g, '')}Z`;
  return `stockade-${time}-${cluster}-${index}.sqlite${compressed ? '.gz' : ''}`;
};

/** Returns undefined if `name` is not a backup name. */
export const parseBackupName = (name: string): BackupName | undefined => {
  const match = namePattern.exec(name);
  if (match === null) return undefined;
  const [, year, month, day, hour, minute, second, cluster = '', index, gz] = match;
  const createdMs = Date.parse(`${year}-${month}-${day}T${hour}:${minute}:${second}Z`);
  if (Number.isNaN(createdMs)) return undefined;
  return { createdMs, cluster, index: Number(index), compressed: gz !== undefined };
};

/** The object name of a backup's manifest. */
export const manifestNameOf = (name: string): string => `${name}.json`;

const manifestBytesMax = 64 * 1024;

export const manifestFormat = 1;

const manifestSchema = Type.Object({
  format: Type.Literal(manifestFormat, {
    title: `${manifestFormat}, the only format that this build supports`,
  }),
  cluster: Type.String(),
  node: Type.String(),
  /** The Stockade version that took the backup. */
  version: Type.String(),
  /** Index of the last log entry in the backup. */
  index: count(),
  term: count(),
  /** Milliseconds since the Unix epoch. */
  createdMs: count(),
  /** Cluster time of the last entry in the backup. A restore starts it again from 0. */
  clusterTimeMs: count(),
  /**
   * The cluster time that has passed since the cluster's first backup in this store, across
   * restores. It orders backups and bounds their age, whatever the wall clock said.
   */
  elapsedMs: count(),
  /** Content hash of the database (docs/internals/formats/database.md). */
  content: hexDigits(64),
  rows: count(),
  /** Size before compression. */
  databaseBytes: count(),
  compressed: Type.Boolean(),
  bytes: count(),
  /** Hash of the stored object. */
  sha256: hexDigits(64),
  /** The age public keys that the object is encrypted to. Absent if it is not encrypted. */
  recipients: Type.Optional(Type.Immutable(Type.Array(Type.String()))),
});

/** The origin and checksums of a backup. */
export type Manifest = Readonly<Type.Static<typeof manifestSchema>>;

export const encodeManifest = (manifest: Manifest): string =>
  `${JSON.stringify(manifest, undefined, 2)}\n`;

const parseManifest = (name: string, text: string): Manifest => {
  const invalid = (reason: string): CodedError =>
    new CodedError('backup_invalid', `the manifest of ${name} is invalid: ${reason}`, {
      hint: 'Choose another backup.',
    });
  return parseJsonFile(manifestSchema, text, invalid).value;
};

export interface ListedBackup extends BackupName {
  readonly name: string;
  readonly bytes: number;
}

/** The backups that have a manifest, by date, latest first. */
export const completeBackups = (objects: readonly StoredObject[]): readonly ListedBackup[] => {
  const names = new Set(objects.map(({ name }) => name));
  return objects
    .flatMap(({ name, bytes }): readonly ListedBackup[] => {
      const parsed = names.has(manifestNameOf(name)) ? parseBackupName(name) : undefined;
      return parsed === undefined ? [] : [{ ...parsed, name, bytes }];
    })
    .sort((left, right) => right.createdMs - left.createdMs || right.index - left.index);
};

/** 0 for a damaged manifest, whose backup cannot be restored. */
const elapsedMsOf = async (store: BackupStore, { name }: ListedBackup): Promise<number> => {
  try {
    return (await readManifest(store, name)).elapsedMs;
  } catch (error) {
    if (error instanceof CodedError && error.code === 'backup_invalid') return 0;
    throw error;
  }
};

/**
 * The complete backups of a cluster, newest first. Manifests are read only if dates and log indexes
 * disagree about the order, which they do after a jump of the clock or a restore.
 *
 * @param cluster its ID, full or short
 * @throws CodedError `store_failed`
 */
export const backupsOf = async (
  store: BackupStore,
  objects: readonly StoredObject[],
  cluster: string,
): Promise<readonly ListedBackup[]> => {
  const byDate = completeBackups(objects).filter(
    (backup) => backup.cluster === shortClusterId(cluster),
  );
  if (byDate.every(({ index }, at) => index >= (byDate[at + 1]?.index ?? 0))) return byDate;
  const timed = [];
  for (const backup of byDate) timed.push({ backup, elapsedMs: await elapsedMsOf(store, backup) });
  return timed.sort((left, right) => right.elapsedMs - left.elapsedMs).map(({ backup }) => backup);
};

export interface Retention {
  /** Number of backups to keep; 0 means unlimited. */
  readonly count: number;
  /** Maximum age; undefined means unlimited. */
  readonly ageMs: number | undefined;
}

/** A backup that has no manifest after this long is considered abandoned. */
const unfinishedMsMax = 24 * 3_600_000;

/**
 * The cluster's objects to delete, in deletion order. The newest backup is always kept. A backup is
 * too old only if the wall clock and cluster time both say so.
 *
 * @throws CodedError `store_failed`
 */
export const expiredObjects = async (
  store: BackupStore,
  cluster: string,
  { count: countMax, ageMs = Number.POSITIVE_INFINITY }: Retention,
  nowMs: number,
): Promise<readonly string[]> => {
  const objects = await store.list();
  const [newest, ...older] = await backupsOf(store, objects, cluster);
  if (newest === undefined) return [];
  const expired = countMax === 0 ? [] : older.splice(countMax - 1);
  const newestMs = await elapsedMsOf(store, newest);
  for (const backup of older.filter(({ createdMs }) => nowMs - createdMs > ageMs).reverse()) {
    if (newestMs - (await elapsedMsOf(store, backup)) <= ageMs) break;
    expired.push(backup);
  }
  const complete = new Set(completeBackups(objects).map(({ name }) => name));
  const unfinished = objects.flatMap(({ name }) => {
    const parsed = parseBackupName(name);
    const isOwnIncomplete = parsed?.cluster === shortClusterId(cluster) && !complete.has(name);
    return isOwnIncomplete && nowMs - parsed.createdMs > unfinishedMsMax ? [name] : [];
  });
  return [...expired.flatMap(({ name }) => [manifestNameOf(name), name]), ...unfinished];
};

/** Downloads and validates a manifest. @throws CodedError `store_failed`, `backup_invalid` */
export const readManifest = async (store: BackupStore, name: string): Promise<Manifest> => {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of store.get(manifestNameOf(name))) {
    bytes += chunk.length;
    if (bytes > manifestBytesMax) break;
    chunks.push(chunk);
  }
  return parseManifest(name, Buffer.concat(chunks).toString('utf8'));
};

/**
 * Selects the named backup, or by default the newest.
 *
 * @throws CodedError `not_found` if there is none, or if several clusters make it ambiguous
 */
export const selectBackup = async (
  store: BackupStore,
  backupName: string | undefined,
): Promise<ListedBackup> => {
  const location = store.description;
  const objects = await store.list();
  const backups = completeBackups(objects);
  const backup =
    backupName === undefined ? backups[0] : backups.find(({ name }) => name === backupName);
  if (backup === undefined) {
    const description = backupName === undefined ? 'no backup' : `no backup ${backupName}`;
    throw new CodedError('not_found', `there is ${description} in ${location}`, {
      hint: 'List the backups: stockade backups --store FILE',
    });
  }
  if (backupName !== undefined) return backup;
  const clusters = new Set(backups.map(({ cluster }) => cluster));
  if (clusters.size > 1) {
    throw new CodedError('not_found', `${location} holds backups of ${clusters.size} clusters`, {
      hint: 'Specify a backup by name. List them with: stockade backups --store FILE',
    });
  }
  const [newest = backup] = await backupsOf(store, objects, backup.cluster);
  return newest;
};
