// What the routes with batons share: running a request on its stream, and sending the response.

import { setImmediate as nextTurn } from 'node:timers/promises';
import type { FastifyReply, FastifyRequest } from 'fastify';
import * as Type from 'typebox';
import type { Awaitable } from '#base/io/awaitable.ts';
import { closedObject, count, nullable } from '#base/json/shapes.ts';
import { firstChunkBytes } from '#base/limits.ts';
import { sendStream } from '#http/plugins/responses.ts';
import type { Charge } from '#service/memory-account.ts';
import type { Attempt } from './attempt.ts';
import { type Baton, parseBaton } from './batons.ts';
import { type CallConnection, DataClient, type Defaults } from './data-client.ts';
import { Interpreter } from './interpreter.ts';
import { Failure } from './messages.ts';
import type { Body, Pieces } from './response-body.ts';
import { ExpiredBaton, Stream } from './stream.ts';

/** Writes and transactions need further permissions, which the data service checks in each call. */
export const config = { permissions: ['query'], mutates: true, hrana: true } as const;

export const failed = closedObject(
  { message: Type.String(), code: Type.String(), error: Type.String() },
  { description: 'The request failed as a whole. docs/reference/libsql.md has the codes.' },
);

export const pipelineResults = closedObject(
  { baton: nullable(Type.String()), base_url: Type.Null(), results: Type.Array(Type.Object({})) },
  { description: "One result for each request, as in Hrana's specification." },
);

/** What the shell is told about its transaction. */
export const transactionStatus = closedObject({
  state: Type.Enum(['none', 'open', 'ended']),
  idle_ms: Type.Optional(count()),
  total_ms: Type.Optional(count()),
  block_ms: Type.Optional(count()),
});

export const streamExpired = new Failure(
  'STREAM_EXPIRED',
  "The stream has expired: its baton is unknown, already used or another user's, or the leader has changed. Nothing of this request ran; open a new stream",
);

/** `base_url` would send the stream's next request to one node, past the client's load balancer. */
export const batonMembers = (baton: string | null): string =>
  `"baton":${JSON.stringify(baton)},"base_url":null`;

/** Can be awaited, until the response has left. */
export type Sending = Promise<void> | FastifyReply | undefined;

/** One request and its response: over HTTP, or as a call on a WebSocket. */
export interface Exchange {
  /** On a WebSocket, its handshake. */
  readonly request: FastifyRequest;
  readonly requestId: string;
  readonly charge: Charge;
  readonly connection: CallConnection;
  /** Sends a body with status 200. The charge must last until the result has settled. */
  send(text: string): Sending;
  /** The same, as fast as the client reads. It ends early if the client leaves. */
  sendInParts(pieces: AsyncIterable<string>): Promise<void>;
}

export class HttpExchange implements Exchange {
  readonly request: FastifyRequest;
  protected readonly reply: FastifyReply;

  constructor(reply: FastifyReply) {
    this.request = reply.request;
    this.reply = reply;
  }

  get requestId(): string {
    return this.request.id;
  }

  get charge(): Charge {
    return this.request.state.charge;
  }

  get connection(): CallConnection {
    return this.request.socket;
  }

  send(text: string): Sending {
    return sendJson(this.reply, text);
  }

  sendInParts(pieces: AsyncIterable<string>): Promise<void> {
    const source = { bytes: undefined, chunks: this.#encoded(pieces), release: () => undefined };
    return sendStream(this.reply.type('application/json'), source);
  }

  async *#encoded(pieces: AsyncIterable<string>): AsyncGenerator<Buffer> {
    for await (const piece of pieces) yield Buffer.from(piece);
  }
}

/** How a request gets its stream. */
interface Opening {
  /** Null opens a new stream. A WebSocket may have kept the stream itself. */
  readonly baton: string | Stream | null;
  /** The request only rolls back, which must succeed on any baton. See `isFinalRollback`. */
  readonly mayBeExpired: boolean;
  readonly defaults?: Defaults;
  readonly attempt?: Attempt;
  /** The client says that its user has not asked for foreign keys. */
  readonly guardsReplace?: boolean;
  readonly readsPlainValues?: boolean;
}

/** Runs a request on its stream. `run` gives the body, and suspends the stream. */
export const serve = async (
  exchange: Exchange,
  {
    baton,
    mayBeExpired,
    defaults,
    attempt,
    guardsReplace = false,
    readsPlainValues = false,
  }: Opening,
  run: (interpreter: Interpreter, stream: Stream) => Awaitable<Body>,
): Promise<void> => {
  const { request, requestId, charge, connection } = exchange;
  const client = new DataClient(request, defaults, requestId, charge, connection);
  client.attempt = attempt;
  client.guardsReplace ||= guardsReplace;
  client.readsPlainValues = readsPlainValues;
  let stream: Stream;
  if (baton === null) stream = Stream.create(client);
  else if (typeof baton !== 'string') stream = baton.servedBy(client);
  else if (mayBeExpired) stream = await resumeForRollback(client, parseBaton(baton));
  else stream = await Stream.resume(client, parseBaton(baton));
  let isComplete = false;
  try {
    const body = await run(new Interpreter(stream, client), stream);
    isComplete = typeof body === 'string' || (await sendPieces(exchange, client, stream, body));
    if (typeof body === 'string') await exchange.send(body);
  } finally {
    // The client cannot continue this stream, whose transaction would block writes until it
    // expires.
    if (!isComplete) await stream.close();
  }
};

/** Like `Stream.resume`, but an expired baton gives a stream on which ROLLBACK succeeds. */
const resumeForRollback = async (client: DataClient, baton: Baton): Promise<Stream> => {
  try {
    const stream = await Stream.resume(client, baton);
    await stream.checkBaton();
    return stream;
  } catch (error) {
    if (error instanceof ExpiredBaton) return Stream.expired(client, streamExpired);
    throw error;
  }
};

/** Sends a small body at once, and streams a large one. Returns whether all of it was generated. */
const sendPieces = async (
  exchange: Exchange,
  client: DataClient,
  stream: Stream,
  pieces: Pieces,
): Promise<boolean> => {
  const head: string[] = [];
  if (await collectHead(pieces, head)) {
    await exchange.send(head.splice(0).join(''));
    return true;
  }
  let isComplete = false;
  const handOver = async (text: string): Promise<string> => {
    if (text.length > firstChunkBytes) {
      // Building this text has blocked the event loop, and encoding it will again. Requests that
      // arrived meanwhile go first. They take two turns of the loop to be read and handled.
      await nextTurn();
      await client.yieldTurn();
    }
    client.release(text.length);
    return text;
  };
  async function* parts(): AsyncGenerator<string> {
    // The last piece may be a row of megabytes, which joining would copy once more. The pieces are
    // removed from `head`, which would otherwise keep them in memory for the whole response.
    yield handOver(head.splice(0, head.length - 1).join(''));
    yield handOver(head.pop() ?? '');
    for await (const piece of pieces) yield handOver(piece);
    isComplete = true;
  }
  try {
    // An expired baton needs status 400, and the status cannot change once streaming has begun.
    await stream.checkBaton();
    await exchange.sendInParts(parts());
  } finally {
    // If the client left early, a read is still suspended, and would keep its reader's snapshot.
    await pieces.return(undefined);
  }
  return isComplete;
};

/** Moves pieces to `head` until it is large. Returns whether they have ended. */
const collectHead = async (pieces: Pieces, head: string[]): Promise<boolean> => {
  for (let length = 0; length <= firstChunkBytes;) {
    const piece = await pieces.next();
    if (piece.done === true) return true;
    head.push(piece.value);
    length += piece.value.length;
  }
  return false;
};

/** The Go client shows only `error`, and the others read `message` and `code`. */
export const renderFailure = ({ message, code }: Failure, fields?: object): string =>
  JSON.stringify({ message, code, error: `${code}: ${message}`, ...fields });

export const sendFailure = (reply: FastifyReply, failure: Failure): FastifyReply =>
  sendJson(reply, renderFailure(failure));

/**
 * Sends a Buffer, because fastify adds a charset to the media type of a string. `@libsql/client`
 * would then not recognize the type, and ignore the body of an error.
 */
export const sendJson = (reply: FastifyReply, json: string): FastifyReply =>
  reply.type('application/json').send(Buffer.from(json));
