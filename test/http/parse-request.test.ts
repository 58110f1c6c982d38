// Parsing request bodies into statements and parameters.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { atOnce } from '#base/sliced.ts';
import {
  type HexStrings,
  statementsFromJson,
  statementsFromTextBody,
} from '#http/parse-request.ts';
import type { Sql, Statement, Value } from '#protocol/command.ts';
import { fc } from '#test/support/seeded-fast-check.ts';

const parse = (body: string | Buffer, hexStrings?: HexStrings): Sql => {
  const result = atOnce(statementsFromJson(Buffer.from(body), undefined, undefined, hexStrings));
  if ('fault' in result) return assert.fail(result.fault);
  return result;
};

const faultOf = (body: string | Buffer): string => {
  const result = atOnce(statementsFromJson(Buffer.from(body)));
  return 'fault' in result ? result.fault : assert.fail(`accepted: ${String(body).slice(0, 80)}`);
};

const firstStatement = (body: string, hexStrings?: HexStrings): Statement => {
  const [statement] = parse(body, hexStrings).statements;
  return statement ?? assert.fail('no statement');
};

const boundValue = (json: string, hexStrings?: HexStrings): Value => {
  const [value] = firstStatement(`[["?",${json}]]`, hexStrings).positional;
  return value === undefined ? assert.fail('nothing bound') : value;
};

test('texts and parameters may be mixed, and each distinct text is kept once', () => {
  const { texts, statements } = parse('["A",["B",1],["A",2,"x"],["B",null],"A"]');
  assert.deepEqual(texts, ['A', 'B']);
  assert.deepEqual(
    statements.map((statement) => statement.text),
    [0, 1, 0, 1, 0],
  );
  assert.deepEqual(statements[2]?.positional, [2n, 'x']);
});

test('positional and named parameters can be mixed', () => {
  const { positional, named, places } = firstStatement('[["?",1,{"a":2,"b":null},3,{"c":true}]]');
  assert.deepEqual(positional, [1n, 3n]);
  assert.deepEqual(places, [1, 4], 'preceding named parameters count toward the position');
  assert.deepEqual(named, [
    ['a', 2n],
    ['b', null],
    ['c', true],
  ]);
});

test('positional values before any named one need no explicit positions', () => {
  for (const body of ['[["?",1,2]]', '[["?",1,{"a":2}]]', '[["?",{},1]]', '[["?",{"a":2}]]']) {
    assert.equal(firstStatement(body).places, undefined, body);
  }
  assert.deepEqual(firstStatement('[["?",{"a":2},1]]').places, [2]);
});

test('BIG-04 an integer literal within 64 bits is an INTEGER, and any other number a REAL', () => {
  const cases: readonly (readonly [string, Value])[] = [
    ['0', 0n],
    ['-0', 0n],
    ['1', 1n],
    ['1.0', 1],
    ['1.50', 1.5],
    ['1e3', 1000],
    ['1E3', 1000],
    ['1.5e1', 15],
    ['10.0', 10],
    ['9007199254740992', 9007199254740992n],
    ['9007199254740993', 9007199254740993n],
    ['9223372036854775807', 9223372036854775807n],
    ['-9223372036854775808', -9223372036854775808n],
    ['9223372036854775808', 2 ** 63],
    ['1e-999', 0],
    ['0.1234567890123456789', Number('0.1234567890123456789')],
    ['-2.0', -2],
  ];
  for (const [json, value] of cases) assert.equal(boundValue(json), value, json);
});

test('a number parses the same whether or not another needs a placeholder', async () => {
  const scalar = fc.oneof(
    fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }).map((value) => [String(value), value]),
    fc
      .double({ noNaN: true, noDefaultInfinity: true })
      .filter((value) => !Number.isInteger(value))
      .map((value) => [String(value), value]),
    fc.integer().map((value) => [`${value}.0`, value]),
    fc.integer().map((value) => [` ${value}`, BigInt(value)]),
  );
  await fc.assert(
    fc.property(scalar, fc.boolean(), ([json, value], withPlaceholder) => {
      const extra = withPlaceholder ? ',9007199254740993' : '';
      const [first] = firstStatement(`[["?",${String(json)}${extra}]]`).positional;
      assert.equal(first, value);
    }),
  );
});

test('null, booleans and texts are bound as they are', () => {
  assert.equal(boundValue('null'), null);
  assert.equal(boundValue('true'), true);
  assert.equal(boundValue('"x"'), 'x');
  assert.equal(boundValue('"\\u0000"'), '\0');
});

test('arrays of bytes are BLOBs, and texts of the form X’hex’ are what the request says', () => {
  for (const json of ['"X\'0aFF\'"', '"x\'0aff\'"', '" x\'0aff\' "']) {
    assert.deepEqual(boundValue(json, 'blob'), Buffer.from([10, 255]), json);
    assert.equal(boundValue(json, 'text'), JSON.parse(json));
    assert.match(faultOf(`[["?",${json}]]`), /could be text or a BLOB/);
  }
  assert.deepEqual(boundValue('[10,255]'), Buffer.from([10, 255]));
  assert.deepEqual(boundValue('"x\'\'"', 'blob'), Buffer.alloc(0));
  assert.deepEqual(boundValue('[]'), Buffer.alloc(0));
  for (const json of ['"X\'0\'"', '"X\'0g\'"', '"xX\'00\'"', '"X\'00"', '"it\'s\'"']) {
    assert.equal(typeof boundValue(json), 'string', json);
  }
});

test("invalid bodies are refused with rqlite's messages", () => {
  const cases: readonly (readonly [string, string])[] = [
    ['', 'invalid JSON body'],
    ['[', 'invalid JSON body'],
    ['["a",]', 'invalid JSON body'],
    ["['a']", 'invalid JSON body'],
    ['["a"] trailing', 'invalid JSON body'],
    ['\ufeff["a"]', 'invalid JSON body'],
    ['[["?",NaN]]', 'invalid JSON body'],
    ['[["?",01]]', 'invalid JSON body'],
    ['[]', 'no statements'],
    ['{}', 'invalid request'],
    ['null', 'invalid request'],
    ['[1]', 'invalid request'],
    ['[null]', 'invalid request'],
    ['[{}]', 'invalid request'],
    ['[[]]', 'invalid request'],
    ['[[1]]', 'invalid request'],
    ['[[["a"]]]', 'invalid request'],
    ['[["?",[256]]]', 'unsupported type 256'],
    ['[["?",[1.5]]]', 'unsupported type 1.5'],
    ['[["?",["a"]]]', 'unsupported type string'],
    ['[["?",[[1]]]]', 'unsupported type []interface {}'],
    ['[["?",[null]]]', 'unsupported type <nil>'],
    ['[["?",[true]]]', 'unsupported type bool'],
    ['[["?",{"a":{"b":1}}]]', 'unsupported type map[string]interface {}'],
    ['[["?",1e999]]', 'invalid number 1e999'],
    ['[["?",-1e999]]', 'invalid number -1e999'],
  ];
  for (const [body, fault] of cases) assert.equal(faultOf(body), fault, body);
  assert.match(faultOf(`[["?",${'9'.repeat(400)}]]`), /^invalid number 999/);
});

test('integers and reals of either sign keep their type and value in a long body', () => {
  const cases: [string, Value][] = [
    ['-0.0', -0],
    ['1.0', 1],
    ['1e15', 1e15],
    ['-1e15', -1e15],
    ['1000000000000000', 10n ** 15n],
    ['-1000000000000000', -(10n ** 15n)],
    ['-999999999999999', -999_999_999_999_999n],
    ['-9223372036854775808', -(2n ** 63n)],
    ['9223372036854775808', 2 ** 63],
  ];
  const literals = cases.map(([literal]) => literal).join();
  const elements = Array.from({ length: 500 }, (_, at) => `["?",${literals},${at}.0]`);
  const values = cases.map(([, value]) => value);
  assert.deepEqual(
    parse(`[${elements.join()}]`).statements.map(({ positional }) => positional),
    elements.map((_, at) => [...values, at]),
  );
});

test('BIG-04 bytes that are not UTF-8 are refused, not replaced', () => {
  const body = Buffer.concat([Buffer.from('["'), Buffer.from([0xff]), Buffer.from('"]')]);
  assert.equal(faultOf(body), 'the body is not UTF-8');
  assert.deepEqual(statementsFromTextBody(Buffer.from([0x61, 0xff])), {
    fault: 'the body is not UTF-8',
  });
});

test('BIG-04 a named parameter given twice is refused, within an object and across two', () => {
  assert.match(faultOf('[["?",{"a":1,"a":2}]]'), /the key "a" is given twice/);
  assert.match(faultOf('[["?",{"a":1},{"a":2}]]'), /the parameter "a" is given twice/);
  assert.deepEqual(firstStatement('[["?",{"a":1}],["?",{"a":2}]]').named, [['a', 1n]]);
});

test('BIG-02 excessive nesting is refused, with and without large numbers', () => {
  const deep = (inner: string): string => `${'['.repeat(7000)}${inner}${']'.repeat(7000)}`;
  assert.equal(faultOf(deep('')), 'invalid request');
  assert.match(faultOf(deep('12345678901234567')), /invalid/);
  assert.match(faultOf(`[["?",${deep('')}]]`), /unsupported type/);
});

test('BIG-02 the depth scan of a long body rejects only excessive nesting', () => {
  const long = 'x'.repeat(20_000);
  for (const text of [`[["${long}",[1]]]`, `["[[[[${'{['.repeat(200)}${long}"]`]) {
    assert.equal(parse(text).texts.length, 1);
  }
  const escaped = JSON.stringify([`"\\" ${'['.repeat(200)} \\\\" ${long}`]);
  assert.equal(parse(escaped).texts.length, 1);
  const deep = `["${long}",${'["\\"]",'.repeat(65)}1${']'.repeat(66)}`;
  assert.equal(faultOf(deep), 'nested deeper than 64 levels');
  assert.equal(faultOf('['.repeat(500_000)), 'nested deeper than 64 levels');
});

test('BIG-03 counts of statements and parameters are bounded', () => {
  const many = (count: number, item: string): string => Array(count).fill(item).join(',');
  assert.equal(parse(`[${many(10_000, '"a"')}]`).statements.length, 10_000);
  assert.equal(
    faultOf(`[${many(100_001, '"a"')}]`),
    'more than 100000 statements; split the request, or raise http.limits.bodyBytes',
  );
  assert.equal(faultOf(`[["a",${many(32_767, '1')}]]`), 'more than 32766 parameters');
  assert.match(faultOf(`[${many(70, `["a",${many(30_000, '1')}]`)}]`), /parameters in all/);
  const keys = Array.from({ length: 100_000 }, (_none, at) => `"k${at}":1`).join(',');
  assert.equal(faultOf(`[["a",{${keys}}]]`), 'more than 32766 parameters');
});

test('PP-03 names of JavaScript object properties are ordinary parameter names', () => {
  const { named } = firstStatement('[["?",{"__proto__":1,"constructor":2,"toString":3}]]');
  assert.deepEqual(named, [
    ['__proto__', 1n],
    ['constructor', 2n],
    ['toString', 3n],
  ]);
  assert.match(faultOf('[["?",{"\\u005f_proto__":{"x":1}}]]'), /unsupported type/);
  assert.equal(Object.hasOwn(Object.prototype, 'x'), false);
});

test('empty statements are dropped, even with parameters', () => {
  assert.deepEqual(parse('["",["",1]]'), { texts: [], statements: [] });
  assert.deepEqual(statementsFromTextBody(Buffer.alloc(0)), { texts: [], statements: [] });
});

test('a text body is one statement regardless of its content', () => {
  assert.deepEqual(statementsFromTextBody(Buffer.from('["SELECT 1"]')), {
    texts: ['["SELECT 1"]'],
    statements: [{ text: 0, positional: [], named: [] }],
  });
});

test('a BLOB is an array of numbers that are written as integers', () => {
  for (const bytes of ['[1.0]', '[1, 1e1]', '[256]', '[-1]', '[null]', '[[1]]']) {
    assert.match(faultOf(`[["SELECT ?", ${bytes}]]`), /^unsupported type/, bytes);
  }
  const { positional } = firstStatement('[["SELECT ?, ?", [0, 255], []]]');
  assert.deepEqual(positional, [Buffer.from([0, 255]), Buffer.alloc(0)]);
});

test('tiny blobs are limited by their memory, but a body may be full of longer ones', () => {
  const parse = (blob: unknown, count: number) => {
    const body = Buffer.from(JSON.stringify([['SELECT 1', ...Array(count).fill(blob)]]));
    return atOnce(statementsFromJson(body, 2200, 200, 'blob'));
  };
  assert.ok('statements' in parse("x'0011223344556677'", 100));
  for (const blob of ["x''", []]) assert.match(JSON.stringify(parse(blob, 101)), /than 100 blobs/);
});
