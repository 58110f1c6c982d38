// The HTTPS server beneath fastify. It takes a connection from accept, through the optional PROXY
// header, to the end of the TLS handshake, and bounds the time and work spent on each step.

import type { IncomingMessage } from 'node:http';
import { createServer, type Server, type ServerOptions } from 'node:https';
import { Server as NetServer, type Socket } from 'node:net';
import { type AddressRange, inRanges, parseAddressRange, sourceOf } from '#auth/addresses.ts';
import {
  connectionCheckMs,
  idleConnectionMs,
  idleReserveMs,
  loadBodyMsMax,
  socketIdleMsMin,
} from '#http/limits.ts';
import { rejectConnection } from '#http/plugins/errors.ts';
import { invariant } from '#invariant.ts';
import { RoundRobin } from '#io/round-robin.ts';
import {
  handshakeGraceMs,
  handshakeTimeoutMs,
  headerBytesMax,
  headersMax,
  headersTimeoutMs,
  keepAliveTimeoutMs,
} from '#limits.ts';
import type { Connection, ConnectionTable } from './connection-table.ts';
import { parseProxyHeader } from './proxy-protocol.ts';

export interface ListenerOptions {
  readonly tls: ServerOptions;
  readonly connections: ConnectionTable;
  /** Connections from these CIDR ranges must begin with a PROXY header. No others may. */
  readonly proxies: readonly string[];
  /** The longest time that a request may wait for its response, in milliseconds. */
  readonly responseWaitMs: number;
  /** Called for each connection that the server closes before TLS is established. */
  readonly onRefused: (reason: 'handshake' | 'proxy') => void;
}

const plainHttp = /^[A-Z]{3,7} \//;

export class Listener {
  readonly server: Server;
  readonly #options: ListenerOptions;
  readonly #proxies: readonly AddressRange[];
  readonly #handshakes: HandshakePacer;
  /** Connections without TLS yet, by `endpointsOf`, which a TLS socket shares with its TCP one. */
  readonly #pending = new Map<string, Connection>();
  #closing = false;

  constructor(options: ListenerOptions) {
    this.#options = options;
    this.#proxies = options.proxies.map((text) => {
      const range = parseAddressRange(text);
      invariant(
        typeof range !== 'string',
        'proxy addresses must have been validated with the configuration',
      );
      return range;
    });
    const server = createHttpsServer(options);
    this.server = server;

    // Node starts TLS in its own 'connection' listener. That has to wait for the PROXY header.
    const tlsListeners = server.listeners('connection');
    this.#handshakes = new HandshakePacer((socket) => {
      for (const listener of tlsListeners) listener.call(server, socket);
    });
    server.removeAllListeners('connection');
    server.on('connection', (socket: Socket) => this.#accept(socket));
    server.prependListener('secureConnection', (socket) => this.#establish(socket));

    // Node's own listener would send an HTTP response, which is pointless without a handshake.
    server.removeAllListeners('tlsClientError');
    server.on('tlsClientError', (error: NodeJS.ErrnoException, socket) => {
      const close = (): void => {
        if (options.connections.find(socket) === undefined) this.#refuse(socket, 'handshake');
      };
      // If this process was paused, the rest of the handshake may be waiting to be read.
      if (error.code === 'ERR_TLS_HANDSHAKE_TIMEOUT') setTimeout(close, handshakeGraceMs).unref();
      else close();
    });
    // Node has taken its timers off such a socket. This one lasts until the upgrade succeeds.
    server.on('upgrade', ({ socket }) =>
      socket.setTimeout(headersTimeoutMs, () => socket.destroy()),
    );
    server.on('checkExpectation', ({ socket }) => {
      rejectConnection(socket, 417, 'The only supported Expect header is 100-continue');
    });
  }

  get closing(): boolean {
    return this.#closing;
  }

  /** `host:port`, or an empty string when not listening. */
  get address(): string {
    const bound = this.server.address();
    if (bound === null || typeof bound === 'string') return '';
    return `${bound.family === 'IPv6' ? `[${bound.address}]` : bound.address}:${bound.port}`;
  }

  /** Stops accepting connections, lets requests finish, and closes the rest after `graceMs`. */
  async close(graceMs: number): Promise<void> {
    this.#closing = true;
    if (!this.server.listening) return;
    const closeIdle = (): void => {
      for (const { socket } of this.#pending.values()) if (socket.bytesRead === 0) socket.destroy();
      this.server.closeIdleConnections();
    };
    // The HTTP server's own close() drops idle connections at once, and with them any request that
    // is in transit. Wait briefly instead, and read what has arrived first.
    const idle = setInterval(() => setImmediate(closeIdle), Math.min(idleConnectionMs, graceMs));
    const deadline = setTimeout(() => this.#options.connections.closeAll(), graceMs);
    await new Promise((resolve) => NetServer.prototype.close.call(this.server, resolve));
    clearInterval(idle);
    clearTimeout(deadline);
  }

  #accept(socket: Socket): void {
    socket.on('error', () => socket.destroy());
    if (socket.remoteAddress === undefined) {
      socket.destroy();
      return;
    }
    const connection = this.#options.connections.add(socket, socket.remoteAddress);
    const endpoints = endpointsOf(socket);
    this.#pending.set(endpoints, connection);
    socket.once('close', () => {
      if (this.#pending.get(endpoints) === connection) this.#pending.delete(endpoints);
    });
    this.#awaitFirstBytes(connection);
  }

  /** No TLS state is allocated until the client sends something, so silence costs only a socket. */
  #awaitFirstBytes(connection: Connection): void {
    const { socket } = connection;
    let needsProxyHeader = inRanges(connection.address, this.#proxies);
    let received = Buffer.alloc(0);
    // Two timers, so that bytes that arrived while this process was paused are read in between.
    let timer = setTimeout(() => {
      timer = setTimeout(() => this.#refuse(socket, 'handshake'), handshakeGraceMs);
    }, handshakeTimeoutMs);
    const onReadable = (): void => {
      const chunk = socket.read() as Buffer | null;
      if (chunk === null) return;
      received = Buffer.concat([received, chunk]);
      if (needsProxyHeader) {
        const header = parseProxyHeader(received);
        if (header.kind === 'invalid') this.#refuse(socket, 'proxy');
        if (header.kind !== 'complete') return;
        needsProxyHeader = false;
        connection.address = header.address ?? connection.address;
        this.#options.connections.setStage(connection, 'accepted');
        received = received.subarray(header.length);
        if (received.length === 0) return;
      }
      clearTimeout(timer);
      socket.off('readable', onReadable);
      this.#startTls(connection, received);
      received = Buffer.alloc(0);
    };
    socket.on('readable', onReadable);
    socket.once('close', () => clearTimeout(timer));
  }

  #startTls(connection: Connection, firstBytes: Buffer): void {
    const { socket } = connection;
    if (plainHttp.test(firstBytes.toString('latin1', 0, 9))) {
      this.#options.onRefused('handshake');
      rejectConnection(socket, 400, 'This port accepts HTTPS only: use https://');
    } else if (parseProxyHeader(firstBytes).kind === 'complete') {
      this.#refuse(socket, 'proxy');
    } else {
      socket.unshift(firstBytes);
      this.#options.connections.setStage(connection, 'handshake');
      this.#handshakes.add(socket, connection.address);
    }
  }

  #establish(socket: Socket): void {
    const endpoints = endpointsOf(socket);
    const connection = this.#pending.get(endpoints);
    if (connection === undefined) {
      socket.destroy();
      return;
    }
    this.#pending.delete(endpoints);
    this.#options.connections.establish(connection, socket);
    socket.allowHalfOpen = true;
  }

  #refuse(socket: Socket, reason: 'handshake' | 'proxy'): void {
    this.#options.onRefused(reason);
    socket.destroy();
  }
}

const endpointsOf = (socket: Socket): string =>
  `${socket.remoteAddress} ${socket.remotePort} ${socket.localAddress}`;

/** Any other Upgrade header is ignored, as by nginx. Java's client always sends `h2c`. */
const opensWebSocket = ({ method, url = '', headers }: IncomingMessage): boolean =>
  method === 'GET' && /^\/(?:\?|$)/.test(url) && headers.upgrade?.toLowerCase() === 'websocket';

const createHttpsServer = ({ tls, responseWaitMs }: ListenerOptions): Server => {
  const server = createServer({
    ...tls,
    ALPNProtocols: ['http/1.1', 'http/1.0'],
    handshakeTimeout: handshakeTimeoutMs,
    headersTimeout: headersTimeoutMs,
    // Only an upper bound: plugins/bodies.ts enforces a minimum rate.
    requestTimeout: loadBodyMsMax,
    keepAliveTimeout: keepAliveTimeoutMs,
    connectionsCheckingInterval: connectionCheckMs,
    maxHeaderSize: headerBytesMax,
    insecureHTTPParser: false,
    // Checked in plugins/security.ts, which explains the refusal.
    requireHostHeader: false,
    shouldUpgradeCallback: opensWebSocket,
  });
  server.maxHeadersCount = headersMax;
  server.timeout = Math.max(socketIdleMsMin, responseWaitMs + idleReserveMs);
  // Scripts and health checks often close their sending side and then wait for the response.
  return Object.assign(server, { httpAllowHalfOpen: true });
};

/**
 * Starts one TLS handshake per turn of the event loop, taking sources in rotation. A handshake
 * costs over a millisecond of CPU, so a burst of them would stall established connections.
 */
export class HandshakePacer {
  readonly #start: (socket: Socket) => void;
  readonly #waiting = new RoundRobin<Socket>();

  constructor(start: (socket: Socket) => void) {
    this.#start = start;
  }

  add(socket: Socket, address: string): void {
    if (this.#waiting.size === 0) setImmediate(() => this.#startNext());
    this.#waiting.add(sourceOf(address), socket);
  }

  #startNext(): void {
    let socket = this.#waiting.shift();
    while (socket?.destroyed === true) socket = this.#waiting.shift();
    if (socket !== undefined) this.#start(socket);
    if (this.#waiting.size > 0) setImmediate(() => this.#startNext());
  }
}
