// Whether a COMMIT would fail for a deferred foreign key, without one: a trial must not commit.
// SQLite counts such keys and tells nobody. But only while there are any does it look through the
// children of a row that is inserted, and the one child here has a key that cannot be computed.
import { type Engine, noBindings } from './engine.ts';
import { statementErrorFrom } from './machine-errors.ts';

/** Of this connection only, so in no file and no image. */
const tablesText = `CREATE TEMP TABLE _stockade_parent(id INTEGER PRIMARY KEY);
  CREATE TEMP TABLE _stockade_child(smallest);
  INSERT INTO temp._stockade_child VALUES (-9223372036854775808);
  ALTER TABLE temp._stockade_child ADD COLUMN parent AS (abs(smallest))
    REFERENCES _stockade_parent DEFERRABLE INITIALLY DEFERRED`;

/**
 * Makes the question for a connection. It is asked within a transaction that will be undone, and
 * changes `last_insert_rowid()` and `changes()`.
 */
export const deferredKeysProbe = (engine: Engine): (() => boolean) => {
  if (engine.value('PRAGMA foreign_keys') === 0) return () => false;
  engine.execute(tablesText);
  const insert = engine.prepare('INSERT INTO temp._stockade_parent VALUES (NULL)');
  return () => {
    try {
      insert.run(noBindings);
      return false;
    } catch (thrown) {
      statementErrorFrom(thrown);
      return true;
    }
  };
};
