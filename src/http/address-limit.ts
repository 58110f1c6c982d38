// Who holds the connections of a front. One address (of IPv6 one /64) may hold only so many on
// which nobody has proved to be somebody: a flood from one machine takes no place from others. When
// all places are taken the oldest of those gives way: twenty machines could keep them else.
//
// A proof makes a place safe, so that many users behind one proxy are not taken for one; but not
// the last eighth of them, or one user could keep all others out. Beyond that a user gets a safe
// place only from one who has more, and what is not safe gives way like one without a proof.
import type { Socket } from 'node:net';
import { sourceOf } from '#auth/addresses.ts';

/** What names a connection for its TCP socket and its TLS socket alike. */
export const placeOf = ({ remoteAddress, remotePort }: Socket): string =>
  `${remoteAddress ?? ''} ${remotePort ?? 0}`;

interface Held {
  readonly socket: Socket;
  readonly address: string;
  readonly place: string;
  /** It counts for its address: nobody has proved a name on it. */
  counts: boolean;
  /** Whose safe place it is. */
  user: string | undefined;
}

/** See above. */
export class AddressLimit {
  readonly #max: number;
  readonly #allMax: number;
  readonly #onDisplaced: () => void;
  /** Of those without a proof, by address. */
  readonly #counts = new Map<string, number>();
  /** Oldest first, by address and port: TCP and TLS have a socket each for one connection. */
  readonly #unsafe = new Map<string, Held>();
  /** By user, oldest first. */
  readonly #safe = new Map<string, Set<Held>>();
  #safeCount = 0;

  /**
   * @param max connections of one address without a proof
   * @param allMax connections in all
   * @param onDisplaced told of each that was closed for another
   */
  constructor(max: number, allMax: number, onDisplaced: () => void) {
    this.#max = max;
    this.#allMax = allMax;
    this.#onDisplaced = onDisplaced;
  }

  /** A connection has come; false: it is one too many and is to be closed. */
  arrived(socket: Socket): boolean {
    const address = sourceOf(socket.remoteAddress ?? '');
    if ((this.#counts.get(address) ?? 0) >= this.#max) return false;
    if (this.#safeCount + this.#unsafe.size >= this.#allMax) {
      const [oldest] = this.#unsafe.values();
      if (oldest === undefined) return false;
      this.#displace(oldest);
    }
    const held: Held = { socket, address, place: placeOf(socket), counts: true, user: undefined };
    this.#counts.set(address, (this.#counts.get(address) ?? 0) + 1);
    this.#putUnsafe(held);
    socket.once('close', () => this.#take(held));
    return true;
  }

  /** This user was the first to prove a name on this connection. */
  proved(socket: Socket, user: string): void {
    const held = this.#unsafe.get(placeOf(socket));
    if (held === undefined) return;
    this.#uncount(held);
    const own = this.#safe.get(user) ?? new Set();
    const isFull = this.#safeCount >= this.#allMax - Math.floor(this.#allMax / 8);
    if (isFull && !this.#takeFromWhoHasMore(own.size + 1)) return;
    this.#take(held);
    held.user = user;
    this.#safe.set(user, own.add(held));
    this.#safeCount += 1;
  }

  #takeFromWhoHasMore(than: number): boolean {
    let most = new Set<Held>();
    for (const places of this.#safe.values()) if (places.size > most.size) most = places;
    const [oldest] = most;
    if (oldest === undefined || most.size <= than) return false;
    this.#take(oldest);
    this.#putUnsafe(oldest);
    return true;
  }

  #putUnsafe(held: Held): void {
    // The same port may be connected to another address of this machine: one of them counts.
    const twin = this.#unsafe.get(held.place);
    if (twin !== undefined) this.#displace(twin);
    this.#unsafe.set(held.place, held);
  }

  #displace(held: Held): void {
    this.#take(held);
    held.socket.destroy();
    this.#onDisplaced();
  }

  /** Out of whatever counts it; nothing happens when nothing does. */
  #take(held: Held): void {
    const { user, place } = held;
    this.#uncount(held);
    if (user !== undefined) {
      const own = this.#safe.get(user);
      own?.delete(held);
      if (own?.size === 0) this.#safe.delete(user);
      held.user = undefined;
      this.#safeCount -= 1;
    } else if (this.#unsafe.get(place) === held) this.#unsafe.delete(place);
  }

  #uncount(held: Held): void {
    if (!held.counts) return;
    held.counts = false;
    const left = (this.#counts.get(held.address) ?? 1) - 1;
    if (left <= 0) this.#counts.delete(held.address);
    else this.#counts.set(held.address, left);
  }
}
