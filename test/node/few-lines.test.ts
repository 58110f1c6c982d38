// A flood of denials is a few lines of the log, and a number.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fewLines } from '#node/few-lines.ts';

test('what is left out in one second is counted in the first line of the next', () => {
  let nowMs = 5;
  const lines: object[] = [];
  const say = fewLines(
    () => nowMs,
    (line) => lines.push(line),
  );
  for (let at = 0; at < 1002; at += 1) {
    if (at === 1000) nowMs += 1000;
    say({ at });
  }
  assert.deepEqual(lines.slice(19), [{ at: 19 }, { at: 1000, omitted: 980 }, { at: 1001 }]);
});
