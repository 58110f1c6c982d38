// A schema that the authorizer cannot load blocks all statements. It must be impossible to create
// one, and possible to repair one that exists.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  authorizeText,
  executeJson,
  readerIn,
  readerWith,
  temporaryDirectory,
  writerIn,
} from '#test/db/support.ts';

test('a table with the name of an unused shadow table is harmless', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  // Sent directly to the writer, because the authorizer would refuse it.
  executeJson(writer, [
    'CREATE TABLE ft_content(a)',
    "CREATE VIRTUAL TABLE ft USING fts5(a, content='')",
    'CREATE VIEW sparse_docsize AS SELECT 1 AS a',
    'CREATE VIRTUAL TABLE sparse USING fts5(a, columnsize=0)',
  ]);
  const reader = readerIn(t, directory);
  for (const text of ['SELECT a FROM ft_content', 'CREATE TABLE t(a)', 'DROP TABLE ft']) {
    assert.equal(authorizeText(reader, text).kind, 'allowed', text);
  }
});

test('a virtual table cannot claim a user table as a shadow table', (t) => {
  const reader = readerWith(t, [
    'CREATE TABLE ft_content(a)',
    "CREATE VIRTUAL TABLE other USING fts5(a, content='')",
  ]);
  for (const text of [
    "CREATE VIRTUAL TABLE ft USING fts5(a, content='')",
    'ALTER TABLE other RENAME TO ft',
  ]) {
    const result = authorizeText(reader, text);
    assert.ok(result.kind === 'refused' && /ft_content would belong/.test(result.reason), text);
  }
  assert.equal(authorizeText(reader, 'ALTER TABLE other RENAME TO another').kind, 'allowed');
});

const doublingColumn = (at: number): string => `c${at} AS (c${at - 1} + c${at - 1})`;

test('nested generated columns are refused before their table becomes unreadable', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executeJson(writer, ['CREATE TABLE t(c0)', 'CREATE TABLE u(a)']);
  for (let at = 1; at < 13; at += 1)
    executeJson(writer, [`ALTER TABLE t ADD COLUMN ${doublingColumn(at)}`]);
  const reader = readerIn(t, directory);
  const add = (from: number, to: number): string =>
    Array.from(
      { length: to - from + 1 },
      (_, at) => `ALTER TABLE t ADD ${doublingColumn(from + at)}`,
    ).join('; ');
  assert.equal(authorizeText(reader, add(13, 13)).kind, 'allowed');
  assert.equal(authorizeText(reader, add(13, 17)).kind, 'refused');
  // If such a table exists, dropping it is the only statement allowed.
  for (let at = 13; at < 23; at += 1)
    executeJson(writer, [`ALTER TABLE t ADD COLUMN ${doublingColumn(at)}`]);
  for (const text of ['SELECT * FROM u', 'DROP TABLE u', 'DROP TABLE t; DROP TABLE u']) {
    const result = authorizeText(reader, text);
    assert.ok(result.kind === 'refused' && /invalid object: t:/.test(result.reason), text);
  }
  assert.equal(authorizeText(reader, 'DROP TABLE IF EXISTS main."T"').kind, 'allowed');
  executeJson(writer, ['DROP TABLE t']);
  assert.equal(authorizeText(reader, 'SELECT * FROM u').kind, 'allowed');
});
