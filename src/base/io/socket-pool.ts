// A bounded set of sockets that a flood cannot fill: it evicts an old socket, never the new one.
import type { Duplex } from 'node:stream';
import { RoundRobin } from './round-robin.ts';

/** When full, it evicts the oldest socket of the busiest source. Closed sockets leave it. */
export class SocketPool<Socket extends Duplex> extends RoundRobin<Socket> {
  readonly #sizeMax: number;
  readonly #evict: (socket: Socket) => void;

  constructor(sizeMax: number, evict: (socket: Socket) => void) {
    super();
    this.#sizeMax = sizeMax;
    this.#evict = evict;
  }

  /** The socket that `admit` would evict now. */
  get victim(): Socket | undefined {
    return this.size < this.#sizeMax ? undefined : this.largest().values().next().value;
  }

  admit(socket: Socket, source: string): void {
    if (this.has(socket)) return;
    const { victim } = this;
    if (victim !== undefined && this.delete(victim)) this.#evict(victim);
    this.add(source, socket);
    socket.once('close', () => this.delete(socket));
  }

  destroyAll(): void {
    for (const socket of this.items()) socket.destroy();
  }
}
