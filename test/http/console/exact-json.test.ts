// The console displays numbers without losing digits.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { NumberText, parseExactJson } from '#http/console/exact-json.js';
import { fc } from '#test/seeded-fast-check.ts';

const textsOf = (json: string): readonly string[] =>
  (parseExactJson(json) as unknown[]).map(String);

test('64-bit integers keep all digits, including the minimum and maximum', () => {
  const numbers = ['9223372036854775807', '-9223372036854775808', '9007199254740993'];
  assert.deepEqual(textsOf(`[${numbers.join(',')}]`), numbers);
});

test('a REAL is shown as it was written: 1.0 is not 1, 1e2 is not 100, -0.0 keeps its sign', () => {
  const numbers = ['1.0', '1e2', '-0.0', '0.1', '1e-400', '123456789.123456789'];
  assert.deepEqual(textsOf(`[${numbers.join(',')}]`), numbers);
});

test('numbers that survive a round trip remain JavaScript numbers', () => {
  const [small, large] = parseExactJson('[42, 9007199254740993]') as readonly unknown[];
  assert.equal(small, 42);
  assert.ok(large instanceof NumberText);
});

test('any 64-bit integer round-trips', () => {
  fc.assert(
    fc.property(fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }), (value) => {
      assert.equal(String(parseExactJson(String(value))), String(value));
    }),
  );
});

test('numeric strings remain strings, and invalid JSON is an error', () => {
  assert.deepEqual(parseExactJson('{"a":"9007199254740993","b":[null,true]}'), {
    a: '9007199254740993',
    b: [null, true],
  });
  assert.throws(() => parseExactJson('[1'), SyntaxError);
});
