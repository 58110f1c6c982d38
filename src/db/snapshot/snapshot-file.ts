// The snapshot file format, and helpers for handling large copies of the database.

import { CodedError } from '#base/errors.ts';
import type { FileSystem } from '#base/io/file-system.ts';
import type { Message } from '#base/json/message-shape.ts';
import { headerMagic, pageBytesFrom } from '#db/storage/database-files.ts';
import type { ErrorFactory } from './check-schema.ts';
import type { offerSchema } from './snapshot-schemas.ts';

const kib = 1024;
const mib = 1024 * kib;

/** Bytes that are read, compressed and written at a time. */
export const chunkBytes = 1 * mib;

/** Level 1 takes a third of the time of level 3, for output that is a few percent larger. */
export const compressionLevel = 1;

/** Limits the decompression window to 16 MiB. Level 1 needs 512 KiB. */
export const windowLogMax = 24;

/** A copy must leave a tenth of the disk free, up to 1 GiB, for the Raft log and the WAL. */
const reservedFreeBytes = 1024 * mib;
const reservedFreeShare = 0.1;

/** Versions of a snapshot, by the place of its configuration. Both are a compressed database. */
export const snapshotVersions = { inDatabase: 1, inOffer: 2 } as const;

/** The metadata that is sent before a snapshot's content. */
export type SnapshotOffer = Message<typeof offerSchema>;

/**
 * Checks that a copy of the database would not fill the disk.
 *
 * @param share scales the space that must stay free
 * @throws CodedError `disk_full`
 */
export const requireDiskSpace = (
  directory: string,
  bytes: number,
  files: FileSystem,
  share = 1,
): void => {
  const { freeBytes, totalBytes } = files.space(directory);
  const reservedBytes = reservedBytesOf(totalBytes, share);
  if (freeBytes - bytes >= reservedBytes) return;
  throw new CodedError(
    'disk_full',
    `a copy of the database needs ${bytes} bytes in ${directory}; ${freeBytes} are free, ${reservedBytes} must stay free`,
    { hint: 'Free some space on this disk. Snapshots for other nodes are retried automatically.' },
  );
};

/** Whether {@link requireDiskSpace} would return. */
export const hasDiskSpace = (
  directory: string,
  bytes: number,
  files: FileSystem,
  share: number,
): boolean => {
  const { freeBytes, totalBytes } = files.space(directory);
  return freeBytes - bytes >= reservedBytesOf(totalBytes, share);
};

const reservedBytesOf = (totalBytes: number, share: number): number =>
  Math.floor(share * Math.min(reservedFreeBytes, totalBytes * reservedFreeShare));

const headerBytes = 100;

/**
 * Checks a file's header before SQLite opens it (sqlite.org/fileformat2.html).
 *
 * @throws the error from `createError` unless the file is a complete, self-contained database
 */
export const checkHeader = (path: string, files: FileSystem, createError: ErrorFactory): void => {
  const header = Buffer.alloc(headerBytes);
  using file = files.open(path, 'read');
  const fileBytes = file.status().bytes;
  if (file.read(header, 0) < headerBytes) throw createError('it is not a database');
  if (header.toString('latin1', 0, headerMagic.length) !== headerMagic)
    throw createError('it is not a database');
  const pageBytes = pageBytesFrom(header);
  const isValidPageSize = pageBytes >= 512 && (pageBytes & (pageBytes - 1)) === 0;
  if (!isValidPageSize) throw createError(`its page size of ${pageBytes} bytes is invalid`);
  // Version 2 means WAL mode, and no WAL came with the file.
  if (header[18] !== 1 || header[19] !== 1)
    throw createError('it is in WAL mode, or has an unknown format version');
  const pages = header.readUInt32BE(28);
  if (pages * pageBytes !== fileBytes) {
    throw createError(`its header says ${pages} pages, the file has ${fileBytes} bytes`);
  }
};
