// Allows one node or recovery command per data directory. Unlike the writer's lock (data-lock.ts),
// it is held for as long as the Raft log is open. It uses node:sqlite, so that the node process
// does not load better-sqlite3.
import { DatabaseSync } from 'node:sqlite';
import { CodedError } from '#errors.ts';
import type { FileSystem } from '#io/file-system.ts';
import type { DataLock } from './data-lock.ts';
import { directoryInUseError, prepareLockFile } from './database-files.ts';

const sqliteBusy = 5;

/** Prevents garbage collection, which would release the lock. */
const heldLocks = new Set<DatabaseSync>();

/**
 * Acquires the lock. It is released at the latest when the process exits.
 *
 * @throws CodedError `data_directory_in_use`, `storage_failed`
 */
export const acquireNodeLock = (dataDirectory: string, files: FileSystem): DataLock => {
  const path = prepareLockFile(dataDirectory, files, 'node-lock.sqlite');
  let database: DatabaseSync | undefined;
  try {
    database = new DatabaseSync(path);
    // Without a journal it needs no disk space.
    database.exec('PRAGMA journal_mode = MEMORY; BEGIN EXCLUSIVE');
  } catch (cause) {
    database?.close();
    throw lockError(path, cause);
  }
  const holder = database;
  heldLocks.add(holder);
  return {
    release: () => {
      if (heldLocks.delete(holder)) holder.close();
    },
  };
};

const lockError = (path: string, cause: unknown): CodedError =>
  cause instanceof Error && 'errcode' in cause && cause.errcode === sqliteBusy
    ? directoryInUseError(path)
    : new CodedError('storage_failed', `${path} cannot be locked: ${String(cause)}`, {
        hint: 'it holds no data: unless the disk is at fault, remove it while no node runs',
        cause,
      });
