// Calls and their replies. A call's number is the caller's own, counted per connection; the reply
// carries it back.
import { CallSchema, ReplySchema } from '#protocol/generated/peer_pb.js';
import { bufferOf, decodeProto, encodeProto } from '#protocol/protobuf.ts';
import { broken, type Decoded, decoded } from './wire-fields.ts';

/** A question to the other node; `method` is defined by the layer above. */
export interface CallFrame {
  readonly id: number;
  readonly method: number;
  readonly payload: Buffer;
}

/** `declined`: the call was not acted on. `lost`: it may have been, and there is no result. */
export type ReplyOutcome = 'ok' | 'declined' | 'lost';

/** The answer to a call. */
export interface ReplyFrame {
  readonly id: number;
  readonly outcome: ReplyOutcome;
  readonly payload: Buffer;
}

/** In the order of ReplyOutcome in peer.proto. */
const outcomes: readonly ReplyOutcome[] = ['ok', 'declined', 'lost'];

export const encodeCall = (id: number, method: number, payload: Uint8Array): Buffer =>
  encodeProto(CallSchema, { id: BigInt(id), method: BigInt(method), payload });

export const encodeReply = (id: number, outcome: ReplyOutcome, payload: Uint8Array): Buffer =>
  encodeProto(ReplySchema, { id: BigInt(id), outcome: outcomes.indexOf(outcome), payload });

const idOf = (id: bigint): number => {
  if (id === 0n) throw broken('a call without a number');
  return Number(id);
};

export const decodeCall = (bytes: Buffer): Decoded<CallFrame> =>
  decoded(() => {
    const { id, method, payload } = decodeProto(CallSchema, bytes);
    return { id: idOf(id), method: Number(method), payload: bufferOf(payload) };
  });

export const decodeReply = (bytes: Buffer): Decoded<ReplyFrame> =>
  decoded(() => {
    const reply = decodeProto(ReplySchema, bytes);
    const outcome = outcomes[reply.outcome];
    if (outcome === undefined) throw broken(`outcome ${reply.outcome} of a call`);
    return { id: idOf(reply.id), outcome, payload: bufferOf(reply.payload) };
  });
