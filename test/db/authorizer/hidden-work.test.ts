// Work of full-text indexes that SQLite's authorizer callback does not report.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { authorizeText, readerWith } from '#test/db/support.ts';

const authorizerFor = (t: TestContext, schema: readonly string[]): ((text: string) => string) => {
  const reader = readerWith(t, schema);
  return (text) => authorizeText(reader, text).kind;
};

test('a write cannot read a cursor id through the external content of another index', (t) => {
  const kindOf = authorizerFor(t, [
    'CREATE TABLE sink(a)',
    'CREATE VIRTUAL TABLE f USING fts5(x)',
    "CREATE VIRTUAL TABLE named USING fts5('F', content = 'f')",
    "CREATE VIRTUAL TABLE keyed USING fts5(x, content = 'f', content_rowid = f)",
    "CREATE VIRTUAL TABLE honest USING fts5(x, content = 'f')",
  ]);
  for (const text of [
    'INSERT INTO sink SELECT f FROM named',
    'INSERT INTO sink SELECT rowid FROM keyed',
    "INSERT INTO named(named) VALUES ('rebuild')",
  ]) {
    assert.equal(kindOf(text), 'refused', text);
  }
  assert.equal(kindOf('INSERT INTO sink SELECT x FROM honest'), 'allowed');
});

test('full-text writes that would differ between replicas are refused', (t) => {
  const kindOf = authorizerFor(t, [
    'CREATE TABLE o(a)',
    'CREATE VIRTUAL TABLE f USING fts5(a)',
    "CREATE VIEW v AS SELECT 1 AS rowid, bm25(f) AS a FROM f('*reads')",
    'CREATE VIRTUAL TABLE g USING fts5(a, content = v)',
  ]);
  const command = (values: string): string => `INSERT INTO f(f, rank) VALUES (${values})`;
  for (const text of [
    ...["'RANK', 'bm25(0)'", "'Pgsz', 32"].map(command),
    "INSERT INTO o SELECT bm25(x.f) FROM f('x') y CROSS JOIN f(?) x",
    'INSERT INTO o SELECT a FROM g',
  ]) {
    assert.equal(kindOf(text), 'refused', text);
  }
  for (const values of ["'rank', 'BM25(0)'", "'MERGE', 8"]) {
    assert.equal(kindOf(command(values)), 'allowed', values);
  }
  assert.equal(kindOf('INSERT INTO o SELECT bm25(f) FROM f(?)'), 'allowed');
});
