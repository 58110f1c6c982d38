// One request and its answer, as the routes see it: what the gate found out about the request, and
// the one way to answer. An exchange is answered once; a second answer does nothing.
import type { IncomingHttpHeaders, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { Login, Principal } from '#auth/principal.ts';
import type { ErrorCode } from '#errors.ts';
import type { AnswerWriter } from './answer-writer.ts';
import { type CodedAnswer, codedBody } from './coded-answer.ts';
import type { PlainAnswer } from './plain/plain-answer.ts';
import type { Parameters } from './query-parameters.ts';
import type { OrdinaryAnswer, Route } from './route.ts';

/** What is known of a request before its body, whoever has read it. */
export interface RequestHead {
  readonly method?: string | undefined;
  readonly url?: string | undefined;
  /** Left out: 1.1. */
  readonly httpVersion?: string;
  readonly headers: IncomingHttpHeaders;
  /** Names as they were sent and values, in turn. */
  readonly rawHeaders: readonly string[];
  readonly socket: Socket;
  /** Nothing of its body is still to come. */
  readonly complete: boolean;
}

const shownPathCharactersMax = 200;

/** Who sends the answer on its way. */
export type AnswerTaker = ServerResponse | PlainAnswer;

/** A request that passed the gate, or is about to. */
export class Exchange {
  readonly requestId: string;
  readonly message: RequestHead;
  readonly response: AnswerTaker;
  readonly route: Route | undefined;
  /** Path without the query string. */
  readonly path: string;
  /** What stands behind `?`, unread. */
  readonly query: string;
  readonly address: string;
  /** By the front's monotonic clock. */
  readonly startedMs: number;
  readonly parameters: Parameters;
  /** The Origin that sent this, when its pages may use this API; otherwise empty. */
  readonly allowedOrigin: string;
  /** Undefined on a route that answers those without credentials too. */
  login: Login | undefined;
  /** Whom it administers, where its body says so; for the audit log. */
  subject = '';
  /** The gate turned it away. */
  turnedAway = false;
  /** Bytes of this request counted against the front's budget. */
  heldBytes = 0;
  /** Status of the answer; 0 before it is known. */
  status = 0;
  /** Code of the error that was answered. */
  refusalCode: ErrorCode | undefined;
  readonly #writer: AnswerWriter;
  #answered = false;

  constructor(
    writer: AnswerWriter,
    fields: {
      readonly requestId: string;
      readonly message: RequestHead;
      readonly response: AnswerTaker;
      readonly route: Route | undefined;
      readonly path: string;
      readonly query: string;
      readonly address: string;
      readonly startedMs: number;
      readonly parameters: Parameters;
      readonly allowedOrigin: string;
    },
  ) {
    this.#writer = writer;
    this.requestId = fields.requestId;
    this.message = fields.message;
    this.response = fields.response;
    this.route = fields.route;
    this.path = fields.path;
    this.query = fields.query;
    this.address = fields.address;
    this.startedMs = fields.startedMs;
    this.parameters = fields.parameters;
    this.allowedOrigin = fields.allowedOrigin;
  }

  /** Whether an answer of so many bytes may be held until the client has taken it. */
  fits(bytes: number): boolean {
    return this.#writer.fits(this.userName, bytes);
  }

  /** For logs: anybody may send a long one. */
  get shownPath(): string {
    return this.path.slice(0, shownPathCharactersMax);
  }

  /** The user of its login. */
  get principal(): Principal | undefined {
    return this.login?.principal;
  }

  /** Whose request this is; empty: nobody's. */
  get userName(): string {
    return this.principal?.name ?? '';
  }

  /**
   * Answers with a JSON body, now: for callbacks that come in batches by nature.
   *
   * @param body in parts that follow each other
   */
  json(status: number, body: readonly Buffer[], servedBy: string, warning = ''): void {
    if (this.#take()) this.#writer.json(this, status, body, servedBy, warning);
  }

  /** Answers as an ordinary route does, at the end of this turn. */
  ordinary(answer: OrdinaryAnswer): void {
    if (this.#take()) this.#writer.ordinary(this, answer);
  }

  /** Tells a browser what pages of an allowed origin may send here. */
  preflight(methods: string): void {
    if (this.#take()) this.#writer.preflight(this, methods);
  }

  /** Answers 301 to the same request at another node. */
  redirect(location: string): void {
    if (this.#take()) this.#writer.redirect(this, location);
  }

  /** Answers with a coded error, at the end of this turn. */
  error(answer: CodedAnswer): void {
    if (!this.#answered) this.refusalCode = answer.code;
    this.errorBody(answer.status, codedBody(answer, this.requestId), answer.retryAfterSeconds);
  }

  /**
   * Answers with an error body that is written already (another node's), at the end of this turn.
   */
  errorBody(status: number, body: Buffer, retryAfterSeconds: number | undefined): void {
    if (this.#take()) this.#writer.error(this, status, body, retryAfterSeconds);
  }

  #take(): boolean {
    if (this.#answered) return false;
    this.#answered = true;
    return true;
  }
}
