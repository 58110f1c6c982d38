// What happens to every response: common headers, metrics and audit, and limits on the memory and
// time that a slow reader can hold.
import type { ServerResponse } from 'node:http';
import { PassThrough, Readable } from 'node:stream';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { CodedError } from '#base/errors.ts';
import { jsonType, prettyJson } from '#http/go-json.ts';
import {
  anonymousSliceBytes,
  largeResponseBytes,
  responseBytesPerSecondMin,
  responseGraceMs,
  responseSliceBytes,
} from '#http/limits.ts';
import type { ByteSource } from '#service/backend.ts';
import { Charge } from '#service/memory-account.ts';
import { BodyDiscarder, isBodyless } from './bodies.ts';

export const registerResponseHooks = (app: FastifyInstance): void => {
  const discarder = new BodyDiscarder(app.services.nowMs);
  const prepareBody = (reply: FastifyReply, payload: unknown): unknown => {
    const { raw, method, state } = reply.request;
    const body = typeof payload === 'string' ? encodeText(reply, payload) : payload;
    const bytes = Buffer.isBuffer(body) ? body.length : 0;
    // The response to a change is never withheld: the client would send the change again.
    if (state.config.mutates !== true && !fitsResponse(reply.request, bytes)) {
      throw new CodedError('queue_full', 'Too many large responses are still unread; try again');
    }
    addCommonHeaders(reply);
    recordCompletion(reply.request, reply.statusCode);
    const hasUnwantedBody = !raw.complete && (reply.statusCode >= 400 || isBodyless(method));
    if (hasUnwantedBody || leavesErrorUnread(reply)) reply.header('connection', 'close');
    if (!Buffer.isBuffer(body) || reply.raw.destroyed) return body;
    if (bytes >= largeResponseBytes)
      watchUnsent(reply.raw, new Charge(app.services.memory, state), bytes);
    const sliceBytes = state.login === undefined ? anonymousSliceBytes : responseSliceBytes;
    if (!hasUnwantedBody && bytes <= sliceBytes) return body;
    reply.header('content-length', bytes);
    if (!hasUnwantedBody) return Readable.from(slicesOf(body, sliceBytes));
    // The client gets the whole response now. Ending the stream closes the connection.
    const stream = new PassThrough();
    for (const slice of slicesOf(body, sliceBytes)) stream.write(slice);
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
function* slicesOf(body: Uint8Array, sliceBytes = responseSliceBytes): Generator<Uint8Array> {
  for (let at = 0; at < body.length; at += sliceBytes) {
    yield body.subarray(at, at + sliceBytes);
  }
}

const addCommonHeaders = (reply: FastifyReply): void => {
  const { id, state } = reply.request;
  const { version, listener, connections } = reply.server.services;
  reply.header('x-request-id', id);
  if (state.login !== undefined) reply.header('x-rqlite-version', version);
  if (listener.isRetired(state.connection) || connections.isExhausted(state.connection)) {
    reply.header('connection', 'close');
  }
};

/** Counts and audits a response. A handler that takes over the connection must call it. */
export const recordCompletion = (request: FastifyRequest, statusCode: number): void => {
  if (request.state.responded) return;
  request.state.responded = true;
  const { bodies, counters, audit } = request.server.services;
  bodies.release(request);
  request.state.charge.end();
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
  const { charge } = reply.request.state;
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
      charge.setInTransit(chunk.length);
      for (const slice of slicesOf(chunk)) {
        if (raw.destroyed) return;
        if (!raw.write(slice)) await waitForDrain(raw, readingTimeMs(slice.length));
      }
      charge.setInTransit(0);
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

/** Whether there is memory for a response, or a chunk of one, until the client has read it. */
export const fitsResponse = ({ state }: FastifyRequest, bytes: number): boolean =>
  bytes < largeResponseBytes || state.charge.fits(bytes);

/** Charges a response until it has been sent, and disconnects a client that is too slow. */
export const watchUnsent = (raw: ServerResponse, charge: Charge, bytes: number): void => {
  charge.setInTransit(bytes);
  const timer = setTimeout(() => raw.destroy(), readingTimeMs(bytes)).unref();
  raw.once('close', () => {
    clearTimeout(timer);
    charge.end();
  });
};
