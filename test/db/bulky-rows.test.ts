// Few rows are read in one piece, unless they have shown themselves to be large.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { executed, queried, readerIn, temporaryFolder, writerIn } from './support.ts';

test('a query of few rows that was too large once is given up at the bound, however often it comes', (t) => {
  const folder = temporaryFolder(t);
  executed(writerIn(t, folder), [
    'CREATE TABLE t(a, n)',
    'INSERT INTO t VALUES(zeroblob(2000), 1), (1, 1), (1, -9223372036854775808)',
  ]);
  const reader = readerIn(t, folder);
  for (let run = 1; run <= 300; run += 1) {
    // Whoever reads on to the last row meets an overflow.
    const result = queried(reader, ['SELECT a, abs(n) FROM t'], { bytesMax: 1000 });
    assert.match(result, /result too large/, `run ${run}`);
  }
});
