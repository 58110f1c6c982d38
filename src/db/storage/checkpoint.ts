// Checkpoints the WAL on a separate connection while the writer continues. Under steady writes this
// never finishes the WAL, but it leaves little for the writer's own checkpoint.

import type { FileSystem, OpenFile } from '#base/io/file-system.ts';
import { openEngine } from '#db/sqlite/connection.ts';
import { applySettings } from './connection-settings.ts';
import { type DatabasePaths, syncFile } from './database-files.ts';
import { busyTimeoutMs } from './write-ahead-log.ts';

/**
 * Runs one passive checkpoint, and the syncs that the writer's next one would have to wait for.
 *
 * @param database must stay open as long as any connection of this process
 * @throws SQLite and file system errors
 */
export const runCheckpointRound = (
  paths: DatabasePaths,
  database: OpenFile,
  files: FileSystem,
): void => {
  // Sync even if readers block the checkpoint, so that dirty pages do not pile up.
  syncFile(paths.writeAheadLog, files);
  // Extensions would stay loaded in this thread, which can outlive a change of SQLite.
  const engine = openEngine(paths.database, { readonly: false, busyTimeoutMs, isBare: true });
  try {
    applySettings(engine, [['synchronous', 'NORMAL', 1]]);
    engine.execute('PRAGMA wal_checkpoint(PASSIVE)');
  } finally {
    engine.close();
  }
  // SQLite syncs the database only after a checkpoint that reaches the end of the WAL.
  database.syncData();
};
