// One node, or one repair, per data directory. The writer's lock (data-lock.ts) is free between two
// writers, while the Raft log goes on; this one is held for as long as the log is open. It is taken
// by the runtime's own SQLite, so that the node's process need not load the engine.
import { DatabaseSync } from 'node:sqlite';
import { CodedError } from '#errors.ts';
import type { FileSystem } from '#io/file-system.ts';
import type { DataLock } from './data-lock.ts';
import { directoryInUse, prepareLockFile } from './database-files.ts';

const sqliteBusy = 5;

/** Whatever is collected is closed, and would let go of its lock. */
const held = new Set<DatabaseSync>();

/**
 * Takes the lock; it ends with the process at the latest.
 *
 * @throws CodedError `data_directory_in_use`, `storage_failed`
 */
export const takeNodeLock = (dataDirectory: string, files: FileSystem): DataLock => {
  const path = prepareLockFile(dataDirectory, files, 'node-lock.sqlite');
  let database: DatabaseSync | undefined;
  try {
    database = new DatabaseSync(path);
    // Without a journal it needs no room on the disk.
    database.exec('PRAGMA journal_mode = MEMORY; BEGIN EXCLUSIVE');
  } catch (cause) {
    database?.close();
    throw faultOf(path, cause);
  }
  const holder = database;
  held.add(holder);
  return {
    release: () => {
      if (held.delete(holder)) holder.close();
    },
  };
};

const faultOf = (path: string, cause: unknown): CodedError =>
  cause instanceof Error && 'errcode' in cause && cause.errcode === sqliteBusy
    ? directoryInUse(path)
    : new CodedError('storage_failed', `${path} cannot be locked: ${String(cause)}`, {
        hint: 'it holds no data: unless the disk is at fault, remove it while no node runs',
        cause,
      });
