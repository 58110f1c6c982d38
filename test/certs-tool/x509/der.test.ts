// The strict DER reader, and round trips through the writer.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  DerError,
  decodeBitString,
  decodeBoolean,
  decodeHexInteger,
  decodeObjectIdentifier,
  decodeSmallInteger,
  decodeTime,
  encodeDer,
  objectIdentifier,
  parseDer,
  sequence,
  smallInteger,
  time,
} from '#certs-tool/x509/der.ts';
import { fc } from '#test/seeded-fast-check.ts';

const hex = (text: string) => parseDer(Buffer.from(text.replaceAll(' ', ''), 'hex'));

test('non-canonical encodings are rejected', () => {
  for (const [message, read] of [
    ['indefinite length', () => hex('30 80 00 00')],
    ['length in more bytes than needed', () => hex('04 81 01 00')],
    ['leading zero in a length', () => hex(`04 82 00 80 ${'00'.repeat(128)}`)],
    ['length of five bytes', () => hex('04 85 01 00 00 00 00')],
    ['content that is cut off', () => hex('04 05 00')],
    ['length that is cut off', () => hex('04 82 01')],
    ['bytes after the end', () => hex('04 00 00')],
    ['nothing', () => hex('')],
    ['tag of several bytes', () => hex('1f 81 01 00')],
    ['element longer than its container', () => hex('30 03 04 05 00')],
    ['excessive nesting', () => parseDer(nested(40))],
    ['integer with a needless zero', () => decodeSmallInteger(hex('02 02 00 01'))],
    ['negative integer', () => decodeSmallInteger(hex('02 01 80'))],
    ['empty integer', () => decodeSmallInteger(hex('02 00'))],
    ['integer beyond six bytes', () => decodeSmallInteger(hex('02 07 01 00 00 00 00 00 00'))],
    ['boolean of 1', () => decodeBoolean(hex('01 01 01'))],
    ['boolean of two bytes', () => decodeBoolean(hex('01 02 ff ff'))],
    ['identifier that is cut off', () => decodeObjectIdentifier(hex('06 02 2a 86'))],
    ['identifier with padding', () => decodeObjectIdentifier(hex('06 03 2a 80 01'))],
    ['identifier beyond 32 bits', () => decodeObjectIdentifier(hex('06 06 2a ff ff ff ff 7f'))],
    ['empty identifier', () => decodeObjectIdentifier(hex('06 00'))],
    ['eight unused bits', () => decodeBitString(hex('03 02 08 00'))],
    ['unused bits of nothing', () => decodeBitString(hex('03 01 01'))],
    [
      'thirteenth month',
      () => decodeTime(hex(`17 0d ${Buffer.from('261301000000Z').toString('hex')}`)),
    ],
    [
      'time without seconds',
      () => decodeTime(hex(`17 0b ${Buffer.from('2601010000Z').toString('hex')}`)),
    ],
    [
      'time as a string',
      () => decodeTime(hex(`0c 0f ${Buffer.from('20260101000000Z').toString('hex')}`)),
    ],
    ['another type', () => decodeSmallInteger(hex('04 01 01'))],
  ] as const) {
    assert.throws(read, DerError, message);
  }
});

const nested = (depth: number): Buffer => {
  let bytes = Buffer.alloc(0);
  for (let level = 0; level < depth; level++) {
    bytes = Buffer.concat([Uint8Array.of(0x30, bytes.length), bytes]);
  }
  return bytes;
};

test('arbitrary input either parses or throws DerError', () => {
  const read = (bytes: Uint8Array): void => {
    try {
      const node = parseDer(Buffer.from(bytes));
      assert.equal(node.bytes.length, bytes.length);
      decodeTime(node);
    } catch (error) {
      assert.ok(error instanceof DerError);
    }
  };
  fc.assert(fc.property(fc.uint8Array({ maxLength: 64 }), read), { numRuns: 2000 });
});

test('identifiers, integers and times round-trip', () => {
  fc.assert(
    fc.property(
      fc.array(fc.integer({ min: 0, max: 0x7fff_ffff }), { minLength: 1, maxLength: 8 }),
      fc.integer({ min: 0, max: 2 ** 47 - 1 }),
      fc.date({
        min: new Date('1970-01-01T00:00:00Z'),
        max: new Date('2100-01-01T00:00:00Z'),
        noInvalidDate: true,
      }),
      (arcs, number, date) => {
        const oid = ['2.5', ...arcs].join('.');
        const value = sequence(objectIdentifier(oid), smallInteger(number), time(date));
        const [one, two, three] = parseDer(encodeDer(value)).children;
        assert.equal(decodeObjectIdentifier(one), oid);
        assert.equal(decodeSmallInteger(two), number);
        assert.equal(BigInt(`0x${decodeHexInteger(two)}`), BigInt(number));
        assert.equal(decodeTime(three).getTime(), Math.floor(date.getTime() / 1000) * 1000);
      },
    ),
    { numRuns: 300 },
  );
});
