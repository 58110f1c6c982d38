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

/** The backups that have a manifest, newest first. */
export const completeBackups = (objects: readonly StoredObject[]): readonly ListedBackup[] => {
  const names = new Set(objects.map(({ name }) => name));
  return objects
    .flatMap(({ name, bytes }): readonly ListedBackup[] => {
      const parsed = names.has(manifestNameOf(name)) ? parseBackupName(name) : undefined;
      return parsed === undefined ? [] : [{ ...parsed, name, bytes }];
    })
    .sort((left, right) => right.createdMs - left.createdMs || right.index - left.index);
};

/** The backups of the cluster with this full ID. */
export const filterByCluster = (
  backups: readonly ListedBackup[],
  cluster: string,
): readonly ListedBackup[] =>
  backups.filter((backup) => backup.cluster === shortClusterId(cluster));

export interface Retention {
  /** Number of backups to keep; 0 means unlimited. */
  readonly count: number;
  /** Maximum age; undefined means unlimited. */
  readonly ageMs: number | undefined;
}

/** A backup that has no manifest after this long is considered abandoned. */
const unfinishedMsMax = 24 * 3_600_000;

/** The cluster's objects to delete, in deletion order. The newest backup is always kept. */
export const expiredObjects = (
  objects: readonly StoredObject[],
  cluster: string,
  { count: countMax, ageMs }: Retention,
  nowMs: number,
): readonly string[] => {
  const [newest, ...older] = filterByCluster(completeBackups(objects), cluster);
  if (newest === undefined) return [];
  const tooMany = countMax === 0 ? [] : older.slice(countMax - 1);
  const tooOld = older.filter(({ createdMs }) => ageMs !== undefined && nowMs - createdMs > ageMs);
  const complete = new Set([newest, ...older].map(({ name }) => name));
  const unfinished = objects.flatMap(({ name }) => {
    const parsed = parseBackupName(name);
    const isOwnIncomplete = parsed?.cluster === shortClusterId(cluster) && !complete.has(name);
    return isOwnIncomplete && nowMs - parsed.createdMs > unfinishedMsMax ? [name] : [];
  });
  const expired = new Set([...tooMany, ...tooOld].map(({ name }) => name));
  return [...[...expired].flatMap((name) => [manifestNameOf(name), name]), ...unfinished];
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
export const selectBackup = (
  objects: readonly StoredObject[],
  backupName: string | undefined,
  location: string,
): ListedBackup => {
  const backups = completeBackups(objects);
  const backup =
    backupName === undefined ? backups[0] : backups.find(({ name }) => name === backupName);
  if (backup === undefined) {
    const description = backupName === undefined ? 'no backup' : `no backup ${backupName}`;
    throw new CodedError('not_found', `there is ${description} in ${location}`, {
      hint: 'List the backups: stockade backups --store FILE',
    });
  }
  const clusters = new Set(backups.map(({ cluster }) => cluster));
  if (backupName === undefined && clusters.size > 1) {
    throw new CodedError('not_found', `${location} holds backups of ${clusters.size} clusters`, {
      hint: 'Specify a backup by name. List them with: stockade backups --store FILE',
    });
  }
  return backup;
};
