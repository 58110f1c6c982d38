// Addresses whose connections lead to nothing, one after the other: garbage, bombs, handshakes that
// are left. Each costs the loop milliseconds before it can be refused, so while users are served
// elsewhere theirs begin at a pace. Never those of an address at which a user was served of late:
// it may be a proxy, whose clients must not wait behind one that floods.
import type { Socket } from 'node:net';
import { sourceOf } from '#auth/addresses.ts';
import { handshakeTimeoutMs } from '#limits.ts';
import { placeOf } from './address-limit.ts';
import {
  fruitlessForgottenMs,
  fruitlessMax,
  fruitlessSourcesMax,
  othersServedMs,
  pacedEveryMs,
  servedRememberedMs,
} from './front-limits.ts';
import type { Waiting } from './handshake-turns.ts';

/** What is known of a request that was answered. */
export interface Answered {
  readonly message: { readonly socket: Socket };
  readonly address: string;
  readonly status: number;
  /** Undefined: nobody has proved a name. */
  readonly principal: object | undefined;
}

/** Errors of the server, and of its load for those whom it knows, are no client's fault. */
const isFruit = ({ status, principal }: Answered): boolean =>
  status < 400 || status >= 500 || (status === 429 && principal !== undefined);

/** See the head of this file. */
export class FruitlessSources {
  readonly #nowMs: () => number;
  readonly #onDropped: () => void;
  /** By source: when all its fruitless connections will be forgotten. */
  readonly #clearMs = new Map<string, number>();
  /** Connections that were begun and have had no fruit, by `placeOf`. */
  readonly #barren = new Set<string>();
  /** When a user was served last: by source, and as that was noted for each connection. */
  readonly #servedAtMs = new Map<string, number>();
  readonly #notedMs = new WeakMap<Socket, number>();
  readonly #waiting = new Map<string, Waiting[]>();
  #servedMs = Number.NEGATIVE_INFINITY;

  /**
   * @param nowMs a monotonic clock
   * @param onDropped told of each connection that was closed because its turn did not come in time
   */
  constructor(nowMs: () => number, onDropped: () => void) {
    this.#nowMs = nowMs;
    this.#onDropped = onDropped;
  }

  /** How many sources have connections waiting. */
  get paced(): number {
    return this.#waiting.size;
  }

  /** A connection speaks; `begin` is called when it may begin its handshake, mostly at once. */
  arrived(socket: Socket, begin: () => void): void {
    const source = sourceOf(socket.remoteAddress ?? '');
    const waiting = { socket, begin, sinceMs: this.#nowMs() };
    if (!this.#isPaced(source)) {
      this.#begin(source, waiting);
      return;
    }
    // It may be reset while it waits.
    socket.on('error', () => undefined);
    const line = this.#waiting.get(source);
    if (line !== undefined) line.push(waiting);
    else this.#letWait(source, [waiting]);
  }

  /** Called for every answer. */
  answered(answered: Answered): void {
    if (!isFruit(answered)) return;
    const { message, address, principal } = answered;
    const notedMs = this.#notedMs.get(message.socket);
    if (notedMs === undefined) this.#barren.delete(placeOf(message.socket));
    if (principal === undefined) return;
    const now = this.#nowMs();
    this.#servedMs = now;
    // Not for each request: the address has to be parsed.
    if (notedMs !== undefined && now - notedMs < othersServedMs) return;
    this.#notedMs.set(message.socket, now);
    if (this.#servedAtMs.size >= fruitlessSourcesMax) this.#servedAtMs.clear();
    this.#servedAtMs.set(sourceOf(address), now);
  }

  /** Closes those that wait. */
  closeAll(): void {
    for (const line of this.#waiting.values()) for (const { socket } of line) socket.destroy();
  }

  #isPaced(source: string): boolean {
    const now = this.#nowMs();
    if ((this.#clearMs.get(source) ?? 0) - now <= fruitlessMax * fruitlessForgottenMs) return false;
    const servedThereMs = this.#servedAtMs.get(source) ?? Number.NEGATIVE_INFINITY;
    return now - this.#servedMs < othersServedMs && now - servedThereMs > servedRememberedMs;
  }

  #letWait(source: string, line: Waiting[]): void {
    this.#waiting.set(source, line);
    setTimeout(() => {
      this.#waiting.delete(source);
      const left = line.filter((waiting) => this.#stays(waiting));
      const begun = left.splice(0, this.#isPaced(source) ? 1 : left.length);
      for (const waiting of begun) this.#begin(source, waiting);
      if (left.length > 0) this.#letWait(source, left);
    }, pacedEveryMs).unref();
  }

  #stays({ socket, sinceMs }: Waiting): boolean {
    if (socket.destroyed) return false;
    if (this.#nowMs() - sinceMs <= handshakeTimeoutMs) return true;
    socket.destroy();
    this.#onDropped();
    return false;
  }

  /** Only what was begun counts: those that waited in vain must not keep their source waiting. */
  #begin(source: string, { socket, begin }: Waiting): void {
    const place = placeOf(socket);
    this.#barren.add(place);
    socket.once('close', () => {
      if (this.#barren.delete(place)) this.#count(source);
    });
    begin();
  }

  #count(source: string): void {
    const now = this.#nowMs();
    const clearMs = Math.max(now, this.#clearMs.get(source) ?? 0) + fruitlessForgottenMs;
    if (this.#clearMs.size >= fruitlessSourcesMax) this.#clearMs.clear();
    this.#clearMs.set(source, Math.min(clearMs, now + 2 * fruitlessMax * fruitlessForgottenMs));
  }
}
