// The calls of one connection that wait for their reply. Each ends exactly once: by its reply, by
// its deadline or by the end of the connection. Has no timer of its own; `expire` is called from
// outside.
import { CallSchema, ReplySchema } from '#protocol/generated/peer_pb.js';
import { bufferOf, decodeProto, encodeProto } from '#protocol/protobuf.ts';
import { outstandingCallsMax } from './limits.ts';
import type { CallReply } from './transport.ts';
import { broken, type Decoded, decoded } from './wire-fields.ts';

/** How a caller hears the end of its call. */
export type CallDone = (reply: CallReply) => void;

interface Outstanding {
  readonly done: CallDone;
  readonly deadlineMs: number;
  /** The link's write count when the call was queued: at a higher one it has left. */
  readonly queuedAtFlush: number;
}

/** Calls by number. */
export class OutstandingCalls {
  readonly #calls = new Map<number, Outstanding>();
  #lastId = 0;

  /** How many wait. */
  get size(): number {
    return this.#calls.size;
  }

  /** Whether one more may be asked. */
  get full(): boolean {
    return this.#calls.size >= outstandingCallsMax;
  }

  /** Notes a call and gives it its number. */
  add(done: CallDone, deadlineMs: number, queuedAtFlush: number): number {
    this.#lastId += 1;
    this.#calls.set(this.#lastId, { done, deadlineMs, queuedAtFlush });
    return this.#lastId;
  }

  /** Ends the call that a reply belongs to; a reply that came too late belongs to none. */
  settle(reply: ReplyFrame): void {
    const call = this.#calls.get(reply.id);
    if (call === undefined) return;
    this.#calls.delete(reply.id);
    call.done(callReplyOf(reply));
  }

  /** Ends what is past its deadline. */
  expire(nowMs: number, flushes: number): void {
    this.#fail('no reply in time', flushes, (call) => call.deadlineMs <= nowMs);
  }

  /** Ends all: no reply will come any more. */
  failAll(reason: string, flushes: number): void {
    this.#fail(reason, flushes, () => true);
  }

  #fail(reason: string, flushes: number, chosen: (call: Outstanding) => boolean): void {
    for (const [id, call] of this.#calls) {
      if (!chosen(call)) continue;
      this.#calls.delete(id);
      call.done({ kind: 'failed', reason, sent: flushes > call.queuedAtFlush });
    }
  }
}

const callReplyOf = (reply: ReplyFrame): CallReply => {
  switch (reply.outcome) {
    case 'ok':
      return { kind: 'reply', payload: reply.payload };
    case 'declined':
      return { kind: 'failed', reason: 'it does not take the call now', sent: false };
    case 'lost':
      return {
        kind: 'failed',
        reason: 'the reply was lost there, or is larger than a frame',
        sent: true,
      };
  }
};

// Calls and their replies. A call's number is the caller's own, counted per connection; the reply
// carries it back.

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
