// Lets a process run the version of SQLite that its node's database names.

import type { FileSystem } from '#base/io/file-system.ts';
import { firstSqlite, newestSqlite } from '#base/sqlite-versions.ts';
import { openEngine, useSqlite } from '#db/sqlite/connection.ts';
import { currentDatabaseFiles } from './database-files.ts';
import { hasMetadataTables, PositionStore } from './position.ts';
import { busyTimeoutMs } from './write-ahead-log.ts';

const sqliteOf = (path: string): string => {
  using engine = openEngine(path, { readonly: true, busyTimeoutMs, isBare: true });
  // The first read may have to wait for the writer, which `executeWithoutDefensive` does not do.
  engine.execute('BEGIN');
  engine.value('PRAGMA schema_version');
  // This skips the objects that only another version can parse.
  engine.executeWithoutDefensive(
    'PRAGMA writable_schema = ON; SELECT 1 FROM sqlite_schema LIMIT 1',
  );
  return hasMetadataTables(engine) ? new PositionStore(engine).readSqlite() : firstSqlite;
};

/**
 * Call it while no connection is open.
 *
 * @throws CodedError `format_too_new` if this release lacks that version; SQLite's errors
 */
export const useStoredSqlite = (dataDirectory: string, files: FileSystem): void => {
  if (firstSqlite === newestSqlite) return;
  useSqlite(sqliteOf(currentDatabaseFiles(dataDirectory, files).database));
};
