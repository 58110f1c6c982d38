// A database file that has lost its end. Whole pages that are missing SQLite finds itself; the rest
// of a last page it copies as zeros, and once the file has grown nothing shows the loss any more.
import { machineFault } from '#db/sqlite/machine-errors.ts';
import type { FileSystem, OpenFile } from '#io/file-system.ts';
import { type DatabasePaths, fileBytes, pageBytesFrom, pageSizeEnd } from './database-files.ts';
import { WalTail } from './wal-tail.ts';

const pageBytesOf = (database: string, files: FileSystem): number => {
  const header = Buffer.alloc(pageSizeEnd);
  const file = files.open(database, 'read');
  try {
    file.read(header, 0);
  } finally {
    file.close();
  }
  return pageBytesFrom(header);
};

const isInLog = (page: number, log: string, files: FileSystem): boolean => {
  if (fileBytes(log, files) === 0) return false;
  const file = files.open(log, 'read');
  try {
    const tail = new WalTail(file);
    for (let pages = tail.next(); pages !== undefined; pages = tail.next()) {
      if (pages.has(page)) return true;
    }
    return false;
  } finally {
    file.close();
  }
};

/**
 * Refuses a file that is empty although it was made whole, or ends within a page that the log does
 * not have: a checkpoint that was cut off leaves one that it has. Before this process opens the
 * database: to close the file drops its locks.
 *
 * @param beginsEmpty it is the first generation, not a snapshot, a load or a vacuum
 * @throws CodedError `storage_failed`
 */
export const refuseCutFile = (
  { database, writeAheadLog }: DatabasePaths,
  beginsEmpty: boolean,
  files: FileSystem,
): void => {
  const refusal = (message: string) =>
    machineFault(`${database} is damaged`, { message, code: 'SQLITE_CORRUPT' });
  const bytes = fileBytes(database, files);
  if (bytes === 0 && !beginsEmpty) throw refusal('it is empty');
  const pageBytes = pageBytesOf(database, files);
  // Of a first page SQLite has a journal, or it says itself that this is no database.
  if (pageBytes === 0 || bytes < pageBytes || bytes % pageBytes === 0) return;
  const page = Math.ceil(bytes / pageBytes);
  if (!isInLog(page, writeAheadLog, files)) throw refusal(`it ends within page ${page}`);
};

// SQLite takes the first frame of its write-ahead log whose checksum fails for the end. That is
// right behind a cut of power. But where a frame has rotted that was synced and written back, the
// frames before it are laid over a database file that is further: the applied index is an old one,
// other pages are not, and entries would be applied twice without any error. The index of the log
// says how many frames were written back (sqlite.org/walformat.html; fileformat.html, 4.1).

const saltBytes = 8;
const [saltInIndex, saltInLog, saltInFirstFrame, writtenInIndex] = [32, 16, 40, 96];

const readAt = (file: OpenFile, bytes: number, position: number): Buffer => {
  const read = Buffer.alloc(bytes);
  file.read(read, position);
  return read;
};

/** True also for an index of another log: one of the two may be older behind a cut of power. */
const hasWrittenFrames = (log: OpenFile, index: Buffer): boolean => {
  const tail = new WalTail(log);
  // A header that is damaged does not tell whose it is; the frame in the same sector does.
  const salt = readAt(log, saltBytes, tail.position.salts === '' ? saltInFirstFrame : saltInLog);
  // The index has the byte order of this machine.
  const [written = 0] = new Uint32Array(Uint8Array.from(index.subarray(writtenInIndex)).buffer);
  const isOfThisLog =
    index.readUInt32BE(0) !== 0 &&
    salt.equals(index.subarray(saltInIndex, saltInIndex + saltBytes));
  if (written === 0 || !isOfThisLog) return true;
  // Only whole transactions are written back.
  while (tail.position.frames < written) if (tail.next() === undefined) return false;
  return true;
};

/**
 * Only where `forgetWalIndex` may be called, and before it.
 *
 * @throws CodedError `storage_failed` as for a damaged database
 */
export const refuseRottedLog = (paths: DatabasePaths, files: FileSystem): void => {
  const indexPath = `${paths.database}-shm`;
  if (fileBytes(indexPath, files) === 0 || fileBytes(paths.writeAheadLog, files) === 0) return;
  const [index, log] = [files.open(indexPath, 'read'), files.open(paths.writeAheadLog, 'read')];
  try {
    if (hasWrittenFrames(log, readAt(index, writtenInIndex + 4, 0))) return;
  } finally {
    index.close();
    log.close();
  }
  throw machineFault(paths.writeAheadLog, {
    code: 'SQLITE_CORRUPT',
    message: 'what was written back from it cannot be read any more',
  });
};

// SQLite's index of the write-ahead log (the -shm file; sqlite.org/walformat.html) says which of
// its pages count, and how many are in the database file. It says both before any sync, and readers
// keep it alive from one writer to the next. Had a sync failed, the next writer would build on
// pages that the disk never got: with the index it checks none.

/** Both copies of its header. */
const headerBytes = 96;

/**
 * Has the next connection build the index again, of the pages whose checksums hold and with nothing
 * written back. That is what SQLite does behind a writer that died within the header.
 *
 * Only while no writer runs, and before this process opens the database: to close the file drops
 * its locks.
 */
export const forgetWalIndex = (database: string, files: FileSystem): void => {
  const path = `${database}-shm`;
  if ((files.status(path)?.bytes ?? 0) < headerBytes) return;
  const file = files.open(path, 'write');
  try {
    file.write([new Uint8Array(headerBytes)], 0);
  } finally {
    file.close();
  }
};
