// Term lookup, compaction and truncation.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TermRanges } from '#raft/term-ranges.ts';
import { logIndex, term } from '#raft/types.ts';

/** Entries 6 and 7 of term 2 and 8 to 10 of term 4, after compacted entry 5 of term 1. */
const ranges = (): TermRanges => {
  const terms = new TermRanges();
  terms.reset(logIndex(5), term(1));
  terms.append(term(2), 2);
  terms.append(term(4), 3);
  return terms;
};

const termsOf = (terms: TermRanges): (number | undefined)[] =>
  [4, 5, 6, 7, 8, 9, 10, 11].map((index) => terms.termOf(logIndex(index)));

test('terms are known from the compacted index through the last index', () => {
  assert.deepEqual(termsOf(ranges()), [undefined, 1, 2, 2, 4, 4, 4, undefined]);
});

test('compaction can remove part of a term or the whole log', () => {
  const terms = ranges();
  terms.compact(logIndex(6));
  assert.deepEqual(termsOf(terms), [undefined, undefined, 2, 2, 4, 4, 4, undefined]);
  assert.deepEqual(terms.ranges, [
    { from: 7, term: 2 },
    { from: 8, term: 4 },
  ]);
  terms.compact(logIndex(10));
  assert.deepEqual(terms.ranges, []);
  assert.deepEqual([terms.compactedIndex, terms.compactedTerm, terms.lastTerm], [10, 4, 4]);
});

test('truncating at the first entry of a term removes the term', () => {
  const terms = ranges();
  terms.truncate(logIndex(8));
  assert.deepEqual(termsOf(terms), [
    undefined,
    1,
    2,
    2,
    undefined,
    undefined,
    undefined,
    undefined,
  ]);
  assert.equal(terms.lastTerm, 2);
});
