// Classifying SQL texts as fast or slow.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { QuickTexts } from '#workers/reader/quick-texts.ts';

const runsUntilQuick = (slowMs: number): number => {
  const quick = new QuickTexts();
  quick.ran(['a'], 0.1);
  assert.deepEqual([quick.all(['a']), quick.all(['a', 'b'])], [true, false]);
  quick.ran(['a'], slowMs);
  let runs = 0;
  for (; !quick.all(['a']) && runs < 100_000; runs++) quick.ran(['a'], 0.1);
  return runs;
};

test('a text that ran slowly once counts as fast again, later the slower it was', () => {
  assert.deepEqual([1, 4, 1000].map(runsUntilQuick), [0, 16, 4000]);
});
