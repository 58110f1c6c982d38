// Frame headers and checksums.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  crcSeedOf,
  encodeFrameHeader,
  frameHeaderAt,
  payloadMatches,
} from '#replication/raft-log/frame.ts';

const payload = Buffer.from('payload');
const seed = crcSeedOf(Buffer.from('one salt'));
const otherSeed = crcSeedOf(Buffer.from('another salt'));

test('a frame is read back with its number, also beyond 32 bits', () => {
  for (const frame of [1, 2 ** 32 + 5, Number.MAX_SAFE_INTEGER]) {
    const header = frameHeaderAt(encodeFrameHeader(frame, payload, seed), 0, seed);
    assert.equal(header?.frame, frame);
    assert.equal(header?.payloadBytes, payload.length);
    assert.ok(header !== undefined && payloadMatches(header, payload, seed));
  }
});

test('a frame with another salt is rejected', () => {
  const bytes = encodeFrameHeader(7, payload, otherSeed);
  assert.equal(frameHeaderAt(bytes, 0, seed), undefined);
  // Its payload alone does not pass either.
  const header = frameHeaderAt(bytes, 0, otherSeed);
  assert.ok(header !== undefined && !payloadMatches(header, payload, seed));
});

test('any flipped bit in a frame is detected', () => {
  const intact = Buffer.concat([encodeFrameHeader(7, payload, seed), payload]);
  for (let bit = 0; bit < intact.length * 8; bit++) {
    const bytes = Buffer.from(intact);
    bytes[bit >> 3] = (bytes[bit >> 3] ?? 0) ^ (1 << (bit & 7));
    const header = frameHeaderAt(bytes, 0, seed);
    assert.ok(header === undefined || !payloadMatches(header, bytes.subarray(20), seed), `${bit}`);
  }
});

test('zeros are not a frame', () => {
  assert.equal(frameHeaderAt(Buffer.alloc(64), 0, seed), undefined);
});
