// Bounds what unauthenticated connections cost on the peer port and the join port, without a limit
// that an attacker could use up. A connection passes three stages: silent, waiting for its TLS
// handshake, and authenticating. A full stage closes an old connection instead of the new one.
//
// An attacker may share the address of an expected client. Such a client therefore sends a TLS
// server name derived from a secret, and gets a lane of its own. The name authenticates nothing:
// an eavesdropper who copies it only competes in that lane.
import { hash } from 'node:crypto';
import type { Socket } from 'node:net';
import { RoundRobin } from '#io/round-robin.ts';
import { pauseTolerantTimeout } from '#io/timers.ts';
import { handshakeTimeoutMs } from '#limits.ts';

/** With Node's default of 511, the kernel would drop expected clients during a flood. */
export const listenBacklog = 4096;
export const silentConnectionsMax = 1024;
/** Per lane. A full queue drains within the timeout of a dialing node. */
export const waitingHandshakesMax = 256;
export const authenticatingMax = 64;
/** Per lane: 100 handshakes a second, about a quarter of a core. */
const handshakesPerInterval = 10;
const intervalMs = 100;
const busyUtilization = 0.75;

/** The TLS server name that selects the priority lane of a listener that knows the same secret. */
export const priorityName = (secret: string): string =>
  `${hash('sha256', `stockade-priority ${secret}`).slice(0, 32)}.invalid`;

/** A bounded set of sockets. When full, it evicts the oldest socket of the busiest address. */
export class SocketPool extends RoundRobin<Socket> {
  readonly #sizeMax: number;
  readonly #evict: (socket: Socket) => void;

  constructor(sizeMax: number, evict: (socket: Socket) => void) {
    super();
    this.#sizeMax = sizeMax;
    this.#evict = evict;
  }

  admit(socket: Socket): void {
    if (this.size >= this.#sizeMax) this.#evictOne();
    this.add(socket.remoteAddress ?? '', socket);
    socket.once('close', () => this.delete(socket));
  }

  destroyAll(): void {
    for (const socket of this.items()) socket.destroy();
  }

  #evictOne(): void {
    let largest: ReadonlySet<Socket> = new Set();
    for (const sockets of this.bySource.values()) {
      if (sockets.size > largest.size) largest = sockets;
    }
    const [oldest] = largest;
    if (oldest === undefined) return;
    this.delete(oldest);
    this.#evict(oldest);
  }
}

export interface HandshakeQueueOptions {
  /** The current results of {@link priorityName}. */
  readonly priorityNames: () => readonly string[];
  /** Hands a socket to the TLS server. Its first bytes are buffered in it. */
  readonly startHandshake: (socket: Socket) => void;
  /** The queue is about to close this socket. */
  readonly onDropped: (socket: Socket, reason: string, cause: 'limit' | 'handshake') => void;
}

interface Lane {
  readonly waiting: SocketPool;
  readonly authenticating: SocketPool;
  /** Handshakes started in the current interval. */
  started: number;
  /** Handshakes allowed in the current interval. */
  budget: number;
}

export class HandshakeQueue {
  readonly #options: HandshakeQueueOptions;
  readonly #silent = this.#createPool(silentConnectionsMax);
  readonly #priority = this.#createLane();
  readonly #ordinary = this.#createLane();

  constructor(options: HandshakeQueueOptions) {
    this.#options = options;
  }

  /** Takes a new TCP connection. */
  accept(socket: Socket): void {
    socket.on('error', () => undefined);
    const cancelTimeout = pauseTolerantTimeout(handshakeTimeoutMs, () => {
      this.#options.onDropped(socket, 'TLS handshake timeout', 'handshake');
      socket.destroy();
    });
    socket.once('close', cancelTimeout);
    this.#silent.admit(socket);
    socket.once('data', (bytes: Buffer) => {
      cancelTimeout();
      socket.pause().unshift(bytes);
      this.#silent.delete(socket);
      // The server name is near the start of a ClientHello, so no TLS parser is needed.
      const isExpected = this.#options.priorityNames().some((name) => bytes.includes(name));
      const lane = isExpected ? this.#priority : this.#ordinary;
      lane.waiting.admit(socket);
      this.#drain(lane);
    });
  }

  /** The client is authenticated: its connection no longer counts and is never evicted. */
  release(socket: Socket): void {
    this.#priority.authenticating.delete(socket);
    this.#ordinary.authenticating.delete(socket);
  }

  /** Closes every connection that was not released. */
  close(): void {
    this.#silent.destroyAll();
    for (const lane of [this.#priority, this.#ordinary]) {
      lane.waiting.destroyAll();
      lane.authenticating.destroyAll();
    }
  }

  #drain(lane: Lane): void {
    while (lane.started < lane.budget) {
      const socket = lane.waiting.shift();
      if (socket === undefined) return;
      if (socket.destroyed) continue;
      if (lane.started === 0) this.#beginInterval(lane);
      lane.started += 1;
      lane.authenticating.admit(socket);
      this.#options.startHandshake(socket);
    }
  }

  /**
   * Node accepts one connection per turn of the event loop. If handshakes kept the loop busy, an
   * expected client would wait in the kernel's queue, so the ordinary lane then slows down.
   */
  #beginInterval(lane: Lane): void {
    const startUtilization = performance.eventLoopUtilization();
    setTimeout(() => {
      const isBusy =
        performance.eventLoopUtilization(startUtilization).utilization > busyUtilization;
      const mustYield =
        isBusy && lane === this.#ordinary && lane.waiting.size > handshakesPerInterval;
      lane.budget = mustYield ? 1 : handshakesPerInterval;
      lane.started = 0;
      this.#drain(lane);
    }, intervalMs).unref();
  }

  #createLane(): Lane {
    return {
      waiting: this.#createPool(waitingHandshakesMax),
      authenticating: this.#createPool(authenticatingMax),
      started: 0,
      budget: handshakesPerInterval,
    };
  }

  #createPool(sizeMax: number): SocketPool {
    return new SocketPool(sizeMax, (socket) => {
      this.#options.onDropped(socket, 'too many unauthenticated connections', 'limit');
      socket.destroy();
    });
  }
}
