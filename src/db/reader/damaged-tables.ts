// Compares the tables of a live database with their indexes, which the content hash does not read.

import { checkCachePragma } from '#base/io/check-cache.ts';
import type { FileSystem } from '#base/io/file-system.ts';
import { defineDeterministicFunctions } from '#db/determinism/deterministic-functions.ts';
import { checkableTables, checkTable } from '#db/snapshot/find-damage.ts';
import { type Engine, openEngine, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { isMachineError } from '#db/sqlite/machine-errors.ts';
import { applySettings, readerSettings } from '#db/storage/connection-settings.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { busyTimeoutMs } from '#db/storage/write-ahead-log.ts';

/**
 * The names of the tables that a load would find damaged, sorted. Each table is read in its own
 * transaction, so that the WAL can be reset in between.
 *
 * @throws SQLite's error for a fault of the machine
 */
export const findDamagedTables = (dataDirectory: string, files: FileSystem): readonly string[] => {
  const { database } = currentDatabaseFiles(dataDirectory, files);
  using engine = openEngine(database, { readonly: true, busyTimeoutMs });
  // The writer has computed the indexed expressions with these.
  using _functions = defineDeterministicFunctions(engine);
  applySettings(engine, readerSettings);
  engine.execute(checkCachePragma());
  return checkableTables(engine)
    .map(({ name }) => name)
    .filter((name) => isDamaged(engine, name))
    .sort();
};

const isDamaged = (engine: Engine, table: string): boolean => {
  try {
    return checkTable(engine, table) !== 'ok';
  } catch (thrown) {
    const code = sqlErrorFrom(thrown)?.code;
    if (code?.startsWith('SQLITE_CORRUPT') === true) return true;
    if (code === undefined || isMachineError(code)) throw thrown;
    // An expression has failed, or the table was dropped meanwhile.
    return false;
  }
};
