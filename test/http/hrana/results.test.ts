// From the text that a reader writes to the entries of a cursor.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { atOnce } from '#base/sliced.ts';
import { hranaHead, hranaTail, hranaValue } from '#db/sqlite/hrana-results.ts';
import { decodeOutputs, renderEntries } from '#http/hrana/results.ts';

const entriesOf = (chunk: string): readonly string[] =>
  atOnce(decodeOutputs(Buffer.from(chunk), (output) => output)).flatMap((output) =>
    atOnce(renderEntries(0, output)),
  );

test('a cursor has each row exactly as it was written, after whichever row a chunk ends', () => {
  const texts = ['],[{"type":', ',"rows":[', '],"affected_row_count":', '\\', '\\"]', '[{', '\n😀'];
  const numbers = [2n ** 63n - 1n, -(2n ** 63n), -0, 5e-324, Infinity, -Infinity];
  const rows = [
    ...[...texts, ...numbers, Buffer.of(0, 255)].map(
      (value) => `[${hranaValue(value)},${hranaValue(null)}]`,
    ),
    '[{"value":1.0,"type":"float"}]',
  ];
  const cols = JSON.stringify(texts.map((name) => ({ name })));
  const expected = [
    `{"type":"step_begin","step":0,"cols":${cols}}`,
    ...rows.map((row) => `{"type":"row","row":${row}}`),
    '{"type":"step_end","affected_row_count":0,"last_insert_rowid":null}',
  ];
  const whole = hranaHead(cols) + rows.join() + hranaTail();
  assert.deepEqual(entriesOf(whole), expected);
  for (let count = 1; count <= rows.length; count++) {
    const first = hranaHead(cols) + rows.slice(0, count).join();
    assert.deepEqual([first, whole.slice(first.length)].flatMap(entriesOf), expected);
  }
});

test('splitting rows pauses within a long value, and not for a short one', () => {
  const pausesFor = (value: string): number => {
    const part = { cols: undefined, rows: `[${hranaValue(value)}]`, counts: undefined };
    return [...renderEntries(0, part)].length;
  };
  assert.equal(pausesFor('short'), 0);
  assert.ok(pausesFor('"'.repeat(512 * 1024)) >= 8);
});
