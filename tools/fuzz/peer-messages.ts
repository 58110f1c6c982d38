// The calls of a read replica. `edge` is as in framing.ts.

import { bodyBytesMax, parametersMax, payloadBytesMax } from '#base/limits.ts';
import { atOnce } from '#base/sliced.ts';
import { peerCalls } from '#cluster/peers/peer-calls.ts';
import type { Value } from '#protocol/command.ts';
import {
  batonTokenLengthMax,
  callerTextLengthMax,
  type ForwardKind,
  forwardKinds,
} from '#protocol/forward.ts';
import { ForwardRequestSchema } from '#protocol/generated/forward_pb.js';
import { encodeProto, formatVersion } from '#protocol/protobuf.ts';
import { statementsMessage } from '#protocol/statement-codec.ts';

export interface PeerMessage {
  readonly method: number;
  readonly payload: Buffer;
}

const sql = (text: string, count = 1, positional: readonly Value[] = []) => {
  const statement = { text: 0, positional, named: [] };
  return {
    statements: atOnce(
      statementsMessage({ texts: [text], statements: Array(count).fill(statement) }),
    ),
  };
};

const callerText = (edge: number): string => 'a'.repeat(callerTextLengthMax + edge);
const timeouts = (ms: number) => ({ timeoutMs: ms, dbTimeoutMs: ms, linearizableTimeoutMs: ms });

/** Each replaces fields of an ordinary forwarded request. */
export const forwardedFields = {
  'a long user name': (edge) => ({ user: callerText(edge) }),
  'no user name': () => ({ user: '' }),
  'a long request ID and address': (edge) => ({
    requestId: callerText(edge),
    clientAddress: callerText(edge),
  }),
  'a long baton': (edge) => ({ claim: { nextToken: 'a'.repeat(batonTokenLengthMax + edge) } }),
  'no transaction': () => ({ transactionId: '' }),
  'a routed ID': (edge) => ({ transactionId: `n1.${1 + edge}.${'a'.repeat(22)}` }),
  'an idempotency key': () => ({ idempotencyKey: 'key' }),
  'every format': (edge) => ({ render: 255 + edge }),
  'short timeouts': (edge) => timeouts(1 + edge),
  'long timeouts': (edge) => timeouts(2 ** 31 + edge),
  'no statement': () => sql('SELECT 1', 0),
  'only parameters': () => sql('', 1, [Buffer.of(1), 'state']),
  'many statements': () => sql('SELECT 1', 20_000),
  'empty blobs': () => sql('SELECT 1', 128, Array(parametersMax).fill(Buffer.alloc(0))),
  'a large result': () => sql('SELECT zeroblob(4000000)'),
  'long SQL': () => sql('SELECT 1'.padEnd(bodyBytesMax)),
  'the longest SQL': (edge) => sql('SELECT 1'.padEnd(payloadBytesMax + Math.min(edge, 0))),
} satisfies Record<string, (edge: number) => object>;

/** Encodes a request without the checks of `encodeForwardRequest`. */
export const forwardedMessage = (kind: ForwardKind, fields: object): PeerMessage => ({
  method: peerCalls.forward.method,
  payload: encodeProto(ForwardRequestSchema, {
    format: formatVersion,
    kind: forwardKinds.indexOf(kind) + 1,
    level: 2,
    user: 'mallory',
    requestId: 'forwarded',
    clientAddress: '127.0.0.1',
    render: 1,
    timeoutMs: 5000,
    transactionId: kind.startsWith('transaction-') ? `1-${'0'.repeat(32)}` : '',
    ...sql('SELECT 1'),
    ...fields,
  }),
});

const json = ({ method }: Pick<PeerMessage, 'method'>, request: unknown): PeerMessage => ({
  method,
  payload: Buffer.from(JSON.stringify(request)),
});

export const otherMessages = {
  abandon: json(peerCalls.abandon, 'forwarded'),
  'empty objects': json(peerCalls.describe, Array(200_000).fill({})),
  requestDigests: json(peerCalls.requestDigests, { from: 1, through: 1000 }),
  statistics: json(peerCalls.statistics, null),
  resetStatistics: json(peerCalls.resetStatistics, null),
};
