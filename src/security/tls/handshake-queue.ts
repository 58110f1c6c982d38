// Admits connections to the API, peer and join ports. It bounds the time and memory that they take
// before they are authenticated, without a limit that an attacker could use up: a full stage closes
// an old connection instead of the new one. A connection is first silent, then waits, and then
// authenticates. handshake-checks.ts bounds the cost of each handshake. An error in the code that
// serves such a connection closes only that connection.
//
// An attacker may share the address of an expected client. Such a client therefore sends a TLS
// server name derived from a secret, and gets a lane of its own. The name authenticates nothing:
// an eavesdropper who copies it only competes in that lane.
import { hash } from 'node:crypto';
import type { Socket } from 'node:net';
import type { Server, TLSSocket } from 'node:tls';
import { sourceOf } from '#base/io/addresses.ts';
import { openFilesMax } from '#base/io/proc.ts';
import { SocketPool } from '#base/io/socket-pool.ts';
import { pauseTolerantTimeout } from '#base/io/timers.ts';
import { clientHelloBytesMax, handshakeTimeoutMs } from '#base/limits.ts';
import { containErrors, describeContainedError, stopContainingErrors } from './contain-errors.ts';
import { type FirstBytes, Lane, type LaneSizes } from './handshake-lane.ts';
import { boundServer, type HandshakeFailureCode, handshakeFailureOf } from './secure-context.ts';
import { stopReadingAtEnd } from './socket-input.ts';

/** The most connections in each stage. */
export interface StageSizes extends LaneSizes {
  /** Connections that have sent nothing, and so have no lane yet. */
  readonly silent: number;
}

/**
 * The sizes for the peer and join ports. They shrink with the limit on open files, so that a flood
 * of both ports leaves the node about half of its file descriptors for its own work.
 */
export const nodePortSizes = (): StageSizes => {
  const scale = Math.min(1, openFilesMax() / 8192);
  return { silent: 1024 * scale, waiting: 256 * scale, authenticating: 64, reading: 1 };
};

/** `reading` of the priority lane. A member opens several connections at once. */
const priorityReading = 4;
/**
 * How many periods of `handshakeTimeoutMs` a connection gets while many handshakes run at once.
 * They slow each other down, so with a single period honest clients would time out together.
 */
const stormTimeoutsMax = 6;

/** The TLS server name that selects the priority lane of a listener that knows the same secret. */
export const priorityName = (secret: string): string =>
  `${hash('sha256', `stockade-priority ${secret}`).slice(0, 32)}.invalid`;

/** The category of a refusal: a TLS or protocol error, a rejected identity, or a limit. */
export type RefusalCause = 'handshake' | 'certificate' | 'limit';

/** Reports a refused connection. `reason` is for the log: decide by `cause` and `code` instead. */
export type OnRefused<From = string> = (
  from: From,
  reason: string,
  cause: RefusalCause,
  code?: HandshakeFailureCode,
) => void;

/**
 * Gets all bytes that have arrived, and returns the TLS bytes among them, for example those after a
 * PROXY header. Returns undefined if there are none yet.
 */
type Screen = (received: Buffer) => FirstBytes | undefined;

export interface HandshakeQueueOptions {
  /** The queue takes over its 'connection' listeners. Pass new connections to `accept`. */
  readonly server: Server;
  readonly sizes: StageSizes;
  /** The current results of {@link priorityName}. */
  readonly priorityNames?: () => readonly string[];
  /** Called before the server gets a connection, and may replace its context. */
  readonly beforeHandshake?: (tcpSocket: Socket) => void;
  /** The handshake is complete. The connection can be evicted until it is released. */
  readonly onSecure: (socket: TLSSocket, tcpSocket: Socket) => void;
  /** Called with a TCP socket, which the queue closes afterwards. */
  readonly onRefused: OnRefused<Socket>;
}

/** The TCP socket under a TLS socket, from a field that Node does not document. */
const tcpSocketOf = (socket: TLSSocket): Socket => Reflect.get(socket, '_parent');

/** Takes the TCP connections of one port, and starts their handshakes when their turn comes. */
export class HandshakeQueue {
  readonly #options: HandshakeQueueOptions;
  readonly #silent: SocketPool<Socket>;
  readonly #lanes: readonly [priority: Lane, ordinary: Lane];
  /** Cancels the timeout of a connection that is silent or in its handshake. */
  readonly #timeouts = new WeakMap<Socket, () => void>();

  constructor(options: HandshakeQueueOptions) {
    const { server, sizes } = options;
    this.#options = options;
    boundServer(server);
    // Node starts TLS in its own 'connection' listener. Left in place, it would start every
    // handshake at once, so it is removed here and called when a lane gives the socket its turn.
    const tlsListeners = server.listeners('connection');
    server.removeAllListeners('connection');
    const start = (socket: Socket): void => {
      try {
        options.beforeHandshake?.(socket);
        this.#setTimeout(socket);
        socket.removeAllListeners('data').pause();
        for (const listener of tlsListeners) listener.call(server, socket);
      } catch (error) {
        this.#fail(socket, error);
      }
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
      socket.destroy();
      // Without an entry, the connection was already reported as refused, or as secure.
      if (!this.#timeouts.has(tcpSocket)) return;
      const { reason, code } = handshakeFailureOf(socket, error);
      this.#refuse(tcpSocket, reason, cause, code);
    });
    server.prependListener('secureConnection', (socket) => this.#onSecure(socket));
  }

  /** Takes a new TCP connection. It gets no TLS state until its turn has come. */
  accept(socket: Socket, screen?: Screen): void {
    const source = sourceOf(socket.remoteAddress ?? '');
    containErrors(socket, (error) => this.#fail(socket, error));
    this.#setTimeout(socket);
    this.#silent.admit(socket, source);
    socket.on('error', () => socket.destroy());
    socket.once('close', () => this.#timeouts.get(socket)?.());
    this.#readFirstBytes(socket, screen ?? ((bytes) => ({ source, bytes })));
  }

  /** Frees the connection's place in its lane. From now on the caller must limit and close it. */
  release(socket: TLSSocket): void {
    for (const lane of this.#lanes) lane.release(tcpSocketOf(socket));
  }

  /**
   * A client has logged in on this TLS socket: the time of its handshake is refunded, and errors in
   * the socket's listeners are no longer contained.
   */
  recordLogin(socket: Socket): void {
    stopContainingErrors(socket);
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
      const lane = this.#laneFor(socket, first);
      // The wait for a turn is not the client's fault. A new timeout starts with the handshake.
      this.#timeouts.get(socket)?.();
      this.#silent.delete(socket);
      lane.enqueue(socket, first);
    });
    socket.once('end', () => {
      if (this.#lanes.some((lane) => lane.isWaiting(socket)))
        this.#refuse(socket, 'the client left while its handshake waited', 'handshake');
    });
  }

  #laneFor(socket: Socket, { bytes }: FirstBytes): Lane {
    const names = this.#options.priorityNames?.() ?? [];
    // If later bytes could change the lane, the socket would wait in both and be started twice.
    const current = this.#lanes.find((lane) => lane.isWaiting(socket));
    if (current !== undefined) return current;
    // A ClientHello has the server name in plain text, so no TLS parser is needed.
    const isExpected = names.some((name) => bytes.includes(name));
    const [priority, ordinary] = this.#lanes;
    return isExpected ? priority : ordinary;
  }

  #onSecure(socket: TLSSocket): void {
    const tcpSocket = tcpSocketOf(socket);
    this.#timeouts.get(tcpSocket)?.();
    this.#timeouts.delete(tcpSocket);
    stopReadingAtEnd(socket);
    // `SSL_OP_NO_RENEGOTIATION` is not enough: OpenSSL would buffer a ClientHello of up to 128 KiB
    // for each connection before it declines.
    socket.disableRenegotiation();
    const fail = (error: unknown): void => {
      // The TLS socket first. If the TCP socket were closed already, Node would at once free the
      // state of OpenSSL, which is still running further up the stack.
      socket.destroy();
      this.#fail(tcpSocket, error);
    };
    if (socket.authorized) stopContainingErrors(tcpSocket);
    else containErrors(socket, fail);
    try {
      this.#options.onSecure(socket, tcpSocket);
    } catch (error) {
      fail(error);
    }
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

  #fail(tcpSocket: Socket, error: unknown): void {
    this.#refuse(tcpSocket, describeContainedError(error), 'handshake', 'internal_error');
  }

  #refuse(socket: Socket, reason: string, cause: RefusalCause, code?: HandshakeFailureCode): void {
    this.#timeouts.get(socket)?.();
    this.#timeouts.delete(socket);
    this.#options.onRefused(socket, reason, cause, code);
    socket.destroy();
  }
}
