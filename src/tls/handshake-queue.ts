// Admits connections to the API, peer and join ports. It bounds the time and memory that they take
// before they are authenticated, without a limit that an attacker could use up: a full stage closes
// an old connection instead of the new one. A connection is first silent, then waits, and then
// authenticates. handshake-checks.ts bounds the cost of each handshake.
//
// An attacker may share the address of an expected client. Such a client therefore sends a TLS
// server name derived from a secret, and gets a lane of its own. The name authenticates nothing:
// an eavesdropper who copies it only competes in that lane.
import { hash } from 'node:crypto';
import type { Socket } from 'node:net';
import type { Server, TLSSocket } from 'node:tls';
import { openFilesMax } from '#io/proc.ts';
import { RoundRobin } from '#io/round-robin.ts';
import { pauseTolerantTimeout } from '#io/timers.ts';
import { clientHelloBytesMax, handshakeTimeoutMs } from '#limits.ts';
import { boundServer, describeFailure } from './secure-context.ts';

/** The most connections in each stage. All but the first apply to each lane. */
export interface StageSizes {
  readonly silent: number;
  readonly waiting: number;
  readonly authenticating: number;
  /** Handshakes whose input is read in one turn of the event loop, besides a new one. */
  readonly reading: number;
}

/** For the peer and join ports, which together leave a node half of its file descriptors. */
export const nodePortSizes = (): StageSizes => {
  const scale = Math.min(1, openFilesMax() / 8192);
  return { silent: 1024 * scale, waiting: 256 * scale, authenticating: 64, reading: 1 };
};

/**
 * Parsed certificates take up to 60 times their size. So few connections of a lane may stay that
 * have sent more than `lightBytesMax` of a handshake, or have completed one without being trusted.
 */
export const heavyConnectionsMax = 32;
const lightBytesMax = 3 * 1024;
/** A member opens several connections at once. */
const priorityReading = 4;
/** A lane gets this share of the time, and can save up `burstMs` of it. */
const timeShare = 1 / 3;
const burstMs = 100;
/** What an honest handshake and its login cost. A lane gets it back, so only failures slow it. */
const refundMs = 5;
/** A handshake is not evicted for a waiting one before this age. */
const patienceMs = 1000;
/** Many clients that connect at once slow each other down, so their timeout is repeated. */
const stormSize = 16;
const stormTimeoutsMax = 6;

/** The TLS server name that selects the priority lane of a listener that knows the same secret. */
export const priorityName = (secret: string): string =>
  `${hash('sha256', `stockade-priority ${secret}`).slice(0, 32)}.invalid`;

/** A bounded set of sockets. When full, it evicts the oldest socket of the busiest source. */
export class SocketPool extends RoundRobin<Socket> {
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

  admit(socket: Socket, source = socket.remoteAddress ?? ''): void {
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

/** The category of a refusal: a TLS or protocol error, a rejected identity, or a limit. */
export type RefusalCause = 'handshake' | 'certificate' | 'limit';

/** The TLS bytes that a client has sent, and the source whose turns it takes. */
export interface FirstBytes {
  readonly source: string;
  readonly bytes: Buffer;
}

/** Finds the TLS bytes in all that has arrived, if there are any yet. */
type Screen = (received: Buffer) => FirstBytes | undefined;

export interface HandshakeQueueOptions {
  /** From now on it gets connections only from the queue. */
  readonly server: Server;
  readonly sizes: StageSizes;
  /** The current results of {@link priorityName}. */
  readonly priorityNames?: () => readonly string[];
  /** Called before the server gets a connection, and may replace its context. */
  readonly beforeHandshake?: (tcpSocket: Socket) => void;
  /** The handshake is complete. The connection can be evicted until it is released. */
  readonly onSecure: (socket: TLSSocket, tcpSocket: Socket) => void;
  /** The queue is about to close this socket. */
  readonly onRefused: (tcpSocket: Socket, reason: string, cause: RefusalCause) => void;
}

/** The TCP socket under a TLS socket, from a field that Node does not document. */
const tcpSocketOf = (socket: TLSSocket): Socket => Reflect.get(socket, '_parent');

/** `pause()` does not keep OpenSSL from getting a socket's input, so this uses its handle. */
const setReading = (tcpSocket: Socket, isReading: boolean): void =>
  void Reflect.get(tcpSocket, '_handle')?.[isReading ? 'readStart' : 'readStop']();

export class HandshakeQueue {
  readonly #options: HandshakeQueueOptions;
  readonly #silent: SocketPool;
  readonly #lanes: readonly [priority: Lane, ordinary: Lane];
  /** Cancels the timeout of a connection that is silent or in its handshake. */
  readonly #timeouts = new WeakMap<Socket, () => void>();

  constructor(options: HandshakeQueueOptions) {
    const { server, sizes } = options;
    this.#options = options;
    boundServer(server);
    // Node starts TLS in its own 'connection' listener.
    const tlsListeners = server.listeners('connection');
    server.removeAllListeners('connection');
    const start = (socket: Socket): void => {
      options.beforeHandshake?.(socket);
      this.#setTimeout(socket);
      socket.removeAllListeners('data').pause();
      for (const listener of tlsListeners) listener.call(server, socket);
    };
    const evict = (socket: Socket): void =>
      this.#refuse(socket, 'too many unauthenticated connections', 'limit');
    this.#silent = new SocketPool(sizes.silent, evict);
    const prioritySizes = { ...sizes, reading: priorityReading };
    this.#lanes = [new Lane(prioritySizes, start, evict), new Lane(sizes, start, evict)];
    // Node reports a failed handshake, but does not always close the socket.
    server.removeAllListeners('tlsClientError');
    server.on('tlsClientError', (error, socket) => {
      const cause = socket.authorizationError ? 'certificate' : 'handshake';
      const tcpSocket = tcpSocketOf(socket);
      if (this.#timeouts.has(tcpSocket))
        this.#refuse(tcpSocket, describeFailure(socket, error), cause);
      socket.destroy();
    });
    server.prependListener('secureConnection', (socket) => this.#onSecure(socket));
  }

  /** Takes a new TCP connection. It gets no TLS state until its turn has come. */
  accept(socket: Socket, screen?: Screen): void {
    const source = socket.remoteAddress ?? '';
    this.#setTimeout(socket);
    this.#silent.admit(socket);
    socket.on('error', () => socket.destroy());
    socket.once('close', () => this.#timeouts.get(socket)?.());
    this.#readFirstBytes(socket, screen ?? ((bytes) => ({ source, bytes })));
  }

  /** The connection no longer counts, and is never evicted. */
  release(tcpSocket: Socket): void {
    for (const lane of this.#lanes) lane.release(tcpSocket);
  }

  /** A client has logged in, so the time of its handshake no longer counts. */
  refund(): void {
    for (const lane of this.#lanes) lane.refund();
  }

  /** Closes every connection that was not released. */
  close(): void {
    this.#silent.destroyAll();
    for (const lane of this.#lanes) lane.close();
  }

  /** A socket is read while it waits, so that a client that has given up costs no handshake. */
  #readFirstBytes(socket: Socket, screen: Screen): void {
    let received = Buffer.alloc(0);
    socket.on('data', (chunk: Buffer) => {
      received = Buffer.concat([received, chunk]);
      const first = screen(received);
      if (first === undefined) return;
      if (first.bytes.length > clientHelloBytesMax) {
        this.#refuse(socket, 'the ClientHello is too large', 'handshake');
        return;
      }
      // The server name is near the start of a ClientHello, so no TLS parser is needed.
      const names = this.#options.priorityNames?.() ?? [];
      const isExpected = () => names.some((name) => first.bytes.includes(name));
      const lane = this.#lanes.find((one) => one.has(socket)) ?? this.#lanes[isExpected() ? 0 : 1];
      this.#timeouts.get(socket)?.();
      this.#silent.delete(socket);
      lane.enqueue(socket, first);
    });
    socket.once('end', () => {
      if (this.#lanes.some((lane) => lane.has(socket)))
        this.#refuse(socket, 'the client left while its handshake waited', 'handshake');
    });
  }

  #onSecure(socket: TLSSocket): void {
    const tcpSocket = tcpSocketOf(socket);
    this.#timeouts.get(tcpSocket)?.();
    this.#timeouts.delete(tcpSocket);
    // After a TLS error, Node would buffer all further input.
    socket.on('error', () => socket.destroy());
    // OpenSSL would buffer a ClientHello of 128 KiB before it declines to renegotiate.
    socket.disableRenegotiation();
    this.#options.onSecure(socket, tcpSocket);
    for (const lane of this.#lanes) lane.complete(tcpSocket, socket.authorized);
  }

  #setTimeout(socket: Socket, timeoutsLeft = stormTimeoutsMax): void {
    const sinceMs = performance.now();
    const onTimeout = (): void => {
      const isStorm = this.#lanes.some(({ lastStormMs }) => lastStormMs >= sinceMs);
      if (isStorm && timeoutsLeft > 1) this.#setTimeout(socket, timeoutsLeft - 1);
      else this.#refuse(socket, 'TLS handshake timeout', 'handshake');
    };
    this.#timeouts.set(socket, pauseTolerantTimeout(handshakeTimeoutMs, onTimeout));
  }

  #refuse(socket: Socket, reason: string, cause: RefusalCause): void {
    this.#timeouts.get(socket)?.();
    this.#timeouts.delete(socket);
    this.#options.onRefused(socket, reason, cause);
    socket.destroy();
  }
}

const threadCpuMs = (): number => {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1000;
};

/**
 * Runs handshakes in a share of the time. The client chooses when each step of its handshake
 * arrives, so pacing the starts is not enough: only a few sockets are read in each turn of the
 * event loop. Such a turn is charged in full, and no socket is read while the lane is in debt.
 */
export class Lane {
  /** When it last had more than `stormSize` handshakes. */
  lastStormMs = -Infinity;
  readonly #start: (socket: Socket) => void;
  readonly #waiting: SocketPool;
  readonly #authenticating: SocketPool;
  readonly #heavy: SocketPool;
  readonly #firstBytes = new WeakMap<Socket, FirstBytes>();
  /** Sockets in their handshake, in the order of their turns. */
  readonly #handshakes = new Set<Socket>();
  readonly #startedMs = new WeakMap<Socket, number>();
  readonly #readersMax: number;
  #readers: Socket[] = [];
  #creditMs = burstMs;
  #lastTurn = { wallMs: 0, cpuMs: 0 };
  /** Undefined while the next turn is immediate. */
  #timer: NodeJS.Timeout | 'idle' | undefined = 'idle';

  constructor(sizes: StageSizes, start: (socket: Socket) => void, evict: (socket: Socket) => void) {
    this.#start = start;
    this.#readersMax = sizes.reading;
    this.#waiting = new SocketPool(sizes.waiting, evict);
    this.#authenticating = new SocketPool(sizes.authenticating, evict);
    this.#heavy = new SocketPool(heavyConnectionsMax, evict);
  }

  has(socket: Socket): boolean {
    return this.#waiting.has(socket);
  }

  /** Adds a socket, or updates the bytes of one that waits. */
  enqueue(socket: Socket, first: FirstBytes): void {
    this.#firstBytes.set(socket, first);
    this.#waiting.admit(socket, first.source);
    this.#hurry();
  }

  /** The handshake has ended while the socket was being read, and it stays so. */
  complete(socket: Socket, isTrusted: boolean): void {
    if (this.#handshakes.delete(socket)) this.#hurry();
    if (!isTrusted && this.#authenticating.has(socket)) this.#heavy.admit(socket);
  }

  release(socket: Socket): void {
    this.#authenticating.delete(socket);
    this.#heavy.delete(socket);
  }

  refund(): void {
    this.#creditMs += refundMs;
  }

  close(): void {
    this.#waiting.destroyAll();
    this.#authenticating.destroyAll();
  }

  #hurry(): void {
    if (this.#timer === undefined) return;
    clearTimeout(this.#timer);
    this.#schedule(0);
  }

  #schedule(delayMs: number): void {
    this.#timer = delayMs > 0 ? setTimeout(() => this.#turn(), delayMs).unref() : undefined;
    if (delayMs === 0) setImmediate(() => this.#turn());
  }

  #turn(): void {
    this.#endTurn();
    if (this.#waiting.size + this.#handshakes.size === 0) this.#timer = 'idle';
    else if (this.#creditMs < 0) this.#schedule(-this.#creditMs / timeShare);
    else {
      for (const socket of this.#handshakes) {
        if (this.#readers.length === this.#readersMax) break;
        this.#readers.push(socket);
        setReading(socket, true);
      }
      this.#schedule(this.#startNext() ? 0 : 1);
    }
  }

  #endTurn(): void {
    const now = { wallMs: performance.now(), cpuMs: threadCpuMs() };
    const earnedMs = (now.wallMs - this.#lastTurn.wallMs) * timeShare;
    const spentMs = this.#readers.length === 0 ? 0 : now.cpuMs - this.#lastTurn.cpuMs;
    // A long turn has other causes, for which handshakes must not wait until they time out.
    this.#creditMs = Math.min(burstMs, this.#creditMs + earnedMs - Math.min(spentMs, 3 * burstMs));
    this.#lastTurn = now;
    if (this.#handshakes.size > stormSize) this.lastStormMs = now.wallMs;
    for (const socket of this.#readers.splice(0)) {
      if (!this.#handshakes.delete(socket) || socket.destroyed) continue;
      setReading(socket, false);
      this.#handshakes.add(socket);
      if (socket.bytesRead > lightBytesMax) this.#heavy.admit(socket);
    }
  }

  #startNext(): boolean {
    const { victim } = this.#authenticating;
    const victimStartedMs = (victim && this.#startedMs.get(victim)) ?? -Infinity;
    if (performance.now() - victimStartedMs < patienceMs) return false;
    let socket = this.#waiting.shift();
    while (socket?.destroyed === true) socket = this.#waiting.shift();
    const first = socket && this.#firstBytes.get(socket);
    if (socket === undefined || first === undefined) return false;
    this.#firstBytes.delete(socket);
    this.#authenticating.admit(socket, first.source);
    this.#startedMs.set(socket, performance.now());
    this.#handshakes.add(socket);
    socket.once('close', () => this.#handshakes.delete(socket));
    this.#readers.push(socket);
    this.#start(socket);
    // Node passes buffered bytes to OpenSSL in the next tick.
    socket.unshift(first.bytes);
    return true;
  }
}
