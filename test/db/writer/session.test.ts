// A request behaves like a short-lived SQLite connection.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { outcomeOf, resultsText } from '../support.ts';
import { pets, Replicas, rebuildOwner } from './support.ts';

const [off, on] = ['PRAGMA foreign_keys=OFF', 'PRAGMA foreign_keys=ON'];
const note = 'INSERT INTO history VALUES (1)';
const orphan = 'INSERT INTO pet VALUES (NULL, 9)';

test('user_version is replicated, and rolled back with its transaction', (t) => {
  const db = new Replicas(t, pets);
  assert.equal(
    db.send(['CREATE TABLE t(a)', 'PRAGMA user_version = 7'], { transaction: true }),
    '[{},{}]',
  );
  db.send(['BEGIN; PRAGMA user_version = 8; ROLLBACK']);
  assert.deepEqual(db.rows('PRAGMA user_version'), [[7]]);
});

const migrations: Readonly<Record<string, readonly string[]>> = {
  'as separate statements': [off, ...rebuildOwner, on],
  'as one text around BEGIN and COMMIT': [
    [off, 'BEGIN', ...rebuildOwner, 'PRAGMA foreign_key_check', 'COMMIT', on].join(';'),
  ],
  'between writes to other tables': [
    note,
    off,
    ...rebuildOwner,
    on,
    note,
    'CREATE INDEX i ON pet(owner)',
  ],
  'after BEGIN': ['BEGIN', off, ...rebuildOwner, 'COMMIT'],
  'with deferred keys': [
    'PRAGMA defer_foreign_keys=ON',
    off,
    ...rebuildOwner,
    on,
    'PRAGMA defer_foreign_keys=OFF',
  ],
};

for (const [name, texts] of Object.entries(migrations)) {
  test(`foreign_keys=OFF ${name} keeps the children, and ends with the request`, (t) => {
    const db = new Replicas(t, pets);
    for (const transaction of [false, true]) {
      assert.doesNotMatch(db.send(texts, { transaction }), /error/);
      assert.deepEqual(db.rows('SELECT count(*) FROM pet'), [[2]]);
      assert.match(db.send([orphan, 'DROP INDEX IF EXISTS i']), /FOREIGN KEY/);
    }
  });
}

test('a request that needs foreign keys both on and off is refused whole, with advice', (t) => {
  const db = new Replicas(t, pets);
  for (const texts of [
    [note, off, ...rebuildOwner, on, orphan],
    [note, 'DELETE FROM owner', off, orphan],
  ]) {
    assert.throws(() => db.send(texts), { code: 'statement_refused', message: /both while/ });
  }
  assert.deepEqual(db.rows('SELECT count(*), (SELECT count(*) FROM history) FROM pet'), [[2, 0]]);
});

test('a request can enforce foreign keys in a cluster that does not', (t) => {
  const db = new Replicas(t, pets, false);
  assert.match(db.send([note, on, orphan]), /FOREIGN KEY/);
  assert.match(db.send([orphan], { foreignKeys: true }), /FOREIGN KEY/);
  assert.match(
    db.send([note, 'PRAGMA foreign_keys', on, 'PRAGMA foreign_keys']),
    /\[\[0\]\].*\[\[1\]\]/,
  );
  assert.doesNotMatch(db.send([orphan]), /error/);
});

test('nothing runs after a failure that skipped foreign_keys=OFF', (t) => {
  const db = new Replicas(t, pets);
  assert.match(db.send([`SELECT json('x'); ${off}`, 'DELETE FROM owner']), /not run/);
  assert.deepEqual(db.rows('SELECT count(*) FROM pet'), [[2]]);
});

test('nothing runs after OR ROLLBACK has undone a change of the schema', (t) => {
  const db = new Replicas(t, pets);
  const texts = [
    'BEGIN',
    'DROP TABLE pet',
    "INSERT OR ROLLBACK INTO owner VALUES (1, 'b')",
    'DELETE FROM owner',
  ];
  assert.match(db.send(texts, { changesSchema: true }), /UNIQUE.*not run/);
  assert.deepEqual(db.rows('SELECT count(*) FROM pet'), [[2]]);
});

test('BEGIN, savepoints and COMMIT work in one text, whatever the savepoint is called', (t) => {
  const db = new Replicas(t, pets);
  const text = `BEGIN; CREATE TABLE t(a); INSERT INTO t VALUES (1); SAVEPOINT statement;
    INSERT INTO t VALUES (2); ROLLBACK TO statement; COMMIT; PRAGMA foreign_key_check;`;
  assert.doesNotMatch(db.send([text]), /error/);
  assert.deepEqual(db.rows('SELECT a FROM t'), [[1]]);
  assert.match(db.send(['RELEASE level1'], { transaction: true }), /no such savepoint/);
});

test('a transaction that is left open is rolled back, and the error names the cause', (t) => {
  const db = new Replicas(t, pets);
  assert.match(db.send([note, 'BEGIN', note]), /\] error: the request ended inside a transaction/);
  assert.match(
    db.send([`BEGIN; ${note}; ${orphan}; COMMIT`]),
    /\] error: FOREIGN KEY .*ended inside/,
  );
  assert.deepEqual(db.rows('SELECT count(*) FROM history'), [[1]]);
});

test('TEMP objects work within their request, and none is left for the next', (t) => {
  const db = new Replicas(
    t,
    'CREATE TABLE stock(id INTEGER PRIMARY KEY AUTOINCREMENT, n); INSERT INTO stock VALUES (1, 0), (2, 4)',
  );
  const texts = [
    'CREATE TEMPORARY TABLE picked AS SELECT id FROM stock WHERE n = 0',
    'DELETE FROM stock WHERE id IN (SELECT id FROM picked)',
    'CREATE TABLE temp.counted(id INTEGER PRIMARY KEY AUTOINCREMENT)',
    'CREATE TEMP TRIGGER g AFTER INSERT ON stock BEGIN DELETE FROM stock; END',
  ];
  for (const transaction of [true, false])
    assert.doesNotMatch(db.send(texts, { transaction }), /error/);
  db.send(['INSERT INTO stock(n) VALUES (5)']);
  assert.deepEqual(db.rows('SELECT id FROM stock'), [[2], [3]]);
  assert.deepEqual(db.rows('SELECT seq FROM sqlite_sequence'), [[3]]);
});

test('the rowid limit holds in TEMP tables and after DDL was rolled back', (t) => {
  const db = new Replicas(t, 'CREATE TABLE t(a); CREATE VIRTUAL TABLE f USING fts5(a)');
  const cases = [
    ['CREATE TEMP TABLE s(a)', 's'],
    ['CREATE TABLE temp.s(a)', 's'],
    ['BEGIN; DROP TABLE t; ROLLBACK', 't'],
    ['BEGIN; DROP TABLE t; ROLLBACK', 'f'],
    ['ALTER TABLE t ADD b', 'f'],
  ] as const;
  for (const [before, table] of cases) {
    assert.match(
      db.send([before, `INSERT INTO ${table}(rowid) VALUES (9223372036854775807)`]),
      /^\[\{\},.*rowid_space_exhausted/,
    );
  }
});

test('a pragma does not reach the next request of the batch', (t) => {
  const db = new Replicas(t, pets);
  for (const name of ['recursive_triggers', 'legacy_alter_table', 'defer_foreign_keys']) {
    const results = db.execute([[`PRAGMA ${name} = ON`, `PRAGMA ${name}`], [`PRAGMA ${name}`]]);
    db.commit(results);
    assert.match(results.map(outcomeOf).map(resultsText).join(), /\[\[1\]\].*\[\[0\]\]/, name);
  }
});

test('defer_foreign_keys lasts until the end of the transaction', (t) => {
  const db = new Replicas(t, pets);
  const first = `BEGIN; PRAGMA defer_foreign_keys=ON; ${orphan}; INSERT INTO owner(id) VALUES (9); COMMIT`;
  assert.equal(
    db.send([first, 'BEGIN', 'INSERT INTO pet VALUES (NULL, 8)', 'COMMIT']),
    '[{"last_insert_id":9,"rows_affected":1},{},{"error":"FOREIGN KEY constraint failed"},{}]',
  );
});

test('only the leader runs reads, and every replica stores their results under the key', (t) => {
  const db = new Replicas(t, pets);
  const texts = [
    note,
    'SELECT count(*) AS n FROM sqlite_schema',
    'EXPLAIN QUERY PLAN DELETE FROM pet',
    'INSERT INTO history VALUES (changes())',
  ];
  assert.match(db.send(texts, { key: 'k' }), /\[\[3\]\]/);
  assert.equal(db.send(texts, { key: 'k' }), 'repeated');
  assert.deepEqual(db.rows('SELECT version FROM history'), [[1], [1]]);
});

test('only DDL that changes the main schema makes other requests stale', (t) => {
  const db = new Replicas(t, pets);
  for (const [text, changes] of [
    ['CREATE TEMP TABLE s AS SELECT 1 AS a; CREATE INDEX i ON s(a); DROP TABLE s', false],
    ['CREATE TABLE IF NOT EXISTS pet(a); DROP TABLE IF EXISTS absent', false],
    ['CREATE TRIGGER g AFTER INSERT ON pet BEGIN SELECT 1; END', true],
    ['DROP TRIGGER g', true],
    ['CREATE VIEW v AS SELECT 1; CREATE TEMP TABLE s(a)', true],
    ['DROP VIEW v', true],
    ['CREATE VIRTUAL TABLE f USING fts5(a)', true],
    ['DROP TABLE f', true],
  ] as const) {
    assert.doesNotMatch(db.send([text]), /error/);
    const { schemaIndex, appliedIndex } = db.leader.state;
    assert.equal(schemaIndex === appliedIndex, changes, text);
  }
});

test('a text that commits reports the counters of its own writes', (t) => {
  const db = new Replicas(t, pets);
  assert.equal(
    db.send([
      'BEGIN; CREATE TABLE t(a); INSERT INTO t VALUES (1), (2); COMMIT',
      'BEGIN; COMMIT',
      'SAVEPOINT s; INSERT INTO t VALUES (3); DELETE FROM t WHERE a < 3; RELEASE s',
      'BEGIN; INSERT INTO t VALUES (4); ROLLBACK',
    ]),
    '[{"last_insert_id":2,"rows_affected":2},{},{"last_insert_id":3,"rows_affected":2},{}]',
  );
});
