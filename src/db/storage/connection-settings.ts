// Connection pragmas. Each is read back, because SQLite silently ignores unknown ones.

import { CodedError } from '#base/errors.ts';
import { bindingNameOf } from '#base/sqlite-versions.ts';
import { currentSqlite } from '#db/extensions/binding.ts';
import type { Engine } from '#db/sqlite/connection.ts';
import type { ClusterSettings } from './cluster-settings.ts';
import { journalSizeLimitBytes } from './write-ahead-log.ts';

/** A pragma, the value to set, and the value expected when it is read back. */
type Setting = readonly [name: string, value: string, readBack: number | string];

/** @throws CodedError `storage_failed` if the binding has another SQLite than entries expect */
export const checkSqliteVersion = (engine: Engine): void => {
  const [found, expected] = [String(engine.value('SELECT sqlite_version()')), currentSqlite()];
  if (found === expected) return;
  const message = `the package ${bindingNameOf(expected)} has SQLite ${found} instead of ${expected}`;
  throw new CodedError('storage_failed', message, {
    hint: 'Install the exact dependencies of this release.',
  });
};

/**
 * Sets and verifies each pragma.
 *
 * @throws CodedError `storage_failed` if one has no effect
 */
export const applySettings = (engine: Engine, settings: readonly Setting[]): void => {
  for (const [name, value, readBack] of settings) {
    engine.execute(`PRAGMA ${name} = ${value}`);
    // mmap_size returns no row if memory mapping is compiled out, which is what we want.
    const actual = engine.value(`PRAGMA ${name}`) ?? readBack;
    if (actual !== readBack) {
      throw new CodedError(
        'storage_failed',
        `SQLite did not accept ${name} = ${value}: ${String(actual)}`,
        {
          hint: 'the file system may not allow it; the data directory needs a local one',
        },
      );
    }
  }
};

/** Settings of the writer, the same on every node of every cluster. */
export const writerSettings: readonly Setting[] = [
  ['journal_mode', 'WAL', 'wal'],
  ['synchronous', 'NORMAL', 1],
  ['wal_autocheckpoint', '0', 0],
  ['journal_size_limit', String(journalSizeLimitBytes), journalSizeLimitBytes],
  ['cell_size_check', 'ON', 1],
  ['mmap_size', '0', 0],
  // OFF would forbid our replacement functions in defaults, triggers and indexes.
  ['trusted_schema', 'ON', 1],
  ['recursive_triggers', 'OFF', 0],
  // Sorts, statement journals and the rows of INSERT ... SELECT can be as large as a table.
  ['temp_store', 'FILE', 1],
];

/** Settings of the writer that the cluster was created with. */
export const clusterPragmas = ({ foreignKeys }: ClusterSettings): readonly Setting[] => [
  ['foreign_keys', foreignKeys ? 'ON' : 'OFF', foreignKeys ? 1 : 0],
];

/** Settings of a reader. Setting temp_store drops existing TEMP objects. */
export const readerSettings: readonly Setting[] = [
  // better-sqlite3 cannot mark a function as innocuous, so with OFF a schema with a vector index
  // would not load. check-schema.ts authorizes the schema of an untrusted file instead.
  ['trusted_schema', 'ON', 1],
  ['cell_size_check', 'ON', 1],
  ['mmap_size', '0', 0],
  ['recursive_triggers', 'OFF', 0],
  ['foreign_keys', 'OFF', 0],
  ['temp_store', 'FILE', 1],
];

/** Applied to a reader last, because they forbid further setup. */
export const finalReaderSettings: readonly Setting[] = [['query_only', 'ON', 1]];
