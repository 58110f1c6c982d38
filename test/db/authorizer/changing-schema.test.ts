// A reader updates its authorizer's schema in place. It must decide as a new reader does.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  authorizeText,
  executeJson,
  readerIn,
  temporaryDirectory,
  writerIn,
} from '#test/db/support.ts';

const migrations = [
  'CREATE TABLE a(x)',
  'CREATE TABLE b(id INTEGER PRIMARY KEY AUTOINCREMENT, y REFERENCES a(x))',
  'CREATE UNIQUE INDEX ax ON a(x)',
  'CREATE TRIGGER copy AFTER INSERT ON a BEGIN INSERT INTO b(y) VALUES (new.x); END',
  'CREATE VIEW v AS SELECT x FROM a',
  'CREATE VIRTUAL TABLE f USING fts5(x, content=a)',
  'ANALYZE',
  'ALTER TABLE a ADD COLUMN z',
  'ALTER TABLE a ALTER COLUMN z TO z TEXT NOT NULL',
  'DROP TRIGGER copy',
  'DROP VIEW v; CREATE VIEW v AS SELECT y AS x FROM b',
  'DROP TABLE f',
  'ALTER TABLE b RENAME TO c',
];

const probes = [
  'INSERT INTO a(x) VALUES (1)',
  'SELECT z FROM a',
  'SELECT * FROM v',
  'SELECT * FROM f',
  'DELETE FROM f_data',
  'SELECT * FROM b',
];

/** Authorized but never run, so they must leave no trace. */
const abandoned = [
  'DROP TABLE a',
  'DROP TABLE f',
  'DROP TRIGGER copy',
  'CREATE TEMP TABLE b(other)',
  'CREATE TABLE IF NOT EXISTS v(x); CREATE TABLE IF NOT EXISTS f(x)',
  'ALTER TABLE a RENAME COLUMN x TO w',
  'PRAGMA foreign_keys = ON; SELECT 1',
];

test('neither migrations nor abandoned statements make a reader differ from a new one', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  const reader = readerIn(t, directory);
  for (const migration of migrations) {
    assert.doesNotMatch(executeJson(writer, [migration]), /"error"/);
    const fresh = readerIn(t, directory);
    const expected = probes.map((text) => authorizeText(fresh, text));
    for (const text of ['SELECT 1', ...abandoned]) {
      authorizeText(reader, text);
      const actual = probes.map((probe) => authorizeText(reader, probe));
      assert.deepEqual(actual, expected, `${migration}, then ${text}`);
    }
    // The next schema then arrives while the authorizer has changes of its own.
    authorizeText(reader, 'DROP TABLE a');
  }
});
