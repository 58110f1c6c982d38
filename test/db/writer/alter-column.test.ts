// libSQL's ALTER COLUMN, through the authorizer and on two replicas.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { batch, codesOf, HranaClient } from '#test/http/hrana/client.ts';
import { openTestApiServer } from '#test/http/test-api-server.ts';
import { petsSchema, Replicas } from './support.ts';

const alter = (table: string, column: string, rest: string): string =>
  `ALTER TABLE ${table} ALTER COLUMN "${column}" TO "${column}" ${rest}`;
const sqlOf = (table: string): string => `SELECT sql FROM sqlite_schema WHERE name = '${table}'`;

test("a column's definition is replaced, and holds for later writes", (t) => {
  const db = new Replicas(
    t,
    `${petsSchema}; CREATE TABLE ticket(id, state text, CHECK (id > 0));
    INSERT INTO ticket VALUES (1, 'new')`,
  );
  assert.equal(db.send([alter('ticket', 'state', "text NOT NULL DEFAULT 'open'")]), '[{}]');
  assert.equal(db.send([alter('main.Ticket', 'ID', 'REFERENCES owner ON DELETE CASCADE')]), '[{}]');
  assert.deepEqual(db.rows(sqlOf('ticket')), [
    [
      `CREATE TABLE ticket("ID" REFERENCES owner ON DELETE CASCADE, "state" text NOT NULL DEFAULT 'open', CHECK (id > 0))`,
    ],
  ]);
  assert.match(db.send(['INSERT INTO ticket VALUES (1, NULL)']), /NOT NULL/);
  assert.match(db.send(['INSERT INTO ticket(id) VALUES (9)']), /FOREIGN KEY/);
  db.send(['INSERT INTO ticket(id) VALUES (1)']);
  assert.deepEqual(db.rows('SELECT state FROM ticket'), [['new'], ['open']]);
  db.send([
    alter('ticket', 'state', 'text'),
    'DELETE FROM owner',
    'INSERT INTO ticket(id) VALUES (NULL)',
  ]);
  assert.deepEqual(db.rows('SELECT * FROM ticket'), [[null, null]]);
});

test('NOT NULL and a foreign key are refused while a row violates them, on both replicas', (t) => {
  const table = 'CREATE TABLE person(email text, boss)';
  const db = new Replicas(t, `${petsSchema}; ${table}; INSERT INTO person VALUES (NULL, 9)`);
  const notNull = /NOT NULL constraint failed: person\.email/;
  for (const [sql, message] of [
    [alter('person', 'email', 'text NOT NULL'), notNull],
    [alter('person', 'Email', "integer NOT NULL DEFAULT 'x'"), notNull],
    ["UPDATE sqlite_schema SET sql = replace(sql, 'email text', 'email text NOT NULL')", notNull],
    [alter('person', 'boss', 'REFERENCES owner'), /FOREIGN KEY/],
  ] as const) {
    assert.match(db.send([sql]), message, sql);
    assert.match(db.send([sql], { transaction: true }), message, sql);
    assert.deepEqual(db.rows(sqlOf('person')), [[table]]);
  }
  db.begin();
  assert.match(db.step([alter('person', 'email', 'text NOT NULL')]).text, notNull);
  db.step(["UPDATE person SET email = 'ada' WHERE email IS NULL"]);
  assert.equal(db.step([alter('person', 'email', 'text NOT NULL')]).text, '{}');
  db.finish();
  assert.deepEqual(db.rows('SELECT email FROM person'), [['ada']]);
});

test('rows keep their values under a new default, follow a new type or collation, and fire no trigger', (t) => {
  const db = new Replicas(
    t,
    `CREATE TABLE t(n text, s text); CREATE TABLE log(v);
    INSERT INTO t VALUES ('10', 'a'), ('9', 'B'), ('x', 'c'); ALTER TABLE t ADD added DEFAULT 'old';
    CREATE INDEX by_n ON t(n); CREATE INDEX by_s ON t(s);
    CREATE TRIGGER one AFTER UPDATE ON t BEGIN INSERT INTO log VALUES ('it''s 1'); END;
    CREATE TRIGGER two AFTER UPDATE ON t BEGIN INSERT INTO log VALUES (2); END`,
  );
  const changes = [
    alter('t', 'added', "DEFAULT 'new'"),
    alter('t', 'n', 'integer'),
    alter('t', 's', 'text COLLATE NOCASE'),
  ];
  assert.equal(db.send(changes), '[{},{},{}]');
  assert.deepEqual(db.rows('SELECT n, added FROM t ORDER BY n'), [
    [9, 'old'],
    [10, 'old'],
    ['x', 'old'],
  ]);
  assert.deepEqual(db.rows("SELECT n FROM t WHERE s = 'b'"), [[9]]);
  assert.deepEqual(db.rows('PRAGMA integrity_check'), [['ok']]);
  db.send(['UPDATE t SET s = s WHERE n = 9']);
  assert.deepEqual(db.rows('SELECT v FROM log'), [[2], ["it's 1"]]);
});

test('a change that the rows or the file do not allow leaves everything as it was', (t) => {
  const table = 'CREATE TABLE t(id INTEGER PRIMARY KEY, u text UNIQUE, a text, g AS (id + 1))';
  const db = new Replicas(
    t,
    `${petsSchema}; ${table}; INSERT INTO t VALUES (1, '1', '9'), (2, '01', '9');
    CREATE TRIGGER kept AFTER UPDATE ON t BEGIN SELECT RAISE(ABORT, 'fired'); END; CREATE VIRTUAL TABLE f USING fts5(a)`,
  );
  for (const [sql, message] of [
    [alter('t', 'id', 'integer'), /cannot be altered/],
    [alter('t', 'id', 'int PRIMARY KEY'), /cannot be altered/],
    [alter('t', 'id', 'INTEGER PRIMARY KEY AUTOINCREMENT'), /cannot be altered/],
    [alter('t', 'u', 'text'), /cannot be altered/],
    [alter('t', 'a', 'text UNIQUE'), /cannot be altered/],
    [alter('t', 'g', 'AS (id + 2)'), /cannot be altered/],
    [alter('t', 'a', 'text, b'), /one definition/],
    [alter('t', 'g', 'AS (id + 1), CHECK (0)'), /one definition/],
    ['ALTER TABLE t ALTER COLUMN a TO b text', /RENAME COLUMN/],
    [alter('t', 'a', 'text NOT'), /syntax error/],
    [alter('t', 'z', 'text'), /no such column/],
    [alter('f', 'a', 'text'), /may not be altered/],
    [alter('f_data', 'block', 'text'), /may not be altered/],
    [alter('t', 'a', "text DEFAULT 'x' CHECK (a <> '9')"), /rows do not fit/],
    [alter('t', 'u', 'integer UNIQUE'), /rows do not fit/],
    [alter('t', 'a', 'integer REFERENCES owner'), /FOREIGN KEY/],
    [alter('t', 'a', 'integer REFERENCES owner DEFERRABLE INITIALLY DEFERRED'), /FOREIGN KEY/],
  ] as const) {
    assert.match(db.send([sql]), message, sql);
    assert.deepEqual(db.rows(sqlOf('t')), [[table]]);
  }
  assert.match(
    db.send([`BEGIN; ${alter('t', 'a', 'integer')}; ROLLBACK; UPDATE t SET a = 1`]),
    /fired/,
  );
  assert.deepEqual(db.rows('SELECT u, a FROM t'), [
    ['1', '9'],
    ['01', '9'],
  ]);
});

test('the authorizer checks the new definition, and sees it in the rest of the transaction', async (context) => {
  const db = new HranaClient([await openTestApiServer(context)]);
  await db.send({ type: 'sequence', sql: `${petsSchema}; CREATE VIRTUAL TABLE f USING fts5(a)` });
  for (const rest of [
    'DEFAULT (sqlite_version())',
    'REFERENCES f_data',
    'REFERENCES _stockade_meta',
    "CHECK (RAISE(ABORT, 'x'))",
  ])
    assert.match(await db.run(alter('history', 'version', rest)), /^SQLITE_(?:AUTH|ERROR)$/, rest);
  const link = alter(
    'history',
    'version',
    'DEFAULT (unixepoch()) REFERENCES owner ON DELETE SET NULL',
  );
  const insert = 'INSERT INTO history VALUES (1)';
  assert.deepEqual(
    codesOf(await db.send(batch([link, insert, 'CREATE INDEX i ON history(version)']))),
    ['ok'],
  );
  // The new key's action fires a trigger that a write may not run.
  const unsafe =
    'CREATE TRIGGER g AFTER UPDATE ON pet BEGIN SELECT rootpage FROM sqlite_schema; END';
  const relink = alter('pet', 'owner', 'INTEGER REFERENCES owner ON DELETE SET NULL');
  assert.equal(
    await db.run(unsafe, 'BEGIN', relink, 'DELETE FROM owner', 'ROLLBACK'),
    'ok ok ok SQLITE_AUTH ok',
  );
  assert.equal(await db.run('DELETE FROM owner'), 'ok');
  assert.equal(await db.value('SELECT count(*) FROM history WHERE version IS NULL'), '1');
});
