// Long messages are encoded and decoded in slices, with the same bytes and the same checks.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { atOnce } from '#base/sliced.ts';
import type { Statement } from '#protocol/command.ts';
import { decodeCommand, decodeCommandHeader, encodeCommand } from '#protocol/command-codec.ts';
import { CommandSchema, StatementsSchema } from '#protocol/generated/command_pb.js';
import { decodeListsSliced, decodeProto, encodeProto } from '#protocol/protobuf.ts';
import { statementLimits } from '#protocol/statement-codec.ts';

const statements = Array.from(
  { length: 5000 },
  (_, at): Statement => ({
    text: at % 2,
    positional: [(-7n) ** BigInt(at % 22), at + 0.5, `é${at}`, Buffer.of(at), null, true],
    named: at % 3 === 0 ? [['name', 1n]] : [],
  }),
);
const command = {
  texts: ['A', 'B'],
  statements,
  transaction: true,
  schemaIndex: 7,
  changesSchema: false,
  user: 'ada',
  requestId: 'r-1',
  idempotency: { key: 'k', digest: Buffer.alloc(32), render: 1 },
  foreignKeys: false,
};
const encoded = encodeCommand(command);
const message = decodeProto(CommandSchema, encoded, statementLimits);

test('a long command has the bytes that it would have if encoded at once', () => {
  assert.deepEqual(decodeCommand(encoded), command);
  // The digests of idempotency keys are stored, and depend on these bytes.
  assert.ok(encoded.equals(encodeProto(CommandSchema, message)));
});

test('long statements are decoded in slices, within the limits of the whole', () => {
  const { encodedStatements, user } = decodeCommandHeader(encoded);
  const decode = (bytes: Uint8Array, limits = statementLimits) =>
    atOnce(decodeListsSliced(StatementsSchema, bytes, limits));
  assert.equal(user, 'ada');
  assert.deepEqual(decode(encodedStatements), message.statements);
  assert.throws(() => decode(encodedStatements, { ...statementLimits, kinds: 20_000 }), /kinds/);
  assert.throws(() => decode(encodedStatements.subarray(0, -1)), { code: 'bad_request' });
});
