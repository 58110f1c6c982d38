// The streams of one socket that are in a transaction, between their calls. They stay as they are,
// so a step encodes and restores no state. The client gets a handle in place of a baton. No other
// socket, route or release knows it, so there it acts as an expired baton (batons.ts).

import { randomBytes } from 'node:crypto';
import type { FastifyRequest } from 'fastify';
import { transactionTotalMs } from '#base/limits.ts';
import { requestOverheadBytes } from '#http/limits.ts';
import { idleStreamsMax } from '#replication/transactions/idle-streams.ts';
import { Charge } from '#service/memory-account.ts';
import { DataClient } from './data-client.ts';
import type { Stream } from './stream.ts';

interface HeldStream {
  readonly stream: Stream;
  readonly bytes: number;
  readonly expiryMs: number;
}

export class HeldStreams {
  readonly #request: FastifyRequest;
  readonly #charge: Charge;
  /** Serves the streams between calls, so that they keep nothing of their last call in memory. */
  readonly #client: DataClient;
  /** It makes the handles of two sockets differ. It is no secret: each works only here. */
  readonly #prefix = `h${randomBytes(9).toString('base64url')}`;
  /** By handle, the one that has been idle longest first. */
  readonly #held = new Map<string, HeldStream>();

  /** @param request the handshake */
  constructor(request: FastifyRequest) {
    this.#request = request;
    this.#charge = new Charge(request.server.services.memory, request.state);
    this.#client = new DataClient(request);
  }

  get isEmpty(): boolean {
    return this.#held.size === 0;
  }

  get holdsWriter(): boolean {
    return this.#held.values().some(({ stream }) => stream.holdsWriter);
  }

  /** The handle in the reply to a call. A socket uses no ID twice, so no handle returns. */
  handleOf(callId: number): string {
    return this.#prefix + callId;
  }

  /** Without memory for the stream, rolls it back. Its next call then finds the handle expired. */
  hold(handle: string, stream: Stream): void {
    const [oldest] = this.#held.size < idleStreamsMax ? [] : this.#held.keys();
    if (oldest !== undefined) this.drop(oldest);
    const bytes = requestOverheadBytes + 2 * stream.storedLength;
    stream.servedBy(this.#client);
    if (!this.#charge.keep(bytes)) {
      this.#rollBack(stream);
      return;
    }
    // If a stream expired before its transaction, the client would not learn why that has ended.
    const idleMs = Math.max(transactionTotalMs, stream.transactionStatus.total_ms ?? 0);
    const expiryMs = this.#request.server.services.nowMs() + idleMs;
    this.#held.set(handle, { stream, bytes, expiryMs });
  }

  has(handle: string): boolean {
    return this.#held.has(handle);
  }

  /** Uses up a handle. */
  take(handle: string): Stream | undefined {
    const held = this.#held.get(handle);
    if (held === undefined) return undefined;
    this.#held.delete(handle);
    this.#charge.release(held.bytes);
    return held.stream;
  }

  /** Rolls back the stream of a handle, unless that is used. */
  drop(handle: string): void {
    const stream = this.take(handle);
    if (stream !== undefined) this.#rollBack(stream);
  }

  dropExpired(): void {
    const nowMs = this.#request.server.services.nowMs();
    for (const [handle, { expiryMs }] of this.#held) if (nowMs > expiryMs) this.drop(handle);
  }

  dropAll(): void {
    for (const handle of this.#held.keys()) this.drop(handle);
  }

  #rollBack(stream: Stream): void {
    const { id, server } = this.#request;
    Promise.resolve(stream.close()).catch((error) => server.services.onFault(id, error));
  }
}
