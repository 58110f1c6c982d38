// One WebSocket that carries attempts as calls. See "Repeating requests on a socket" in
// docs/reference/libsql.md.
//
// It never keeps Node.js running. A call does, by the timer of its deadline.

import type { ClientRequest } from 'node:http';
import { TLSSocket } from 'node:tls';
import { WebSocket } from 'ws';
import type { Credential } from './credentials.ts';
import {
  type Attempt,
  connectMsMax,
  type Endpoint,
  type Exchange,
  idleMsMax,
  type Loss,
  type Reply,
  userAgent,
} from './endpoint.ts';
import { Stopwatch } from './time.ts';

/** Silence is counted in ticks, which do not pass while this process is frozen or busy. */
const tickMs = 1000;
/** While calls wait, a silent socket is pinged after the first, and cut after the second. */
const [pingTicks, silentTicksMax] = [2, 7];
/** A ping waits behind what was sent before it, which a node accepts at this rate or more. */
const bytesPerTickMin = 64 * 1024;
/** What a node counts for each call besides its text. */
const callOverheadBytes = 1024;

/**
 * Some proxies close each socket after 30 s, whatever it carries. So nothing new starts on one
 * after the second of these, and a successor is opened after the first.
 */
const [renewalMs, ageMsMax] = [15_000, 20_000];

/** The first line of a message from the server. */
interface Head {
  readonly id?: number;
  readonly status?: number;
  readonly mark?: string;
  readonly retire?: boolean;
}

interface PendingCall {
  readonly settle: (result: Reply | Loss) => void;
  readonly bytes: number;
  readonly parts: Buffer[];
}

/** Why a socket did not open. */
export interface HandshakeFailure {
  /** Undefined if there was no response. */
  readonly status?: number | undefined;
  /** For people. */
  readonly reason: string;
}

export interface SocketOptions {
  /** How many transactions may hold it at once. */
  readonly holdersMax: number;
  readonly onOpen: () => void;
  /** Called once and later, with a failure if the handshake has failed. */
  readonly onEnd: (failure: HandshakeFailure | undefined) => void;
}

export class CallSocket {
  readonly endpoint: Endpoint;
  readonly credential: Credential;
  readonly #socket: WebSocket;
  readonly #options: SocketOptions;
  readonly #age = new Stopwatch();
  readonly #ticker: NodeJS.Timeout;
  readonly #calls = new Map<number, PendingCall>();
  #connection: TLSSocket | undefined;
  #state: 'opening' | 'open' | 'retired' | 'ended' = 'opening';
  #holderCount = 0;
  #isRenewed = false;
  #lastId = 0;
  #unansweredBytes = 0;
  #silence = new Stopwatch();
  #silentTicks = 0;

  /** Begins the handshake. */
  constructor(endpoint: Endpoint, credential: Credential, given: SocketOptions) {
    this.endpoint = endpoint;
    this.credential = credential;
    this.#options = given;
    // The types of ws lack `closeTimeout`, whose timer would keep Node.js running for 30 s.
    const options = {
      ...credential.tls,
      // It is stated, so that NODE_TLS_REJECT_UNAUTHORIZED=0 does not apply.
      rejectUnauthorized: true,
      perMessageDeflate: false,
      closeTimeout: tickMs,
      headers: { 'user-agent': userAgent },
      finishRequest: (request: ClientRequest) => this.#logInOnceVerified(request),
    };
    this.#socket = new WebSocket(`wss://${endpoint.url.host}/v3/socket`, 'stockade1', options)
      .on('unexpected-response', (_request, { statusCode: status }) =>
        this.close(`the handshake got status ${status}`, status),
      )
      .on('open', () => {
        this.#state = 'open';
        this.#noteSign();
        given.onOpen();
      })
      .on('message', (message: Buffer) => this.#receive(message))
      .on('pong', () => this.#noteSign())
      .on('error', ({ message, code }: NodeJS.ErrnoException) => this.close(message || `${code}`))
      .on('close', (code) => this.close(`the socket was closed with code ${code}`));
    this.#ticker = setInterval(() => this.#tick(), tickMs).unref();
  }

  get isOpening(): boolean {
    return this.#state === 'opening';
  }

  /** A transaction that holds it can go on. */
  get isOpen(): boolean {
    return this.#socket.readyState === WebSocket.OPEN;
  }

  /** Something new may start on it. No timer runs in a frozen process, so this reads the clock. */
  get isAvailable(): boolean {
    if (this.#state !== 'open' || this.#holderCount >= this.#options.holdersMax) return false;
    return this.isOpen && this.silentMs <= idleMsMax && this.#age.elapsedMs < ageMsMax;
  }

  /** True once, when it is time to open a successor. */
  takeRenewal(): boolean {
    if (this.#isRenewed || this.#age.elapsedMs < renewalMs) return false;
    this.#isRenewed = true;
    return true;
  }

  /** False once a ping is overdue. */
  get isResponsive(): boolean {
    return this.#silentTicks <= pingTicks + this.#unansweredBytes / bytesPerTickMin;
  }

  /** Since the server last answered. */
  get silentMs(): number {
    return this.#silence.elapsedMs;
  }

  /** The size of the unanswered calls, as the server counts it. */
  get loadBytes(): number {
    return this.#unansweredBytes + this.#calls.size * callOverheadBytes;
  }

  /** Keeps it open for one more transaction. */
  hold(): void {
    this.#holderCount += 1;
  }

  /** Call it only if the server has said that the transaction is over. Otherwise, call `leave`. */
  release(): void {
    this.#holderCount -= 1;
    this.#closeIfRetired();
  }

  /** Gives up a transaction that may be open. It ends with the socket, after any others on it. */
  leave(): void {
    this.retire();
    this.release();
  }

  /** Closes it after its last call and its last transaction. */
  retire(): void {
    if (this.#state === 'opening') this.#end('', undefined);
    if (this.#state === 'open') this.#state = 'retired';
    this.#closeIfRetired();
  }

  /** Starts a call while it `isOpen`. That has no time limit, as with `Endpoint.send`. */
  send({ key, number, timeoutMs, mark, isRepeat, body }: Attempt): Exchange {
    const id = ++this.#lastId;
    const repeat = isRepeat || undefined;
    const head = JSON.stringify({ id, key, mark, repeat, attempt: number, timeout_ms: timeoutMs });
    const message = Buffer.from(`${head}\n${body}`);
    if (this.#calls.size === 0) this.#silentTicks = 0;
    else this.#corkForTurn();
    const result = new Promise<Reply | Loss>((settle) => {
      this.#calls.set(id, { settle, bytes: message.length, parts: [] });
    });
    this.#unansweredBytes += message.length;
    this.#socket.send(message, { binary: false });
    const abandon = (reason: string): Promise<Reply | Loss> => {
      if (this.#calls.has(id) && this.isOpen) this.#socket.send(`{"id":${id},"abandon":true}\n`);
      this.#settle(id, this.#lossOf(reason));
      return result;
    };
    return { result, wasSent: true, abandon };
  }

  /** Its calls are lost, and the server rolls its transactions back. */
  close(reason = 'the client has closed the socket', status?: number): void {
    this.#end(reason, this.isOpening ? { status, reason } : undefined);
  }

  #end(reason: string, failure: HandshakeFailure | undefined): void {
    if (this.#state === 'ended') return;
    this.#state = 'ended';
    clearInterval(this.#ticker);
    this.#socket.terminate();
    for (const id of this.#calls.keys()) this.#settle(id, this.#lossOf(reason));
    this.#options.onEnd(failure);
  }

  /**
   * Runtimes and libraries that imitate node:https may drop the options of TLS. So the token joins
   * the handshake only after a real TLS socket has verified the server.
   */
  #logInOnceVerified(request: ClientRequest): void {
    const refuse = (): void => this.close("the server's certificate cannot be verified here");
    request.once('socket', (connection: unknown) => {
      if (!(connection instanceof TLSSocket)) return void setImmediate(refuse);
      this.#connection = connection.unref();
      connection.once('secureConnect', () => {
        if (!connection.authorized) return refuse();
        const { token } = this.credential;
        if (token !== undefined) request.setHeader('authorization', `Bearer ${token}`);
        request.end();
      });
    });
  }

  /** The calls of one turn share a TLS record and a system call. */
  #corkForTurn(): void {
    const connection = this.#connection;
    if (connection?.writableCorked !== 0) return;
    connection.cork();
    process.nextTick(() => connection.uncork());
  }

  #receive(message: Buffer): void {
    this.#noteSign();
    const lineEnd = message.indexOf(0x0a);
    const head = headFrom(message.toString('utf8', 0, lineEnd));
    if (head === undefined) this.close('a message on the socket is not from a node');
    else if (head.retire === true) this.retire();
    else this.#receivePart(head, message.subarray(lineEnd + 1));
  }

  #receivePart({ id = 0, status, mark }: Head, part: Buffer): void {
    const parts = this.#calls.get(id)?.parts;
    if (parts === undefined) return;
    parts.push(part);
    if (status === undefined) return;
    const body = status === 200 && parts.length > 1 ? Buffer.concat(parts) : part;
    this.#settle(id, { kind: 'reply', status, mark, body });
  }

  #settle(id: number, result: Reply | Loss): void {
    const call = this.#calls.get(id);
    if (call === undefined) return;
    this.#calls.delete(id);
    this.#unansweredBytes -= call.bytes;
    call.settle(result);
    this.#closeIfRetired();
  }

  #lossOf(reason: string): Loss {
    const { origin } = this.endpoint.url;
    return { kind: 'loss', wasSent: true, isTlsFailure: false, reason: `${origin}: ${reason}` };
  }

  #noteSign(): void {
    this.#silence = new Stopwatch();
    this.#silentTicks = 0;
  }

  #closeIfRetired(): void {
    if (this.#state === 'retired' && this.#calls.size === 0 && this.#holderCount === 0)
      this.close();
  }

  /** A path can lose one connection and serve all others, so asking who leads would not show it. */
  #tick(): void {
    this.#silentTicks += 1;
    const ticks = this.#silentTicks;
    if (this.isOpening) {
      if (ticks * tickMs >= connectMsMax) this.close(`no handshake in ${connectMsMax} ms`);
    } else if (this.#calls.size === 0) {
      if (this.#holderCount === 0 && this.silentMs > idleMsMax) this.close();
    } else if (ticks >= silentTicksMax + this.#unansweredBytes / bytesPerTickMin) {
      this.close('the socket has stalled');
    } else if (ticks === pingTicks && this.isOpen) {
      this.#socket.ping();
    }
  }
}

const headFrom = (line: string): Head | undefined => {
  try {
    return JSON.parse(line) ?? undefined;
  } catch {
    return undefined;
  }
};
