// Reads API connections in turns from the end of their handshake until their login. HTTP's limits
// do not see TLS records, or blank lines between requests, and a few hundred connections full of
// those would block a process for many seconds. Closing at a limit would not do here: a first
// request may have a large body, and a health check never logs in.
import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { RoundRobin } from '#io/round-robin.ts';
import type { InputMeter } from './handshake-checks.ts';
import { takeInputMeter } from './secure-context.ts';
import { resumeReading, setReading } from './socket-input.ts';

const bytesPerTurn = 32 * 1024;
/** Between two turns, so that the process also has time for its users. */
const pauseMs = 2;

/** Pauses a connection after each `bytesPerTurn`, and resumes one paused connection at a time. */
export class InputTurns {
  readonly #meters = new WeakMap<Socket, InputMeter>();
  /** Connections that have used up their bytes, and are not being read. */
  readonly #waiting = new RoundRobin<Socket>();
  #isTurnScheduled = false;

  /**
   * Starts to limit a connection, unless its client has a verified certificate. Call it during
   * 'secureConnection': after the next handshake, the meter of this one can no longer be found.
   * @param source the result of `sourceOf`. Connections of one source share their turns.
   */
  add(socket: TLSSocket, source: string): void {
    const meter = takeInputMeter(socket, () => {
      setReading(socket, false);
      this.#waiting.add(source, socket);
      this.#schedule();
    });
    if (meter === undefined) return;
    meter.allow(bytesPerTurn);
    this.#meters.set(socket, meter);
    socket.once('close', () => this.#waiting.delete(socket));
  }

  /** Ends the limit after a login, and resumes the connection if it was waiting for a turn. */
  remove(socket: Socket): void {
    this.#meters.get(socket)?.end();
    this.#meters.delete(socket);
    if (this.#waiting.delete(socket)) resumeReading(socket);
  }

  #schedule(): void {
    if (this.#isTurnScheduled) return;
    this.#isTurnScheduled = true;
    setTimeout(() => this.#resumeNext(), pauseMs);
  }

  #resumeNext(): void {
    this.#isTurnScheduled = false;
    const socket = this.#waiting.shift();
    if (socket === undefined) return;
    this.#meters.get(socket)?.allow(bytesPerTurn);
    resumeReading(socket);
    this.#schedule();
  }
}
