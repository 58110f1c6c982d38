// JSON that is parsed in pieces must mean what it means to JSON.parse.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { JsonLimitError, jsonPieceLength, parseJsonSliced } from '#base/json/sliced-json.ts';
import { atOnce } from '#base/sliced.ts';
import { statementsFromJson } from '#http/parse-request.ts';
import { fc } from '#test/support/seeded-fast-check.ts';

const parse = (text: string): unknown => atOnce(parseJsonSliced(text));

const assertSameAsNative = (text: string): void => {
  let expected: unknown;
  try {
    expected = JSON.parse(text);
  } catch {
    assert.throws(() => parse(text), SyntaxError);
    return;
  }
  const actual = parse(text);
  assert.deepEqual(actual, expected);
  assert.equal(JSON.stringify(actual), JSON.stringify(expected));
};

/** `~` makes the value around it long, inside or outside a string. */
const padded = (text: string): string => text.replaceAll('~', ' '.repeat(jsonPieceLength));

test('valid JSON has the same value wherever it is cut', async () => {
  const key = fc.constantFrom('"a"', '"1"', '"__proto__"', '"~"', '"\\",:"');
  const scalar = fc.constantFrom('1', 'null', '"~]"', '"\\\\"', '~2.5', 'true~', '[~]', '{~}');
  const { value } = fc.letrec<{ value: string }>((tie) => ({
    value: fc.oneof(
      { maxDepth: 3 },
      scalar,
      fc.array(tie('value'), { maxLength: 4 }).map((items) => `[${items.join()}]`),
      fc
        .array(fc.tuple(key, tie('value')), { maxLength: 4 })
        .map((members) => `{${members.map((member) => member.join(':')).join()}}`),
    ),
  }));
  await fc.assert(
    fc.property(value, (text) => assertSameAsNative(padded(text))),
    { numRuns: 300 },
  );
});

test('invalid JSON stays invalid wherever it is cut', async () => {
  const handPicked =
    '~ [1~,] [~,1] [[~],] [,[~]] [[~][~]] [1[~]] [[~]1] {[~]:1} {"a"[~]} [~} "~ 1~,2';
  for (const text of handPicked.split(' ')) assertSameAsNative(padded(text));
  const part = fc.constantFrom(...'[ ] { } , , : 1 "a" "a": ~ "~" [~] " \\'.split(' '));
  await fc.assert(
    fc.property(fc.array(part, { maxLength: 6 }), (parts) => {
      for (const text of [`[${parts.join('')}]`, `{"a":${parts.join('')}}`])
        assertSameAsNative(padded(text));
    }),
    { numRuns: 2000 },
  );
});

test('DOS-12 a body of tiny objects is refused before it takes much memory', () => {
  assert.throws(() => parse(`[${'{},'.repeat(400_000)}{}]`), JsonLimitError);
});

test('a long body keeps its exact numbers, and a repeated key is still refused', () => {
  const statements = Array.from({ length: 3000 }, (_, at) => `["?",${2n ** 60n + BigInt(at)},1.0]`);
  const parsed = atOnce(statementsFromJson(Buffer.from(`[${statements.join()}]`)));
  assert.deepEqual(
    'statements' in parsed && parsed.statements.map(({ positional }) => positional),
    statements.map((_, at) => [2n ** 60n + BigInt(at), 1]),
  );
  const keysOf = (second: string) =>
    atOnce(statementsFromJson(Buffer.from(padded(`[["?",{"a":"~","${second}":1}]]`))));
  assert.ok('statements' in keysOf('b'));
  assert.deepEqual(keysOf('a'), { fault: 'invalid JSON body: a key is given twice' });
});

test('DOS-12 a long string is parsed in many steps, which split no escape sequence', () => {
  const content = String.raw`\"é😀\ud83d\ude00\\u\n`.repeat(20_000);
  for (const text of [`"${content}"`, `{"a":["${content}","x${content}"]}`]) {
    assert.deepEqual(atOnce(parseJsonSliced(text)), JSON.parse(text));
    assert.ok([...parseJsonSliced(text)].length > 20);
  }
  for (const end of ['', '\\', '\\"', '\\u12"', '\\u12","a"', '\\x"', '\n"', '\\\n"'])
    assert.throws(() => atOnce(parseJsonSliced(`"${content}${end}`)), SyntaxError);
});
