// A log for crash tests. An entry that is skipped or applied twice shows in the rows and in the
// outcome chain.
import assert from 'node:assert/strict';
import Database from 'better-sqlite3';
import { systemFiles } from '#base/io/file-system.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import type { CommittedEntry } from '#db/writer/writer.ts';
import { commandEntry } from '#test/db/support.ts';

const insert = 'INSERT INTO counted(entry) VALUES(?)';

/** How often an entry inserts its row. */
const timesOf = (entry: number): number => (entry % 7 === 0 ? 3 : 1);

/** Entry `index` of the log; every seventh has three statements. */
export const countedEntry = (index: number): CommittedEntry => {
  if (index === 1) return commandEntry(1, ['CREATE TABLE counted(entry INTEGER, data)']);
  const statements = Array.from({ length: timesOf(index) }, () => [insert, BigInt(index)] as const);
  return commandEntry(index, statements, { schemaIndex: 1, render: 1 });
};

/** Entries `from` to `through`, both included. */
export const countedEntries = (from: number, through: number): CommittedEntry[] =>
  Array.from({ length: through - from + 1 }, (_, at) => countedEntry(from + at));

/** Opens the current database for inspection, bypassing the writer. */
export const inspectDatabase = (directory: string): Database.Database =>
  new Database(currentDatabaseFiles(directory, systemFiles).database, { readonly: true });

/** The applied index in the file now. */
export const appliedIn = (database: Database.Database): number =>
  Number(database.prepare('SELECT applied_index FROM _stockade_meta').pluck().get() ?? 0);

/** Asserts that the database is intact and has each entry up to `through` exactly once. */
export const assertEachOnce = (database: Database.Database, through: number): void => {
  assert.equal(database.pragma('integrity_check', { simple: true }), 'ok');
  assert.equal(appliedIn(database), through);
  const counts = database
    .prepare('SELECT entry, count(*) FROM counted GROUP BY entry ORDER BY entry')
    .raw()
    .all();
  const expected = Array.from({ length: through - 1 }, (_, at) => [at + 2, timesOf(at + 2)]);
  assert.deepEqual(counts, expected, 'entries and how often each was applied');
};

/** The outcome chain in the file. */
export const chainIn = (database: Database.Database): string =>
  String(database.prepare('SELECT lower(hex(chain)) FROM _stockade_meta').pluck().get());
