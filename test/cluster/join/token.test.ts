// Encoding, parsing and expiry of join tokens.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { clusterIdFrom, nodeNameFrom } from '#base/identity/names.ts';
import {
  decodeBase32,
  encodeBase32,
  formatJoinToken,
  type JoinToken,
  parseJoinToken,
  requireUnexpired,
} from '#cluster/join/token.ts';
import { fc } from '#test/support/seeded-fast-check.ts';

const token: JoinToken = {
  name: nodeNameFrom('n2-b'),
  cluster: clusterIdFrom('0123456789abcdef'.repeat(2)),
  caPin: 'ab'.repeat(32),
  seed: Uint8Array.from({ length: 32 }, (_, at) => at),
  expiresMs: 1_800_000_000_000,
  addresses: ['n1.lan:4003', '[::1]:4003'],
};
const text = formatJoinToken(token);

const refusal = (message: RegExp) => ({ name: 'CodedError', code: 'bad_request', message });

test('a token round-trips, ignoring surrounding whitespace', () => {
  assert.match(text, /^STK1-n2-b-[A-Z2-7]+$/);
  assert.deepEqual(parseJoinToken(`  ${text}\r\n`), token);
});

test('any single wrong, missing or doubled character is detected, including in the name', () => {
  for (let at = 'STK1-'.length; at < text.length; at++) {
    const changed = text[at] === 'B' ? 'C' : 'B';
    const broken = [
      `${text.slice(0, at)}${changed}${text.slice(at + 1)}`,
      `${text.slice(0, at)}${text.slice(at + 1)}`,
      `${text.slice(0, at)}B${text.slice(at)}`,
    ];
    for (const wrong of broken) {
      assert.throws(() => parseJoinToken(wrong), refusal(/mistyped or truncated/), wrong);
    }
  }
  assert.throws(
    () => parseJoinToken(text.replace('n2-b', 'n3-b')),
    refusal(/mistyped or truncated/),
  );
});

test('text that is not a token has its own error, which does not quote it', () => {
  const secret = 'hunter2hunter2';
  for (const wrong of ['', secret, `STK2${text.slice(4)}`, text.repeat(40)]) {
    assert.throws(() => parseJoinToken(wrong), refusal(/must begin with STK1-/));
  }
  assert.throws(
    () => parseJoinToken(`${text}A`),
    (error: Error) => !error.message.includes(text.slice(12)),
  );
});

test('arbitrary text fails only with the expected errors', async () => {
  await fc.assert(
    fc.property(
      fc.oneof(fc.string(), fc.stringMatching(/^STK1-[a-z0-9-]{1,9}-[A-Z2-7]{0,200}$/)),
      (wrong) => {
        assert.throws(() => parseJoinToken(wrong), { name: 'CodedError', code: 'bad_request' });
      },
    ),
  );
});

test('an expired token is distinguished from a local clock that is behind', () => {
  requireUnexpired(token, token.expiresMs - 1);
  assert.throws(() => requireUnexpired(token, token.expiresMs + 1000), {
    code: 'permission_denied',
    message:
      'the token for n2-b expired at 2027-01-15T08:00:00.000Z, and the time on this machine is 2027-01-15T08:00:01.000Z',
  });
  assert.throws(() => requireUnexpired(token, token.expiresMs - 2 * 3_600_000), {
    code: 'config_invalid',
    message: /the clock of this machine is behind/,
  });
});

test('base32 round-trips and rejects non-canonical text', async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 40 }), (bytes) => {
      assert.deepEqual(decodeBase32(encodeBase32(bytes)), Buffer.from(bytes));
    }),
  );
  // RFC 4648, 10.
  assert.equal(encodeBase32(Buffer.from('foobar')), 'MZXW6YTBOI');
  for (const wrong of ['mzxw', 'MZX1', 'M', 'MZ=', 'MZXW6YTBOJ']) {
    assert.equal(decodeBase32(wrong), undefined, wrong);
  }
});
