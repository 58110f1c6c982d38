// Compares the bulk encoding of rows with the row-by-row encoding.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { RowsEncoder, shapeOf } from '#db/sqlite/results.ts';

const specialCodePoints = [
  ...Array.from({ length: 160 }, (_, code) => code),
  0x2028,
  0x2029,
  0x1f600,
];
const unit = fc.constantFrom(...specialCodePoints.map((code) => String.fromCodePoint(code)));
const value = fc.oneof(
  { weight: 6, arbitrary: fc.string({ unit }) },
  { weight: 4, arbitrary: fc.integer() },
  fc.double({ noNaN: true }),
  fc.constantFrom(null, -0, 2 ** 53, 2 ** 53 - 1, 1e-7, Number.NEGATIVE_INFINITY),
  fc.uint8Array(),
);
const cases = fc.record({
  type: fc.constantFrom('text', 'integer', 'real', 'blob', 'date', 'boolean', ''),
  rows: fc.array(fc.tuple(value, value), { maxLength: 4 }),
  render: fc.nat(63),
  limits: fc.record({ rowsMax: fc.nat(20), bytesMax: fc.nat(400) }),
});

test('addAll gives the same text or error as repeated add', () => {
  const property = fc.property(cases, ({ type, rows, render, limits }) => {
    const shape = shapeOf(['a', 'b'].map((name) => ({ name, type, column: name, table: 't' })));
    const encode = (add: (text: RowsEncoder) => void): string => {
      const text = new RowsEncoder(shape, render, limits, shape.needsExact);
      try {
        add(text);
        return text.finish(render, 1);
      } catch (error) {
        return String(error);
      }
    };
    const oneByOne = encode((text) => {
      for (const row of rows) text.add(row);
    });
    assert.equal(
      encode((text) => text.addAll(rows)),
      oneByOne,
    );
  });
  fc.assert(property, { numRuns: 5000, seed: 1 });
});
