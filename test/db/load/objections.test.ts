// Which foreign keys are broken, in a schema and after a script.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import Database from 'better-sqlite3';
import { findObjections, foreseeObjections } from '#db/load/objections.ts';
import { readScript } from '#db/load/read-script.ts';
import type { SchemaObject } from '#db/sqlite/schema-objects.ts';

const objectsAfter = (database: Database.Database, sql: string) =>
  database
    .exec(sql)
    .prepare<[], SchemaObject>('SELECT type, name, sql FROM sqlite_schema WHERE sql NOT NULL')
    .all();

test('a key is broken exactly if SQLite fails an insert for it', () => {
  const parents = [
    'TABLE other(a)',
    'TABLE p(a, b)',
    'TABLE P(a INTEGER PRIMARY KEY, b)',
    'TABLE p(a, b, PRIMARY KEY(b, a)) WITHOUT ROWID',
    'TABLE p(a UNIQUE, b)',
    'TABLE p(a, b); CREATE UNIQUE INDEX i ON p(a) WHERE b',
    'TABLE p(a, b); CREATE UNIQUE INDEX i ON p(a COLLATE NOCASE)',
    'VIEW p AS SELECT 1 AS a',
  ];
  const children = [
    'x REFERENCES p',
    'y DECIMAL(1, 2), "x y" CONSTRAINT k REFERENCES [p] ("A") ON DELETE CASCADE',
    'x REFERENCES p(missing)',
    'x, y, FOREIGN KEY (x, y) REFERENCES p(a, b)',
    "x, y DEFAULT 'references q', CONSTRAINT k FOREIGN KEY (x, y) REFERENCES p",
  ];
  for (const parent of parents) {
    for (const child of children) {
      const database = new Database(':memory:');
      const objects = objectsAfter(database, `CREATE ${parent}; CREATE TABLE c(${child})`);
      const insert = () => database.exec('PRAGMA foreign_keys = ON; INSERT INTO c DEFAULT VALUES');
      if (findObjections({ objects, foreignKeys: true }).length > 0) assert.throws(insert);
      else assert.doesNotThrow(insert, `${parent}: ${child}`);
      assert.deepEqual(findObjections({ objects, foreignKeys: false }), []);
      database.close();
    }
  }
});

test('a script is judged by the schema that it leaves', () => {
  const objects = objectsAfter(
    new Database(':memory:'),
    `CREATE TABLE p(id PRIMARY KEY); CREATE TABLE c(p REFERENCES p(id));
    CREATE TABLE legacy(x REFERENCES gone)`,
  );
  const findings = (sql: string) =>
    foreseeObjections(readScript([Buffer.from(`PRAGMA foreign_keys=OFF; ${sql}`)]), {
      objects,
      foreignKeys: true,
    }).flatMap((objection) => objection.findings);
  const renameFirst = 'ALTER TABLE p RENAME TO old; CREATE TABLE p(id PRIMARY KEY); DROP TABLE old';
  assert.deepEqual(findings(renameFirst), [
    'the foreign key c(p) refers to "old"(id), but there is no such table',
  ]);
  const endless = 'WITH RECURSIVE n(id) AS (SELECT 1 UNION ALL SELECT id FROM n) SELECT id FROM n';
  assert.deepEqual(findings(`DROP TABLE p; CREATE TABLE p AS ${endless} -- all`), [
    'the foreign key c(p) refers to p(id), which is neither a primary key nor unique',
  ]);
  assert.equal(findings('BEGIN; DROP TABLE p; SAVEPOINT s; ROLLBACK TO s; COMMIT').length, 1);
  for (const harmless of [
    `PRAGMA legacy_alter_table=ON; ${renameFirst}`,
    'CREATE TABLE new(id PRIMARY KEY); DROP TABLE p; ALTER TABLE new RENAME TO p',
    'CREATE TABLE a(x REFERENCES b(x)); CREATE TABLE b(x); CREATE UNIQUE INDEX i ON b(x)',
    'BEGIN; DROP TABLE p; ROLLBACK; CREATE TABLE t(a)',
    'BEGIN; SAVEPOINT s; DROP TABLE p; ROLLBACK TO s; COMMIT',
  ])
    assert.deepEqual(findings(harmless), [], harmless);
});
