// A VACUUM INTO that preserves the content hash.

import { type Engine, noBindings, openEngine } from '#db/sqlite/connection.ts';
import { quoteString } from '#sql/names.ts';

const hasCounters = (engine: Engine): boolean =>
  engine.value("SELECT 1 FROM sqlite_schema WHERE name = 'sqlite_sequence'") === 1;

/**
 * Writes a vacuumed copy to the new file `path`.
 *
 * @throws SQLite errors
 */
export const compactCopy = (engine: Engine, path: string): void => {
  engine.execute(`VACUUM INTO ${quoteString(path)}`);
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
