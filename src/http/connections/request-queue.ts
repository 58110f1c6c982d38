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
import { sourceOf } from '#base/io/addresses.ts';
import { RoundRobin } from '#base/io/round-robin.ts';
import type { MemoryAccount } from '#service/memory-account.ts';
import { nextSlice } from '#service/time-slices.ts';
import type { ConnectionTable } from './connection-table.ts';
import { type InputBudgets, inputCostUs } from './input-budget.ts';
import { Pipelines } from './pipelines.ts';

const unauthenticatedPerTurn = 4;

export class RequestQueue {
  readonly #handle: RequestListener;
  readonly #connections: ConnectionTable;
  readonly #budgets: InputBudgets;
  readonly #onFault: (error: unknown) => void;
  readonly #pipelines: Pipelines;
  #batch: ServerResponse[] = [];
  readonly #unauthenticated = new RoundRobin<ServerResponse>();

  constructor(
    handle: RequestListener,
    connections: ConnectionTable,
    memory: MemoryAccount,
    budgets: InputBudgets,
    onFault: (error: unknown) => void,
  ) {
    this.#handle = handle;
    this.#connections = connections;
    this.#pipelines = new Pipelines(connections, memory);
    this.#budgets = budgets;
    this.#onFault = onFault;
  }

  add(request: IncomingMessage, response: ServerResponse): void {
    // Node gives a response its socket when the previous response has been sent.
    if (response.socket === null) this.#awaitTurn(request, response);
    else this.#schedule(response);
  }

  #awaitTurn(request: IncomingMessage, response: ServerResponse): void {
    this.#budgets.spend(request.socket, inputCostUs.pipelinedRequest);
    this.#pipelines.add(request);
    response.once('socket', () => {
      this.#pipelines.remove(request);
      const user = this.#connections.userOf(request.socket);
      if (user === undefined) this.#schedule(response);
      // Otherwise every turn would serve one request of each connection that has any waiting.
      else void nextSlice(user).then(() => this.#serve(response));
    });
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
    for (const response of batch) if (response !== undefined) this.#serve(response);
  };

  readonly #flush = (): void => {
    const batch = this.#batch;
    this.#batch = [];
    for (const response of batch) this.#serve(response);
  };

  #serve(response: ServerResponse): void {
    try {
      if (response.req.socket.writable) this.#handle(response.req, response);
    } catch (error) {
      // fastify catches the errors of hooks and handlers, but not those of its router.
      response.req.socket.destroy();
      this.#onFault(error);
    }
  }
}
