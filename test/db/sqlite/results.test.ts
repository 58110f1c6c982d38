// Compares the bulk encoding of rows with the row-by-row encoding.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { RowsText, shapeOf } from '#db/sqlite/results.ts';

const awkward = [...Array.from({ length: 160 }, (_, code) => code), 0x2028, 0x2029, 0x1f600];
const unit = fc.constantFrom(...awkward.map((code) => String.fromCodePoint(code)));
const value = fc.oneof(
  { weight: 6, arbitrary: fc.string({ unit }) },
  { weight: 4, arbitrary: fc.integer() },
  fc.double({ noNaN: true }),
  fc.constantFrom(null, -0, 2 ** 53, 2 ** 53 - 1, 1e-7, Number.NEGATIVE_INFINITY),
  fc.uint8Array(),
);
const drawn = fc.record({
  type: fc.constantFrom('text', 'integer', 'real', 'blob', 'date', 'boolean', ''),
  rows: fc.array(fc.tuple(value, value), { maxLength: 4 }),
  render: fc.nat(63),
  bounds: fc.record({ rowsMax: fc.nat(20), bytesMax: fc.nat(400) }),
});

test('addAll gives the same text or error as repeated add', () => {
  const same = fc.property(drawn, ({ type, rows, render, bounds }) => {
    const shape = shapeOf(['a', 'b'].map((name) => ({ name, type, column: name, table: 't' })));
    const written = (add: (text: RowsText) => void): string => {
      const text = new RowsText(shape, render, bounds, shape.needsExact);
      try {
        add(text);
        return text.finish(render, 1);
      } catch (error) {
        return String(error);
      }
    };
    const oneByOne = written((text) => {
      for (const row of rows) text.add(row);
    });
    assert.equal(
      written((text) => text.addAll(rows)),
      oneByOne,
    );
  });
  fc.assert(same, { numRuns: 5000, seed: 1 });
});
