// A schema that the guard cannot make stops everything: nothing may bring one about, and there is a
// way out of one that is there.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { executed, readerIn, temporaryDirectory, authorization, writerIn } from '#test/db/support.ts';

test('a table that has the name of what an index without content would keep is no harm', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  // As an earlier version let through; since then every statement was refused, DROP as well.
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

test('a virtual table may not take a table of a user for its own', (t) => {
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

test('columns upon columns are refused before their table cannot be read any longer', (t) => {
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
  // Whoever has such a table gets rid of it, and can do nothing else before.
  for (let at = 13; at < 23; at += 1) executed(writer, [`ALTER TABLE t ADD COLUMN ${doubled(at)}`]);
  for (const text of ['SELECT * FROM u', 'DROP TABLE u', 'DROP TABLE t; DROP TABLE u']) {
    const found = authorization(reader, text);
    assert.ok(found.kind === 'refused' && /invalid object: t:/.test(found.reason), text);
  }
  assert.equal(authorization(reader, 'DROP TABLE IF EXISTS main."T"').kind, 'allowed');
  executed(writer, ['DROP TABLE t']);
  assert.equal(authorization(reader, 'SELECT * FROM u').kind, 'allowed');
});
