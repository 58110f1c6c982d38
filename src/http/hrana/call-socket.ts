// A WebSocket whose messages are requests of `/v3/repeatable`. Its calls run concurrently, and each
// has its own reply, whatever becomes of the others. The handshake logs in as a request does, and
// that credential serves the socket to its end. See docs/reference/libsql.md.

import type { WebSocket } from '@fastify/websocket';
import type { FastifyRequest } from 'fastify';
import { CodedError } from '#base/errors.ts';
import type { Sliced } from '#base/sliced.ts';
import { BoundedSocket, closeCodes } from '#http/connections/bounded-socket.ts';
import { idleConnectionMs, requestOverheadBytes } from '#http/limits.ts';
import { callerOf, recheckAccess } from '#http/plugins/auth.ts';
import { stoppingError } from '#http/plugins/errors.ts';
import { parseJsonBody, validated } from '#http/plugins/schemas.ts';
import { type Charge, noCharge, noMemoryError } from '#service/memory-account.ts';
import { inSlices } from '#service/time-slices.ts';
import {
  attemptFieldsFrom,
  type ClientMessage,
  clientMessageFrom,
  retireMessage,
} from './call-messages.ts';
import { HeldStreams } from './held-streams.ts';
import {
  type Pipeline,
  pipelineFrom,
  repeatableBody,
  serveRepeatable,
  streamBatonOf,
} from './repeatable.ts';
import { type CallContext, SocketCall } from './socket-call.ts';

/** A running call takes far more memory than its text, so a shorter one is charged as this. */
const callBytesMin = 2 * requestOverheadBytes;

const badHead = 'The first line must be JSON of at most 1 KiB, with a whole number from 1 as id';
const loginEnded = 'The credential has expired or was revoked';

export class CallSocket {
  readonly #request: FastifyRequest;
  readonly #socket: BoundedSocket;
  readonly #streams: HeldStreams;
  readonly #context: CallContext;
  /** By ID, from their arrival until the kernel has their reply. */
  readonly #calls = new Map<number, SocketCall>();
  #lastId = 0;
  /** It stays set even if the user gets its access back, because the socket is about to close. */
  #hasLoginEnded = false;
  /** `notified` lasts until the calls that have crossed the notice can be expected to be here. */
  #retirement: 'none' | 'notified' | 'due' = 'none';

  constructor(socket: WebSocket, request: FastifyRequest) {
    this.#request = request;
    this.#streams = new HeldStreams(request);
    this.#socket = new BoundedSocket(socket, request, {
      onMessage: (message, charge) => this.#receive(message, charge),
      onNoMemory: (message) => this.#receive(message, undefined),
      // The unanswered calls may be writes that wait for a COMMIT which is still unread.
      needsInput: () => this.#streams.holdsWriter,
      onCheck: () => this.#check(),
      onClose: () => this.#onClose(),
    });
    this.#context = { request, socket: this.#socket, streams: this.#streams };
    request.state.connection.onRevoked = () => this.#endLogin();
  }

  /** @param charge undefined if there is no memory for a call */
  async #receive(text: Buffer, charge: Charge | undefined): Promise<void> {
    const message = clientMessageFrom(text);
    if (message === undefined) return this.#socket.close(closeCodes.invalidData, badHead);
    const { id, abandon } = message.head;
    if (abandon === true) return this.#abandon(id);
    if (id <= this.#lastId)
      return this.#socket.close(closeCodes.protocolError, 'The ids of calls must ascend');
    this.#lastId = id;
    const call = new SocketCall(this.#context, id, charge ?? noCharge);
    // A client without a login could otherwise keep its socket open, by sending call after call.
    if (!this.#hasLoginEnded) this.#calls.set(id, call);
    try {
      if (this.#hasLoginEnded) throw new CodedError('unauthenticated', loginEnded);
      const admitted = charge?.admit(Math.max(text.length, callBytesMin)) ?? false;
      // A COMMIT must reach its stream without a pause, in which the socket's end could come first.
      if (admitted !== true && !(await admitted)) throw noMemoryError();
      const parsing = inSlices(this.#request.state.user, this.#parse(message));
      const pipeline = parsing instanceof Promise ? await parsing : parsing;
      this.#requireAccess();
      this.#requirePhase(pipeline);
      await serveRepeatable(call, attemptFieldsFrom(message), pipeline);
    } catch (error) {
      await call.fail(error, false);
    } finally {
      call.end();
      this.#calls.delete(id);
      this.#closeIfRetired();
    }
  }

  *#parse({ body }: ClientMessage): Sliced<Pipeline> {
    return yield* pipelineFrom(
      validated(repeatableBody, yield* parseJsonBody(this.#request, body)),
    );
  }

  /** Does for a call what the hooks do for a request. @throws CodedError */
  #requireAccess(): void {
    try {
      recheckAccess(this.#request);
    } catch (error) {
      if (error instanceof CodedError && error.code === 'unauthenticated') this.#endLogin();
      throw error;
    }
  }

  /** A draining node serves only the transactions that it has begun. @throws CodedError */
  #requirePhase({ baton }: Pipeline): void {
    const { phase } = this.#request.server.services.listener;
    if (phase === 'serving') return;
    this.#retireIfStopping();
    const continues = baton !== null && this.#streams.has(streamBatonOf(baton));
    if (phase === 'notice' || (continues && phase !== 'refusing')) return;
    throw stoppingError();
  }

  /** The reply may have crossed this message, and the client will not use the handle in it. */
  #abandon(id: number): void {
    this.#calls.get(id)?.abandon();
    this.#streams.drop(this.#streams.handleOf(id));
    this.#closeIfRetired();
  }

  #check(): void {
    if (callerOf(this.#request).principal() === undefined) this.#endLogin();
    this.#retireIfStopping();
    this.#streams.dropExpired();
    this.#closeIfRetired();
  }

  #endLogin(): void {
    this.#hasLoginEnded = true;
    this.#retire();
  }

  #retireIfStopping(): void {
    const { server, state } = this.#request;
    if (server.services.listener.isRetired(state.connection)) this.#retire();
  }

  #retire(): void {
    if (this.#retirement !== 'none') return;
    this.#retirement = 'notified';
    void this.#socket.send(retireMessage);
    const becomeDue = (): void => {
      this.#retirement = 'due';
      this.#closeIfRetired();
    };
    // Input that has arrived meanwhile is read first.
    setTimeout(() => setImmediate(becomeDue), idleConnectionMs).unref();
  }

  /** A transaction that can take no further step is not worth waiting for. */
  #closeIfRetired(): void {
    if (this.#retirement !== 'due' || this.#calls.size > 0) return;
    const { phase } = this.#request.server.services.listener;
    if (this.#hasLoginEnded) this.#socket.close(closeCodes.policyViolation, loginEnded);
    else if (this.#streams.isEmpty || phase === 'refusing')
      this.#socket.close(closeCodes.goingAway, 'The node is stopping');
  }

  #onClose(): void {
    for (const call of this.#calls.values()) call.abandon();
    this.#streams.dropAll();
  }
}
