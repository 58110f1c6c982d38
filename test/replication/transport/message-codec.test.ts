// The Raft message codec: round trips and malformed input.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Entry, logIndex, nodeId, term } from '#raft/types.ts';
import { messageFrameKind, type PeerMessage } from '#replication/transport/frame-kind.ts';
import { decodeMessage, encodeMessage } from '#replication/transport/message-codec.ts';
import { encodeUnchecked } from '#test/protocol/unchecked.ts';
import { fc } from '#test/support/seeded-fast-check.ts';

const envelope = { from: nodeId('n1'), to: nodeId('n2'), term: term(5) };
const maxIndex = Number.MAX_SAFE_INTEGER;

const entry = (index: number, entryTerm: number, kind: Entry['kind'], data: string): Entry => ({
  index: logIndex(index),
  term: term(entryTerm),
  kind,
  data: Buffer.from(data),
});

const samples: readonly PeerMessage[] = [
  {
    kind: 'append',
    ...envelope,
    prevIndex: logIndex(9),
    prevTerm: term(4),
    commitIndex: logIndex(8),
    entries: [
      entry(10, 4, 'command', 'INSERT'),
      { ...entry(11, 5, 'barrier', ''), data: Buffer.alloc(0) },
      entry(12, 5, 'configuration', 'members'),
    ],
  },
  {
    kind: 'append',
    ...envelope,
    prevIndex: logIndex(0),
    prevTerm: term(0),
    commitIndex: logIndex(0),
    entries: [],
  },
  { kind: 'append-reply', ...envelope, accepted: true, matchIndex: logIndex(maxIndex) },
  {
    kind: 'append-reply',
    ...envelope,
    accepted: false,
    rejectedIndex: logIndex(9),
    hintIndex: logIndex(7),
    hintTerm: term(3),
    lastIndex: logIndex(8),
  },
  {
    kind: 'vote-request',
    ...envelope,
    preVote: true,
    transfer: false,
    lastIndex: logIndex(8),
    lastTerm: term(5),
  },
  {
    kind: 'vote-request',
    ...envelope,
    preVote: false,
    transfer: true,
    lastIndex: logIndex(0),
    lastTerm: term(0),
  },
  { kind: 'vote-reply', ...envelope, preVote: true, granted: true },
  { kind: 'vote-reply', ...envelope, term: term(0), preVote: false, granted: false },
  { kind: 'heartbeat', ...envelope, commitIndex: logIndex(8), readContext: 77 },
  {
    kind: 'heartbeat',
    ...envelope,
    commitIndex: logIndex(8),
    readContext: 0,
    leaderCommitIndex: logIndex(9),
    clockSkewMs: 15_000,
    sentMs: 2 ** 40,
  },
  { kind: 'heartbeat-reply', ...envelope, readContext: 0, sentMs: 2 ** 40, electionMs: 600 },
  { kind: 'heartbeat-reply', ...envelope, readContext: 77 },
  { kind: 'heartbeat-reply', ...envelope, readContext: 0, note: Buffer.from('a note') },
  {
    kind: 'heartbeat-reply',
    ...envelope,
    readContext: 0,
    report: {
      rank: 2,
      wallMs: 1_700_000_000_000,
      isFull: true,
      applyingMs: 1500,
      faults: ['diskFull'],
      reachedVoters: 5,
    },
  },
  { kind: 'timeout-now', ...envelope },
];

/** An encoded envelope, followed by a field in hexadecimal. */
const withField = (hex: string): Buffer =>
  Buffer.concat([
    encodeMessage({ kind: 'timeout-now', ...envelope }),
    Buffer.from(hex.replaceAll(' ', ''), 'hex'),
  ]);

const brokenReason = (kind: PeerMessage['kind'], payload: Buffer): string => {
  const result = decodeMessage(messageFrameKind[kind], payload);
  return result.kind === 'broken' ? result.reason : assert.fail('it was read as a message');
};

test('every kind of message round-trips', () => {
  for (const message of samples) {
    const result = decodeMessage(messageFrameKind[message.kind], encodeMessage(message));
    assert.deepEqual(result, { kind: 'ok', value: message });
  }
  const kinds = new Set(samples.map(({ kind }) => kind));
  assert.equal(kinds.size, Object.keys(messageFrameKind).length, 'a sample of every kind');
});

test('FRM-05 unknown frame kinds, unknown entry kinds and missing names are rejected', () => {
  const heartbeat = encodeMessage({ kind: 'heartbeat-reply', ...envelope, readContext: 0 });
  assert.equal(decodeMessage(99, heartbeat).kind, 'broken');
  assert.match(brokenReason('heartbeat-reply', Buffer.alloc(0)), /name/);
  const unknownKind = withField('3a04 0805 1003');
  assert.match(brokenReason('append', unknownKind), /entry kind 3/);
});

test('FRM-06 mistyped and duplicate fields are rejected, and unknown fields are skipped', () => {
  assert.match(brokenReason('timeout-now', withField('1806')), /more than 1 term/);
  assert.match(brokenReason('timeout-now', withField('0a026e33')), /more than 1 from/);
  assert.match(brokenReason('heartbeat', withField('220178')), /wire type/);
  assert.match(brokenReason('vote-reply', withField('2002')), /pre_vote exceeds/);
  const newer = withField('a206 0178');
  assert.deepEqual(decodeMessage(messageFrameKind['timeout-now'], newer), {
    kind: 'ok',
    value: { kind: 'timeout-now', ...envelope },
  });
});

test('FRM-07 a truncated message is rejected or has fewer fields, and never throws', () => {
  for (const message of samples) {
    const bytes = encodeMessage(message);
    for (let length = 0; length < bytes.length; length++) {
      const result = decodeMessage(messageFrameKind[message.kind], bytes.subarray(0, length));
      if (result.kind === 'ok') assert.ok(encodeMessage(result.value).length <= length);
    }
  }
});

test('FRM-09 integers above 2^53 and impossible logs are rejected', () => {
  const message = (fields: object, name = 'Append'): Buffer =>
    encodeUnchecked('peer', name, { from: 'n1', to: 'n2', term: 5n, ...fields });
  const cases: readonly (readonly [PeerMessage['kind'], Buffer, RegExp])[] = [
    ['append', message({ term: 2n ** 53n }), /2\^53/],
    ['append', message({ term: 2n ** 64n - 1n }), /2\^53/],
    ['append', message({ prevIndex: 2n ** 53n, prevTerm: 5n }), /2\^53/],
    [
      'append',
      message({ prevIndex: 2n ** 53n - 1n, prevTerm: 5n, entries: [{ term: 5n }] }),
      /beyond index/,
    ],
    ['append', message({ term: 0n }), /term 0/],
    ['append', message({ prevIndex: 3n }), /index 3 with term 0/],
    ['append', message({ prevTerm: 3n }), /index 0 with term 3/],
    ['append', message({ prevIndex: 3n, prevTerm: 6n }), /log of term 6/],
    ['append', message({ entries: [{ term: 6n }] }), /entry of term 6/],
    ['append', message({ entries: [{ term: 0n }] }), /term 0 after term/],
    ['append', message({ prevIndex: 3n, prevTerm: 4n, entries: [{ term: 3n }] }), /after term/],
    ['append', message({ entries: [{ term: 4n }, { term: 3n }] }), /after term/],
    ['heartbeat', message({ commitIndex: 2n ** 53n }, 'Heartbeat'), /2\^53/],
    ['vote-request', message({ term: 0n }, 'VoteRequest'), /term 0/],
    ['vote-request', message({ lastIndex: 1n, lastTerm: 6n }, 'VoteRequest'), /log of term 6/],
  ];
  for (const [kind, bytes, reason] of cases) assert.match(brokenReason(kind, bytes), reason);
});

test('FRM-06 mutated and random input never throws, and accepted messages are valid', async () => {
  const kinds = fc.constantFrom(...Object.values(messageFrameKind));
  const changed = fc
    .record({
      message: fc.constantFrom(...samples),
      at: fc.nat(),
      byte: fc.nat(255),
    })
    .map(({ message, at, byte }) => {
      const bytes = encodeMessage(message);
      bytes[at % bytes.length] = byte;
      return bytes;
    });
  const bytes = fc.oneof(
    changed,
    fc.uint8Array({ maxLength: 200 }).map((random) => Buffer.from(random)),
  );
  await fc.assert(
    fc.property(kinds, bytes, (kind, payload) => {
      const result = decodeMessage(kind, payload);
      if (result.kind === 'broken') return;
      // An accepted message must round-trip.
      const again = decodeMessage(kind, encodeMessage(result.value));
      assert.deepEqual(again, result);
    }),
    { numRuns: 5000 },
  );
});
