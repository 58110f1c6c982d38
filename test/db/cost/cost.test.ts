// A short run of what cost-main.ts does at length: no drawn write does more than its bound says.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { caseFrom } from './cases.ts';
import { measure } from './measure.ts';

test('the writes of 200 seeds stay within their bounds, and most of them have one', () => {
  const seeds = Array.from({ length: 200 }, (_, at) => at + 1);
  const found = seeds.map((seed) => ({ seed, ...measure(caseFrom(seed)) }));
  assert.deepEqual(
    found.filter(({ kind }) => kind === 'exceeded'),
    [],
  );
  assert.ok(found.filter(({ kind }) => kind === 'held').length > 180);
});

test('an outer join with an empty table goes on with a row of NULLs', () => {
  const setup = ['CREATE TABLE t (a)', 'CREATE TABLE o (a)', 'INSERT INTO t VALUES (1), (2), (3)'];
  for (const from of ['t x LEFT JOIN o CROSS JOIN t', 'o RIGHT JOIN t']) {
    const write = `INSERT INTO o SELECT tick1(t.a) FROM ${from}`;
    assert.deepEqual(measure({ setup, write }), { kind: 'held' });
  }
});
