// The strict JSON parser yields the same values as JSON.parse but accepts less.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type JsonNode, parseStrictJson } from '#auth/strict-json.ts';
import { fc } from '#test/seeded-fast-check.ts';

const depthMax = 100;

const plain = (node: JsonNode): unknown => {
  switch (node.kind) {
    case 'object':
      return Object.fromEntries([...node.members].map(([key, value]) => [key, plain(value)]));
    case 'array':
      return node.items.map(plain);
    case 'number':
      return Number(node.source);
    case 'string':
    case 'literal':
      return node.value;
  }
};

const faultOf = (text: string, depth = depthMax): string => {
  const parsed = parseStrictJson(text, depth);
  return parsed.kind === 'fault' ? `${parsed.line}: ${parsed.reason}` : '';
};

test('valid JSON yields the same values as JSON.parse', () => {
  fc.assert(
    fc.property(fc.jsonValue({ maxDepth: 5 }), fc.constantFrom(undefined, 2), (value, space) => {
      const text = JSON.stringify(value, undefined, space);
      const parsed = parseStrictJson(text, depthMax);
      assert.equal(parsed.kind, 'value');
      if (parsed.kind === 'value') assert.deepEqual(plain(parsed.value), JSON.parse(text));
    }),
  );
});

test('text that JSON.parse refuses is refused', () => {
  fc.assert(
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

test('BIG-02 the nesting limit prevents a stack overflow', () => {
  assert.equal(faultOf('['.repeat(100_000), 64), '1: nested deeper than 64');
  assert.equal(faultOf('[[]]', 1), '1: nested deeper than 1');
  assert.equal(faultOf('[[]]', 2), '');
});

test('PP-01 __proto__ is an ordinary key', () => {
  const parsed = parseStrictJson('{"__proto__":{"polluted":true}}', depthMax);
  assert.ok(parsed.kind === 'value' && parsed.value.kind === 'object');
  assert.deepEqual([...parsed.value.members.keys()], ['__proto__']);
  assert.equal(Object.hasOwn(Object.prototype, 'polluted'), false);
});
