// The strict check accepts what JSON.parse accepts, except duplicate keys and deep nesting.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseJsonFile } from '#base/json/schema.ts';
import { checkStrictJson } from '#base/json/strict-json.ts';
import { fc } from '#test/support/seeded-fast-check.ts';

const depthMax = 100;

const faultOf = (text: string, depth = depthMax): string => {
  const parsed = checkStrictJson(text, depth);
  return parsed.kind === 'fault' ? `${parsed.line}: ${parsed.reason}` : '';
};

test('valid JSON is accepted', async () => {
  await fc.assert(
    fc.property(fc.jsonValue({ maxDepth: 5 }), fc.constantFrom(undefined, 2), (value, space) => {
      const text = JSON.stringify(value, undefined, space);
      assert.equal(faultOf(text), '');
    }),
  );
});

test('text that JSON.parse refuses is refused', async () => {
  await fc.assert(
    fc.property(
      fc.string({ unit: fc.constantFrom(...'[]{},:"\\ 01.e-+nutrlfas'.split('')) }),
      (text) => {
        const refused = ((): boolean => {
          try {
            JSON.parse(text);
            return false;
          } catch {
            return true;
          }
        })();
        if (refused) assert.notEqual(faultOf(text), '', text);
      },
    ),
    { numRuns: 2000 },
  );
});

test('a duplicate key is reported with its line, even if it is escaped', () => {
  assert.equal(faultOf('{"a":1,\n"\\u0061":2}'), '2: the key "a" is given twice');
  assert.equal(faultOf('[{"a":{"b":1}},{"a":{"b":2}}]'), '');
});

test('a comment is named as such', () => {
  for (const comment of ['// one', '/* one */', '# one', '/* one'])
    assert.equal(faultOf(`[\n${comment}\n1]`), '2: JSON has no comments; remove this one');
});

test('BIG-02 the nesting limit prevents a stack overflow', () => {
  assert.equal(faultOf('['.repeat(100_000), 64), '1: nested deeper than 64');
  assert.equal(faultOf('[[]]', 1), '1: nested deeper than 1');
  assert.equal(faultOf('[[]]', 2), '');
});

test('PP-01 __proto__ is an ordinary key', () => {
  const text = '{"__proto__":{"polluted":true}}';
  const { value } = parseJsonFile({ type: 'object' } as const, text, (reason) => new Error(reason));
  assert.deepEqual(Object.keys(value), ['__proto__']);
  assert.equal(Object.hasOwn(Object.prototype, 'polluted'), false);
});
