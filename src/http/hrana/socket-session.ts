// Hrana over WebSocket, in JSON. A socket carries many streams. The requests of one stream run in
// order, each through an interpreter of its own, and different streams run concurrently. Streams
// stay in this process, so they need no batons. See docs/reference/libsql.md.

import { setImmediate as nextTurn } from 'node:timers/promises';
import type { WebSocket } from '@fastify/websocket';
import type { FastifyContextConfig, FastifyRequest } from 'fastify';
import { CodedError } from '#base/errors.ts';
import { unreachable } from '#base/invariant.ts';
import { withTimeout } from '#base/io/timers.ts';
import type { Sliced } from '#base/sliced.ts';
import { BoundedSocket, closeCodes } from '#http/connections/bounded-socket.ts';
import { requestOverheadBytes, responseSliceBytes } from '#http/limits.ts';
import { callerOf } from '#http/plugins/auth.ts';
import { HttpError } from '#http/plugins/errors.ts';
import { parseJsonBody, validated } from '#http/plugins/schemas.ts';
import { Charge, noMemoryError } from '#service/memory-account.ts';
import { inSlices } from '#service/time-slices.ts';
import { dependsOnClose } from './closing.ts';
import { DataClient } from './data-client.ts';
import { Interpreter } from './interpreter.ts';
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

/** In order of preference. One session serves all, because each version only adds requests. */
export const hranaSubprotocols = ['hrana3', 'hrana2', 'hrana1'];

/** The permissions of a pipeline. They are checked at `hello`, which brings the credential. */
export const hranaSocketConfig: FastifyContextConfig = {
  permissions: ['query'],
  mutates: true,
  hrana: true,
  logsInLater: true,
};

/** The `wsHandler` of a route. */
export const hranaSocketHandler = (socket: WebSocket, request: FastifyRequest): void =>
  void new SocketSession(socket, request);

interface OpenStream {
  readonly stream: Stream;
  /** Settles when the requests so far have been answered. */
  queue: Promise<void>;
  /** The number of requests in `queue`. */
  unanswered: number;
  /** Resolves when the stream's next request arrives: to true if that is `close_stream`. */
  nextRequest: PromiseWithResolvers<boolean>;
  cursor: Cursor | undefined;
}

interface Cursor {
  readonly id: number;
  readonly client: DataClient;
  readonly source: AsyncGenerator<readonly string[]>;
  /** Entries that `source` has yielded beyond what the client has asked for so far. */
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

/**
 * How long a request for which `dependsOnClose` holds waits for the next one. Clients send
 * `close_stream` right after a lone request, but in a frame of its own, which may arrive later.
 */
const closeWaitMs = 100;

const storedTextOverheadBytes = 128;

/** The most memory that a stored text takes. One wide character makes V8 use two bytes for all. */
const storedBytesOf = (text: string): number => {
  const isAscii = Buffer.byteLength(text) === text.length;
  return storedTextOverheadBytes + text.length * (isAscii ? 1 : 2);
};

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
  /** The memory of streams and stored texts, which outlive the messages that created them. */
  readonly #stateCharge: Charge;
  readonly #streams = new Map<number, OpenStream>();
  /** The stream of each cursor. */
  readonly #cursors = new Map<number, OpenStream>();
  readonly #storedTexts = new Map<number, string>();
  /** Settles when the messages so far have been dispatched, and their `hello`s answered. */
  #dispatched: Promise<void> = Promise.resolve();
  /** The number of messages that have arrived, and have not reached their stream yet. */
  #undispatched = 0;
  /** Streams that hold the writer, as far as they know, and have no request to serve. */
  readonly #idleTransactions = new Set<OpenStream>();
  #requestCount = 0;

  constructor(socket: WebSocket, request: FastifyRequest) {
    this.#request = request;
    this.#stateCharge = new Charge(request.server.services.memory, request.state);
    this.#socket = new BoundedSocket(socket, request, {
      onMessage: (message, charge) => this.#receive(message, charge),
      // A socket with many unanswered requests is normally not read. But those may be writes that
      // wait for a transaction whose COMMIT is still unread, so all would stall until it times out.
      // The memory account bounds what is read meanwhile (waiting-writes.ts).
      needsInput: () => this.#idleTransactions.size > 0 && this.#undispatched === 0,
      onCheck: () => this.#check(),
      onClose: () => this.#onClose(),
    });
  }

  /**
   * Serves one message. It waits until the previous one is dispatched, or a short message would
   * overtake a long one that takes many turns to parse.
   */
  async #receive(text: Buffer, charge: Charge): Promise<void> {
    const previous = this.#dispatched;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#dispatched = promise;
    this.#undispatched += 1;
    await previous;
    // Before the login there is no user to charge, and `BoundedSocket` accepts only little input.
    const isLoggedIn = this.#request.state.login !== undefined;
    if (isLoggedIn && !(await charge.admit(text.length)))
      this.#socket.close(closeCodes.tryAgainLater, noMemoryError().message);
    const dispatched = await this.#parseAndDispatch(text, charge).finally(resolve);
    this.#undispatched -= 1;
    this.#socket.maybeResume();
    await dispatched?.answered;
    // A stopping node closes idle sockets, but its periodic check may miss every pause of a busy
    // client. So check in the next turn too, when this message no longer counts as pending.
    const isDraining = this.#request.server.services.listener.phase === 'draining';
    if (isDraining && dispatched && this.#streams.size === 0) setImmediate(() => this.#check());
  }

  /**
   * Resolves once a request is dispatched, or to undefined if the message needs nothing more.
   * `answered` is wrapped in an object, because a returned promise would be awaited, and one slow
   * request would then block all streams of the socket.
   */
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

  /**
   * Validates a request, and copies the fields that it needs. Keeping the parsed message instead
   * would keep its unknown members too, which can take far more memory than was charged.
   */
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
      await this.#socket.send(JSON.stringify({ type: 'hello_error', error: failure }));
      return this.#socket.close(closeCodes.policyViolation, failure.message);
    }
    await this.#socket.send('{"type":"hello_ok"}');
    if (server.services.connections.isExhausted(state.connection))
      this.#socket.close(closeCodes.goingAway, 'Too many credentials were used; connect again');
  }

  #dispatch(incoming: Incoming, request: Request): Promise<void> {
    const { type } = request;
    const { phase } = this.#request.server.services.listener;
    if (phase === 'refusing' && (type === 'run' || type === 'open_cursor'))
      return this.#refuse(incoming, request.streamId, shuttingDown);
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
    const { phase } = this.#request.server.services.listener;
    if (phase === 'closing' || phase === 'refusing') return shuttingDown;
    if (!this.#stateCharge.keep(requestOverheadBytes)) return tooMuchState;
    this.#streams.set(id, {
      stream: Stream.create(client),
      queue: Promise.resolve(),
      unanswered: 0,
      nextRequest: Promise.withResolvers(),
      cursor: undefined,
    });
    return '';
  }

  /**
   * Closes a stream after its queued requests, because clients send `close_stream` without awaiting
   * their responses. The ID can be used again at once.
   */
  async #closeStream(id: number, client: DataClient): Promise<void> {
    const open = this.#streams.get(id);
    if (open === undefined) return;
    this.#streams.delete(id);
    open.nextRequest.resolve(true);
    if (open.cursor !== undefined) void this.#closeCursor(open.cursor.id);
    await this.#enqueue(open, async () => {
      this.#stateCharge.release(requestOverheadBytes);
      await open.stream.servedBy(client).close();
    });
  }

  /**
   * Answers with a failure and, as over HTTP, ends the stream. Otherwise a COMMIT that is already
   * on its way would commit without the refused statement. The socket stays open, or invalid text
   * from one user of an application would fail the requests of all others.
   */
  async #refuse(incoming: Incoming, streamId: number | undefined, failure: Failure): Promise<void> {
    if (streamId !== undefined) await this.#closeStream(streamId, incoming.client);
    await this.#answer(incoming, '', failure);
  }

  #storeSql(id: number, text: string): JsonOrFailure {
    if (this.#storedTexts.has(id)) return this.#violation(`The SQL id ${id} is in use`);
    if (!this.#stateCharge.keep(storedBytesOf(text))) return tooMuchState;
    this.#storedTexts.set(id, text);
    return '';
  }

  #closeSql(id: number): void {
    const text = this.#storedTexts.get(id);
    if (text !== undefined) this.#stateCharge.release(storedBytesOf(text));
    this.#storedTexts.delete(id);
  }

  /**
   * Stored texts are looked up when a request arrives. `close_sql` waits in no stream's queue, so a
   * text may be gone by the time that the request runs. The request then keeps the text in memory,
   * which is why its length is added to `incoming.bytes`.
   */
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
      const body = await interpreter.runRequest(request, envelope, closesNext);
      await this.#socket.send(body, (length) => client.release(length));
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
    // The charge of a message ends with its response, but the cursor keeps the batch in memory.
    const client = this.#newClient(charge.move());
    const source = new Interpreter(open.stream, client).runCursor(steps);
    open.cursor = { id, client, source, entries: [] };
    this.#cursors.set(id, open);
    await this.#enqueue(open, () => {
      // Only now, because the requests before this one had to run with their own clients.
      open.stream.servedBy(client);
      return this.#answer(incoming, type, '');
    });
  }

  /** Runs the batch only as far as entries are fetched, so that unread rows do not pile up here. */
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
      while (entries.length < countMax && length < responseSliceBytes) {
        const next = await source.next();
        if (next.done === true) {
          done = true;
          break;
        }
        for (const entry of next.value) {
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

  /**
   * Runs `work` after the stream's earlier requests. An error closes the socket and does not
   * reject, because the queue would then skip all later work, including the rollback at its end.
   */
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
    return this.#socket.send(
      result instanceof Failure
        ? JSON.stringify({ type: 'response_error', request_id: id, error: result })
        : `{"type":"response_ok","request_id":${id},"response":{"type":"${type}"${result}}}`,
    );
  }

  /** Closes the socket, because the client has broken the protocol. */
  #violation(message: string): Failure {
    this.#socket.close(closeCodes.protocolError, message);
    return new Failure('BAD_REQUEST', message);
  }

  /**
   * Closes the socket if its credential is no longer valid. At shutdown it does so too, but not
   * while that would interrupt a request, a transaction or a cursor.
   */
  #check(): void {
    const { state, server } = this.#request;
    if (state.login !== undefined && callerOf(this.#request).principal() === undefined) {
      this.#socket.close(closeCodes.policyViolation, 'The credential has expired or was revoked');
      return;
    }
    const { phase } = server.services.listener;
    if (phase === 'serving' || phase === 'notice' || !this.#socket.isIdle) return;
    // A transaction that can take no further step is not worth waiting for.
    const isInUse = ({ stream, cursor }: OpenStream): boolean =>
      cursor !== undefined || (phase !== 'refusing' && !stream.isAutocommit);
    if (![...this.#streams.values()].some(isInUse))
      this.#socket.close(closeCodes.goingAway, 'The node is stopping');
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

/** Whether the stream's next request arrives within `closeWaitMs`, and is `close_stream`. */
const isFollowedByClose = async (nextRequest: Promise<boolean>): Promise<boolean> => {
  await withTimeout(nextRequest, closeWaitMs, false);
  // After a stall of this process, the timer fires before a frame that came in time is read. One
  // more turn of the event loop reads that frame, and a second one delivers it.
  await nextTurn();
  return Promise.race([nextRequest, nextTurn(false)]);
};
