// Reads request bodies within limits on size, total memory and time. The result is a Buffer,
// which schemas.ts parses unless it holds SQL: JSON.parse would round 64-bit integers. As in
// rqlite, any Content-Type is accepted, because curl and many libraries label JSON as a form.
import { isAscii } from 'node:buffer';
import type { IncomingMessage } from 'node:http';
import type { FastifyContentTypeParser, FastifyInstance, FastifyRequest } from 'fastify';
import { CodedError } from '#base/errors.ts';
import type { Awaitable } from '#base/io/awaitable.ts';
import { requestTimeoutMs } from '#base/limits.ts';
import {
  bodyBytesPerSecondMin,
  connectionCheckMs,
  unreadBodyMsMax,
  unreadBurstBytes,
  unreadBytesPerMs,
  unreadRefillBytesPerMs,
} from '#http/limits.ts';
import { type AuthReload, endsWork } from '#security/auth/auth-file.ts';
import { credentialIdOf, type Login } from '#security/auth/principal.ts';
import { type Charge, noMemoryError } from '#service/memory-account.ts';
import { rejectSlowRequest } from './errors.ts';

const empty = Buffer.alloc(0);
const plainJson = 'application/json';
const mediaType = /^[\w.+-]+\/[\w.+-]+\s*(?:;|$)/;

/** Whether the body of a request with this method is ignored. */
export const isBodyless = (method: string): boolean =>
  method === 'GET' || method === 'HEAD' || method === 'OPTIONS';

/** The request's body, which is empty if none was sent. */
export const bodyOf = ({ body }: FastifyRequest): Buffer => (Buffer.isBuffer(body) ? body : empty);

/** fastify would refuse a value such as "" or "json" before calling any parser. */
export const dropInvalidContentType = ({ headers }: FastifyRequest): void => {
  const type = headers['content-type'];
  if (type === undefined || type === plainJson) return;
  if (!mediaType.test(type)) headers['content-type'] = undefined;
};

export const registerBodyParser = (app: FastifyInstance): void => {
  app.removeAllContentTypeParsers();
  const parser: FastifyContentTypeParser = (request, _payload, done) => {
    let body: Awaitable<Buffer | undefined>;
    try {
      body = app.services.bodies.read(request);
    } catch (error) {
      return done(error as Error);
    }
    // fastify waits for a promise that is returned.
    return body instanceof Promise ? body : done(null, body);
  };
  app.addContentTypeParser('*', parser);
  // fastify caches the lookup only for types that are registered by name.
  app.addContentTypeParser(plainJson, parser);
};

interface Upload {
  readonly login: Login | undefined;
  readonly startedMs: number;
  /** The socket's `bytesRead` at `startedMs`. */
  readonly startBytes: number;
}

/** The bodies that one API server is receiving. */
export class RequestBodies {
  readonly bytesMax: number;
  readonly #nowMs: () => number;
  readonly #uploads = new Map<IncomingMessage, Upload>();
  readonly #timer: NodeJS.Timeout;

  constructor(bytesMax: number, nowMs: () => number) {
    this.bytesMax = bytesMax;
    this.#nowMs = nowMs;
    // Check after pending input is read: it may have arrived while this process was paused.
    this.#timer = setInterval(() => {
      setImmediate((now: number) => this.#closeSlowUploads(now), nowMs());
    }, connectionCheckMs).unref();
  }

  /** @throws CodedError `unsupported_media_type`, `body_too_large`, `queue_full`, `bad_request` */
  read(request: FastifyRequest): Awaitable<Buffer | undefined> {
    const { raw, headers, state } = request;
    if (isBodyless(request.method)) return undefined;
    if (raw.destroyed) throw truncatedError();
    const streamed = state.config.streamsBody === true;
    const encoding = headers['content-encoding']?.toLowerCase() || 'identity';
    // A load recognizes gzip by its first bytes, and decompresses it in a separate process.
    if (encoding !== 'identity' && !(streamed && encoding === 'gzip')) {
      throw new CodedError(
        'unsupported_media_type',
        'This Content-Encoding is not supported here',
        {
          hint: 'Send the body uncompressed, without Content-Encoding.',
        },
      );
    }
    const expectedBytes = raw.complete
      ? raw.readableLength
      : Number(headers['content-length'] ?? 0);
    if (expectedBytes > this.bytesMax && !streamed) throw tooLargeError(this.bytesMax);
    if (streamed) {
      if (!state.charge.cover(Math.min(expectedBytes, this.bytesMax))) throw noMemoryError();
      this.#watch(request);
      return undefined;
    }
    const admitted = state.charge.admit(expectedBytes);
    // Usually the body has arrived with its headers.
    if (admitted !== true || !raw.complete) return this.#receive(request, admitted);
    return checkCharset(request, (raw.read(expectedBytes) as Buffer | null) ?? empty);
  }

  /** Stops timing a request's upload. */
  release({ raw }: FastifyRequest): void {
    if (this.#uploads.size > 0) this.#uploads.delete(raw);
  }

  /** Aborts the uploads whose credential or rights have changed since they were authorized. */
  abortRevoked(reload: AuthReload): void {
    for (const [message, { login }] of this.#uploads) {
      if (message.complete || login === undefined) continue;
      if (endsWork(reload, login.principal.name, credentialIdOf(login))) message.socket.destroy();
    }
  }

  close(): void {
    clearInterval(this.#timer);
  }

  async #receive(request: FastifyRequest, admitted: Awaitable<boolean>): Promise<Buffer> {
    this.#watch(request);
    if (!(await admitted)) throw noMemoryError();
    const body = await collectBody(request.raw, request.state.charge, this.bytesMax);
    return checkCharset(request, body);
  }

  #watch({ raw, state: { login } }: FastifyRequest): void {
    this.#uploads.set(raw, { login, startedMs: this.#nowMs(), startBytes: raw.socket.bytesRead });
  }

  #closeSlowUploads(now: number): void {
    for (const [message, { startedMs, startBytes }] of this.#uploads) {
      if (message.complete || message.destroyed) continue;
      const allowanceMs = ((message.socket.bytesRead - startBytes) * 1000) / bodyBytesPerSecondMin;
      if (now - startedMs > requestTimeoutMs + allowanceMs) rejectSlowRequest(message.socket);
    }
  }
}

/** The connection outlives an error, so that the response can be sent. */
const collectBody = async (
  message: IncomingMessage,
  charge: Charge,
  bytesMax: number,
): Promise<Buffer> => {
  const chunks: Buffer[] = [];
  let bytes = 0;
  try {
    for await (const chunk of message.iterator({
      destroyOnReturn: false,
    }) as AsyncIterable<Buffer>) {
      chunks.push(chunk);
      bytes += chunk.length;
      if (bytes > bytesMax) throw tooLargeError(bytesMax);
      // A chunked body announces no length, so its charge grows as it arrives.
      if (!(await charge.admit(bytes))) throw noMemoryError();
    }
  } catch (error) {
    throw error instanceof CodedError ? error : truncatedError();
  }
  return Buffer.concat(chunks, bytes);
};

const tooLargeError = (bytesMax: number): CodedError =>
  new CodedError('body_too_large', `The body is larger than ${bytesMax} bytes`, {
    hint: 'Send fewer statements in one request, or raise http.limits.bodyBytes.',
    applied: 'no',
  });

const truncatedError = (): CodedError =>
  new CodedError('bad_request', 'The connection closed before the body was complete');

/** Reading another charset as UTF-8 would corrupt text. Java labels plain ASCII as ISO-8859-1. */
const checkCharset = ({ headers }: FastifyRequest, body: Buffer): Buffer => {
  if (headers['content-type'] === plainJson) return body;
  const charset = /;\s*charset="?([^\s";]+)/i.exec(headers['content-type'] ?? '')?.[1];
  if (charset === undefined || /^(?:utf-?8|us-ascii)$/i.test(charset)) return body;
  if (/^(?:iso-8859-|windows-125)/i.test(charset) && isAscii(body)) return body;
  throw new CodedError('unsupported_media_type', 'The body must be encoded in UTF-8');
};

/**
 * Discards the rest of refused bodies, like nginx's `lingering_close`. Closing a socket with unread
 * input resets it, and the client would lose the response. Decryption costs CPU, so all bodies
 * share one rate, and each user has a token bucket.
 */
export class BodyDiscarder {
  readonly #nowMs: () => number;
  readonly #buckets = new Map<string, { readonly bytes: number; readonly atMs: number }>();
  #active = 0;

  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  /** Calls `done` once, at the end of the body or after `unreadBodyMsMax`. */
  discard(message: IncomingMessage, user: string, done: () => void): void {
    let bytes = 0;
    this.#active += 1;
    const finish = (): void => {
      message.off('end', finish).off('close', finish);
      clearTimeout(timer);
      this.#active -= 1;
      done();
    };
    const timer = setTimeout(finish, unreadBodyMsMax);
    message.on('end', finish).on('close', finish);
    message.on('data', (chunk: Buffer) => {
      bytes += chunk.length;
      if (bytes < unreadBytesPerMs) return;
      message.pause();
      setTimeout(() => message.resume(), this.#pauseMsAfter(user, bytes)).unref();
      bytes = 0;
    });
    message.resume();
  }

  #pauseMsAfter(user: string, bytes: number): number {
    const now = this.#nowMs();
    const bucket = this.#buckets.get(user) ?? { bytes: unreadBurstBytes, atMs: now };
    const refilled = bucket.bytes + (now - bucket.atMs) * unreadRefillBytesPerMs;
    const debtMax = unreadBodyMsMax * unreadRefillBytesPerMs;
    const remainingBytes = Math.max(-debtMax, Math.min(unreadBurstBytes, refilled) - bytes);
    this.#buckets.set(user, { bytes: remainingBytes, atMs: now });
    return Math.max(this.#active, -remainingBytes / unreadRefillBytesPerMs);
  }
}
