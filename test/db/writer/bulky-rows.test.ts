// Few rows are read in one piece, unless they have shown themselves to be large.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { executed, queried, readerIn, temporaryDirectory, writerIn } from '#test/db/support.ts';

test('a query of few rows that was too large once is given up at the bound, however often it comes', (t) => {
  const directory = temporaryDirectory(t);
  executed(writerIn(t, directory), [
    'CREATE TABLE t(a, n)',
    'INSERT INTO t VALUES(zeroblob(2000), 1), (1, 1), (1, -9223372036854775808)',
  ]);
  const reader = readerIn(t, directory);
  for (let run = 1; run <= 300; run += 1) {
    // Whoever reads on to the last row meets an overflow.
    const result = queried(reader, ['SELECT a, abs(n) FROM t'], { bytesMax: 1000 });
    assert.match(result, /result too large/, `run ${run}`);
  }
});

test('a join that came again while its table was empty is given up at the bound once that has rows', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executed(writer, ['CREATE TABLE t(n)']);
  const reader = readerIn(t, directory);
  const pairs = 'SELECT abs(a.n), b.n FROM t a CROSS JOIN t b';
  for (let run = 1; run <= 3; run += 1) assert.doesNotMatch(queried(reader, [pairs]), /error/);
  // Whoever reads on to the last of the 10,000 pairs meets an overflow.
  executed(writer, [`INSERT INTO t VALUES ${'(1), '.repeat(99)}(-9223372036854775808)`]);
  assert.match(queried(reader, [pairs], { rowsMax: 10 }), /result too large/);
});
