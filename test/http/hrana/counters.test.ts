// Where a stream's counters go in its SQL, and the cost. hrana.test.ts checks their values.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { collectGarbage } from '#base/io/garbage-collector.ts';
import { atOnce } from '#base/sliced.ts';
import { initialCounters, withCounters } from '#http/hrana/counters.ts';

test("a stream's rowid reaches the rows of a new table, but never the schema", () => {
  const counters = { ...initialCounters, rowid: '8' };
  const isReplaced = (text: string): boolean =>
    atOnce(withCounters({ kind: 'write', text }, counters, 'stream')) !== text;
  for (const text of [
    'CREATE TABLE t /* same as u */ (a DEFAULT (last_insert_rowid()))',
    'CREATE TABLE "known as" (a DEFAULT (last_insert_rowid()))',
    'CREATE TABLE t (a AS (1), b DEFAULT (last_insert_rowid()))',
    'CREATE VIEW "table" AS SELECT last_insert_rowid()',
  ]) {
    assert.equal(isReplaced(text), false, text);
  }
  for (const text of [
    'create temp table if not exists temp.t as select last_insert_rowid()',
    'CREATE TABLE "t (copy)" AS SELECT last_insert_rowid()',
    'CREATE /* a copy */ TABLE"t"AS SELECT last_insert_rowid()',
  ]) {
    assert.equal(isReplaced(text), true, text);
  }
});

test('DOS-12 a text with many counters takes little more memory than its characters', () => {
  const calls = 100_000;
  const sql = { kind: 'read', text: `SELECT ${'changes(),'.repeat(calls)}1` } as const;
  collectGarbage();
  const before = process.memoryUsage().heapUsed;
  const text = atOnce(withCounters(sql, initialCounters, 'stream'));
  collectGarbage();
  const grownBytes = process.memoryUsage().heapUsed - before;
  assert.ok(grownBytes < 3 * text.length, `${grownBytes} bytes for ${text.length} characters`);
  assert.ok(text === `SELECT ${'iif(/*stream*/0,changes(),0),'.repeat(calls)}1`);
});
