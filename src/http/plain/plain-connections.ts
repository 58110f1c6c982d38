// Connections on which one plain request follows the other: nearly all of them under load. They are
// read and answered here, at a third of what Node's HTTP costs. With the first request that is
// anything else (plain-head.ts), or that does not wait for its turn, a connection is handed to
// Node's server with all its bytes, and stays there.
import type { Socket } from 'node:net';
import { connectionCheckMs, plainBytesMax } from '#http/front-limits.ts';
import type { Lulls } from '#http/lulls.ts';
import { takingMsMax } from '#http/send-parts.ts';
import { headerBytesMax, headersTimeoutMs, keepAliveTimeoutMs, requestTimeoutMs } from '#limits.ts';
import { type AnswerTarget, PlainAnswer } from './plain-answer.ts';
import { type PlainHead, plainHeadFrom } from './plain-head.ts';

/** A plain request that is there with its body; what is read of it as of Node's. */
export interface PlainRequest extends Omit<PlainHead, 'bodyStart' | 'bodyBytes' | 'isLast'> {
  readonly socket: Socket;
  readonly complete: true;
}

/** Settings of {@link PlainConnections}. */
export interface PlainOptions {
  /** A monotonic clock, milliseconds. */
  readonly nowMs: () => number;
  /** How long an answer may take. */
  readonly answerMsMax: number;
  /** So many a connection may bring here; the last answer says that it ends. */
  readonly requestsMax: number;
  /** Tells a client that it was too slow, and disconnects it. */
  readonly refuseSlow: (socket: Socket) => void;
  /** Told of all requests of a connection but its first. */
  readonly lulls: Lulls;
}

/** Serves a request whose answer is given once; false: it is not one that is served here. */
export type ServePlain = (request: PlainRequest, answer: PlainAnswer, body: Buffer) => boolean;

/** All of them. */
export class PlainConnections {
  readonly #options: PlainOptions;
  readonly #open = new Set<PlainConnection>();
  #timer: NodeJS.Timeout | undefined;
  #serve: ServePlain = () => false;
  #date = '';

  constructor(options: PlainOptions) {
    this.#options = options;
  }

  /** From now on requests are served; before, everything is Node's. */
  serveWith(serve: ServePlain): void {
    this.#serve = serve;
  }

  /** A connection whose handshake is over; `toNode` gives it to Node's server. */
  arrived(socket: Socket, toNode: () => void): void {
    if (this.#timer === undefined) {
      // After what has arrived is read, by the time of before: when this process stood still, that
      // was there in time.
      const look = (now: number): void => this.#look(now);
      this.#timer = setInterval(() => {
        setImmediate(look, this.#options.nowMs());
      }, connectionCheckMs).unref();
      this.#date = new Date().toUTCString();
    }
    const connection: PlainConnection = new PlainConnection(socket, {
      ...this.#options,
      serve: this.#serve,
      date: () => this.#date,
      toNode,
      over: () => this.#open.delete(connection),
    });
    this.#open.add(connection);
  }

  /** Closes those on which nothing is asked. */
  closeIdle(): void {
    for (const connection of this.#open) if (connection.isIdle) connection.socket.destroy();
  }

  /** Closes all of them. */
  closeAll(): void {
    for (const { socket } of this.#open) socket.destroy();
  }

  #look(now: number): void {
    if (this.#open.size === 0) {
      clearInterval(this.#timer);
      this.#timer = undefined;
      return;
    }
    this.#date = new Date().toUTCString();
    for (const connection of this.#open) {
      if (connection.untilMs > now) continue;
      if (connection.owesRequest) this.#options.refuseSlow(connection.socket);
      else connection.socket.destroy();
    }
  }
}

interface ConnectionOptions extends PlainOptions {
  readonly serve: ServePlain;
  readonly date: () => string;
  readonly toNode: () => void;
  /** Called once, when the connection is closed or handed over. */
  readonly over: () => void;
}

/** As Node's server has it. */
const keepAliveReserveMs = 1000;

const staying = `Connection: keep-alive\r\nKeep-Alive: timeout=${keepAliveTimeoutMs / 1000}`;

/** One of them. */
class PlainConnection implements AnswerTarget {
  readonly socket: Socket;
  readonly #options: ConnectionOptions;
  /** When it is given up, by the monotonic clock. */
  untilMs: number;
  #state: 'new' | 'idle' | 'reading' | 'answering' = 'new';
  #requests = 0;
  #endsLull = false;
  /** The request at hand is the last one of its client. */
  #isLast = false;
  /** The answer that was sent is the last one. */
  #closes = false;
  #head: PlainHead | undefined;
  /** What has arrived and is not read yet. */
  #kept: Buffer | undefined;

  constructor(socket: Socket, options: ConnectionOptions) {
    this.socket = socket;
    this.#options = options;
    this.untilMs = options.nowMs() + headersTimeoutMs;
    socket.allowHalfOpen = true;
    socket.on('data', this.#onData);
    socket.on('end', this.#onEnd);
    socket.on('error', this.#onError);
    socket.on('close', this.#onClose);
  }

  get isIdle(): boolean {
    return this.#state === 'new' || this.#state === 'idle';
  }

  /** A request was begun, or none has come at all. */
  get owesRequest(): boolean {
    return this.#state === 'new' || this.#state === 'reading';
  }

  lastLines(closes: boolean): string {
    const { date, requestsMax } = this.#options;
    const isLast = this.#isLast || this.#requests >= requestsMax;
    this.#closes = closes || isLast;
    const more = isLast ? 'Connection: close' : `${staying}, max=${requestsMax}`;
    return closes ? `Date: ${date()}\r\n` : `Date: ${date()}\r\n${more}\r\n`;
  }

  sending(bytes: number): void {
    // UnsentAnswers sees to it that a large one is taken, in more time than others have.
    this.untilMs = this.#options.nowMs() + this.#options.answerMsMax + takingMsMax(bytes);
  }

  answered(): void {
    this.#requestOver();
    if (this.#closes || this.#isLast) this.socket.destroySoon();
    else if (this.socket.writableNeedDrain) this.socket.once('drain', this.#next);
    else this.#next();
  }

  readonly #onData = (chunk: Buffer): void => {
    const bytes = this.#kept === undefined ? chunk : Buffer.concat([this.#kept, chunk]);
    if (this.#state === 'answering') {
      // It did not wait: what comes next is read in Node's way, behind the answer.
      this.#kept = bytes;
      this.socket.pause();
      return;
    }
    const head = this.#head ?? plainHeadFrom(bytes, headerBytesMax);
    const whole = head === undefined ? 0 : head.bodyStart + head.bodyBytes;
    if (head === undefined || whole > plainBytesMax || bytes.length > whole) {
      this.#handOver(bytes);
    } else if (bytes.length < whole) {
      if (this.#head === undefined) this.untilMs = this.#options.nowMs() + requestTimeoutMs;
      this.#head = head;
      this.#kept = bytes;
      this.#state = 'reading';
    } else this.#serve(head, bytes);
  };

  #serve(head: PlainHead, bytes: Buffer): void {
    this.#head = undefined;
    this.#kept = undefined;
    this.#requests += 1;
    this.#isLast = head.isLast;
    const { method, url, headers, rawHeaders, bodyStart } = head;
    const request = {
      method,
      url,
      headers,
      rawHeaders,
      socket: this.socket,
      complete: true,
    } as const;
    this.#state = 'answering';
    this.untilMs = this.#options.nowMs() + this.#options.answerMsMax;
    this.#endsLull = this.#requests > 1;
    if (this.#endsLull) this.#options.lulls.begun();
    const answer = new PlainAnswer(this);
    if (!this.#options.serve(request, answer, bytes.subarray(bodyStart))) {
      this.#requestOver();
      this.#handOver(bytes);
    }
  }

  #requestOver(): void {
    if (this.#endsLull) this.#options.lulls.ended();
    this.#endsLull = false;
  }

  readonly #next = (): void => {
    this.#state = 'idle';
    // A request that was sent in the time that its client was told may still be on its way.
    this.untilMs = this.#options.nowMs() + keepAliveTimeoutMs + keepAliveReserveMs;
    if (this.#kept !== undefined) this.#handOver(this.#kept);
  };

  #handOver(bytes: Buffer): void {
    const { socket } = this;
    // Why it is gone may still be told to whoever listens.
    if (socket.destroyed) return;
    if (socket.readableEnded) {
      socket.destroySoon();
      return;
    }
    this.#leave();
    // Nothing flows until there is somebody else who listens.
    socket.pause();
    socket.unshift(bytes);
    this.#options.toNode();
    socket.resume();
  }

  #leave(): void {
    const { socket } = this;
    socket.allowHalfOpen = false;
    socket.off('data', this.#onData);
    socket.off('end', this.#onEnd);
    socket.off('error', this.#onError);
    socket.off('close', this.#onClose);
    this.#options.over();
  }

  readonly #onEnd = (): void => {
    // Who has said all that it had to say may still listen.
    if (this.#state === 'answering') this.#isLast = true;
    else this.socket.end();
  };

  readonly #onError = (): void => {
    this.socket.destroy();
  };

  readonly #onClose = (): void => {
    this.#requestOver();
    this.#options.over();
  };
}
