// Requests of one connection are carried out one after the other (RFC 9112, 9.3.2). Node hands over
// all that have arrived and keeps only their answers in order: a write whose verdict is known would
// overtake one that is judged first. Only who passed the gate waits here.
import { ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { codedAnswer } from './coded-answer.ts';
import type { Exchange } from './exchange.ts';
import { pipelinedPerTurnMax, pipelinedWaitMsMax } from './front-limits.ts';
import { untouched } from './request-form.ts';
import type { Route } from './route.ts';

/** See the head of this file. */
export class PipelinedTurns {
  /** By connection: each request that waits, with what ends it. */
  readonly #waiting = new Map<Socket, Map<Exchange, () => void>>();

  /** The rights of these users are others now: what the gate let pass for them must not begin. */
  cut(users: readonly string[]): void {
    for (const [socket, waiting] of this.#waiting) {
      if ([...waiting.keys()].some(({ userName }) => users.includes(userName))) socket.destroy();
    }
  }

  /**
   * Calls `serve` when all answers before this one are sent. When the connection ends first the
   * exchange is ended instead; with one too many that wait, or for too long, it is cut.
   */
  take(exchange: Exchange, route: Route, serve: () => void): void {
    const { response, message } = exchange;
    // Node gives an answer its connection when the one before is done with it.
    if (!(response instanceof ServerResponse) || response.socket !== null) {
      serve();
      return;
    }
    const drop = (): void => exchange.error(codedAnswer('bad_request', ended, untouched(route)));
    if (message.socket.destroyed) {
      drop();
      return;
    }
    const overdue = setTimeout(() => message.socket.destroy(), pipelinedWaitMsMax).unref();
    const waiting = this.#waitingOn(message.socket).set(exchange, () => {
      clearTimeout(overdue);
      drop();
    });
    response.once('socket', () => {
      clearTimeout(overdue);
      // Not from within Node's change of answers.
      queueMicrotask(() => {
        if (exchange.login?.hasExpired?.() === true) message.socket.destroy();
        if (!message.socket.destroyed && waiting.delete(exchange)) serve();
      });
    });
    if (waiting.size > pipelinedPerTurnMax) message.socket.destroy();
  }

  #waitingOn(socket: Socket): Map<Exchange, () => void> {
    const known = this.#waiting.get(socket);
    if (known !== undefined) return known;
    const waiting = new Map<Exchange, () => void>();
    this.#waiting.set(socket, waiting);
    socket.once('close', () => {
      this.#waiting.delete(socket);
      for (const drop of waiting.values()) drop();
      waiting.clear();
    });
    return waiting;
  }
}

const ended = 'The connection ended before the turn of this request';
