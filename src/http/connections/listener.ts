// The HTTPS server beneath fastify. It takes a connection from accept, through the optional PROXY
// header and the handshake queue, to the end of the TLS handshake.

import type { IncomingMessage } from 'node:http';
import { createServer, type Server, type ServerOptions } from 'node:https';
import { Server as NetServer, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import type { TLSSocket } from 'node:tls';
import { invariant } from '#base/invariant.ts';
import {
  type AddressRange,
  inRanges,
  parseAddressRange,
  sourceOf,
  unmapped,
} from '#base/io/addresses.ts';
import {
  headerBytesMax,
  headersMax,
  headersTimeoutMs,
  keepAliveAdvertisedMs,
  keepAliveTimeoutMs,
  tcpKeepAliveMs,
} from '#base/limits.ts';
import {
  connectionCheckMs,
  idleConnectionMs,
  idleReserveMs,
  loadBodyMsMax,
  socketIdleMsMin,
} from '#http/limits.ts';
import { rejectConnection } from '#http/plugins/errors.ts';
import type { Login } from '#security/auth/principal.ts';
import { containServerErrors, describeContainedError } from '#security/tls/contain-errors.ts';
import type { FirstBytes } from '#security/tls/handshake-lane.ts';
import { HandshakeQueue } from '#security/tls/handshake-queue.ts';
import { type HandshakeFailureCode, trustIssuingCas } from '#security/tls/secure-context.ts';
import { chunkJoiningRequest } from './body-chunks.ts';
import type { Connection, ConnectionTable } from './connection-table.ts';
import { InputBudgets, inputCostUs } from './input-budget.ts';
import { parseProxyHeader } from './proxy-protocol.ts';

export interface ListenerOptions {
  readonly tls: ServerOptions;
  readonly connections: ConnectionTable;
  /** Connections from these CIDR ranges must begin with a PROXY header. No others may. */
  readonly proxies: readonly string[];
  /** The longest time that a request may wait for its response, in milliseconds. */
  readonly responseWaitMs: number;
  /** Called for each connection that the server closes before TLS is established. */
  readonly onRefused: (cause: 'handshake' | 'proxy' | 'displaced') => void;
  /** Called for each failed handshake, with the client's address. */
  readonly onHandshakeFailed: (
    address: string,
    reason: string,
    code?: HandshakeFailureCode,
  ) => void;
  /** Whether a connection presented a certificate that is not acceptable. */
  readonly isRefused: (socket: TLSSocket) => boolean;
}

/** The connection table bounds the first two stages. The third holds a storm of 500 clients. */
const stageSizes = { silent: Infinity, waiting: Infinity, authenticating: 512, reading: 4 };

const plainHttp = /^[A-Z]{3,7} \//;

export class Listener {
  readonly server: Server;
  readonly budgets = new InputBudgets();
  readonly #handshakes: HandshakeQueue;
  readonly #options: ListenerOptions;
  readonly #proxies: readonly AddressRange[];
  /** Connections without TLS yet, by their TCP socket. */
  readonly #pending = new Map<Socket, Connection>();
  /** Connections with a lower `sequence` close after their next response. */
  #retiredBefore = 0;
  #closed: Promise<unknown> | undefined;
  /** The steps of a stop, in order. */
  phase: 'serving' | 'notice' | 'draining' | 'closing' | 'refusing' = 'serving';
  /** Set by `/readyz?linger`: a load balancer would take a closed port for a crash. */
  lingers = false;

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
    const server = createHttpsServer(options, this.budgets);
    this.server = server;
    containServerErrors(server, (socket, error) => {
      options.onHandshakeFailed(
        unmapped(socket.remoteAddress ?? ''),
        describeContainedError(error),
        'internal_error',
      );
      socket.destroy();
    });

    this.#handshakes = new HandshakeQueue({
      server,
      sizes: stageSizes,
      onSecure: (socket, tcpSocket) => this.#establish(socket, tcpSocket),
      onRefused: (socket, reason, cause, code) => {
        options.onRefused(cause === 'limit' ? 'displaced' : 'handshake');
        options.onHandshakeFailed(this.#pending.get(socket)?.address ?? '', reason, code);
      },
    });
    server.on('connection', (socket: Socket) => this.#accept(socket));
    server.on('secureConnection', (socket) => this.budgets.add(socket, this.#sourceOf(socket)));
    server.on('upgrade', ({ socket }) => {
      this.budgets.spend(socket, inputCostUs.upgrade);
      // Node has taken its timers off such a socket. This one lasts until the upgrade succeeds.
      socket.setTimeout(headersTimeoutMs, () => socket.destroy());
    });
    server.on('checkExpectation', ({ socket }) => {
      rejectConnection(socket, 417, 'The only supported Expect header is 100-continue');
    });
  }

  /** Ends the limits that a TLS connection has before a login. */
  recordLogin(socket: Socket, login: Login): void {
    this.budgets.recordLogin(socket, this.#sourceOf(socket), login.principal.name);
    // Anyone can act as the anonymous user, so that earns no more handshakes.
    if (login.by !== 'nothing') this.#handshakes.recordLogin(socket);
  }

  isRetired({ sequence }: Connection): boolean {
    return sequence < this.#retiredBefore;
  }

  /** `host:port`, or an empty string when not listening. */
  get address(): string {
    const bound = this.server.address();
    if (bound === null || typeof bound === 'string') return '';
    return `${bound.family === 'IPv6' ? `[${bound.address}]` : bound.address}:${bound.port}`;
  }

  /** A client that is sent here again meanwhile keeps its new connection until the drain. */
  async giveNotice(ms: number): Promise<void> {
    const { acceptedTotal, hasClients, lastLoginMs } = this.#options.connections;
    this.phase = 'notice';
    this.#retiredBefore = acceptedTotal;
    // A load balancer's clients may be between two connections.
    if (hasClients || (this.lingers && performance.now() - lastLoginMs < ms)) await sleep(ms);
  }

  /** Idle connections stay open. A load balancer without health checks needs the port closed. */
  drain(): void {
    this.phase = 'draining';
    this.#retiredBefore = Infinity;
    if (!this.lingers) void this.#stopListening();
  }

  /** Accepts no connection, and after `acceptMs` no request. Closes the rest after `graceMs`. */
  async close(graceMs: number, acceptMs: number): Promise<void> {
    this.phase = 'closing';
    this.#retiredBefore = Infinity;
    const closeIdle = (): void => {
      for (const { socket } of this.#pending.values()) if (socket.bytesRead === 0) socket.destroy();
      this.server.closeIdleConnections();
    };
    const refuse = (): void => {
      this.phase = 'refusing';
    };
    // The HTTP server's own close() drops idle connections at once, and with them any request that
    // is in transit. Wait briefly instead, and read what has arrived first.
    using _idle = setInterval(() => setImmediate(closeIdle), Math.min(idleConnectionMs, graceMs));
    using _refusal = setTimeout(() => setImmediate(refuse), acceptMs);
    using _deadline = setTimeout(() => this.#options.connections.closeAll(), graceMs);
    await this.#stopListening();
  }

  /** Resolves when the last connection has closed. */
  #stopListening(): Promise<unknown> {
    this.#closed ??= new Promise((resolve) => NetServer.prototype.close.call(this.server, resolve));
    return this.#closed;
  }

  #accept(socket: Socket): void {
    if (socket.remoteAddress === undefined) {
      socket.destroy();
      return;
    }
    // With its defaults, Node.js closes a connection after ten seconds of unanswered probes, which
    // even a short network outage would exceed.
    socket.setKeepAlive({
      enable: true,
      initialDelay: tcpKeepAliveMs,
      interval: tcpKeepAliveMs / 4,
    });
    const connection = this.#options.connections.add(socket, unmapped(socket.remoteAddress));
    this.#pending.set(socket, connection);
    socket.once('close', () => this.#pending.delete(socket));
    const isProxy = inRanges(connection.address, this.#proxies);
    this.#handshakes.accept(socket, (received) => this.#screen(connection, received, isProxy));
  }

  /** Reads the PROXY header, and turns away clients that do not speak TLS. */
  #screen(connection: Connection, received: Buffer, isProxy: boolean): FirstBytes | undefined {
    const { socket } = connection;
    let bytes = received;
    if (isProxy) {
      const header = parseProxyHeader(received);
      if (header.kind === 'invalid') this.#refuseProxy(socket);
      if (header.kind !== 'complete') return undefined;
      connection.address = header.address ?? connection.address;
      bytes = received.subarray(header.length);
    }
    this.#options.connections.setStage(connection, bytes.length === 0 ? 'accepted' : 'handshake');
    if (plainHttp.test(bytes.toString('latin1', 0, 9))) {
      this.#options.onRefused('handshake');
      rejectConnection(socket, 400, 'This port accepts HTTPS only: use https://');
    } else if (parseProxyHeader(bytes).kind === 'complete') this.#refuseProxy(socket);
    else if (bytes.length > 0) return { source: sourceOf(connection.address), bytes };
    return undefined;
  }

  #establish(socket: TLSSocket, tcpSocket: Socket): void {
    const connection = this.#pending.get(tcpSocket);
    if (connection === undefined) {
      socket.destroy();
      return;
    }
    this.#pending.delete(tcpSocket);
    this.#options.connections.establish(connection, socket);
    socket.allowHalfOpen = true;
    // A refused certificate holds much memory, so the queue keeps bounding such connections.
    if (this.#options.isRefused(socket)) connection.isRefused = true;
    else this.#handshakes.release(socket);
  }

  #sourceOf(socket: Socket): string {
    return sourceOf(this.#options.connections.find(socket)?.address ?? '');
  }

  #refuseProxy(socket: Socket): void {
    this.#options.onRefused('proxy');
    socket.destroy();
  }
}

/** Any other Upgrade header is ignored, as by nginx. Java's client always sends `h2c`. */
const opensWebSocket = ({ method, url = '', headers }: IncomingMessage): boolean =>
  method === 'GET' &&
  /^\/(?:v3\/socket)?(?:\?|$)/.test(url) &&
  headers.upgrade?.toLowerCase() === 'websocket';

const createHttpsServer = (
  { tls, responseWaitMs }: ListenerOptions,
  budgets: InputBudgets,
): Server => {
  const server = createServer({
    ...tls,
    IncomingMessage: chunkJoiningRequest(budgets),
    ALPNProtocols: ['http/1.1', 'http/1.0'],
    headersTimeout: headersTimeoutMs,
    // Only an upper bound: plugins/bodies.ts enforces a minimum rate.
    requestTimeout: loadBodyMsMax,
    // Node.js sends `keepAliveTimeout` in the header Keep-Alive, but closes an idle connection only
    // after `keepAliveTimeoutBuffer` more.
    keepAliveTimeout: keepAliveAdvertisedMs,
    keepAliveTimeoutBuffer: keepAliveTimeoutMs - keepAliveAdvertisedMs,
    connectionsCheckingInterval: connectionCheckMs,
    maxHeaderSize: headerBytesMax,
    insecureHTTPParser: false,
    // Checked in plugins/security.ts, which explains the refusal.
    requireHostHeader: false,
    shouldUpgradeCallback: opensWebSocket,
  });
  if (tls.ca !== undefined) trustIssuingCas(server);
  server.maxHeadersCount = headersMax;
  server.timeout = Math.max(socketIdleMsMin, responseWaitMs + idleReserveMs);
  // Scripts and health checks often close their sending side and then wait for the response.
  return Object.assign(server, { httpAllowHalfOpen: true });
};
