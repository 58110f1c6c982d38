// Request-response calls on a peer connection, and their codec. Each call completes exactly once:
// with a reply, at its deadline, or when the connection closes.
import { CallSchema, ReplySchema } from '#protocol/generated/peer_pb.js';
import { bufferOf, decodeProto, encodeProto } from '#protocol/protobuf.ts';
import { outstandingCallsMax } from './limits.ts';
import type { CallReply } from './transport.ts';
import { type Decoded, decodeError, tryDecode } from './wire-fields.ts';

export type CallDone = (reply: CallReply) => void;

interface OutstandingCall {
  readonly done: CallDone;
  readonly deadlineMs: number;
  /** The link's flush count when the call was queued. A higher count means that it was sent. */
  readonly queuedAtFlush: number;
}

/** The pending calls of one connection. The owner must call `expire` periodically. */
export class OutstandingCalls {
  readonly #calls = new Map<number, OutstandingCall>();
  #lastId = 0;

  get size(): number {
    return this.#calls.size;
  }

  get full(): boolean {
    return this.#calls.size >= outstandingCallsMax;
  }

  /** Registers a call and returns its ID. */
  add(done: CallDone, deadlineMs: number, queuedAtFlush: number): number {
    this.#lastId += 1;
    this.#calls.set(this.#lastId, { done, deadlineMs, queuedAtFlush });
    return this.#lastId;
  }

  /** Completes a call. A late reply is ignored. */
  settle(reply: ReplyFrame): void {
    const call = this.#calls.get(reply.id);
    if (call === undefined) return;
    this.#calls.delete(reply.id);
    call.done(callReplyOf(reply));
  }

  /** Fails the calls that are past their deadline. */
  expire(nowMs: number, flushes: number): void {
    this.#fail('timed out waiting for the reply', flushes, (call) => call.deadlineMs <= nowMs);
  }

  /** Fails all calls when the connection closes. */
  failAll(reason: string, flushes: number): void {
    this.#fail(reason, flushes, () => true);
  }

  #fail(reason: string, flushes: number, shouldFail: (call: OutstandingCall) => boolean): void {
    for (const [id, call] of this.#calls) {
      if (!shouldFail(call)) continue;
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
      return { kind: 'failed', reason: 'the peer declined the call', sent: false };
    case 'lost':
      return {
        kind: 'failed',
        reason: 'the reply was lost on the peer or exceeds the frame size limit',
        sent: true,
      };
  }
};

/** A request. The caller numbers its calls per connection; the cluster layer defines `method`. */
export interface CallFrame {
  readonly id: number;
  readonly method: number;
  readonly payload: Buffer;
}

/** `declined`: the call was not acted on. `lost`: it may have been, and there is no result. */
export type ReplyOutcome = 'ok' | 'declined' | 'lost';

export interface ReplyFrame {
  readonly id: number;
  readonly outcome: ReplyOutcome;
  readonly payload: Buffer;
}

/** In the order of ReplyOutcome in peer.proto. */
const outcomes: readonly ReplyOutcome[] = ['ok', 'declined', 'lost'];

export const encodeCall = (id: number, method: number, payload: Uint8Array): Buffer =>
  encodeProto(CallSchema, { id, method, payload });

export const encodeReply = (id: number, outcome: ReplyOutcome, payload: Uint8Array): Buffer =>
  encodeProto(ReplySchema, { id, outcome: outcomes.indexOf(outcome), payload });

const idOf = (id: number): number => {
  if (id === 0) throw decodeError('a call without an ID');
  return id;
};

export const decodeCall = (bytes: Buffer): Decoded<CallFrame> =>
  tryDecode(() => {
    const { id, method, payload } = decodeProto(CallSchema, bytes);
    return { id: idOf(id), method, payload: bufferOf(payload) };
  });

export const decodeReply = (bytes: Buffer): Decoded<ReplyFrame> =>
  tryDecode(() => {
    const reply = decodeProto(ReplySchema, bytes);
    const outcome = outcomes[reply.outcome];
    if (outcome === undefined) throw decodeError(`outcome ${reply.outcome} of a call`);
    return { id: idOf(reply.id), outcome, payload: bufferOf(reply.payload) };
  });
