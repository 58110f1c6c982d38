// Round trips of each message with boundary values, and what its decoder does with damaged bytes.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CodedError } from '#base/errors.ts';
import { atOnce } from '#base/sliced.ts';
import { decodeClusterRecord, encodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import type { Command, Value } from '#protocol/command.ts';
import { decodeCommand, encodeCommand } from '#protocol/command-codec.ts';
import { decodeConfiguration, encodeConfiguration } from '#protocol/configuration-codec.ts';
import {
  decodeForwardReply,
  decodeForwardRequest,
  encodeForwardReply,
  encodeForwardRequest,
  type ForwardRequest,
} from '#protocol/forward.ts';
import { decodeProposal, encodeProposal } from '#protocol/proposal.ts';
import { fc } from '#test/support/seeded-fast-check.ts';

const values: readonly Value[] = [
  null,
  true,
  false,
  0n,
  -1n,
  63n,
  64n,
  1023n,
  1024n,
  2n ** 48n - 1n,
  -(2n ** 48n),
  2n ** 53n + 1n,
  -(2n ** 53n) - 1n,
  2n ** 63n - 1n,
  -(2n ** 63n),
  0,
  -0,
  0.1,
  Number.POSITIVE_INFINITY,
  Number.NaN,
  Number.MIN_VALUE,
  '',
  'a',
  'ü',
  '\ufffd',
  '\ufeff\u0000',
  '😀'.repeat(40),
  'x'.repeat(127),
  'x'.repeat(128),
  'x'.repeat(20_000),
  Buffer.alloc(0),
  Buffer.alloc(128, 0xff),
];

const command: Command = {
  texts: ['INSERT INTO t VALUES (?)', '', 'SELECT :a'],
  statements: [
    { text: 0, positional: values, named: [] },
    { text: 1, positional: [], named: [] },
    {
      text: 2,
      positional: [],
      named: [
        ['a', 1n],
        ['__proto__', null],
        ['', ''],
      ],
    },
  ],
  transaction: true,
  schemaIndex: Number.MAX_SAFE_INTEGER,
  changesSchema: true,
  user: 'ada',
  requestId: 'r-1',
};

/** Tag 1000 with the value 1. */
const unknownField = Buffer.from('c03e01', 'hex');

/**
 * Also checks that an unknown field is skipped, and that damage causes no error but `bad_request`.
 */
const assertRoundTrip = async <T>(
  value: NoInfer<T>,
  encode: (value: T) => Buffer,
  decode: (bytes: Buffer) => T,
): Promise<void> => {
  const bytes = encode(value);
  assert.deepEqual(decode(bytes), value);
  assert.deepEqual(decode(Buffer.concat([bytes, unknownField])), value);
  assert.throws(() => decode(bytes.subarray(0, -1)), { code: 'bad_request' });
  // Most of the structure is near the ends of a message.
  const offset = fc
    .integer({ min: -300, max: 300 })
    .map((at) => (at + 300 * bytes.length) % bytes.length);
  await fc.assert(
    fc.property(offset, fc.nat(255), fc.boolean(), (at, byte, truncates) => {
      const damaged = Buffer.from(bytes).fill(byte, at, at + 1);
      try {
        decode(truncates ? bytes.subarray(0, at) : damaged);
      } catch (error) {
        assert.ok(error instanceof CodedError && error.code === 'bad_request', String(error));
      }
    }),
    { numRuns: 200 },
  );
};

test('FRM-06 FRM-07 a command round-trips with boundary values of every parameter type', async () => {
  await assertRoundTrip(command, encodeCommand, decodeCommand);
});

test('a command with a key has the same format as one without', () => {
  const idempotency = { key: 'k-1', digest: Buffer.alloc(32, 7), render: 17 };
  const keyed = encodeCommand({ ...command, idempotency });
  assert.deepEqual(decodeCommand(keyed), { ...command, idempotency });
  assert.equal(keyed.subarray(0, 2).toString('hex'), '0801');
  assert.equal(encodeCommand(command).subarray(0, 2).toString('hex'), '0801');
});

test('a transaction commit, its check and the foreign key setting round-trip', async () => {
  const check = { id: `a1-${'0f'.repeat(16)}`, timeMs: 5, seed: Buffer.alloc(16, 1) };
  const steps = Array.from({ length: 600 }, () => Buffer.from('step'));
  for (const interactive of [check, { ...check, steps: [] }, { ...check, steps }]) {
    await assertRoundTrip(
      { ...command, interactive, foreignKeys: false },
      encodeCommand,
      decodeCommand,
    );
  }
});

test('a proposal round-trips with its command unchanged', async () => {
  const proposal = {
    timeMs: Number.MAX_SAFE_INTEGER,
    clusterTimeMs: 7,
    seed: Buffer.from('00112233445566778899aabbccddeeff', 'hex'),
    command: encodeCommand(command),
  };
  await assertRoundTrip(proposal, encodeProposal, decodeProposal);
  const execution = {
    digest: Buffer.alloc(8, 1),
    cpuMs: 3,
    foreignKeys: true,
    failures: [{ statement: 2, code: 'SQLITE_ERROR', message: 'no such table' }],
    stored: { error: '', results: '' },
  };
  await assertRoundTrip({ ...proposal, execution }, encodeProposal, decodeProposal);
  const empty = { timeMs: 0, clusterTimeMs: 0, seed: Buffer.alloc(16), command: Buffer.alloc(0) };
  assert.deepEqual(Buffer.from(decodeProposal(encodeProposal(empty)).command), empty.command);
});

test('a forwarded request round-trips for every kind and level', async () => {
  for (const kind of ['execute', 'query', 'request', 'transaction-run'] as const) {
    for (const level of ['none', 'weak', 'linearizable', 'strong'] as const) {
      const request: ForwardRequest = {
        kind,
        level,
        user: 'ada',
        requestId: 'r-2',
        clientAddress: '192.0.2.1:5000',
        tokenId: '192.0.2.1:5000',
        render: 255,
        transaction: level === 'strong',
        texts: command.texts,
        statements: command.statements,
        timeoutMs: 30_000,
        linearizableTimeoutMs: 10_000,
        dbTimeoutMs: 2 ** 32 - 1,
        idempotencyKey: kind === 'query' ? '' : 'k-1',
        transactionId: kind === 'transaction-run' ? `a1-${'0f'.repeat(16)}` : '',
      };
      await assertRoundTrip(
        request,
        (value: ForwardRequest) => atOnce(encodeForwardRequest(value)),
        (bytes) => atOnce(decodeForwardRequest(bytes)),
      );
    }
  }
});

test('a forwarded reply round-trips', async () => {
  const reply = {
    status: 200,
    json: Buffer.from('[]'),
    error: 'e',
    raftIndex: 2 ** 50,
    servedBy: 'n1.example:4002',
    microseconds: 7,
    warning: 'limit_unordered: w',
    resultId: `n1.2.${'a'.repeat(22)}`,
    condition: 'foreign-key',
    reason: 'a reason',
  };
  await assertRoundTrip(reply, encodeForwardReply, decodeForwardReply);
});

test('a joint configuration and its members round-trip', async () => {
  const members = [
    {
      name: 'n1',
      storeId: '0'.repeat(32),
      keyPin: 'a'.repeat(64),
      peerAddress: 'n1.example:4002',
      apiUrl: 'https://n1.example:4001',
    },
    { name: 'n2', storeId: '', keyPin: '', peerAddress: '', apiUrl: '', readReplica: true },
  ];
  const cluster = {
    members,
    grants: [
      {
        name: 'n4',
        publicKey: 'b'.repeat(64),
        expiresMs: 1_800_000_000_000,
        readReplica: true,
        usedMs: 1_799_999_999_999,
        usedFrom: '192.0.2.7:40000',
      },
    ],
    tombstones: [{ name: 'n3', storeId: '1'.repeat(32), keyPin: 'c'.repeat(64) }],
    denied: [
      { name: 'n2', serial: '', issuer: '', deniedMs: 1_800_000_000_000, reason: 'stolen' },
      { name: '', serial: 'A1', issuer: 'd'.repeat(40), deniedMs: 1_800_000_000_001, reason: '' },
      {
        name: '',
        serial: 'A2',
        issuer: '',
        deniedMs: 1_800_000_000_002,
        reason: '',
        keyPin: 'e'.repeat(64),
      },
    ],
  };
  const record = {
    voters: ['n1', 'n2'],
    votersOutgoing: ['n1'],
    learners: ['n3'],
    learnersNext: ['n1'],
    autoLeave: true,
    context: encodeClusterRecord(cluster),
  };
  await assertRoundTrip(record, encodeConfiguration, decodeConfiguration);
  await assertRoundTrip(cluster, encodeClusterRecord, decodeClusterRecord);
});

test('a lone surrogate outside statements is replaced, and a number out of range is refused', () => {
  const reply = {
    status: 200,
    json: Buffer.alloc(0),
    error: 'a\ud800',
    raftIndex: Number.MAX_SAFE_INTEGER,
    servedBy: '',
    microseconds: 0,
    warning: '',
    resultId: '',
    condition: '',
    reason: '',
  };
  assert.deepEqual(decodeForwardReply(encodeForwardReply(reply)), { ...reply, error: 'a\ufffd' });
  for (const wrong of [{ status: 200.5 }, { raftIndex: -1 }, { raftIndex: 2 ** 53 }]) {
    assert.throws(() => encodeForwardReply({ ...reply, ...wrong }), RangeError);
  }
});
