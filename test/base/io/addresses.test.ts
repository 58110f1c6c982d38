// Parsing and matching of IP addresses and CIDR ranges.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { inRanges, parseAddressRange, sourceOf } from '#base/io/addresses.ts';

const within = (address: string, ...texts: readonly string[]): boolean =>
  inRanges(
    address,
    texts.map((text) => {
      const range = parseAddressRange(text);
      return typeof range === 'string' ? assert.fail(range) : range;
    }),
  );

test('BF-03 all addresses in an IPv6 /64 count as one source', () => {
  assert.equal(sourceOf('2001:db8:0:1::5'), sourceOf('2001:db8:0:1:ffff:1:2:3'));
  assert.notEqual(sourceOf('2001:db8:0:1::5'), sourceOf('2001:db8:0:2::5'));
  assert.equal(sourceOf('::1'), '0:0:0:0::/64');
  assert.equal(sourceOf('fe80::1%eth0'), 'fe80:0:0:0::/64');
  assert.equal(sourceOf('::ffff:192.0.2.1'), '192.0.2.1');
  assert.equal(sourceOf('::ffff:c000:201'), '192.0.2.1');
});

test('an invalid address matches no range', () => {
  for (const text of [
    '',
    ':',
    ':::',
    '::1::',
    '1.2.3',
    '1.2.3.4.5',
    '256.1.1.1',
    '01.2.3.4',
    '1.2.3.x',
    '1:2:3',
    '1:2:3:4:5:6:7:8:9',
    '1:2:3:4:5:6:7::8:9',
    'g::',
    '12345::',
    '::1.2.3',
    ' ::1',
  ]) {
    assert.equal(within(text, '0.0.0.0/0', '::/0'), false, text);
  }
});

const faultOf = (text: string): string => {
  const range = parseAddressRange(text);
  return typeof range === 'string' ? range : '';
};

test('an address is in a range if the prefix bits match', () => {
  assert.equal(within('10.1.2.3', '10.0.0.0/8'), true);
  assert.equal(within('11.1.2.3', '10.0.0.0/8'), false);
  assert.equal(within('::ffff:10.1.2.3', '10.0.0.0/8'), true);
  assert.equal(within('192.0.2.127', '192.0.2.0/25'), true);
  assert.equal(within('192.0.2.128', '192.0.2.0/25'), false);
  assert.equal(within('192.0.2.7', '192.0.2.7'), true);
  assert.equal(within('192.0.2.8', '192.0.2.7'), false);
  assert.equal(within('2001:db8:1::5', '2001:db8::/32'), true);
  assert.equal(within('2001:db9::5', '2001:db8::/32'), false);
  assert.equal(within('203.0.113.9', '0.0.0.0/0'), true);
  assert.equal(within('::1', '0.0.0.0/0'), false);
  assert.equal(within('not an address', '0.0.0.0/0', '::/0'), false);
});

test('a malformed range, or one with host bits set, is refused', () => {
  assert.match(faultOf('10.0.0.1/8'), /bits set after its prefix/);
  assert.match(faultOf('2001:db8::1/32'), /bits set after its prefix/);
  for (const text of ['10.0.0.0/33', '::/129', '10.0.0.0/08', '10.0.0.0/', 'lan', '10/8', '']) {
    assert.match(faultOf(text), /not an address range/, text);
  }
});
