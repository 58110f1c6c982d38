// Limits of the codecs, and malformed input that random mutation rarely produces.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { InvariantError } from '#base/invariant.ts';
import { commandStatementsMax, parametersMax, statementBytesMax } from '#base/limits.ts';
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
} from '#protocol/forward.ts';
import {
  CommandSchema,
  Statements_Kind as Kind,
  type Statements,
} from '#protocol/generated/command_pb.js';
import { decodeProposal, encodeProposal } from '#protocol/proposal.ts';
import { encodeProto, type Fields } from '#protocol/protobuf.ts';

const badRequest = { name: 'CodedError', code: 'bad_request' };

const commandOf = (parts: Partial<Command>): Command => ({
  texts: ['SELECT 1'],
  statements: [],
  transaction: false,
  schemaIndex: 0,
  changesSchema: false,
  user: '',
  requestId: '',
  ...parts,
});

const withValue = (value: Value): Command =>
  commandOf({ statements: [{ text: 0, positional: [value], named: [] }] });

/** Parses hexadecimal into bytes. */
const bytesOf = (hex: string): Buffer => Buffer.from(hex.replaceAll(' ', ''), 'hex');

/** Decodes statements that the encoder has not checked. By default there is one text. */
const decodeUnchecked = (fields: Fields<Statements>): Command =>
  decodeCommand(encodeProto(CommandSchema, { format: 1, statements: { texts: [''], ...fields } }));

const repeat = <T>(value: T, length: number): T[] => new Array<T>(length).fill(value);

/** One statement with parameters of these kinds. */
const withKinds = (kinds: number[]) => ({
  textIndexes: [0],
  parameterCounts: [kinds.length],
  kinds,
});

test('invalid parameter positions are rejected by encoder and decoder', () => {
  const named = [['a', 1n]] as const;
  const statement = (places: readonly number[], positional: readonly bigint[] = [2n]) =>
    commandOf({ statements: [{ text: 0, positional, named, places }] });
  assert.deepEqual(decodeCommand(encodeCommand(statement([2]))).statements[0]?.places, [2]);
  for (const places of [[], [1], [3], [0], [2, 3]]) {
    assert.throws(() => encodeCommand(statement(places)), /places? of|at position/, String(places));
  }
  assert.throws(() => encodeCommand(statement([2, 2], [1n, 2n])), /at position 2/);
  const namings = [{ names: ['a'], places: [9] }];
  assert.throws(
    () => decodeUnchecked({ ...withKinds([Kind.NULL, Kind.NULL]), namings }),
    /places of/,
  );
});

test('encoder and decoder enforce the exact statement limit', () => {
  const statement = { text: 0, positional: [], named: [] };
  const full = commandOf({
    statements: Array.from({ length: commandStatementsMax }, () => statement),
  });
  const bytes = encodeCommand(full);
  assert.equal(decodeCommand(bytes).statements.length, commandStatementsMax);
  const overLimit = { ...full, statements: [...full.statements, statement] };
  assert.throws(() => encodeCommand(overLimit), badRequest);
  const zeros = repeat(0, commandStatementsMax + 1);
  assert.throws(() => decodeUnchecked({ textIndexes: zeros, parameterCounts: zeros }), /more than/);
});

test('encoder and decoder enforce the exact text count limit', () => {
  const full = commandOf({ texts: Array.from({ length: commandStatementsMax }, () => '') });
  const bytes = encodeCommand(full);
  assert.equal(decodeCommand(bytes).texts.length, commandStatementsMax);
  assert.throws(() => encodeCommand({ ...full, texts: [...full.texts, ''] }), badRequest);
  assert.throws(() => decodeUnchecked({ texts: [...full.texts, ''] }), /more than/);
});

test('encoder and decoder enforce the exact parameter limit', () => {
  const nulls = Array.from({ length: parametersMax - 1 }, () => null);
  const named = [['a', null]] as const;
  const bytes = encodeCommand(commandOf({ statements: [{ text: 0, positional: nulls, named }] }));
  assert.equal(decodeCommand(bytes).statements[0]?.positional.length, parametersMax - 1);
  const overLimit = { text: 0, positional: [...nulls, null], named };
  assert.throws(() => encodeCommand(commandOf({ statements: [overLimit] })), badRequest);

  assert.throws(
    () => decodeUnchecked(withKinds(repeat(Kind.NULL, parametersMax + 1))),
    /more than/,
  );
});

test('encoder and decoder limit the parameters of all statements together', () => {
  const statements = repeat({ text: 0, positional: repeat(null, parametersMax), named: [] }, 129);
  assert.throws(() => encodeCommand(commandOf({ statements })), /more than 4194304 parameters/);
  assert.throws(
    () => decodeUnchecked({ kinds: repeat(Kind.NULL, 129 * parametersMax) }),
    /more than 4194304/,
  );
});

test('encoder and decoder enforce the exact text size limit in bytes', () => {
  const largest = 'ü'.repeat(statementBytesMax / 2);
  const bytes = encodeCommand(commandOf({ texts: [largest] }));
  assert.equal(decodeCommand(bytes).texts[0], largest);
  assert.throws(() => encodeCommand(commandOf({ texts: [`${largest}x`] })), badRequest);
  assert.throws(() => decodeUnchecked({ texts: [`${largest}x`] }), badRequest);
});

test('a text index out of range is rejected by encoder and decoder', () => {
  for (const text of [1, -1, 0.5, Number.NaN]) {
    const command = commandOf({ statements: [{ text, positional: [], named: [] }] });
    assert.throws(() => encodeCommand(command), badRequest, String(text));
  }
  assert.throws(() => decodeUnchecked({ ...withKinds([]), textIndexes: [1] }), badRequest);
  assert.throws(() => decodeUnchecked({ ...withKinds([]), texts: [] }), badRequest);
});

test('an integer beyond 64 bits is refused, not wrapped around', () => {
  for (const value of [2n ** 63n, -(2n ** 63n) - 1n, 2n ** 200n]) {
    assert.throws(() => encodeCommand(withValue(value)), badRequest);
  }
});

test('a lone surrogate is rejected in every text field', () => {
  for (const text of ['\ud800', 'a\udc00', `${'x'.repeat(300)}\ud83d`]) {
    assert.throws(() => encodeCommand(withValue(text)), badRequest);
    assert.throws(() => encodeCommand(commandOf({ texts: [text] })), badRequest);
    assert.throws(() => encodeCommand(commandOf({ user: text })), badRequest);
  }
});

test('FRM-06 a missing or unknown format number is rejected', () => {
  const decoders = [
    decodeCommand,
    decodeProposal,
    (bytes: Uint8Array) => atOnce(decodeForwardRequest(bytes)),
    decodeConfiguration,
    decodeClusterRecord,
  ];
  for (const decode of decoders) {
    for (const hex of ['', '0800', '0802', '08ffffffff0f']) {
      assert.throws(() => decode(bytesOf(hex)), { ...badRequest, message: /format/ }, hex);
    }
  }
});

test('FRM-05 FRM-06 hostile bytes inside a command are refused', () => {
  for (const [reason, rest] of [
    ['field number 0', '00'],
    ['an overlong varint', `20${'80'.repeat(10)}00`],
    ['a schema index beyond 2^53', '20ffffffffffffffff7f'],
    ['a duplicate field', '2001 2002'],
    ['a group', '1b1c'],
    ['an unknown group', 'c33e c43e'],
    ['wire type 6', 'c63e00'],
    ['wire type 7', 'c73e00'],
    ['a known field of another wire type', '2201ff'],
    ['a text that is not UTF-8', '4203 0a01ff'],
    ['a text in overlong UTF-8', '4204 0a02c080'],
    ['a text with an encoded surrogate', '4205 0a03eda080'],
    ['a length beyond the end', '2a05616263'],
    ['a length of 2^53', '2affffffffffffff0f'],
    ['a text longer than its message', '4202 0a02 2001'],
    ['a list that ends inside an integer', '4204 2a0180 01'],
    ['a list beyond the end', '4206 2affffffff0f'],
    ['an integer of more than ten bytes', `420d 2a0b ${'ff'.repeat(10)}01`],
    ['an integer beyond 64 bits', `420c 2a0a ${'ff'.repeat(9)}02`],
  ] as const) {
    assert.throws(() => decodeCommand(bytesOf(`0801 ${rest}`)), badRequest, reason);
  }
  for (const [reason, fields] of Object.entries({
    'a parameter of no kind': withKinds([Kind.UNSPECIFIED]),
    'a parameter of a later kind': withKinds([99]),
    'a parameter without a value': withKinds([Kind.INTEGER]),
    'a name without a parameter': { ...withKinds([Kind.NULL]), namings: [{ names: ['a', 'b'] }] },
    'a statement without a count': { textIndexes: [0] },
    'too few parameters': { ...withKinds([]), parameterCounts: [1] },
    'too many parameters': { ...withKinds([Kind.NULL]), parameterCounts: [0] },
  })) {
    assert.throws(() => decodeUnchecked(fields), badRequest, reason);
  }
  assert.equal(decodeUnchecked(withKinds([Kind.NULL])).statements.length, 1);
});

test('a seed must have 16 bytes', () => {
  assert.throws(() => decodeProposal(bytesOf(`0801 1a0f ${'00'.repeat(15)}`)), badRequest);
  const proposal = {
    timeMs: 1,
    clusterTimeMs: 0,
    seed: Buffer.alloc(17),
    command: Buffer.alloc(0),
  };
  assert.throws(() => encodeProposal(proposal), InvariantError);
});

test('a negative or fractional time cannot be encoded', () => {
  for (const timeMs of [-1, 0.5, Number.NaN, 2 ** 53]) {
    const proposal = { timeMs, clusterTimeMs: 0, seed: Buffer.alloc(16), command: Buffer.alloc(0) };
    assert.throws(() => encodeProposal(proposal), InvariantError);
  }
});

test('FRM-05 a request or level of unknown kind is refused', () => {
  for (const hex of ['0801', '0801 1001', '0801 1801', '0801 107f 1801', '0801 1001 1805']) {
    assert.throws(() => atOnce(decodeForwardRequest(bytesOf(hex))), badRequest, hex);
  }
  for (const hex of ['0801 1001 1801 208002', '0801 1001 1801 308080808010']) {
    assert.throws(() => atOnce(decodeForwardRequest(bytesOf(hex))), badRequest, hex);
  }
  assert.equal(atOnce(decodeForwardRequest(bytesOf('0801 1001 1801'))).kind, 'execute');
});

test('a reply with a status outside 100 to 599 is refused when read and cannot be written', () => {
  const reply = {
    status: 200,
    json: Buffer.alloc(0),
    error: '',
    raftIndex: 0,
    servedBy: '',
    microseconds: 0,
    warning: '',
    resultId: '',
    condition: '',
    reason: '',
  };
  for (const hex of ['', '0863', '08d804']) {
    assert.throws(() => decodeForwardReply(bytesOf(hex)), badRequest, hex);
  }
  for (const status of [99, 600]) {
    assert.throws(() => encodeForwardReply({ ...reply, status }), InvariantError);
  }
  for (const warning of ['a\r\nSet-Cookie: b', 'é', 'x'.repeat(501)]) {
    const bytes = encodeForwardReply({ ...reply, status: 200, warning });
    assert.throws(() => decodeForwardReply(bytes), badRequest, warning);
  }
});

test('a forwarded request has the same limits as a command', () => {
  const request = {
    kind: 'execute',
    level: 'weak',
    user: '',
    requestId: '',
    clientAddress: '',
    tokenId: '',
    render: 0,
    transaction: false,
    timeoutMs: 0,
    linearizableTimeoutMs: 0,
    dbTimeoutMs: 0,
    idempotencyKey: '',
    transactionId: '',
    texts: ['SELECT 1'],
    statements: [{ text: 1, positional: [], named: [] }],
  } as const;
  assert.throws(() => atOnce(encodeForwardRequest(request)), badRequest);
  assert.throws(
    () => atOnce(decodeForwardRequest(bytesOf('0801 1001 1801 5a06 120100 1a0100'))),
    badRequest,
  );
  const named = { ...request, statements: [], transactionId: 'no id' };
  assert.throws(() => atOnce(encodeForwardRequest(named)), badRequest);
  assert.throws(
    () => atOnce(decodeForwardRequest(bytesOf('0801 1001 1801 820101 78'))),
    badRequest,
  );
});

test('empty member names and too many members are rejected by encoder and decoder', () => {
  const record = {
    voters: ['n1'],
    votersOutgoing: [],
    learners: [],
    learnersNext: [],
    autoLeave: false,
    context: Buffer.alloc(0),
  };
  const names = Array.from({ length: 257 }, (_, number) => `n${number}`);
  for (const list of [[''], names]) {
    for (const key of ['voters', 'votersOutgoing', 'learners', 'learnersNext']) {
      assert.throws(() => encodeConfiguration({ ...record, [key]: list }), badRequest, key);
    }
  }
  for (const field of ['12', '1a', '22', '2a']) {
    assert.throws(() => decodeConfiguration(bytesOf(`0801 ${field}00`)), badRequest);
    const many = `0801 ${`${field}0161`.repeat(257)}`;
    assert.throws(() => decodeConfiguration(bytesOf(many)), badRequest);
  }
  const member = { name: '', storeId: 's', keyPin: 'k', peerAddress: 'p', apiUrl: 'u' };
  const none = { members: [], grants: [], tombstones: [], denied: [] };
  assert.throws(() => encodeClusterRecord({ ...none, members: [member] }), badRequest);
  const { name, storeId, keyPin } = member;
  assert.throws(
    () => encodeClusterRecord({ ...none, tombstones: [{ name, storeId, keyPin }] }),
    badRequest,
  );
  const denial = { issuer: '', deniedMs: 1, reason: '' };
  for (const what of [
    { name: '', serial: '' },
    { name: 'n1', serial: 'A1' },
  ]) {
    assert.throws(
      () => encodeClusterRecord({ ...none, denied: [{ ...denial, ...what }] }),
      badRequest,
    );
  }
  for (const [field, max] of [
    ['12', 256],
    ['22', 64],
    ['2a', 256],
    ['32', 512],
  ] as const) {
    const item = `${field}030a0161`;
    assert.throws(() => decodeClusterRecord(bytesOf(`0801 ${field}00`)), badRequest);
    assert.doesNotThrow(() => decodeClusterRecord(bytesOf(`0801 ${item.repeat(max)}`)));
    assert.throws(() => decodeClusterRecord(bytesOf(`0801 ${item.repeat(max + 1)}`)), badRequest);
  }
});

test('an invalid idempotency key is rejected', () => {
  const digest = '00'.repeat(32);
  assert.doesNotThrow(() => decodeCommand(bytesOf(`0801 4a25 0a016b 1220${digest}`)));
  assert.throws(() => decodeCommand(bytesOf(`0801 4a25 0a0120 1220${digest}`)), badRequest);
  assert.throws(() => decodeCommand(bytesOf('0801 4a03 0a016b')), badRequest);
  assert.throws(() => atOnce(decodeForwardRequest(bytesOf('0801 1001 1801 620120'))), badRequest);
  assert.doesNotThrow(() => atOnce(decodeForwardRequest(bytesOf('0801 1001 1801 62016b'))));
});
