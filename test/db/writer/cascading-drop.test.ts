// With foreign keys on, DROP TABLE and ALTER COLUMN never change child rows.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { petsSchema, Replicas, rebuildOwner } from './support.ts';

const createOwner = 'CREATE TABLE owner(id INTEGER PRIMARY KEY, name TEXT)';
const refusal =
  /cannot drop the table (?:owner|old): .* rows of pet.*foreign_keys=OFF.*DELETE FROM/;
const pets = 'SELECT count(*), count(owner) FROM pet';

const rebuilds = [
  rebuildOwner,
  ['DROP TABLE IF EXISTS main."Owner"', createOwner],
  ['DROP TABLE [OWNER]', 'DROP TABLE pet'],
  ['ALTER TABLE owner RENAME TO old', createOwner, 'DROP TABLE old'],
];

for (const action of ['CASCADE', 'SET NULL', 'SET DEFAULT']) {
  test(`a DROP that would run ON DELETE ${action} fails, and undoes an atomic request`, (t) => {
    const db = new Replicas(t, petsSchema.replace('CASCADE', action));
    for (const rebuild of rebuilds) {
      const texts = ['INSERT INTO history VALUES (1)', ...rebuild];
      assert.match(db.send(texts, { transaction: true }), refusal);
      assert.match(db.send(['BEGIN', ...texts, 'COMMIT'], { changesSchema: true }), refusal);
      assert.match(db.send([['SAVEPOINT a', ...texts, 'RELEASE a'].join(';')]), refusal);
      assert.deepEqual(db.rows(pets), [[2, 2]]);
      assert.deepEqual(db.rows('SELECT * FROM history'), []);
    }
  });
}

test('turning foreign keys on does not lift the refusal, whatever the default is', (t) => {
  for (const isOnByDefault of [true, false]) {
    const db = new Replicas(t, petsSchema, isOnByDefault);
    assert.match(db.send(['PRAGMA foreign_keys=ON', 'DROP TABLE owner']), refusal);
    const twoRebuilds = ['PRAGMA foreign_keys=OFF', ...rebuildOwner, 'PRAGMA foreign_keys=ON'];
    assert.match(db.send([[...twoRebuilds, ...rebuildOwner].join(';')]), refusal);
    assert.deepEqual(db.rows(pets), [[2, 2]]);
  }
});

test('an interactive transaction stays open after the refusal, and can commit', (t) => {
  const db = new Replicas(t, petsSchema);
  db.begin();
  db.step(['INSERT INTO history VALUES (1)']);
  assert.match(db.step(['DROP TABLE owner']).text, refusal);
  db.finish();
  assert.deepEqual(db.rows(pets), [[2, 2]]);
  assert.deepEqual(db.rows('SELECT * FROM history'), [[1]]);
});

test('a parent can be dropped if no action would run, and both ways out work', (t) => {
  for (const [expected, ...texts] of [
    [[2, 2], 'PRAGMA foreign_keys=OFF', ...rebuildOwner],
    [[0, 0], 'DELETE FROM owner', 'DROP TABLE owner'],
    [[0, 0], 'DELETE FROM pet', ...rebuildOwner],
    [[2, 0], 'UPDATE pet SET owner = NULL', ...rebuildOwner],
    [[2, 2], 'CREATE TEMP TABLE owner AS SELECT 1', 'DROP TABLE owner'],
    [[2, 2], 'EXPLAIN DROP TABLE owner', 'DROP TABLE IF EXISTS temp.owner'],
  ] as const) {
    const db = new Replicas(t, petsSchema);
    assert.doesNotMatch(db.send(texts), /"error"/, texts.join('; '));
    assert.deepEqual(db.rows(pets), [expected]);
  }
});

test('the rule covers TEMP tables, keys of several columns, and values of another type', (t) => {
  const db = new Replicas(t, 'CREATE TABLE other(a)');
  const attempt = (kind: string, child: string): string =>
    db.send([
      `BEGIN; CREATE ${kind} TABLE p(a INTEGER, b, PRIMARY KEY (a, b));
      CREATE ${kind} TABLE c(a TEXT, b, FOREIGN KEY (a, b) REFERENCES P ON DELETE CASCADE);
      INSERT INTO p VALUES (1, 2); INSERT INTO c VALUES (${child}); DROP TABLE p; ROLLBACK`,
    ]);
  for (const kind of ['', 'TEMP']) {
    assert.match(attempt(kind, "'1', 2"), /cannot drop the table p: .* rows of c/);
    assert.doesNotMatch(attempt(kind, "'1', NULL"), /error/);
  }
});

test('a reference to the table itself counts only if its action would fire a trigger', (t) => {
  const db = new Replicas(t, 'CREATE TABLE removed(id)');
  const attempt = (action: string, kind: string, event: string): string =>
    db.send([
      `BEGIN; CREATE TABLE tree(id INTEGER PRIMARY KEY, up REFERENCES tree ON DELETE ${action});
      INSERT INTO tree VALUES (1, NULL), (2, 1);
      CREATE ${kind} TRIGGER "insert" AFTER ${event} ON tree BEGIN INSERT INTO removed VALUES (1); END;
      DROP TABLE tree; COMMIT`,
    ]);
  assert.match(attempt('CASCADE', '', 'DELETE'), /would fire the trigger insert/);
  assert.match(attempt('SET NULL', 'TEMP', 'UPDATE OF up'), /would fire the trigger insert/);
  assert.doesNotMatch(attempt('CASCADE', '', 'INSERT'), /error/);
  assert.deepEqual(db.rows('SELECT * FROM removed'), []);
});

test('a DROP fails if the actions of its own rows would change a key that children follow', (t) => {
  const db = new Replicas(t, 'CREATE TABLE other(a)');
  const attempt = (columns: string, reference: string, value = '1'): string =>
    db.send([
      `BEGIN; CREATE TABLE p(id INTEGER UNIQUE, ${columns}); CREATE TABLE c(k REFERENCES ${reference});
      INSERT INTO p(id) VALUES (1), (2); UPDATE p SET up = 1 WHERE id = 2; UPDATE p SET far = up;
      INSERT INTO c VALUES (${value}); PRAGMA defer_foreign_keys=ON; DROP TABLE p; ROLLBACK`,
    ]);
  const up = 'up UNIQUE REFERENCES p(id) ON DELETE SET NULL';
  const changesChild = /cannot drop the table p: .* rows of c/;
  for (const [columns, reference] of [
    [`${up}, far`, 'p(UP) ON UPDATE CASCADE'],
    [`${up}, far`, 'p(up) ON UPDATE SET NULL'],
    [`${up}, far, PRIMARY KEY (up)`, 'p ON UPDATE SET DEFAULT'],
    [`${up}, far, copy AS (up) UNIQUE`, 'p(copy) ON UPDATE CASCADE'],
    [`${up}, far UNIQUE REFERENCES p(up) ON UPDATE CASCADE`, 'p(far) ON UPDATE CASCADE'],
  ] as const) {
    assert.match(attempt(columns, reference), changesChild, reference);
    assert.doesNotMatch(attempt(columns, reference, 'NULL'), /error/, reference);
  }
  assert.doesNotMatch(attempt(`${up}, far`, 'p(id) ON UPDATE CASCADE'), /error/);
});

test('ALTER COLUMN fails exactly if converting a parent key would run an action', (t) => {
  const db = new Replicas(t, 'CREATE TABLE other(a)');
  const types = ['TEXT', 'VARCHAR(9)', 'INTEGER', 'REAL', 'NUMERIC', 'BLOB'];
  const alter = (type: string) => `ALTER TABLE p ALTER COLUMN k TO k ${type} UNIQUE`;
  const create = (type: string, value: string, action = 'SET NULL'): string =>
    `CREATE TABLE p(k ${type} UNIQUE); CREATE TABLE c(k REFERENCES p(k) ON UPDATE ${action});
    INSERT INTO p VALUES (${value}); INSERT INTO c SELECT k FROM p`;
  const keyIn = (table: string) => (db.rows(`SELECT k FROM ${table}`) as unknown[][])[0]?.[0];
  for (const [type, value] of [
    ['TEXT', "'01'"],
    ['TEXT', "'1.5'"],
    ['TEXT', "'one'"],
    ['INTEGER', '1'],
    ['BLOB', '1.5'],
  ] as const) {
    for (const next of types) {
      db.send([create(type, value)]);
      const before = keyIn('p');
      const isRefused = /cannot convert the column k of p: .* rows of c/.test(
        db.send([alter(next)]),
      );
      assert.equal(keyIn('c'), before);
      assert.doesNotMatch(db.send(['PRAGMA foreign_keys=OFF', alter(next)]), /error/);
      assert.deepEqual(
        [isRefused, keyIn('c')],
        [keyIn('p') !== before, before],
        `${value} as ${next}`,
      );
      db.send(['DROP TABLE c; DROP TABLE p']);
    }
  }
  db.send([create('TEXT', "'01'", 'CASCADE')]);
  assert.match(db.send([alter('INTEGER')]), /cannot convert/);
  assert.doesNotMatch(db.send(['DELETE FROM c', alter('INTEGER')]), /error/);
});
