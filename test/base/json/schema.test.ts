// A mismatch names the line, the field and what is expected, and never quotes a value.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as Type from 'typebox';
import { parseJsonFile, parseMessage } from '#base/json/schema.ts';
import { closedObject, hexDigits, nullable, taggedUnion } from '#base/json/shapes.ts';

const schema = closedObject({
  name: Type.String({ maxLength: 3 }),
  port: Type.Integer({ minimum: 1, maximum: 9, default: 5 }),
  key: Type.Optional(nullable(hexDigits(4))),
  stores: Type.Optional(
    Type.Array(
      taggedUnion([
        Type.Object({ type: Type.Enum(['a', 'b']) }),
        Type.Object({ type: Type.Literal('c'), on: Type.Boolean() }),
      ]),
    ),
  ),
});

const parse = (text: string): unknown =>
  parseJsonFile(schema, text, (reason) => new Error(reason)).value;

test('a matching file gets its defaults', () => {
  assert.deepEqual(parse('{"name": "a", "key": null}'), { name: 'a', key: null, port: 5 });
});

test('a mismatch is explained without its value', () => {
  for (const [text, message] of [
    ['"secret"', 'line 1: the document must be an object'],
    ['{"name": secret}', 'line 1: a value is missing, or text is not in double quotes'],
    ['\n{}', 'line 2: "name" is missing'],
    ['{"name": "secret"}', 'line 1: "name" must be a string of at most 3 characters'],
    ['{"name": "a",\n"port": "secret"}', 'line 2: "port" must be an integer from 1 to 9'],
    ['{"name": "a", "key": "secret"}', 'line 1: "key" must be 4 hexadecimal digits'],
    [
      '{"name": "a",\n\n"x": "secret"}',
      'line 3: unknown key "x"; there are name, port, key, stores',
    ],
    [
      '{"name": "a", "stores": [{"type": "secret"}]}',
      'line 1: "stores[0].type" must be one of a, b, c',
    ],
    ['{"name": "a", "stores": [{}]}', 'line 1: "stores[0].type" must be one of a, b, c'],
    [
      '{"name": "a", "stores": [{"type": "a"},\n{"type": "c", "on": "secret"}]}',
      'line 2: "stores[1].on" must be true or false',
    ],
  ] as const) {
    assert.throws(() => parse(text), { message });
  }
});

test('a message loses unknown keys, and is undefined if it is not JSON or does not match', () => {
  assert.deepEqual(parseMessage(schema, '{"name": "a", "new": 1}'), { name: 'a', port: 5 });
  for (const text of ['', '{', 'null', '{"name": 1}']) {
    assert.equal(parseMessage(schema, text), undefined);
  }
});
