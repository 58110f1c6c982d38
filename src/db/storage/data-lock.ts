// Exclusive locks on a data directory. Each is a SQLite lock on a file of its own, which the
// operating system releases when the process dies. They use node:sqlite, so that the node process
// does not load better-sqlite3.
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { CodedError } from '#base/errors.ts';
import type { FileSystem } from '#base/io/file-system.ts';
import { ensureDirectory, ensureFile } from './database-files.ts';

/** A held lock. */
export interface DataLock {
  release(): void;
}

/** A node or a recovery command holds its lock for as long as the Raft log is open. */
const lockFiles = { node: 'node-lock.sqlite', writer: 'lock.sqlite' };

const [sqliteBusy, sqliteNotADatabase] = [5, 26];

/** Prevents garbage collection, which would release the lock. */
const heldLocks = new Set<DatabaseSync>();

/**
 * Acquires a lock. Only SQLite may open its file: any close drops the lock.
 *
 * @throws CodedError `data_directory_in_use`, `data_directory_foreign`, `storage_failed`
 */
export const acquireDataLock = (
  holder: keyof typeof lockFiles,
  dataDirectory: string,
  files: FileSystem,
): DataLock => {
  const path = join(dataDirectory, lockFiles[holder]);
  ensureDirectory(dataDirectory, files);
  ensureFile(path, files);
  const database = new DatabaseSync(path, { open: false });
  try {
    database.open();
    // Without a journal it needs no disk space.
    database.exec('PRAGMA journal_mode = MEMORY; BEGIN EXCLUSIVE');
  } catch (cause) {
    if (database.isOpen) database.close();
    throw lockError(path, cause);
  }
  heldLocks.add(database);
  return {
    release: () => {
      if (heldLocks.delete(database)) database.close();
    },
  };
};

const lockError = (path: string, cause: unknown): CodedError => {
  const errcode = cause instanceof Error && 'errcode' in cause ? cause.errcode : undefined;
  if (errcode === sqliteBusy) {
    return new CodedError('data_directory_in_use', `another server holds ${path}`, {
      hint: 'stop it first, or give this one a data directory of its own',
    });
  }
  const code = errcode === sqliteNotADatabase ? 'data_directory_foreign' : 'storage_failed';
  return new CodedError(code, `${path} cannot be locked: ${String(cause)}`, {
    hint: 'it holds no data: unless the disk is at fault, remove it while no node runs',
    cause,
  });
};
