// Decides when a request that Node has parsed is handed to fastify.
//
// The requests of one turn of the event loop are handed over together at its end. They then reach
// the backend in one batch and their responses leave in one batch, which saves much CPU. Pipelined
// requests run one at a time (RFC 9112, 9.3.2): Node keeps only their responses in order, so a
// write could otherwise overtake an earlier one. Each is authenticated when its turn comes.
//
// Connections without a login get only a few requests in each turn, and their addresses take turns.
// Otherwise hundreds of them could make every turn long, and a new client needs a dozen turns.
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import {
  chunkBytesMin,
  pipelinedBytesMax,
  pipelinedRequestsMax,
  requestOverheadBytes,
  smallChunkAllowance,
} from '#http/limits.ts';
import { Charge, type MemoryAccount } from '#http/memory-account.ts';
import { rejectConnection } from '#http/plugins/errors.ts';
import { sourceOf } from '#io/addresses.ts';
import { RoundRobin } from '#io/round-robin.ts';
import type { ConnectionTable } from './connection-table.ts';

const unauthenticatedPerTurn = 4;

/** The pipelined requests that wait on one connection. */
interface Pipeline {
  /** For each, the socket's `bytesRead` when it arrived. */
  readonly offsets: number[];
  /** Undefined until the connection has a login. */
  charge: Charge | undefined;
}

export class RequestQueue {
  readonly #handle: RequestListener;
  readonly #connections: ConnectionTable;
  readonly #memory: MemoryAccount;
  readonly #onFault: (error: unknown) => void;
  readonly #pipelines = new WeakMap<Socket, Pipeline>();
  #batch: ServerResponse[] = [];
  readonly #unauthenticated = new RoundRobin<ServerResponse>();

  constructor(
    handle: RequestListener,
    connections: ConnectionTable,
    memory: MemoryAccount,
    onFault: (error: unknown) => void,
  ) {
    this.#handle = handle;
    this.#connections = connections;
    this.#memory = memory;
    this.#onFault = onFault;
  }

  add(request: IncomingMessage, response: ServerResponse): void {
    if (request.headers['transfer-encoding'] !== undefined) limitTinyChunks(request);
    // Node gives a response its socket when the previous response has been sent.
    if (response.socket === null) this.#awaitTurn(request.socket, response);
    else this.#schedule(response);
  }

  #awaitTurn(socket: Socket, response: ServerResponse): void {
    const pipeline = this.#pipelines.get(socket) ?? { offsets: [], charge: undefined };
    this.#pipelines.set(socket, pipeline);
    pipeline.charge ??= this.#chargeFor(socket);
    const { offsets, charge } = pipeline;
    offsets.push(socket.bytesRead);
    const bytes = waitingBytesOf(offsets);
    const fits = charge?.fits(bytes) ?? socket.bytesRead - (offsets[0] ?? 0) <= pipelinedBytesMax;
    if (offsets.length >= pipelinedRequestsMax || !fits) {
      stopParsing(socket);
      socket.destroy();
      return;
    }
    charge?.setInTransit(bytes);
    response.once('socket', () => {
      offsets.shift();
      pipeline.charge?.setInTransit(waitingBytesOf(offsets));
      this.#schedule(response);
    });
  }

  #chargeFor(socket: Socket): Charge | undefined {
    const user = this.#connections.userOf(socket);
    if (user === undefined) return undefined;
    const charge = new Charge(this.#memory, { user });
    socket.once('close', () => charge.end());
    return charge;
  }

  #schedule(response: ServerResponse): void {
    const connection = this.#connections.find(response.req.socket);
    if (connection?.logins.length === 0)
      this.#scheduleUnauthenticated(response, connection.address);
    else if (this.#batch.push(response) === 1) setImmediate(this.#flush);
  }

  #scheduleUnauthenticated(response: ServerResponse, address: string): void {
    if (this.#unauthenticated.size === 0) setImmediate(this.#flushUnauthenticated);
    this.#unauthenticated.add(sourceOf(address), response);
  }

  readonly #flushUnauthenticated = (): void => {
    const batch = Array.from({ length: unauthenticatedPerTurn }, () =>
      this.#unauthenticated.shift(),
    );
    if (this.#unauthenticated.size > 0) setImmediate(this.#flushUnauthenticated);
    for (const response of batch) {
      try {
        if (response?.req.socket.writable) this.#handle(response.req, response);
      } catch (error) {
        // fastify catches the errors of hooks and handlers, but not those of its router.
        response?.req.socket.destroy();
        this.#onFault(error);
      }
    }
  };

  readonly #flush = (): void => {
    const batch = this.#batch;
    this.#batch = [];
    for (const response of batch) {
      if (response.req.socket.writable) this.#handle(response.req, response);
    }
  };
}

const waitingBytesOf = (offsets: readonly number[]): number =>
  (offsets.at(-1) ?? 0) - (offsets[0] ?? 0) + offsets.length * requestOverheadBytes;

/** Tells llhttp that no message follows the current one. */
const noFurtherMessages = 2;

/**
 * Node parses everything it has already received, even on a destroyed socket. This uses a private
 * property. If Node removes it, a flood costs more CPU and nothing else changes.
 */
const stopParsing = (socket: Socket): void => {
  const parser: unknown = Reflect.get(socket, 'parser');
  if (parser instanceof Object) Reflect.set(parser, 'onIncoming', () => noFurtherMessages);
};

/** Each chunk costs a buffer and an event: 100 kB in one-byte chunks blocks the loop for 200 ms. */
const limitTinyChunks = (request: IncomingMessage): void => {
  const push = request.push.bind(request);
  let allowance = smallChunkAllowance;
  request.push = (chunk: Buffer | null, encoding): boolean => {
    if (allowance < 0) return false;
    if (chunk !== null) allowance += chunk.length / chunkBytesMin - 1;
    if (allowance >= 0) return push(chunk, encoding);
    const message = 'The body comes in chunks of a few bytes: send larger ones';
    rejectConnection(request.socket, 400, message);
    return false;
  };
};
