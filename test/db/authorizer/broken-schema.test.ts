// A schema that the authorizer cannot load blocks all statements. It must be impossible to create
// one, and possible to repair one that exists.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  authorization,
  executed,
  readerIn,
  temporaryDirectory,
  writerIn,
} from '#test/db/support.ts';

test('a table with the name of an unused shadow table is harmless', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  // Sent directly to the writer, because the authorizer would refuse it.
  executed(writer, [
    'CREATE TABLE ft_content(a)',
    "CREATE VIRTUAL TABLE ft USING fts5(a, content='')",
    'CREATE VIEW sparse_docsize AS SELECT 1 AS a',
    'CREATE VIRTUAL TABLE sparse USING fts5(a, columnsize=0)',
  ]);
  const reader = readerIn(t, directory);
  for (const text of ['SELECT a FROM ft_content', 'CREATE TABLE t(a)', 'DROP TABLE ft']) {
    assert.equal(authorization(reader, text).kind, 'allowed', text);
  }
});

test('a virtual table cannot claim a user table as a shadow table', (t) => {
  const directory = temporaryDirectory(t);
  executed(writerIn(t, directory), [
    'CREATE TABLE ft_content(a)',
    "CREATE VIRTUAL TABLE other USING fts5(a, content='')",
  ]);
  const reader = readerIn(t, directory);
  for (const text of [
    "CREATE VIRTUAL TABLE ft USING fts5(a, content='')",
    'ALTER TABLE other RENAME TO ft',
  ]) {
    const found = authorization(reader, text);
    assert.ok(found.kind === 'refused' && /ft_content would belong/.test(found.reason), text);
  }
  assert.equal(authorization(reader, 'ALTER TABLE other RENAME TO another').kind, 'allowed');
});

const doubled = (at: number): string => `c${at} AS (c${at - 1} + c${at - 1})`;

test('nested generated columns are refused before their table becomes unreadable', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executed(writer, ['CREATE TABLE t(c0)', 'CREATE TABLE u(a)']);
  for (let at = 1; at < 13; at += 1) executed(writer, [`ALTER TABLE t ADD COLUMN ${doubled(at)}`]);
  const reader = readerIn(t, directory);
  const add = (from: number, to: number): string =>
    Array.from(
      { length: to - from + 1 },
      (_, at) => `ALTER TABLE t ADD ${doubled(from + at)}`,
    ).join('; ');
  assert.equal(authorization(reader, add(13, 13)).kind, 'allowed');
  assert.equal(authorization(reader, add(13, 17)).kind, 'refused');
  // If such a table exists, dropping it is the only statement allowed.
  for (let at = 13; at < 23; at += 1) executed(writer, [`ALTER TABLE t ADD COLUMN ${doubled(at)}`]);
  for (const text of ['SELECT * FROM u', 'DROP TABLE u', 'DROP TABLE t; DROP TABLE u']) {
    const found = authorization(reader, text);
    assert.ok(found.kind === 'refused' && /invalid object: t:/.test(found.reason), text);
  }
  assert.equal(authorization(reader, 'DROP TABLE IF EXISTS main."T"').kind, 'allowed');
  executed(writer, ['DROP TABLE t']);
  assert.equal(authorization(reader, 'SELECT * FROM u').kind, 'allowed');
});
