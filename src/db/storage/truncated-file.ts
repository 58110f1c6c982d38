// A database file that has lost its end. Whole pages that are missing SQLite finds itself; the rest
// of a last page it copies as zeros, and once the file has grown nothing shows the loss any more.

import { machineFault } from '#db/sqlite/machine-errors.ts';
import type { FileSystem } from '#io/file-system.ts';
import { type DatabasePaths, fileBytes } from './database-files.ts';
import { pageBytesFrom, pageSizeEnd } from './page-size.ts';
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
