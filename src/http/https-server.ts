// The HTTPS server with every limit said out loud: Node and fastify leave some of them off.
import { randomUUID } from 'node:crypto';
import { createServer as createHttpsServer, type Server, type ServerOptions } from 'node:https';
import { type AddressInfo, Server as NetServer, type Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import {
  handshakeGraceMs,
  handshakeTimeoutMs,
  headerBytesMax,
  headersMax,
  headersTimeoutMs,
  keepAliveTimeoutMs,
  requestsPerSocketMax,
} from '#limits.ts';
import type { AddressLimit } from './address-limit.ts';
import { abortCheaply } from './cheap-aborts.ts';
import {
  connectionCheckMs,
  idleReserveMs,
  loadBodyMsMax,
  socketIdleMsMin,
} from './front-limits.ts';
import type { FruitlessSources } from './fruitless-sources.ts';
import { HandshakeTurns } from './handshake-turns.ts';
import { Lulls } from './lulls.ts';
import type { RefusedFor } from './metrics/front-counters.ts';
import { PlainConnections } from './plain/plain-connections.ts';
import { SilentConnections } from './silent-connections.ts';

/** What to listen on: an address, or a listening handle that another process opened. */
export type ListenTarget =
  | { readonly kind: 'address'; readonly host: string; readonly port: number }
  | { readonly kind: 'handle'; readonly handle: object };

/** A server, and its connections that Node's HTTP does not need to know of yet. */
export interface HttpsServer {
  readonly server: Server;
  readonly silent: SilentConnections;
  readonly fruitless: FruitlessSources;
  readonly plain: PlainConnections;
}

/** What is known of where connections come from. */
interface Sources {
  readonly addresses: AddressLimit;
  readonly fruitless: FruitlessSources;
}

/**
 * A server that does not listen yet; requests are whoever's adds the listener.
 *
 * @param sources count connections, in all and by address, and pace those that lead to nothing
 * @param waitMsMax how long an honest request may wait for its answer without a byte moving
 * @param onRefused told of connections that do not come to a request
 * @param nowMs a monotonic clock
 */
export const createServer = (
  tls: ServerOptions,
  waitMsMax: number,
  { addresses, fruitless }: Sources,
  onRefused: (reason: RefusedFor) => void,
  nowMs: () => number,
): HttpsServer => {
  const server = createHttpsServer({
    ...tls,
    ALPNProtocols: ['http/1.1'],
    handshakeTimeout: handshakeTimeoutMs,
    // Ordinary bodies have less, see slow-bodies.ts.
    requestTimeout: loadBodyMsMax,
    headersTimeout: headersTimeoutMs,
    keepAliveTimeout: keepAliveTimeoutMs,
    connectionsCheckingInterval: connectionCheckMs,
    maxHeaderSize: headerBytesMax,
    insecureHTTPParser: false,
    // The gate does, with an answer that says so.
    requireHostHeader: false,
    joinDuplicateHeaders: false,
  });
  server.maxHeadersCount = headersMax;
  server.maxRequestsPerSocket = requestsPerSocketMax;
  const answerMsMax = Math.max(socketIdleMsMin, waitMsMax + idleReserveMs);
  server.timeout = answerMsMax;
  // Before anything of TLS is done for it.
  const silent = new SilentConnections(nowMs, () => onRefused('handshake'));
  const lulls = new Lulls(nowMs);
  const turns = new HandshakeTurns(nowMs, lulls);
  const beginTls = server.listeners('connection');
  server.removeAllListeners('connection');
  server.on('connection', (socket: Socket) => {
    if (!addresses.arrived(socket)) {
      onRefused('limit');
      socket.destroy();
      return;
    }
    silent.arrived(socket, () => {
      if (speaksHttp(socket)) {
        onRefused('handshake');
        refuse(Object.assign(new Error('no TLS'), { code: noTls }), socket);
        return;
      }
      fruitless.arrived(socket, () => {
        turns.arrived(socket, () => {
          for (const begin of beginTls) begin.call(server, socket);
        });
      });
    });
  });
  const plain = new PlainConnections({
    nowMs,
    answerMsMax,
    requestsMax: requestsPerSocketMax,
    refuseSlow,
    lulls,
  });
  const beginHttp = server.listeners('secureConnection');
  server.removeAllListeners('secureConnection');
  const secured = new WeakSet<TLSSocket>();
  server.on('secureConnection', (socket: TLSSocket) => {
    secured.add(socket);
    plain.arrived(socket, () => {
      for (const begin of beginHttp) begin.call(server, socket);
      abortCheaply(socket);
    });
  });
  // Node would have it answered, but without a handshake nobody can be told anything.
  server.removeAllListeners('tlsClientError');
  server.on('tlsClientError', (error: NodeJS.ErrnoException, socket) => {
    const close = (): void => {
      if (secured.has(socket)) return;
      onRefused('handshake');
      socket.destroy();
    };
    if (error.code === 'ERR_TLS_HANDSHAKE_TIMEOUT') setTimeout(close, handshakeGraceMs).unref();
    else close();
  });
  // CONNECT and Upgrade have no handler, so Node closes such connections.
  server.on('clientError', refuse);
  server.on('checkExpectation', ({ socket }) => {
    refuse(Object.assign(new Error('expects'), { code: expects }), socket);
  });
  return { server, silent, fruitless, plain };
};

const requestLine = /^[A-Z]{3,7} \//;

/** Whether the first bytes are those of a request without TLS; they stay unread. */
const speaksHttp = (socket: Socket): boolean => {
  const bytes = socket.read() as Buffer;
  socket.unshift(bytes);
  return requestLine.test(bytes.toString('latin1', 0, 9));
};

/** Starts to listen; the port it listens on. */
export const listen = (server: Server, target: ListenTarget): Promise<number> =>
  new Promise((resolve, reject) => {
    server.once('error', reject);
    const listening = (): void => {
      server.off('error', reject);
      resolve(portOf(server));
    };
    if (target.kind === 'handle') server.listen(target.handle, listening);
    else server.listen(target.port, target.host, listening);
  });

/**
 * Takes no new connections and lets requests finish. A connection on which nothing is asked is
 * closed after `idleMs`, so that a request on its way to it still gets an answer, with which the
 * connection ends (whoever writes answers says so); what is left after `graceMs` is cut.
 */
export const stop = (
  { server, silent, fruitless, plain }: HttpsServer,
  idleMs: number,
  graceMs: number,
): Promise<void> =>
  new Promise((resolve) => {
    if (!server.listening) {
      resolve();
      return;
    }
    const closeIdle = (): void => {
      silent.closeAll();
      fruitless.closeAll();
      plain.closeIdle();
      server.closeIdleConnections();
    };
    // Not before what has arrived is read: after a pause of this process it was there in time.
    const idle = setInterval(() => setImmediate(closeIdle), Math.min(idleMs, graceMs));
    const cut = setTimeout(() => {
      plain.closeAll();
      server.closeAllConnections();
    }, graceMs);
    // The server's own `close` would close idle connections at once.
    NetServer.prototype.close.call(server, () => {
      clearInterval(idle);
      clearTimeout(cut);
      resolve();
    });
  });

/** host:port that the server listens on; empty while it does not. */
export const boundAddress = (server: Server): string => {
  const address = server.address();
  return address === null || typeof address === 'string'
    ? ''
    : `${hostOf(address)}:${address.port}`;
};

const hostOf = ({ family, address }: AddressInfo): string =>
  family === 'IPv6' ? `[${address}]` : address;

const portOf = (server: Server): number => {
  const address = server.address();
  return address === null || typeof address === 'string' ? 0 : address.port;
};

/** A body took too long to arrive: its client is told so, and disconnected. */
export const refuseSlow = (socket: Socket): void => {
  refuse(Object.assign(new Error('too slow'), { code: 'ERR_HTTP_REQUEST_TIMEOUT' }), socket);
};

/** A body comes in crumbs: its client is told so, and disconnected. */
export const refuseCrumbs = (socket: Socket): void => {
  refuse(Object.assign(new Error('crumbs'), { code: crumbs }), socket);
};

const crumbs = 'crumbs';
const noTls = 'no TLS';
const expects = 'expects';

/** What could not be parsed as HTTP is told so, and disconnected. */
const refuse = (error: NodeJS.ErrnoException, socket: Socket): void => {
  // It is told so already, and more of what cannot be read has come.
  if (socket.writableEnded) return;
  if (!socket.writable || error.code === 'ECONNRESET') {
    socket.destroy();
    return;
  }
  // Its client may be gone by now, and on a connection without TLS nobody else listens.
  socket.on('error', () => socket.destroy());
  // Node takes its parser off a connection whose data somebody else listens to.
  socket.removeAllListeners('data');
  socket.on('data', () => socket.pause());
  const [line, message] = refusals.get(error.code ?? '') ?? refusedAsUnreadable;
  const requestId = randomUUID();
  const body = JSON.stringify({ error: message, code: 'bad_request', requestId });
  socket.end(
    `HTTP/1.1 ${line}\r\nContent-Type: application/json; charset=utf-8\r\nContent-Length: ${body.length}\r\nX-Request-Id: ${requestId}\r\nConnection: close\r\n\r\n${body}`,
    () => socket.destroy(),
  );
};

const refusedAsUnreadable = ['400 Bad Request', 'This is not a request that can be read'] as const;

const refusals: ReadonlyMap<string, readonly [string, string]> = new Map([
  [
    'HPE_HEADER_OVERFLOW',
    ['431 Request Header Fields Too Large', 'The headers are more than 100, or larger than 16 KiB'],
  ],
  [noTls, ['400 Bad Request', 'This port speaks HTTPS only: ask with https://']],
  [expects, ['417 Expectation Failed', 'Nothing but 100-continue can be expected']],
  [crumbs, ['400 Bad Request', 'The body comes in chunks of a few bytes: send larger ones']],
  ['ERR_HTTP_REQUEST_TIMEOUT', ['408 Request Timeout', 'The request took too long to arrive']],
]);
