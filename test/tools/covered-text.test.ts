// Detection of uncovered code ranges.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CoveredText } from '../../tools/coverage/covered-text.ts';

const source = `const pick = (n: number) => {
  if (n > 1) {
    return 'many'; // more than one
  }
  return n === 1 ? 'one' : unreachable(n);
};
`;

const rangeOf = (span: string, count: number) => {
  const startOffset = source.indexOf(span);
  assert.ok(startOffset >= 0, span);
  return { startOffset, endOffset: startOffset + span.length, count };
};

/** V8's coverage report for a process that skipped these ranges. */
const processThatMissed = (...spans: readonly string[]) => ({
  url: 'file:///pick.ts',
  functions: [
    {
      ranges: [
        { startOffset: 0, endOffset: source.length, count: 1 },
        ...spans.map((span) => rangeOf(span, 0)),
      ],
    },
  ],
});

const many = "{\n    return 'many'; // more than one\n  }";
const after = "return n === 1 ? 'one' : unreachable(n);";

test('a range is reported with its line only if no process ran it', () => {
  const text = new CoveredText(source);
  text.add(processThatMissed(many, after));
  text.add(processThatMissed(many));
  assert.deepEqual(text.uncoveredRanges(), [
    { line: 2, code: "{ return 'many'; // more than one }", firstLine: 'if (n > 1) {' },
  ]);
  text.add(processThatMissed());
  assert.deepEqual(text.uncoveredRanges(), []);
});

test('a covered range inside an uncovered one counts as covered, and unreachable code is ignored', () => {
  const text = new CoveredText(source);
  const { url, functions } = processThatMissed(after, ' : unreachable(n)');
  text.add({ url, functions: [...functions, { ranges: [rangeOf("'one'", 3)] }] });
  assert.deepEqual(
    text.uncoveredRanges().map(({ code }) => code),
    ['return n === 1 ?'],
  );
});

test('comments, brackets and whitespace are ignored', () => {
  const text = new CoveredText('{ }\n// nothing\n/* still\nnothing */;');
  assert.deepEqual(text.uncoveredRanges(), []);
});
