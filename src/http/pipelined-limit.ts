// How many requests of one connection are taken up in one turn of the loop. Node parses whatever
// has arrived and hands all of it over at once: thousands of requests in a few records of TLS would
// be the whole turn's work, for whoever sent them.
import type { Socket } from 'node:net';
import { pipelinedPerTurnMax } from './front-limits.ts';

/** What tells llhttp that no message follows the one whose head it has read. */
const noFurtherMessages = 2;

/**
 * Node goes on with what has arrived, whatever becomes of its connection. Where its parser is not
 * as expected here, a flood costs more and nothing else changes.
 */
const stopParsing = (socket: Socket): void => {
  const parser: unknown = Reflect.get(socket, 'parser');
  if (parser instanceof Object) Reflect.set(parser, 'onIncoming', () => noFurtherMessages);
};

/** See the head of this file. */
export class PipelinedLimit {
  /** Of this turn only: all requests of a connection but its first. */
  #behind = new Map<Socket, (() => void)[]>();

  /**
   * Calls `serve`: at once for the first request of a turn, for others at its end. With one too
   * many the connection is cut, and none of these is served.
   */
  take(socket: Socket, serve: () => void): void {
    if (this.#behind.size === 0) setImmediate(this.#turnEnded);
    const behind = this.#behind.get(socket);
    if (behind === undefined) {
      this.#behind.set(socket, []);
      serve();
    } else if (behind.push(serve) >= pipelinedPerTurnMax) {
      stopParsing(socket);
      socket.destroy();
    }
  }

  readonly #turnEnded = (): void => {
    const all = this.#behind;
    this.#behind = new Map();
    for (const [socket, behind] of all) {
      if (!socket.destroyed) for (const serve of behind) serve();
    }
  };
}
