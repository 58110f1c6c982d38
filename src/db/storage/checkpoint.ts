// Writes a write-ahead log back on a connection of its own, while the writer goes on. That never
// ends it under steady writes: it leaves the writer little to do.

import { openEngine } from '#db/sqlite/connection.ts';
import type { FileSystem, OpenFile } from '#io/file-system.ts';
import { applySettings } from './connection-settings.ts';
import { type DatabasePaths, syncFile } from './database-files.ts';
import { busyTimeoutMs } from './write-ahead-log.ts';

/**
 * One passive checkpoint, and the syncs that the writer's next one would have to wait for.
 *
 * @param database the database file, which stays open as long as any connection of this process
 * @throws what the engine and the file system do
 */
export const checkpointRound = (
  paths: DatabasePaths,
  database: OpenFile,
  files: FileSystem,
): void => {
  // Also while readers let nothing be written back: the disk is never asked for much at once.
  syncFile(paths.writeAheadLog, files);
  const engine = openEngine(paths.database, { readonly: false, busyTimeoutMs });
  try {
    applySettings(engine, [['synchronous', 'NORMAL', 1]]);
    engine.execute('PRAGMA wal_checkpoint(PASSIVE)');
  } finally {
    engine.close();
  }
  // SQLite syncs it only behind a checkpoint that has reached the end of the log.
  database.syncData();
};
