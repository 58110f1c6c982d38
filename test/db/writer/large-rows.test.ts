// A query with few rows is fetched at once, unless its rows have proved to be large.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  executeJson,
  queryJson,
  readerIn,
  temporaryDirectory,
  writerIn,
} from '#test/db/support.ts';

test('a query that was too large once stops at the limit on every repeat', (t) => {
  const directory = temporaryDirectory(t);
  executeJson(writerIn(t, directory), [
    'CREATE TABLE t(a, n)',
    'INSERT INTO t VALUES(zeroblob(2000), 1), (1, 1), (1, -9223372036854775808)',
  ]);
  const reader = readerIn(t, directory);
  for (let run = 1; run <= 300; run += 1) {
    // Reading the last row would raise an overflow.
    const result = queryJson(reader, ['SELECT a, abs(n) FROM t'], { bytesMax: 1000 });
    assert.match(result, /result too large/, `run ${run}`);
  }
});

test('a join cached on an empty table stops at the limit once the table has rows', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executeJson(writer, ['CREATE TABLE t(n)']);
  const reader = readerIn(t, directory);
  const pairs = 'SELECT abs(a.n), b.n FROM t a CROSS JOIN t b';
  for (let run = 1; run <= 3; run += 1) assert.doesNotMatch(queryJson(reader, [pairs]), /error/);
  // Reading the last of the 10,000 pairs would raise an overflow.
  executeJson(writer, [`INSERT INTO t VALUES ${'(1), '.repeat(99)}(-9223372036854775808)`]);
  assert.match(queryJson(reader, [pairs], { rowsMax: 10 }), /result too large/);
});
