// The names and manifests of the objects in a store (docs/internals/formats.md#backup-stores).
// Neither is encrypted, so a node can continue and prune its archive without a private key.
import { createHash } from 'node:crypto';
import * as Type from 'typebox';
import { CodedError } from '#base/errors.ts';
import { parseJsonFile } from '#base/json/schema.ts';
import { count, hexDigits } from '#base/json/shapes.ts';
import { refuseNewerFormat } from '#base/version.ts';
import { type BackupStore, readObject } from './backup-store.ts';
import { isUnusableObject } from './store-error.ts';

/** The history that an object belongs to. */
export interface TimelineId {
  /** See {@link shortClusterId}. */
  readonly cluster: string;
  /** Counts from 1. A leader that cannot continue the archive begins the next one. */
  readonly timeline: number;
}

/** A copy of the database. */
export interface Backup extends TimelineId {
  readonly name: string;
  /** Milliseconds since the Unix epoch. */
  readonly createdMs: number;
  /** The last log entry in it. */
  readonly index: number;
}

/** Consecutive log entries. The name is the manifest, so one request stores it atomically. */
export interface Segment extends TimelineId {
  readonly name: string;
  readonly firstIndex: number;
  readonly lastIndex: number;
  readonly lastTerm: number;
  /** The first 16 digits of the last entry's digest. */
  readonly lastDigest: string;
  /**
   * The lowest and highest time of its writes, in milliseconds since the Unix epoch. Without
   * writes, `toMs` is the time of the upload, and since 1.4 `fromMs` is higher.
   */
  readonly fromMs: number;
  readonly toMs: number;
}

/** The prefix of a cluster ID that appears in object names. */
export const shortClusterId = (cluster: string): string => cluster.replaceAll('-', '').slice(0, 8);

/** The name without `.gz` and `.age`. */
export const formatBackupName = ({ createdMs, cluster, timeline, index }: Omit<Backup, 'name'>) => {
  const time = new Date(createdMs).toISOString().replaceAll(/[-:]/g, '');
  return `stockade-${time}-${cluster}-${timeline}-${index}.sqlite`;
};

const backupPattern =
  /^stockade-(\d{4})(\d\d)(\d\dT\d\d)(\d\d)(\d\d\.\d{3}Z)-([0-9a-f]{8})-(\d{1,9})-(\d{1,16})\.sqlite(?:\.gz)?(?:\.age)?$/;

/** Undefined if `name` is not that of a backup. */
export const backupFrom = (name: string): Backup | undefined => {
  const [, year, month, dayAndHour, minute, second, cluster, timeline, index] =
    backupPattern.exec(name) ?? [];
  const createdMs = Date.parse(`${year}-${month}-${dayAndHour}:${minute}:${second}`);
  if (cluster === undefined || Number.isNaN(createdMs)) return undefined;
  return { name, createdMs, cluster, timeline: Number(timeline), index: Number(index) };
};

/** The name up to its checksum, which covers this text and the object. */
export const formatSegmentStem = (segment: Omit<Segment, 'name'>): string => {
  const { cluster, timeline, firstIndex, lastIndex, lastTerm, lastDigest, fromMs, toMs } = segment;
  const fields = [cluster, timeline, firstIndex, lastIndex, lastTerm, lastDigest, fromMs, toMs];
  return `stockade-log-${fields.join('-')}-`;
};

const segmentPattern =
  /^stockade-log-[0-9a-f]{8}(?:-\d{1,16}){4}-[0-9a-f]{16}(?:-\d{1,15}){2}-[0-9a-f]{32}\.gz(?:\.age)?$/;

/** Undefined if `name` is not that of a segment. */
export const segmentFrom = (name: string): Segment | undefined => {
  if (!segmentPattern.test(name)) return undefined;
  const [, , cluster = '', timeline, first, last, term, lastDigest = '', from, to] =
    name.split('-');
  return {
    name,
    cluster,
    timeline: Number(timeline),
    firstIndex: Number(first),
    lastIndex: Number(last),
    lastTerm: Number(term),
    lastDigest,
    fromMs: Number(from),
    toMs: Number(to),
  };
};

/** A backup's manifest is written last and deleted first, so it marks a complete backup. */
export const manifestNameOf = (name: string): string => `${name}.json`;

const manifestBytesMax = 64 * 1024;

export const manifestFormat = 2;

const manifestSchema = Type.Object({
  format: Type.Literal(manifestFormat, {
    title: `${manifestFormat}, the only format that this build supports`,
  }),
  /** The name of the backup, which shows a manifest that was renamed. */
  name: Type.String(),
  cluster: Type.String(),
  node: Type.String(),
  /** The ID of the engine that took the backup. It begins with Stockade's version. */
  engine: Type.String(),
  /** The ID of the last load before the backup, or empty. */
  load: Type.String(),
  /** The last log entry in the backup. */
  index: count(),
  term: count(),
  /** Cluster time of the last write in the backup. A restore starts it again from 0. */
  clusterTimeMs: count(),
  /**
   * The cluster time that has passed since the cluster's first backup in this store, across
   * restores. It bounds the age of a backup, whatever the wall clock said.
   */
  elapsedMs: count(),
  /** The cluster time from its last write to the backup. This and the next three are new in 1.5. */
  idleMs: Type.Optional(count()),
  /** How long it took to copy, store and verify. */
  tookMs: Type.Optional(count()),
  /** A purge has asked for this backup. */
  isPurge: Type.Optional(Type.Boolean()),
  /** How many backups, including this one, are certain to be later than the last purge. */
  sincePurge: Type.Optional(count()),
  /** Content hash of the database (docs/internals/formats.md#database). */
  content: hexDigits(64),
  rows: count(),
  /** Size before compression. */
  databaseBytes: count(),
  /** Hash of the database file, which was verified before it was compressed. New in 1.6. */
  databaseSha256: Type.Optional(hexDigits(64)),
  bytes: count(),
  /** Hash of the stored object. */
  sha256: hexDigits(64),
  /** The age public keys that the object is encrypted to. Absent if it is not encrypted. */
  recipients: Type.Optional(Type.Immutable(Type.Array(Type.String()))),
  /** See {@link restoreFieldsDigest}. New in 1.6. */
  restoreFields: Type.Optional(hexDigits(64)),
});

/** What the manifests of all formats have. */
const anyManifestSchema = Type.Object({ format: count() });

/** The origin and checksums of a backup. */
export type Manifest = Readonly<Type.Static<typeof manifestSchema>>;

/** Damage to these fields fails a restore, although the object still matches its checksum. */
export const restoreFieldsDigest = (manifest: Manifest): string => {
  const { content, databaseBytes, databaseSha256, recipients } = manifest;
  const text = JSON.stringify([content, databaseBytes, databaseSha256, recipients]);
  return createHash('sha256').update(text).digest('hex');
};

/** Downloads a manifest. @throws CodedError `store_failed`, `backup_invalid`, `format_too_new` */
export const readManifest = async (store: BackupStore, name: string): Promise<Manifest> => {
  const invalid = (reason: string): CodedError =>
    new CodedError('backup_invalid', `the manifest of ${name} is invalid: ${reason}`, {
      hint: 'Choose another backup with --name.',
    });
  const text = (await readObject(store, manifestNameOf(name), manifestBytesMax)).toString();
  const { format } = parseJsonFile(anyManifestSchema, text, invalid).value;
  refuseNewerFormat(`the backup ${name}`, format, manifestFormat);
  const manifest = parseJsonFile(manifestSchema, text, invalid).value;
  if (manifest.name !== name) throw invalid('it describes another backup');
  return manifest;
};

/** As {@link readManifest}, but undefined for an unusable one, which must not stop new backups. */
export const tryReadManifest = (store: BackupStore, name: string): Promise<Manifest | undefined> =>
  readManifest(store, name).catch((error: unknown) => {
    if (isUnusableObject(error)) return undefined;
    throw error;
  });
