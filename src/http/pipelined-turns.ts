// Requests of one connection are carried out one after the other (RFC 9112, 9.3.2). Node hands over
// all that have arrived and keeps only their answers in order: a write whose verdict is known would
// overtake one that is judged first. Only who passed the gate waits here.
import { ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { codedAnswer } from './coded-answer.ts';
import type { Exchange } from './exchange.ts';
import { pipelinedPerTurnMax } from './front-limits.ts';
import { untouched } from './request-form.ts';
import type { Route } from './route.ts';

/** See the head of this file. */
export class PipelinedTurns {
  /** By connection: what ends each request that waits. */
  readonly #waiting = new WeakMap<Socket, Set<() => void>>();

  /**
   * Calls `serve` when all answers before this one are sent. When the connection ends first the
   * exchange is ended instead; with one too many that wait the connection is cut.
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
    const waiting = this.#waitingOn(message.socket).add(drop);
    response.once('socket', () => {
      // Not from within Node's change of answers.
      queueMicrotask(() => {
        if (waiting.delete(drop)) serve();
      });
    });
    if (waiting.size > pipelinedPerTurnMax) message.socket.destroy();
  }

  #waitingOn(socket: Socket): Set<() => void> {
    const known = this.#waiting.get(socket);
    if (known !== undefined) return known;
    const waiting = new Set<() => void>();
    this.#waiting.set(socket, waiting);
    socket.once('close', () => {
      for (const drop of waiting) drop();
      waiting.clear();
    });
    return waiting;
  }
}

const ended = 'The connection ended before the turn of this request';
