// The answer to a plain request: head and body leave in one piece, as Node would write them.
import type { Socket } from 'node:net';
import { bytesOf, sendParts } from '#http/send-parts.ts';
import { TurnQueue } from '#http/turn-queue.ts';
import { type FixedHeaders, headerLines } from './fixed-headers.ts';

/**
 * A larger body is not copied behind its head: so much garbage has the collector run all the time.
 */
const copiedBytesMax = 4 * 1024;

/** Nobody reads them; they are what Node's server writes. */
const reasons: Readonly<Record<number, string>> = {
  200: 'OK',
  301: 'Moved Permanently',
  400: 'Bad Request',
  401: 'Unauthorized',
  403: 'Forbidden',
  404: 'Not Found',
  408: 'Request Timeout',
  409: 'Conflict',
  410: 'Gone',
  413: 'Payload Too Large',
  415: 'Unsupported Media Type',
  422: 'Unprocessable Entity',
  429: 'Too Many Requests',
  500: 'Internal Server Error',
  503: 'Service Unavailable',
  504: 'Gateway Timeout',
  507: 'Insufficient Storage',
};
const statusLines = new Map<number, Buffer>();

const statusLine = (status: number): Buffer => {
  const known = statusLines.get(status);
  if (known !== undefined) return known;
  const line = Buffer.from(`HTTP/1.1 ${status} ${reasons[status] ?? ''}\r\n`);
  statusLines.set(status, line);
  return line;
};

/** Answers that come in one batch are all made, then all sent: each stays in the caches so. */
const leaving = new TurnQueue((run) => process.nextTick(run));

/** What an answer needs of its connection. */
export interface AnswerTarget {
  readonly socket: Socket;
  /**
   * Lines that every answer ends with: the date, and whether the connection stays; `closes`: the
   * answer itself says that it does not.
   */
  lastLines(closes: boolean): string;
  /** A large answer begins to leave; its client has the time that so many bytes need. */
  sending(bytes: number): void;
  /** The answer was handed to the socket. */
  answered(): void;
}

/** See above. Sent once. */
export class PlainAnswer {
  readonly #target: AnswerTarget;
  headersSent = false;
  #onTaken: (() => void) | undefined;

  constructor(target: AnswerTarget) {
    this.#target = target;
  }

  /** Whether nobody can be answered any more. */
  get destroyed(): boolean {
    return !this.#target.socket.writable;
  }

  /** Calls `listener` when the connection has taken the whole answer, or is gone; before `send`. */
  once(_event: 'close', listener: () => void): void {
    const { socket } = this.#target;
    const end = (): void => {
      if (this.#onTaken === undefined) return;
      this.#onTaken = undefined;
      socket.off('close', end);
      listener();
    };
    this.#onTaken = end;
    socket.once('close', end);
  }

  /** Gives the client up. */
  destroy(): void {
    this.#target.socket.destroy();
  }

  /** Sends everything. @throws TypeError when a header's value cannot be one */
  send(
    status: number,
    fixed: FixedHeaders,
    more: readonly string[],
    body: readonly Buffer[],
  ): void {
    const first = statusLine(status);
    const rest = `${headerLines(more)}${this.#target.lastLines(more.includes('Connection'))}\r\n`;
    this.headersSent = true;
    const { socket } = this.#target;
    const bytes = bytesOf(body);
    const isLarge = bytes > copiedBytesMax;
    let at = first.length + fixed.lines.length;
    const whole = Buffer.allocUnsafe(at + rest.length + (isLarge ? 0 : bytes));
    whole.set(first);
    whole.set(fixed.lines, first.length);
    at += whole.write(rest, at, 'latin1');
    if (isLarge) {
      this.#target.sending(bytes);
      sendParts(socket, [whole, ...body], (last) => {
        socket.write(last ?? '', this.#onTaken);
        this.#target.answered();
      });
      return;
    }
    for (const part of body) {
      whole.set(part, at);
      at += part.length;
    }
    leaving.push(() => {
      socket.write(whole, this.#onTaken);
      this.#target.answered();
    });
  }
}
