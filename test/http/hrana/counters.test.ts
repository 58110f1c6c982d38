// The cost of writing a stream's counters into its SQL. hrana.test.ts checks their values.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { initialCounters, withCounters } from '#http/hrana/counters.ts';
import { collectGarbage } from '#io/garbage-collector.ts';
import { atOnce } from '#protocol/sliced.ts';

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
