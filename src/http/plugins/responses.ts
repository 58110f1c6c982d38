// What happens to every response: common headers, metrics and audit, and limits on the memory and
// time that a slow reader can hold.
import type { ServerResponse } from 'node:http';
import { PassThrough, Readable } from 'node:stream';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { CodedError } from '#errors.ts';
import type { ByteSource } from '#http/backend.ts';
import { jsonType, prettyJson } from '#http/go-json.ts';
import {
  connectionCheckMs,
  largeResponseBytes,
  responseBytesPerSecondMin,
  responseGraceMs,
  responseSliceBytes,
} from '#http/limits.ts';
import { MemoryBudget } from '#http/memory-budget.ts';
import { resultBytesInFlightMax } from '#limits.ts';
import { BodyDiscarder, isBodyless } from './bodies.ts';

export const registerResponseHooks = (app: FastifyInstance): void => {
  const { unsentResponses, nowMs } = app.services;
  const discarder = new BodyDiscarder(nowMs);
  const prepareBody = (reply: FastifyReply, payload: unknown): unknown => {
    const { raw, method, state } = reply.request;
    const body = typeof payload === 'string' ? encodeText(reply, payload) : payload;
    const bytes = Buffer.isBuffer(body) ? body.length : 0;
    // The response to a change is never withheld: the client would send the change again.
    if (state.config.mutates !== true && !unsentResponses.fits(state.user, bytes)) {
      throw new CodedError('queue_full', 'Too many large responses are still unread; try again');
    }
    addCommonHeaders(reply);
    recordCompletion(reply.request, reply.statusCode);
    const hasUnwantedBody = !raw.complete && (reply.statusCode >= 400 || isBodyless(method));
    if (hasUnwantedBody || leavesErrorUnread(reply)) reply.header('connection', 'close');
    if (!Buffer.isBuffer(body) || reply.raw.destroyed) return body;
    unsentResponses.track(reply.raw, state.user, bytes);
    if (!hasUnwantedBody && bytes <= responseSliceBytes) return body;
    reply.header('content-length', bytes);
    if (!hasUnwantedBody) return Readable.from(slicesOf(body));
    // The client gets the whole response now. Ending the stream closes the connection.
    const stream = new PassThrough();
    stream.write(body);
    discarder.discard(raw, state.user, () => stream.end());
    return stream;
  };
  // Accounting happens here because fastify skips onResponse when the client has disconnected.
  app.addHook('onSend', (_request, reply, payload, done) =>
    done(null, prepareBody(reply, payload)),
  );
};

/** Applies `?pretty` to JSON. A handler that sends a Buffer has laid it out itself. */
const encodeText = (reply: FastifyReply, text: string): Buffer => {
  const indents =
    reply.request.state.parameters.pretty && reply.getHeader('content-type') === jsonType;
  return Buffer.from(indents ? prettyJson(text) : text);
};

/**
 * pyrqlite does not read the body of an error. On the same connection it would then send its next
 * request, fail to read the response, and send it again, so that a write is applied twice. These
 * are the default headers of Python's http.client, which it uses.
 */
const leavesErrorUnread = ({ statusCode, request }: FastifyReply): boolean =>
  statusCode >= 400 &&
  request.headers['accept-encoding'] === 'identity' &&
  request.headers['user-agent'] === undefined;

/** Encrypting a large response in one call would delay every other response. */
function* slicesOf(body: Uint8Array): Generator<Uint8Array> {
  for (let at = 0; at < body.length; at += responseSliceBytes) {
    yield body.subarray(at, at + responseSliceBytes);
  }
}

const addCommonHeaders = (reply: FastifyReply): void => {
  const { id, state } = reply.request;
  const { version, listener, connections } = reply.server.services;
  reply.header('x-request-id', id);
  if (state.login !== undefined) reply.header('x-rqlite-version', version);
  if (listener.closing || connections.isExhausted(state.connection)) {
    reply.header('connection', 'close');
  }
};

/** Counts and audits a response. A handler that takes over the connection must call it. */
export const recordCompletion = (request: FastifyRequest, statusCode: number): void => {
  if (request.state.responded) return;
  request.state.responded = true;
  const { bodies, counters, audit } = request.server.services;
  bodies.release(request);
  counters.countResponse(request.state, statusCode);
  audit.recordOutcome(request, statusCode);
};

/** The time that a client has to read `bytes`, in milliseconds. */
export const readingTimeMs = (bytes: number): number =>
  responseGraceMs + (bytes / responseBytesPerSecondMin) * 1000;

/**
 * Streams `source` as fast as the client reads it, then releases it. A failure closes the
 * connection, so that the client cannot mistake a part for the whole.
 */
export const sendStream = async (reply: FastifyReply, source: ByteSource): Promise<void> => {
  const { raw } = reply;
  const { user } = reply.request.state;
  addCommonHeaders(reply);
  if (source.bytes !== undefined) reply.header('content-length', source.bytes);
  reply.hijack();
  // A source that is waiting for data would not otherwise notice the disconnect.
  raw.once('close', () => source.release());
  try {
    for (const [name, value] of Object.entries(reply.getHeaders())) {
      if (value !== undefined) raw.setHeader(name, value);
    }
    for await (const chunk of source.chunks) {
      using _charge = reply.server.services.unsentResponses.charge(user, chunk.length);
      for (const slice of slicesOf(chunk)) {
        if (raw.destroyed) return;
        if (!raw.write(slice)) await waitForDrain(raw, readingTimeMs(slice.length));
      }
    }
    if (!raw.destroyed) raw.end();
  } catch (error) {
    if (!raw.destroyed) reply.server.services.onFault(reply.request.id, error);
    raw.destroy();
  } finally {
    source.release();
    recordCompletion(reply.request, reply.statusCode);
  }
};

/** Resolves when the response has drained or closed. Closes it after `timeoutMs`. */
const waitForDrain = (response: ServerResponse, timeoutMs: number): Promise<void> =>
  new Promise((resolve) => {
    const timer = setTimeout(() => response.destroy(), timeoutMs);
    const finish = (): void => {
      clearTimeout(timer);
      response.off('drain', finish).off('close', finish);
      resolve();
    };
    response.on('drain', finish).on('close', finish);
  });

/** Bounds the memory of large responses not yet read, and disconnects clients that are too slow. */
export class UnsentResponses {
  readonly #nowMs: () => number;
  readonly #deadlines = new Map<ServerResponse, number>();
  readonly #budget: MemoryBudget;
  readonly #timer = setInterval(() => this.#closeOverdue(), connectionCheckMs).unref();

  constructor(nowMs: () => number, userShare = 1) {
    this.#budget = new MemoryBudget(resultBytesInFlightMax, userShare);
    this.#nowMs = nowMs;
  }

  fits(user: string, bytes: number): boolean {
    return bytes < largeResponseBytes || this.#budget.fits(user, bytes);
  }

  /** Charges `bytes` to `user` until the result is disposed. */
  charge(user: string, bytes: number): Disposable {
    this.#budget.reserve(user, bytes);
    return { [Symbol.dispose]: () => this.#budget.release(user, bytes) };
  }

  /** Charges a response to `user` until it has been sent or its connection has closed. */
  track(response: ServerResponse, user: string, bytes: number): void {
    if (bytes < largeResponseBytes) return;
    const charge = this.charge(user, bytes);
    this.#deadlines.set(response, this.#nowMs() + readingTimeMs(bytes));
    response.once('close', () => {
      charge[Symbol.dispose]();
      this.#deadlines.delete(response);
    });
  }

  close(): void {
    clearInterval(this.#timer);
  }

  #closeOverdue(): void {
    const now = this.#nowMs();
    for (const [response, deadline] of this.#deadlines) if (deadline <= now) response.destroy();
  }
}
