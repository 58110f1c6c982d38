// A request behaves like a short-lived SQLite connection.
import assert from 'node:assert/strict';
import { DatabaseSync } from 'node:sqlite';
import { test } from 'node:test';
import { outcomeOf, resultsText } from '../support.ts';
import { petsSchema, Replicas, rebuildOwner } from './support.ts';

const [off, on] = ['PRAGMA foreign_keys=OFF', 'PRAGMA foreign_keys=ON'];
const insertHistory = 'INSERT INTO history VALUES (1)';
const insertOrphan = 'INSERT INTO pet VALUES (NULL, 9)';

test('user_version is replicated, and rolled back with its transaction', (t) => {
  const db = new Replicas(t, petsSchema);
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
    insertHistory,
    off,
    ...rebuildOwner,
    on,
    insertHistory,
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
    const db = new Replicas(t, petsSchema);
    for (const transaction of [false, true]) {
      assert.doesNotMatch(db.send(texts, { transaction }), /error/);
      assert.deepEqual(db.rows('SELECT count(*) FROM pet'), [[2]]);
      assert.match(db.send([insertOrphan, 'DROP INDEX IF EXISTS i']), /FOREIGN KEY/);
    }
  });
}

test('writes before and after a rebuild with foreign keys off are checked as in SQLite', (t) => {
  const schema = `${petsSchema}; CREATE TABLE visit(pet REFERENCES pet);
    CREATE TRIGGER g AFTER INSERT ON history BEGIN INSERT INTO visit VALUES (new.version); END`;
  const texts = [
    insertOrphan,
    off,
    ...rebuildOwner,
    on,
    'BEGIN',
    "INSERT INTO owner VALUES (2, 'b')",
    'INSERT OR IGNORE INTO pet VALUES (3, 2), (4, 9)',
    'INSERT OR FAIL INTO pet VALUES (5, 9), (1, 1)',
    'INSERT INTO pet VALUES (6, 2), (7, NULL)',
    'COMMIT',
    "UPDATE owner SET name = 'c'",
    'UPDATE owner SET id = id + 10',
    'UPDATE pet SET owner = 9',
    insertHistory,
    'INSERT INTO history VALUES (99)',
    'DELETE FROM pet',
    'DELETE FROM pet WHERE id = 2',
  ];
  const db = new Replicas(t, schema);
  using plain = new DatabaseSync(':memory:');
  plain.exec(schema);
  const results = JSON.parse(db.send(texts)) as { error?: string }[];
  for (const [at, text] of texts.entries()) {
    const message = results[at]?.error;
    if (message === undefined) plain.exec(text);
    else assert.throws(() => plain.exec(text), { message }, text);
  }
  for (const table of ['owner', 'pet', 'visit', 'history']) {
    const query = `SELECT * FROM ${table}`;
    assert.deepEqual(db.rows(query), plain.prepare(query).all().map(Object.values));
  }
});

test('an atomic request and an interactive transaction can turn foreign keys on again', (t) => {
  const db = new Replicas(t, petsSchema);
  const migration = [off, ...rebuildOwner, on, 'INSERT INTO pet VALUES (3, 1)'];
  assert.match(db.send([...migration, insertOrphan], { transaction: true }), /FOREIGN KEY/);
  db.begin();
  for (const text of migration) assert.doesNotMatch(db.step([text]).text, /error/);
  assert.match(db.step([insertOrphan]).text, /FOREIGN KEY/);
  db.finish();
  assert.deepEqual(db.rows('SELECT id FROM pet'), [[1], [2], [3]]);
});

test('mixed foreign key settings are refused whole where a check cannot replace enforcement', (t) => {
  const db = new Replicas(t, petsSchema);
  for (const texts of [
    [insertHistory, off, ...rebuildOwner, on, "REPLACE INTO owner VALUES (1, 'b')"],
    [insertHistory, off, ...rebuildOwner, on, 'BEGIN; PRAGMA defer_foreign_keys=ON', insertOrphan],
    [insertHistory, off, insertOrphan, on, insertOrphan],
    [insertHistory, 'DELETE FROM owner', off, insertOrphan],
  ]) {
    assert.throws(() => db.send(texts), { code: 'statement_refused', message: /both while/ });
  }
  assert.deepEqual(db.rows('SELECT count(*), (SELECT count(*) FROM history) FROM pet'), [[2, 0]]);
});

test('a request can enforce foreign keys in a cluster that does not', (t) => {
  const db = new Replicas(t, petsSchema, false);
  assert.match(db.send([insertHistory, on, insertOrphan]), /FOREIGN KEY/);
  assert.match(db.send([insertOrphan], { foreignKeys: true }), /FOREIGN KEY/);
  assert.match(
    db.send([insertHistory, 'PRAGMA foreign_keys', on, 'PRAGMA foreign_keys']),
    /\[\[0\]\].*\[\[1\]\]/,
  );
  assert.doesNotMatch(db.send([insertOrphan]), /error/);
});

test('nothing runs after a failure that skipped foreign_keys=OFF', (t) => {
  const db = new Replicas(t, petsSchema);
  assert.match(db.send([`SELECT json('x'); ${off}`, 'DELETE FROM owner']), /not run/);
  assert.deepEqual(db.rows('SELECT count(*) FROM pet'), [[2]]);
});

test('nothing runs after OR ROLLBACK has undone a change of the schema', (t) => {
  const db = new Replicas(t, petsSchema);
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
  const db = new Replicas(t, petsSchema);
  const text = `BEGIN; CREATE TABLE t(a); INSERT INTO t VALUES (1); SAVEPOINT statement;
    INSERT INTO t VALUES (2); ROLLBACK TO statement; COMMIT; PRAGMA foreign_key_check;`;
  assert.doesNotMatch(db.send([text]), /error/);
  assert.deepEqual(db.rows('SELECT a FROM t'), [[1]]);
  assert.match(db.send(['RELEASE level1'], { transaction: true }), /no such savepoint/);
});

test('a transaction that is left open is rolled back, and the error names the cause', (t) => {
  const db = new Replicas(t, petsSchema);
  assert.match(
    db.send([insertHistory, 'BEGIN', insertHistory]),
    /\] error: the request ended inside a transaction/,
  );
  assert.match(
    db.send([`BEGIN; ${insertHistory}; ${insertOrphan}; COMMIT`]),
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
  const db = new Replicas(t, petsSchema);
  for (const name of ['recursive_triggers', 'legacy_alter_table', 'defer_foreign_keys']) {
    const results = db.execute([[`PRAGMA ${name} = ON`, `PRAGMA ${name}`], [`PRAGMA ${name}`]]);
    db.commit(results);
    assert.match(results.map(outcomeOf).map(resultsText).join(), /\[\[1\]\].*\[\[0\]\]/, name);
  }
});

test('defer_foreign_keys lasts until the end of the transaction', (t) => {
  const db = new Replicas(t, petsSchema);
  const first = `BEGIN; PRAGMA defer_foreign_keys=ON; ${insertOrphan}; INSERT INTO owner(id) VALUES (9); COMMIT`;
  assert.equal(
    db.send([first, 'BEGIN', 'INSERT INTO pet VALUES (NULL, 8)', 'COMMIT']),
    '[{"last_insert_id":9,"rows_affected":1},{},{"error":"FOREIGN KEY constraint failed"},{}]',
  );
});

test('only the leader runs reads, and every replica stores their results under the key', (t) => {
  const db = new Replicas(t, petsSchema);
  const texts = [
    insertHistory,
    'SELECT count(*) AS n FROM sqlite_schema',
    'EXPLAIN QUERY PLAN DELETE FROM pet',
    'INSERT INTO history VALUES (changes())',
  ];
  assert.match(db.send(texts, { key: 'k' }), /\[\[3\]\]/);
  assert.equal(db.send(texts, { key: 'k' }), 'repeated');
  assert.deepEqual(db.rows('SELECT version FROM history'), [[1], [1]]);
});

test('only DDL that changes the main schema makes other requests stale', (t) => {
  const db = new Replicas(t, petsSchema);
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
  const db = new Replicas(t, petsSchema);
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

test('replicas with different result limits store the same outcome under a key', (t) => {
  const db = new Replicas(t, petsSchema, true, { rowsMax: 1 });
  assert.match(db.send(['SELECT id FROM pet', 'DELETE FROM pet'], { key: 'k' }), /db\.maxRows/);
  assert.deepEqual(db.rows('SELECT count(*) FROM pet'), [[0]]);
});

test('COMMIT within an atomic request checks deferred keys, and a follower agrees', (t) => {
  const replicas = new Replicas(t, petsSchema);
  const orphan = ['BEGIN', 'PRAGMA defer_foreign_keys=ON', 'INSERT INTO pet VALUES (3, 2)'];
  const owner = "INSERT INTO owner VALUES (2, 'b')";
  const send = (...texts: string[]) => replicas.send([...orphan, ...texts], { transaction: true });
  assert.match(send('COMMIT', owner), /FOREIGN KEY constraint failed/);
  assert.deepEqual(replicas.rows('SELECT count(*) FROM pet'), [[2]]);
  assert.doesNotMatch(send(owner, 'COMMIT'), /error/);
  assert.deepEqual(replicas.rows('SELECT count(*) FROM pet'), [[3]]);
});
