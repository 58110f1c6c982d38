// Reads that SQLite's authorizer callback does not report, and that only the bytecode shows. If a
// new SQLite compiled them to other opcodes, table rules would silently cease to cover them.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { authorizeText, readerWith } from '#test/db/support.ts';

const schema = [
  'CREATE TABLE plain(a, b)',
  'CREATE TABLE covered(a UNIQUE, b UNIQUE)',
  'CREATE TABLE keyed(a PRIMARY KEY, b) WITHOUT ROWID',
  'CREATE VIRTUAL TABLE search USING fts5(a, b)',
  'CREATE TABLE copy(a, b)',
  'CREATE TABLE objects(type TEXT, name TEXT, tbl_name TEXT, rootpage INT, sql TEXT)',
];

test('a table counts as read if it is only joined or copied, however it is stored', (t) => {
  const reader = readerWith(t, schema);
  for (const table of ['plain', 'covered', 'keyed', 'search']) {
    for (const text of [
      `SELECT a FROM (SELECT 1 a) JOIN ${table} USING (a)`,
      `SELECT a FROM (SELECT 1 a) NATURAL FULL JOIN ${table}`,
      `INSERT INTO copy SELECT * FROM ${table}`,
    ]) {
      const result = authorizeText(reader, text);
      assert.ok(result.kind === 'allowed' && result.reads.includes(table), text);
    }
  }
});

test('a write cannot read root pages by a join, or by copying whole rows of the schema', (t) => {
  const reader = readerWith(t, schema);
  for (const text of [
    'INSERT INTO copy SELECT name, 1 FROM sqlite_schema NATURAL JOIN (SELECT 2 AS rootpage)',
    'INSERT INTO objects SELECT * FROM sqlite_schema',
  ]) {
    assert.match(JSON.stringify(authorizeText(reader, text)), /refused.*rootpage/, text);
  }
});
