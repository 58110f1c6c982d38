// Writes answers straight to whoever sends them: one list of headers, one call. The security
// headers are helmet's, learnt once at the start and frozen, because setting them anew for every
// request costs more than the rest of an answer.

import { invariant } from '#invariant.ts';
import type { ByteSource } from './backend.ts';
import { codedAnswer, codedBody } from './coded-answer.ts';
import type { OnFault } from './data/guarded.ts';
import type { Exchange } from './exchange.ts';
import { type FixedHeaders, fixedHeaders } from './plain/fixed-headers.ts';
import { PlainAnswer } from './plain/plain-answer.ts';
import type { OrdinaryAnswer } from './route.ts';
import { methodsFor } from './route-table.ts';
import { sendBytes } from './send-bytes.ts';
import { bytesOf, sendParts } from './send-parts.ts';
import type { TurnQueue } from './turn-queue.ts';
import type { UnreadBodies } from './unread-bodies.ts';
import type { UnsentAnswers } from './unsent-answers.ts';

/** Name of the header that carries the request id. */
export const requestIdHeader = 'X-Request-Id';

/** Says on a success what its user should know. */
const warningHeader = 'X-Stockade-Warning';

const jsonType = 'application/json; charset=utf-8';

const preflightSeconds = '600';
const exposedHeaders = `${requestIdHeader}, X-RQLITE-SERVED-BY, ${warningHeader}, Retry-After`;

/** Headers that are the same for every answer of a front. */
export interface AnswerHeaders {
  /** Flat list of names and values, on every answer but those of the web console. */
  readonly security: readonly string[];
  /** The same for the web console. */
  readonly page: readonly string[];
  readonly version: string;
}

/** Writes every answer of a front. */
export class AnswerWriter {
  readonly #queue: TurnQueue;
  readonly #unsent: UnsentAnswers;
  readonly #unread: UnreadBodies;
  readonly #onDone: (exchange: Exchange) => void;
  readonly #onFault: OnFault;
  readonly #version: string;
  readonly #security: FixedHeaders;
  readonly #page: FixedHeaders;
  /** For those who have proved who they are. */
  readonly #known: FixedHeaders;
  readonly #json: FixedHeaders;
  #last = false;

  /**
   * @param onDone called once an answer has been handed to the response
   * @param onFault called when an answer that was begun cannot be finished
   */
  constructor(
    queue: TurnQueue,
    { unsent, unread }: { readonly unsent: UnsentAnswers; readonly unread: UnreadBodies },
    headers: AnswerHeaders,
    onDone: (exchange: Exchange) => void,
    onFault: OnFault,
  ) {
    this.#queue = queue;
    this.#unsent = unsent;
    this.#unread = unread;
    this.#version = headers.version;
    this.#onDone = onDone;
    this.#onFault = onFault;
    const known = [...headers.security, 'X-RQLITE-VERSION', headers.version];
    this.#security = fixedHeaders(headers.security);
    this.#page = fixedHeaders(headers.page);
    this.#known = fixedHeaders(known);
    this.#json = fixedHeaders([...known, 'Content-Type', jsonType]);
  }

  /** The front stops: each answer from now on is the last one of its connection. */
  lastAnswers(): void {
    this.#last = true;
  }

  /** Whether an answer of so many bytes may be held until its client has taken it. */
  fits(user: string, bytes: number): boolean {
    return this.#unsent.fits(user, bytes);
  }

  json(
    exchange: Exchange,
    status: number,
    body: readonly Buffer[],
    servedBy: string,
    warning: string,
  ): void {
    const headers = ['Content-Length', String(bytesOf(body)), requestIdHeader, exchange.requestId];
    if (servedBy !== '') headers.push('X-RQLITE-SERVED-BY', servedBy);
    if (warning !== '') headers.push(warningHeader, warning);
    this.#end(exchange, status, this.#json, headers, body);
  }

  /** An answer of a route that is asked now and then. */
  ordinary(exchange: Exchange, answer: OrdinaryAnswer): void {
    const { status, contentType, body } = answer;
    // Which program this is concerns those who have proved who they are.
    const known = exchange.principal !== undefined;
    const fixed = answer.page === true ? this.#page : this.#security;
    const headers = known ? ['X-RQLITE-VERSION', this.#version] : [];
    headers.push(requestIdHeader, exchange.requestId, ...(answer.headers ?? []));
    if (contentType !== '') headers.push('Content-Type', contentType);
    if (typeof body !== 'string') {
      this.#stream(exchange, status, [...fixed.list, ...headers], body);
      return;
    }
    const bytes = Buffer.from(body);
    // RFC 9110, 8.6: these two have no content, not content of no bytes.
    if (status !== 204 && status !== 304) headers.push('Content-Length', String(bytes.length));
    this.#queue.push(() => {
      if (exchange.route?.about.large !== true || this.fits(exchange.userName, bytes.length)) {
        this.#end(exchange, status, fixed, headers, [bytes]);
        return;
      }
      exchange.refusalCode = noRoom.code;
      const refusal = codedBody(noRoom, exchange.requestId);
      this.error(exchange, noRoom.status, refusal, noRoom.retryAfterSeconds);
    });
  }

  redirect(exchange: Exchange, location: string): void {
    const headers = ['Content-Length', '0', requestIdHeader, exchange.requestId];
    headers.push('Location', location);
    this.#queue.push(() => this.#end(exchange, 301, this.#json, headers, []));
  }

  /** What a browser asks before a page of an allowed origin may send anything unusual. */
  preflight(exchange: Exchange, methods: string): void {
    const headers = [requestIdHeader, exchange.requestId];
    headers.push('Access-Control-Allow-Methods', methods);
    headers.push('Access-Control-Allow-Headers', 'Authorization, Content-Type, Idempotency-Key');
    headers.push('Access-Control-Max-Age', preflightSeconds);
    this.#queue.push(() => this.#end(exchange, 204, this.#security, headers, []));
  }

  error(
    exchange: Exchange,
    status: number,
    body: Buffer,
    retryAfterSeconds: number | undefined,
  ): void {
    const fixed = exchange.principal === undefined ? this.#security : this.#known;
    const headers = ['Content-Type', jsonType, 'Content-Length', String(body.length)];
    headers.push(requestIdHeader, exchange.requestId);
    if (status === 401) headers.push('WWW-Authenticate', 'Basic realm="rqlite"');
    if (status === 405) headers.push('Allow', methodsFor(exchange.path) ?? '');
    if (retryAfterSeconds !== undefined) headers.push('Retry-After', String(retryAfterSeconds));
    this.#queue.push(() => {
      const more = !exchange.message.complete;
      if (more) headers.push('Connection', 'close');
      this.#end(exchange, status, fixed, headers, [body], more && exchange.principal !== undefined);
    });
  }

  /** Counts as answered when the last byte is on its way. */
  #stream(exchange: Exchange, status: number, headers: string[], body: ByteSource): void {
    const { response, requestId } = exchange;
    invariant(!(response instanceof PlainAnswer), 'what streams is answered by Node');
    exchange.status = status;
    if (response.destroyed) {
      body.release();
      this.#onDone(exchange);
      return;
    }
    if (body.bytes !== undefined) headers.push('Content-Length', String(body.bytes));
    this.#common(exchange, headers);
    response.writeHead(status, headers);
    void sendBytes(response, body).then((fault) => {
      if (fault !== undefined) this.#onFault(requestId, fault);
      this.#onDone(exchange);
    });
  }

  #common({ allowedOrigin }: Exchange, headers: string[]): void {
    if (this.#last && !headers.includes('Connection')) headers.push('Connection', 'close');
    if (allowedOrigin === '') return;
    headers.push('Access-Control-Allow-Origin', allowedOrigin, 'Vary', 'Origin');
    headers.push('Access-Control-Expose-Headers', exposedHeaders);
  }

  /** `more`: the client is still sending, and is worth waiting for. */
  #end(
    exchange: Exchange,
    status: number,
    fixed: FixedHeaders,
    headers: string[],
    body: readonly Buffer[],
    more = false,
  ): void {
    const { response } = exchange;
    exchange.status = status;
    if (!response.destroyed && !response.headersSent) {
      this.#common(exchange, headers);
      this.#unsent.hold(response, exchange.userName, bytesOf(body));
      if (response instanceof PlainAnswer) response.send(status, fixed, headers, body);
      else {
        response.writeHead(status, [...fixed.list, ...headers]);
        sendParts(response, body, (last) => {
          if (!more) response.end(last);
          else {
            response.write(last);
            this.#unread.passBy(response.req, exchange.userName, () => response.end());
          }
        });
      }
    }
    this.#onDone(exchange);
  }
}

const noRoom = codedAnswer(
  'queue_full',
  'Too many large answers wait for their clients; try again',
);
