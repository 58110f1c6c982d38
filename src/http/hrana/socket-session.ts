// Hrana over WebSocket, in JSON. A socket carries many streams. The requests of one stream run in
// order, each through an interpreter of its own, and different streams run concurrently. Streams
// stay in this process, so they need no batons. See docs/guides/orms.md.

import { setImmediate as nextTurn } from 'node:timers/promises';
import type { WebSocket } from '@fastify/websocket';
import type { FastifyContextConfig, FastifyRequest } from 'fastify';
import { CodedError } from '#errors.ts';
import { BoundedSocket, closeCodes } from '#http/connections/bounded-socket.ts';
import { requestOverheadBytes, responseSliceBytes } from '#http/limits.ts';
import { Charge, noMemoryError } from '#http/memory-account.ts';
import { callerOf } from '#http/plugins/auth.ts';
import { HttpError } from '#http/plugins/errors.ts';
import { parseJsonBody, validated } from '#http/plugins/schemas.ts';
import { inSlices } from '#http/time-slices.ts';
import { unreachable } from '#invariant.ts';
import { withTimeout } from '#io/timers.ts';
import type { Sliced } from '#protocol/sliced.ts';
import { DataClient } from './data-client.ts';
import { dependsOnClose, Interpreter } from './interpreter.ts';
import {
  type BatchStep,
  Failure,
  type JsonOrFailure,
  requestFailure,
  requestFrom,
  type StreamRequest,
  socketMessage,
  socketRequest,
  stepsFrom,
} from './messages.ts';
import { Stream } from './stream.ts';

/** Each version only adds requests to the one before. */
export const hranaSubprotocols = ['hrana3', 'hrana2', 'hrana1'];

/** As for a pipeline. The credential comes later, in `hello`. */
export const hranaSocketConfig: FastifyContextConfig = {
  permissions: ['query'],
  mutates: true,
  hrana: true,
};

/** The `wsHandler` of a route. */
export const hranaSocketHandler = (socket: WebSocket, request: FastifyRequest): void =>
  void new SocketSession(socket, request);

interface OpenStream {
  readonly stream: Stream;
  /** Settles when the requests so far have been answered. */
  queue: Promise<void>;
  /** The requests in `queue`. */
  unanswered: number;
  /** Resolves when another request arrives, to whether it closes the stream. */
  nextRequest: PromiseWithResolvers<boolean>;
  cursor: Cursor | undefined;
}

interface Cursor {
  readonly id: number;
  readonly client: DataClient;
  readonly source: AsyncGenerator<readonly string[]>;
  /** Taken from `source`, and not fetched yet. */
  readonly entries: string[];
}

/** A request that has arrived. */
interface Incoming {
  readonly id: number;
  readonly client: DataClient;
  /** Its size, with the stored texts that it names. */
  bytes: number;
}

/** `id` is that of a stored text or of a cursor. */
type Request =
  | { readonly type: 'open_stream' | 'close_stream'; readonly streamId: number }
  | { readonly type: 'run'; readonly streamId: number; readonly request: StreamRequest }
  | { readonly type: 'store_sql'; readonly id: number; readonly sql: string }
  | { readonly type: 'close_sql' | 'close_cursor'; readonly id: number }
  | { readonly type: 'fetch_cursor'; readonly id: number; readonly countMax: number }
  | {
      readonly type: 'open_cursor';
      readonly streamId: number;
      readonly id: number;
      readonly steps: readonly BatchStep[];
    };

type RequestOf<Type> = Extract<Request, { readonly type: Type }>;

/** Clients send `close_stream` right after a lone request, but in a frame of its own. */
const closeWaitMs = 100;

/** One character beyond Latin-1 makes all of a string take two bytes each. */
const storedBytesOf = (text: string): number =>
  128 + text.length * (Buffer.byteLength(text) === text.length ? 1 : 2);

const unknownStream = new Failure(
  'STREAM_CLOSED',
  'No stream with this id is open, so nothing ran',
);
const unknownCursor = new Failure('CURSOR_CLOSED', 'No cursor with this id is open');
const cursorOpen = new Failure('CURSOR_OPEN', 'The stream has a cursor; close that first');
const shuttingDown = new Failure('SHUTTING_DOWN', 'The node is stopping and ran nothing; retry');
const tooMuchState = new Failure(
  'SQLITE_BUSY',
  'This user has too many streams, cursors and stored SQL texts; close some',
);

class SocketSession {
  readonly #socket: BoundedSocket;
  readonly #request: FastifyRequest;
  /** For streams and stored texts. */
  readonly #state: Charge;
  readonly #streams = new Map<number, OpenStream>();
  /** The stream of each cursor. */
  readonly #cursors = new Map<number, OpenStream>();
  readonly #storedTexts = new Map<number, string>();
  /** Settles when the messages so far have been dispatched, and their `hello`s answered. */
  #dispatched: Promise<void> = Promise.resolve();
  #undispatched = 0;
  /** Streams that hold the writer, as far as they know, and have no request to serve. */
  readonly #idleTransactions = new Set<OpenStream>();
  #requestCount = 0;

  constructor(socket: WebSocket, request: FastifyRequest) {
    this.#request = request;
    this.#state = new Charge(request.server.services.memory, request.state);
    this.#socket = new BoundedSocket(socket, request, {
      onMessage: (message, charge) => this.#receive(message, charge),
      // Other streams may wait for the holder, whose next request is behind theirs. The memory
      // account bounds them, and refuses them before it is full (waiting-writes.ts).
      needsInput: () => this.#idleTransactions.size > 0 && this.#undispatched === 0,
      onCheck: () => this.#check(),
      onClose: () => this.#onClose(),
    });
  }

  /** Messages take effect in order, although a long one takes many turns to parse. */
  async #receive(text: Buffer, charge: Charge): Promise<void> {
    const previous = this.#dispatched;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#dispatched = promise;
    this.#undispatched += 1;
    await previous;
    // What precedes the login is small, and must not use up the memory of users.
    if (this.#request.state.login !== undefined && !(await charge.admit(text.length)))
      this.#socket.close(closeCodes.tryAgainLater, noMemoryError().message);
    const dispatched = await this.#parseAndDispatch(text, charge).finally(resolve);
    this.#undispatched -= 1;
    this.#socket.maybeResume();
    await dispatched?.answered;
    // The periodic check may never find a busy socket idle.
    const isDraining = this.#request.server.services.listener.phase === 'draining';
    if (isDraining && dispatched && this.#streams.size === 0) setImmediate(() => this.#check());
  }

  async #parseAndDispatch(
    text: Buffer,
    charge: Charge,
  ): Promise<{ readonly answered: Promise<void> } | undefined> {
    if (!this.#socket.isOpen) return undefined;
    const { user, login } = this.#request.state;
    const message = await inSlices(user, refusalOr(this.#parseMessage(text)));
    if (message instanceof Failure) this.#socket.close(closeCodes.invalidData, message.message);
    else if (message.type === 'hello') await this.#logIn(message.jwt || undefined);
    else if (login === undefined) this.#violation('The first message must be hello');
    else {
      const incoming = {
        id: message.request_id,
        client: this.#newClient(charge),
        bytes: text.length,
      };
      const request = await inSlices(user, refusalOr(this.#convert(incoming, message.request)));
      if (!this.#socket.isOpen) return undefined;
      const answered =
        request instanceof Failure
          ? this.#refuse(incoming, message.request.stream_id, request)
          : this.#dispatch(incoming, request);
      return { answered };
    }
    return undefined;
  }

  #newClient(charge: Charge): DataClient {
    const id = `${this.#request.id}-${++this.#requestCount}`;
    return new DataClient(this.#request, 'libsql', id, charge);
  }

  *#parseMessage(text: Buffer) {
    return validated(socketMessage, yield* parseJsonBody(this.#request, text));
  }

  /** The result shares nothing with the message, whose unknown members would be kept uncharged. */
  *#convert(incoming: Incoming, message: object): Sliced<Request> {
    const json = validated(socketRequest, message);
    const lookUp = this.#lookUpFor(incoming);
    switch (json.type) {
      case 'open_cursor': {
        const steps = yield* stepsFrom(json.batch, lookUp);
        return { type: json.type, streamId: json.stream_id, id: json.cursor_id, steps };
      }
      case 'execute':
      case 'batch':
      case 'sequence':
      case 'describe':
      case 'get_autocommit':
        return { type: 'run', streamId: json.stream_id, request: yield* requestFrom(json, lookUp) };
      case 'open_stream':
      case 'close_stream':
        return { type: json.type, streamId: json.stream_id };
      case 'store_sql':
        return { type: json.type, id: json.sql_id, sql: json.sql };
      case 'close_sql':
        return { type: json.type, id: json.sql_id };
      case 'fetch_cursor':
        return { type: json.type, id: json.cursor_id, countMax: json.max_count };
      case 'close_cursor':
        return { type: json.type, id: json.cursor_id };
      default:
        return unreachable(json);
    }
  }

  async #logIn(token: string | undefined): Promise<void> {
    const { server, state } = this.#request;
    if (!this.#socket.isOpen) return;
    try {
      await server.authenticateSocket(this.#request, token);
    } catch (error) {
      if (!(error instanceof HttpError || error instanceof CodedError)) throw error;
      const failure = requestFailure(error instanceof HttpError ? error.response : error);
      await this.#socket.send([JSON.stringify({ type: 'hello_error', error: failure })]);
      return this.#socket.close(closeCodes.policyViolation, failure.message);
    }
    await this.#socket.send(['{"type":"hello_ok"}']);
    if (server.services.connections.isExhausted(state.connection))
      this.#socket.close(closeCodes.goingAway, 'Too many credentials were used; connect again');
  }

  #dispatch(incoming: Incoming, request: Request): Promise<void> {
    const { type } = request;
    switch (type) {
      case 'open_stream':
        return this.#answer(incoming, type, this.#openStream(incoming, request.streamId));
      case 'close_stream':
        return this.#closeStream(request.streamId, incoming.client).then(() =>
          this.#answer(incoming, type, ''),
        );
      case 'store_sql':
        return this.#answer(incoming, type, this.#storeSql(request.id, request.sql));
      case 'close_sql':
        this.#closeSql(request.id);
        return this.#answer(incoming, type, '');
      case 'open_cursor':
        return this.#openCursor(incoming, request);
      case 'fetch_cursor':
        return this.#fetchCursor(incoming, request);
      case 'close_cursor':
        return this.#closeCursor(request.id).then(() => this.#answer(incoming, type, ''));
      case 'run':
        return this.#run(incoming, request);
      default:
        return unreachable(type);
    }
  }

  #openStream({ client }: Incoming, id: number): JsonOrFailure {
    if (this.#streams.has(id)) return this.#violation(`The stream id ${id} is in use`);
    if (this.#request.server.services.listener.phase === 'closing') return shuttingDown;
    if (!this.#state.keep(requestOverheadBytes)) return tooMuchState;
    this.#streams.set(id, {
      stream: Stream.create(client),
      queue: Promise.resolve(),
      unanswered: 0,
      nextRequest: Promise.withResolvers(),
      cursor: undefined,
    });
    return '';
  }

  /** The id is free at once, and the requests that wait on the stream still run. */
  async #closeStream(id: number, client: DataClient): Promise<void> {
    const open = this.#streams.get(id);
    if (open === undefined) return;
    this.#streams.delete(id);
    open.nextRequest.resolve(true);
    if (open.cursor !== undefined) void this.#closeCursor(open.cursor.id);
    await this.#enqueue(open, async () => {
      this.#state.release(requestOverheadBytes);
      await open.stream.servedBy(client).close();
    });
  }

  /**
   * As over HTTP, a malformed request ends its stream, whose later requests may depend on it. The
   * socket stays open: text from an application's own users can make a request malformed.
   */
  async #refuse(incoming: Incoming, streamId: number | undefined, failure: Failure): Promise<void> {
    if (streamId !== undefined) await this.#closeStream(streamId, incoming.client);
    await this.#answer(incoming, '', failure);
  }

  #storeSql(id: number, text: string): JsonOrFailure {
    if (this.#storedTexts.has(id)) return this.#violation(`The SQL id ${id} is in use`);
    if (!this.#state.keep(storedBytesOf(text))) return tooMuchState;
    this.#storedTexts.set(id, text);
    return '';
  }

  #closeSql(id: number): void {
    const text = this.#storedTexts.get(id);
    if (text !== undefined) this.#state.release(storedBytesOf(text));
    this.#storedTexts.delete(id);
  }

  /** Texts are looked up on arrival, because `close_sql` overtakes the requests that wait. */
  #lookUpFor(incoming: Incoming): (id: number) => string | undefined {
    const counted = new Set<number>();
    return (id) => {
      const text = this.#storedTexts.get(id);
      if (!counted.has(id)) incoming.bytes += text?.length ?? 0;
      counted.add(id);
      return text;
    };
  }

  async #run(incoming: Incoming, { streamId, request }: RequestOf<'run'>) {
    const { id, client } = incoming;
    const open = this.#streams.get(streamId);
    if (open === undefined) return this.#answer(incoming, '', unknownStream);
    if (open.cursor !== undefined) return this.#answer(incoming, '', cursorOpen);
    if (!client.charge.cover(incoming.bytes)) return this.#refuse(incoming, streamId, tooMuchState);
    await this.#enqueue(open, async (nextRequest) => {
      const closesNext =
        (await client.inSlices(dependsOnClose(request))) && (await isFollowedByClose(nextRequest));
      const interpreter = new Interpreter(open.stream.servedBy(client), client);
      const envelope = {
        members: `"request_id":${id},`,
        ok: 'response_ok',
        error: 'response_error',
      };
      const pieces = interpreter.respond([request], envelope, () => closesNext);
      await this.#socket.send(pieces, (length) => client.release(length));
    });
  }

  async #openCursor(incoming: Incoming, request: RequestOf<'open_cursor'>): Promise<void> {
    const { streamId, id, steps, type } = request;
    if (this.#cursors.has(id)) return void this.#violation(`The cursor id ${id} is in use`);
    const open = this.#streams.get(streamId);
    if (open === undefined) return this.#answer(incoming, '', unknownStream);
    if (open.cursor !== undefined) return this.#answer(incoming, '', cursorOpen);
    const { charge } = incoming.client;
    if (!charge.cover(incoming.bytes)) return this.#refuse(incoming, streamId, tooMuchState);
    const client = this.#newClient(charge.move());
    const source = new Interpreter(open.stream, client).runCursor(steps);
    open.cursor = { id, client, source, entries: [] };
    this.#cursors.set(id, open);
    await this.#enqueue(open, () => {
      open.stream.servedBy(client);
      return this.#answer(incoming, type, '');
    });
  }

  /** The batch runs only as far as its entries are fetched. */
  #fetchCursor(
    incoming: Incoming,
    { type, id, countMax }: RequestOf<'fetch_cursor'>,
  ): Promise<void> {
    const open = this.#cursors.get(id);
    if (open?.cursor === undefined) return this.#answer(incoming, '', unknownCursor);
    const { source, entries, client } = open.cursor;
    return this.#enqueue(open, async () => {
      let length = entries.reduce((sum, entry) => sum + entry.length, 0);
      let done = false;
      while (!done && entries.length < countMax && length < responseSliceBytes) {
        const next = await source.next();
        done = next.done === true;
        for (const entry of next.done === true ? [] : next.value) {
          entries.push(entry);
          length += entry.length;
        }
      }
      const text = entries.splice(0, countMax).join(',');
      await this.#answer(incoming, type, `,"entries":[${text}],"done":${done}`);
      if (done) client.charge.release();
      else client.release(text.length);
    });
  }

  async #closeCursor(id: number): Promise<void> {
    const open = this.#cursors.get(id);
    if (open?.cursor === undefined) return;
    const { source, client } = open.cursor;
    this.#cursors.delete(id);
    open.cursor = undefined;
    await this.#enqueue(open, async () => {
      await source.return(undefined);
      client.charge.end();
    });
  }

  /** Runs `work` after the stream's earlier requests. Never rejects. */
  #enqueue(open: OpenStream, work: (nextRequest: Promise<boolean>) => Promise<void>) {
    open.nextRequest.resolve(false);
    open.nextRequest = Promise.withResolvers();
    const { promise } = open.nextRequest;
    open.unanswered += 1;
    this.#idleTransactions.delete(open);
    open.queue = open.queue.then(async () => {
      try {
        await work(promise);
      } catch (error) {
        this.#socket.fail(error);
      }
      open.unanswered -= 1;
      if (open.unanswered === 0 && open.stream.holdsWriter) this.#idleTransactions.add(open);
    });
    return open.queue;
  }

  /** Sends a failure, or the fields of a response that follow its `type`. */
  #answer({ id }: Incoming, type: string, result: JsonOrFailure): Promise<void> {
    return this.#socket.send([
      result instanceof Failure
        ? JSON.stringify({ type: 'response_error', request_id: id, error: result })
        : `{"type":"response_ok","request_id":${id},"response":{"type":"${type}"${result}}}`,
    ]);
  }

  #violation(message: string): Failure {
    this.#socket.close(closeCodes.protocolError, message);
    return new Failure('BAD_REQUEST', message);
  }

  /** Ends the socket with its credential, and at shutdown once that interrupts nothing. */
  #check(): void {
    const { state, server } = this.#request;
    const { phase } = server.services.listener;
    if (state.login !== undefined && callerOf(this.#request).principal() === undefined) {
      this.#socket.close(closeCodes.policyViolation, 'The credential has expired or was revoked');
    } else if ((phase === 'draining' || phase === 'closing') && this.#socket.isIdle) {
      const isInUse = ({ stream, cursor }: OpenStream) => !stream.isAutocommit || cursor;
      if (![...this.#streams.values()].some(isInUse))
        this.#socket.close(closeCodes.goingAway, 'The node is stopping');
    }
  }

  #onClose(): void {
    for (const id of this.#streams.keys())
      void this.#closeStream(id, new DataClient(this.#request));
    for (const id of this.#storedTexts.keys()) this.#closeSql(id);
  }
}

/** Returns what `parse` returns, or why it refused. */
function* refusalOr<Parsed>(parse: Sliced<Parsed>): Sliced<Parsed | Failure> {
  try {
    return yield* parse;
  } catch (error) {
    if (error instanceof CodedError) return requestFailure(error);
    throw error;
  }
}

const isFollowedByClose = async (nextRequest: Promise<boolean>): Promise<boolean> => {
  await withTimeout(nextRequest, closeWaitMs, false);
  // If this process was paused, the frame has yet to be read, and is delivered a turn later.
  await nextTurn();
  return Promise.race([nextRequest, nextTurn(false)]);
};
