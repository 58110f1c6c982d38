// Checks that the writer runs before it opens a database, for damage that SQLite would miss. They
// must precede any connection of this process, because closing a file drops its locks.

import type { FileSystem, OpenFile } from '#base/io/file-system.ts';
import { machineFault } from '#db/sqlite/machine-errors.ts';
import { type DatabasePaths, fileBytes, pageBytesFrom, pageSizeEnd } from './database-files.ts';
import { WalTail } from './wal-tail.ts';

const pageBytesOf = (database: string, files: FileSystem): number => {
  using file = files.open(database, 'read');
  return pageBytesFrom(readAt(file, pageSizeEnd, 0));
};

const isInWal = (page: number, wal: string, files: FileSystem): boolean => {
  if (fileBytes(wal, files) === 0) return false;
  using file = files.open(wal, 'read');
  const tail = new WalTail(file);
  for (let pages = tail.next(); pages !== undefined; pages = tail.next()) {
    if (pages.has(page)) return true;
  }
  return false;
};

/**
 * Refuses an empty file, or one that ends within a page. SQLite detects missing pages, but reads
 * the rest of a partial one as zeros. A partial page that is also in the WAL is harmless: it comes
 * from an interrupted checkpoint.
 *
 * @param mayBeEmpty this is the first generation, which may be empty
 * @throws CodedError `storage_failed`
 */
export const refuseTruncatedFile = (
  { database, writeAheadLog }: DatabasePaths,
  mayBeEmpty: boolean,
  files: FileSystem,
): void => {
  const corruptionError = (message: string) =>
    machineFault(`${database} is damaged`, { message, code: 'SQLITE_CORRUPT' });
  const bytes = fileBytes(database, files);
  if (bytes === 0 && !mayBeEmpty) throw corruptionError('it is empty');
  const pageBytes = pageBytesOf(database, files);
  // SQLite either recovers a partial first page from its journal or rejects the file.
  if (pageBytes === 0 || bytes < pageBytes || bytes % pageBytes === 0) return;
  const page = Math.ceil(bytes / pageBytes);
  if (!isInWal(page, writeAheadLog, files)) throw corruptionError(`it ends within page ${page}`);
};

// Offsets are from sqlite.org/walformat.html and fileformat.html, section 4.1.

const saltBytes = 8;
const [indexSaltOffset, walSaltOffset, frameSaltOffset, backfillOffset] = [32, 16, 40, 96];

const readAt = (file: OpenFile, bytes: number, position: number): Buffer => {
  const buffer = Buffer.alloc(bytes);
  file.read(buffer, position);
  return buffer;
};

/** Also true if the index belongs to another WAL, as it may after a power failure. */
const hasIntactCheckpointedFrames = (wal: OpenFile, index: Buffer): boolean => {
  const tail = new WalTail(wal);
  // If the header is damaged, the first frame has the same salt.
  const salt = readAt(wal, saltBytes, tail.position.salts === '' ? frameSaltOffset : walSaltOffset);
  // The index has the byte order of this machine.
  const [checkpointedFrames = 0] = new Uint32Array(
    Uint8Array.from(index.subarray(backfillOffset)).buffer,
  );
  const matchesWal =
    index.readUInt32BE(0) !== 0 &&
    salt.equals(index.subarray(indexSaltOffset, indexSaltOffset + saltBytes));
  if (checkpointedFrames === 0 || !matchesWal) return true;
  // Only whole transactions are checkpointed.
  while (tail.position.frames < checkpointedFrames) if (tail.next() === undefined) return false;
  return true;
};

/**
 * Refuses a WAL in which a checkpointed frame is corrupt. Call this before `resetWalIndex`.
 *
 * SQLite treats the first frame with a bad checksum as the end of the WAL. That is correct after a
 * power failure. If the frame was checkpointed, however, recovery replays older frames over a newer
 * database, and entries would silently be applied twice.
 *
 * @throws CodedError `storage_failed`
 */
export const refuseCorruptWal = (paths: DatabasePaths, files: FileSystem): void => {
  const indexPath = `${paths.database}-shm`;
  if (fileBytes(indexPath, files) === 0 || fileBytes(paths.writeAheadLog, files) === 0) return;
  using index = files.open(indexPath, 'read');
  using wal = files.open(paths.writeAheadLog, 'read');
  if (hasIntactCheckpointedFrames(wal, readAt(index, backfillOffset + 4, 0))) return;
  throw machineFault(paths.writeAheadLog, {
    code: 'SQLITE_CORRUPT',
    message: 'a checkpointed frame is corrupt',
  });
};

/** Both copies of the WAL index header. */
const headerBytes = 96;

/**
 * Makes the next connection rebuild the WAL index (the -shm file) from the valid frames, with none
 * counted as checkpointed. No writer may be running.
 *
 * The index is updated before any sync, and readers keep it alive between writers. After a failed
 * sync, the next writer would otherwise trust pages that never reached the disk.
 */
export const resetWalIndex = (database: string, files: FileSystem): void => {
  const path = `${database}-shm`;
  if ((files.status(path)?.bytes ?? 0) < headerBytes) return;
  using file = files.open(path, 'write');
  file.write([new Uint8Array(headerBytes)], 0);
};
