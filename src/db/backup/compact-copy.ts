// A VACUUM INTO that preserves the content hash.

import { isDeepStrictEqual } from 'node:util';
import { invariant } from '#base/invariant.ts';
import { quoteString } from '#db/sql/names.ts';
import { type Engine, noBindings, openEngine, type SqlValue } from '#db/sqlite/connection.ts';

const hasCounters = (engine: Engine): boolean =>
  engine.value("SELECT 1 FROM sqlite_schema WHERE name = 'sqlite_sequence'") === 1;

/**
 * Writes a vacuumed copy to the new file `path`.
 *
 * @throws SQLite errors
 */
export const compactCopy = (engine: Engine, path: string): void => {
  // Each of the two files gets such a cache. Rows are copied in order, so more would not help.
  engine.execute(`PRAGMA cache_size = -2048; VACUUM INTO ${quoteString(path)}`);
  if (!hasCounters(engine)) return;
  using copy = openEngine(path, { readonly: false });
  if (hasCounters(copy)) return;
  // VACUUM omits sqlite_sequence once the last AUTOINCREMENT table is dropped.
  copy.execute(`CREATE TABLE _stockade_counted (id INTEGER PRIMARY KEY AUTOINCREMENT);
      DROP TABLE _stockade_counted; BEGIN`);
  // A loaded file may have counters for tables that do not exist.
  const insert = copy.prepare('INSERT INTO sqlite_sequence (rowid, name, seq) VALUES (?, ?, ?)');
  const counters = engine.prepare('SELECT rowid, name, seq FROM sqlite_sequence');
  for (const anonymous of counters.all(noBindings, true)) insert.run({ anonymous });
  copy.execute('COMMIT');
};

/**
 * As {@link compactCopy}, for a file to which log entries will be applied. It also preserves the
 * rowids of sqlite_schema, which affect trigger order, plans and ANALYZE. The caller syncs it.
 */
export const compactReplica = (engine: Engine, path: string): void => {
  compactCopy(engine, path);
  using copy = openEngine(path, { readonly: false });
  copy.execute('PRAGMA journal_mode = DELETE; PRAGMA synchronous = OFF; BEGIN');
  restoreSchemaRows(copy, schemaOf(engine));
  copy.execute('COMMIT');
};

/** A temporary offset that keeps schema rowids from colliding while they are reassigned. */
const rowidOffset = 2 ** 40;

/** Type, name and rowid of a row of sqlite_schema. */
type SchemaRow = readonly SqlValue[];

const schemaOf = (engine: Engine): readonly SchemaRow[] =>
  engine
    .prepare('SELECT type, name, rowid FROM sqlite_schema ORDER BY rowid')
    .all(noBindings, true);

/** VACUUM writes tables first, then indexes, then the rest. This restores the original rowids. */
const restoreSchemaRows = (target: Engine, schema: readonly SchemaRow[]): void => {
  target.execute(
    'CREATE TEMP TABLE places(type, name, place, PRIMARY KEY(type, name)) WITHOUT ROWID',
  );
  const insert = target.prepare('INSERT INTO temp.places VALUES(?, ?, ?)');
  for (const row of schema) insert.run({ anonymous: row });
  target.executeWithoutDefensive(`
    PRAGMA writable_schema = ON;
    UPDATE sqlite_schema SET rowid = rowid + ${rowidOffset};
    UPDATE sqlite_schema AS s SET rowid =
      (SELECT place FROM temp.places AS p WHERE p.type = s.type AND p.name = s.name)`);
  invariant(
    isDeepStrictEqual(schemaOf(target), schema),
    'the copy has the same schema rows and rowids',
  );
};
