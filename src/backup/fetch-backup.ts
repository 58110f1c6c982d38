// Copies a backup to a local file and verifies it before use: the size and digest of the stored
// object, the digest of the file in it, and the integrity of the database.

import { createHash } from 'node:crypto';
import { dirname } from 'node:path';
import type { SqliteJob } from '#backup/sqlite/sqlite-job.ts';
import type { Manifest } from '#backup/store/object-names.ts';
import { CodedError } from '#base/errors.ts';
import type { FileSystem } from '#base/io/file-system.ts';
import { countBulk } from '#base/io/garbage-collector.ts';
import type { FileContent } from '#db/backup/backup-state.ts';
import { gunzipChunks, isGzip } from '#db/backup/compression.ts';
import { requireDiskSpace } from '#db/snapshot/snapshot-file.ts';
import { decrypt } from './encryption.ts';

/** Free disk space is checked at this interval, since the final size may be unknown. */
const spaceCheckBytes = 16 * 1024 * 1024;

const invalidBackupError = (reason: string): CodedError =>
  new CodedError('backup_invalid', `the backup ${reason}`, {
    hint: 'Choose another backup with --name. To list them, run stockade backups --store FILE.',
  });

/** The size of a file, and its hexadecimal SHA-256. */
export type Checksum = Pick<Manifest, 'bytes' | 'sha256'>;

/** Passes chunks through, and throws if their size or digest differs from the manifest. */
export async function* verifyChunks(
  chunks: AsyncIterable<Buffer>,
  { bytes: expectedBytes, sha256 }: Checksum,
): AsyncGenerator<Buffer> {
  const hash = createHash('sha256');
  let bytes = 0;
  for await (const chunk of chunks) {
    bytes += chunk.length;
    if (bytes > expectedBytes) throw invalidBackupError('is longer than its manifest says');
    hash.update(chunk);
    countBulk(chunk.length);
    yield chunk;
  }
  if (bytes !== expectedBytes)
    throw invalidBackupError(`has ${bytes} bytes, its manifest says ${expectedBytes}`);
  if (hash.digest('hex') !== sha256) throw invalidBackupError('is corrupt: its digest differs');
}

/** Reads a stream to its end. @throws as {@link verifyChunks} */
export const requireChecksum = async (
  chunks: AsyncIterable<Buffer>,
  expected: Checksum,
): Promise<void> => {
  for await (const _chunk of verifyChunks(chunks, expected));
};

/** Decompresses the stream if it starts with the gzip signature. */
export async function* decompressIfGzip(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  const iterator = chunks[Symbol.asyncIterator]();
  const first = await iterator.next();
  if (first.done === true) return;
  const allChunks = async function* (): AsyncGenerator<Buffer> {
    yield first.value;
    for (let next = await iterator.next(); !next.done; next = await iterator.next())
      yield next.value;
  };
  if (isGzip(first.value)) yield* gunzipChunks(allChunks());
  else yield* allChunks();
}

/** As {@link decompressIfGzip}. @throws CodedError `backup_invalid` */
export async function* decompressBackup(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  try {
    yield* decompressIfGzip(chunks);
  } catch (error) {
    if (error instanceof Error && 'code' in error && String(error.code).startsWith('Z_')) {
      throw invalidBackupError(`cannot be uncompressed: ${error.message}`);
    }
    throw error;
  }
}

const writeChunks = async (
  chunks: AsyncIterable<Buffer>,
  path: string,
  manifest: Manifest | undefined,
  files: FileSystem,
): Promise<void> => {
  const { databaseBytes: bytesMax = Infinity, databaseSha256 } = manifest ?? {};
  const hash = databaseSha256 === undefined ? undefined : createHash('sha256');
  using file = files.create(path);
  let bytes = 0;
  let nextCheckBytes = 0;
  for await (const chunk of chunks) {
    if (bytes + chunk.length > bytesMax) {
      throw invalidBackupError('holds a larger database than its manifest says');
    }
    if (bytes >= nextCheckBytes) {
      requireDiskSpace(dirname(path), spaceCheckBytes, files);
      nextCheckBytes = bytes + spaceCheckBytes;
    }
    file.write([chunk], bytes);
    hash?.update(chunk);
    countBulk(chunk.length);
    bytes += chunk.length;
  }
  if (hash?.digest('hex') !== databaseSha256) {
    throw invalidBackupError('does not match its source database: the digest of the file differs');
  }
};

/**
 * Writes the database of a backup to `path`, and compares it with the checksums of its manifest.
 * The caller has a SQLite job check the file.
 *
 * @param identities age private keys. Without a manifest, they imply that the input is encrypted.
 * @throws CodedError `backup_invalid`, `disk_full`, and whatever `chunks` throws
 */
export const unpackBackup = (
  chunks: AsyncIterable<Buffer>,
  manifest: Manifest | undefined,
  path: string,
  files: FileSystem,
  identities: readonly string[] = [],
): Promise<void> => {
  const source = manifest === undefined ? chunks : verifyChunks(chunks, manifest);
  const encrypted =
    manifest === undefined ? identities.length > 0 : manifest.recipients !== undefined;
  const plain = decompressBackup(encrypted ? decrypt(source, identities) : source);
  return writeChunks(plain, path, manifest, files);
};

/**
 * Writes the database of a backup to the path of a new job, which checks it and hashes its rows.
 *
 * @throws as {@link unpackBackup}
 */
export const fetchChunks = async (
  chunks: AsyncIterable<Buffer>,
  manifest: Manifest | undefined,
  { path, calls }: SqliteJob,
  files: FileSystem,
  identities: readonly string[] = [],
): Promise<FileContent> => {
  await unpackBackup(chunks, manifest, path, files, identities);
  const content = await calls.verify({ path, isPrivateCopy: true });
  if (manifest !== undefined && content.digest !== manifest.content) {
    throw invalidBackupError('does not match its source database: its content hash differs');
  }
  return content;
};
