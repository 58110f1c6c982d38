// SQLite fires TEMP triggers in the order of a hash table, which also holds the check triggers.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Replicas } from './support.ts';

/** Each table has two check triggers. The hash table grows, and is reordered, at its 31st entry. */
const schemaOf = (tables: number): string =>
  [
    'CREATE TABLE t(id INTEGER PRIMARY KEY, begin)',
    'CREATE TABLE log(v NOT NULL)',
    ...Array.from({ length: tables - 2 }, (_, at) => `CREATE TABLE other${at}(a)`),
  ].join(';');

test('a TEMP trigger cannot keep the largest rowid, after which rowids would be random', (t) => {
  const db = new Replicas(t, schemaOf(16));
  for (const name of ['a', 'b']) {
    for (const trigger of [
      `TEMP TRIGGER ${name} AFTER INSERT ON t BEGIN SELECT RAISE(IGNORE); END`,
      `TRIGGER 'Temp'.${name} AFTER INSERT ON main.t FOR EACH ROW BEGIN SELECT RAISE(FAIL, 'x'); END`,
      `TRIGGER IF NOT EXISTS temp.${name} AFTER INSERT ON t BEGIN INSERT INTO log VALUES (NULL); END`,
      `TEMPORARY TRIGGER ${name} AFTER INSERT ON t WHEN new.begin OR RAISE(IGNORE) -- why
        BEGIN SELECT 1; END`,
    ]) {
      const results = db.send([
        `CREATE ${trigger}`,
        'INSERT OR FAIL INTO t(id) VALUES (9223372036854775807)',
        'INSERT OR FAIL INTO t(id) VALUES (NULL)',
      ]);
      assert.match(results, /^\[\{\},\{"error":"rowid_space_exhausted/, trigger);
      assert.deepEqual(db.rows('DELETE FROM t RETURNING id'), [[1]]);
    }
  }
});

test('a TEMP trigger keeps its condition', (t) => {
  const db = new Replicas(t, schemaOf(12));
  db.send([
    'CREATE TEMP TRIGGER g AFTER INSERT ON t WHEN(new.id = 1)OR new.begin BEGIN INSERT INTO log VALUES (new.id); END',
    'INSERT INTO t VALUES (1, 0), (2, 0), (3, 1), (4, NULL)',
  ]);
  assert.deepEqual(db.rows('SELECT v FROM log'), [[1], [3]]);
});

test('a read that only the leader runs does not change the order of TEMP triggers', (t) => {
  const db = new Replicas(t, schemaOf(12));
  const triggers: string[] = [];
  for (let at = 0; at < 7; at++) {
    triggers.push(
      `CREATE TEMP TRIGGER g${at} AFTER INSERT ON t BEGIN INSERT INTO log VALUES (${at}); END`,
    );
    db.send([...triggers, 'EXPLAIN DELETE FROM t RETURNING 1', 'INSERT INTO t DEFAULT VALUES']);
  }
  assert.deepEqual(db.rows('SELECT count(*) FROM log'), [[28]]);
});
