// One call on a socket for repeatable pipelines. It stands in for the connection and the reply that
// a request has over HTTP, so it can end or fail without affecting the socket's other calls.

import type { FastifyRequest } from 'fastify';
import type { ErrorCode } from '#base/errors.ts';
import type { BoundedSocket } from '#http/connections/bounded-socket.ts';
import { reportError } from '#http/plugins/errors.ts';
import type { Charge } from '#service/memory-account.ts';
import { nextSlice } from '#service/time-slices.ts';
import { failureMessage, partMessage, successMessage } from './call-messages.ts';
import type { CallConnection } from './data-client.ts';
import type { HeldStreams } from './held-streams.ts';
import {
  abandonTransaction,
  currentMark,
  type RepeatableExchange,
  refusalOf,
  type SocketSide,
} from './repeatable.ts';
import type { Stream } from './stream.ts';

/** The reply to another call waits for at most one part of each large reply. */
const partLength = 64 * 1024;

/**
 * An abandoned stream rolls back after its statement. That is interrupted only if it takes longer
 * than this, because the leader then has to restart its writer.
 */
const abandonedStepMs = 500;

/** What the calls of one socket share. */
export interface CallContext {
  /** The handshake. */
  readonly request: FastifyRequest;
  readonly socket: BoundedSocket;
  readonly streams: HeldStreams;
}

export class SocketCall implements RepeatableExchange, SocketSide, CallConnection {
  readonly request: FastifyRequest;
  readonly requestId: string;
  readonly charge: Charge;
  readonly startedMs: number;
  readonly #context: CallContext;
  readonly #id: number;
  #stream: Stream | undefined;
  #isAbandoned = false;
  #outlivesClient = false;
  #interruption: NodeJS.Timeout | undefined;
  #status = 200;
  #errorCode: ErrorCode | undefined;

  /** Counts the call as in flight, until `end`. */
  constructor(context: CallContext, id: number, charge: Charge) {
    const { request } = context;
    this.request = request;
    this.requestId = `${request.id}-${id}`;
    this.charge = charge;
    this.startedMs = request.server.services.nowMs();
    this.#context = context;
    this.#id = id;
    request.server.services.counters.countRequest();
  }

  get connection(): CallConnection {
    return this;
  }

  get socketSide(): SocketSide {
    return this;
  }

  get destroyed(): boolean {
    return this.#isAbandoned && !this.#outlivesClient;
  }

  get readable(): boolean {
    return !this.destroyed;
  }

  /** A socket has no idle timer to restart. */
  setTimeout(): void {}

  take(handle: string): Stream | undefined {
    return this.#context.streams.take(handle);
  }

  drop(handle: string): void {
    this.#context.streams.drop(handle);
  }

  hold(stream: Stream): string {
    const { streams } = this.#context;
    const handle = streams.handleOf(this.#id);
    this.#stream = undefined;
    streams.hold(handle, stream);
    if (this.#isAbandoned) streams.drop(handle);
    return handle;
  }

  watch(stream: Stream): void {
    this.#stream = stream;
  }

  outliveClient(): void {
    this.#outlivesClient = true;
  }

  /** The client has given up the call, or the socket has ended. Nothing more is sent. */
  abandon(): void {
    if (this.#isAbandoned) return;
    this.#isAbandoned = true;
    if (!this.destroyed || this.#stream?.holdsWriter !== true) return;
    const interrupt = () => abandonTransaction(this, this.#stream?.writerTransactionId);
    this.#interruption = setTimeout(interrupt, abandonedStepMs).unref();
  }

  send(text: string): Promise<void> | undefined {
    if (text.length > partLength) return this.sendInParts([text]);
    return this.#sendMessage(successMessage(this.#id, currentMark(this.request), text));
  }

  async sendInParts(pieces: AsyncIterable<string> | Iterable<string>): Promise<void> {
    for await (const piece of pieces) {
      this.charge.setInTransit(piece.length);
      for (let at = 0; at < piece.length;) {
        if (this.#isAbandoned) return;
        const end = endOfPart(piece, at);
        await this.#sendMessage(partMessage(this.#id, piece.slice(at, end)));
        await nextSlice(this.request.state.user);
        at = end;
      }
    }
    await this.send('');
  }

  /** The last part fails the call, so no earlier one needs to be taken back. */
  breakOff(): void {}

  fail(error: unknown, mayBeApplied: boolean, mark?: string): Promise<void> | undefined {
    const { request, requestId } = this;
    const { status, body } = refusalOf(error, mayBeApplied, () => {
      const response = reportError(request, requestId, error);
      this.#errorCode = response.code;
      return response;
    });
    this.#status = status;
    const head = { status, mark, request_id: requestId };
    return this.#sendMessage(failureMessage(this.#id, head, body));
  }

  /** Counts the response. */
  end(): void {
    clearTimeout(this.#interruption);
    const { state, server } = this.request;
    const completed = { route: state.route, errorCode: this.#errorCode, startedMs: this.startedMs };
    server.services.counters.countResponse(completed, this.#status);
  }

  #sendMessage(message: string): Promise<void> | undefined {
    return this.#isAbandoned ? undefined : this.#context.socket.send(message);
  }
}

/** Each part is encoded by itself, so none may end between the two halves of a character. */
const endOfPart = (text: string, start: number): number => {
  const end = Math.min(start + partLength, text.length);
  return end < text.length && (text.codePointAt(end - 1) ?? 0) > 0xffff ? end - 1 : end;
};
