// How many connections one address (of IPv6 one /64) may hold on which nobody has proved to be
// somebody: a flood from one machine takes no place from others. Whoever has proved a name is bound
// by other limits only, so that many users behind one proxy are not taken for one. When all places
// are taken the oldest connection without a proof gives way: twenty machines could keep them else.
import type { Socket } from 'node:net';
import { sourceOf } from '#auth/attempt-limiter.ts';

/** What names a connection for its TCP socket and its TLS socket alike. */
export const placeOf = ({ remoteAddress, remotePort }: Socket): string =>
  `${remoteAddress ?? ''} ${remotePort ?? 0}`;

interface Unproved {
  readonly socket: Socket;
  readonly address: string;
}

/** Counts by address. */
export class AddressLimit {
  readonly #max: number;
  readonly #allMax: number;
  readonly #counts = new Map<string, number>();
  /** Oldest first, by address and port: TCP and TLS have a socket each for one connection. */
  readonly #unproved = new Map<string, Unproved>();
  readonly #all = new Set<Socket>();

  /**
   * @param max connections of one address without a proof
   * @param allMax connections in all
   */
  constructor(max: number, allMax: number) {
    this.#max = max;
    this.#allMax = allMax;
  }

  /** A connection has come; false: it is one too many and is to be closed. */
  arrived(socket: Socket): boolean {
    const address = sourceOf(socket.remoteAddress ?? '');
    if ((this.#counts.get(address) ?? 0) >= this.#max) return false;
    if (this.#all.size >= this.#allMax && !this.#makeRoom()) return false;
    const place = placeOf(socket);
    // The same port may be connected to another address of this machine: one of them counts.
    this.#close(place);
    this.#counts.set(address, (this.#counts.get(address) ?? 0) + 1);
    this.#unproved.set(place, { socket, address });
    this.#all.add(socket);
    socket.once('close', () => {
      this.#all.delete(socket);
      if (this.#unproved.get(place)?.socket === socket) this.#release(place);
    });
    return true;
  }

  /** Somebody proved to be somebody on this connection. */
  proved(socket: Socket): void {
    this.#release(placeOf(socket));
  }

  #makeRoom(): boolean {
    const [oldest] = this.#unproved.keys();
    if (oldest !== undefined) this.#close(oldest);
    return oldest !== undefined;
  }

  #close(place: string): void {
    const { socket } = this.#unproved.get(place) ?? {};
    if (socket === undefined) return;
    this.#release(place);
    this.#all.delete(socket);
    socket.destroy();
  }

  #release(place: string): void {
    const { address } = this.#unproved.get(place) ?? {};
    if (address === undefined) return;
    this.#unproved.delete(place);
    const left = (this.#counts.get(address) ?? 1) - 1;
    if (left <= 0) this.#counts.delete(address);
    else this.#counts.set(address, left);
  }
}
