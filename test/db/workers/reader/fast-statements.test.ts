// Classifying SQL texts as fast or slow.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FastStatements } from '#db/workers/reader/fast-statements.ts';

const runsUntilFast = (slowMs: number): number => {
  const fastStatements = new FastStatements();
  fastStatements.recordRun(['a'], 0.1);
  assert.deepEqual(
    [fastStatements.includesAll(['a']), fastStatements.includesAll(['a', 'b'])],
    [true, false],
  );
  fastStatements.recordRun(['a'], slowMs);
  let runs = 0;
  for (; !fastStatements.includesAll(['a']) && runs < 100_000; runs++)
    fastStatements.recordRun(['a'], 0.1);
  return runs;
};

test('a text that ran slowly once counts as fast again, later the slower it was', () => {
  assert.deepEqual([1, 4, 1000].map(runsUntilFast), [0, 16, 4000]);
});
