// The peer port. It accepts only TLS 1.3 with a node certificate from the peer CA, and limits the
// resources that unauthenticated clients can use.
import { type AddressInfo, createServer, type Server, Socket } from 'node:net';
import { createServer as createSecureServer, type TLSSocket } from 'node:tls';
import { CodedError } from '#errors.ts';
import type { ClusterId } from '#identity/names.ts';
import { handshakeGraceMs } from '#limits.ts';
import { type AuthenticatedNode, identifyPeer } from '#tls/peer-identity.ts';
import {
  introductionAlpn,
  type PeerMaterial,
  peerAlpn,
  peerServerOptions,
} from '#tls/tls-options.ts';
import { HandshakeQueue, listenBacklog, priorityName } from './handshake-queue.ts';
import type { RefusalCause } from './transport.ts';

export interface PeerListenerOptions {
  readonly host: string;
  readonly port: number;
  readonly cluster: ClusterId;
  readonly material: () => PeerMaterial;
  /** Call `markAsMember` once the peer is known to be a member. Until then it may be evicted. */
  readonly onAuthenticated: (
    socket: TLSSocket,
    authenticated: AuthenticatedNode,
    markAsMember: () => void,
  ) => void;
  /** Receives a connection for an introduction. It remains subject to eviction. */
  readonly onIntroduction: (socket: TLSSocket, authenticated: AuthenticatedNode) => void;
  readonly onRefused: (remoteAddress: string, reason: string, cause: RefusalCause) => void;
  /** This node's store id. Members know it from the cluster record, and get priority with it. */
  readonly storeId: string;
}

export interface PeerListener {
  readonly port: number;
  /** Stops listening and closes the connections that are not yet identified. */
  close(): Promise<void>;
}

/** The TCP socket under a TLS socket, from a field that Node does not document. */
const tcpSocketOf = (socket: TLSSocket): Socket => {
  const parent: unknown = Reflect.get(socket, '_parent');
  return parent instanceof Socket ? parent : socket;
};

/** A TCP socket remembers its address after closing; the TLS socket above it does not. */
const endpointOf = ({ remoteAddress, remotePort }: Socket): string =>
  `${remoteAddress ?? 'unknown'}:${remotePort ?? 0}`;

/** Opens the port. @throws CodedError `address_in_use`, `config_invalid`, `certificate_invalid` */
export const openPeerListener = async (options: PeerListenerOptions): Promise<PeerListener> => {
  let material = options.material();
  const tlsServer = createSecureServer(peerServerOptions(material));
  const priorityNames = [priorityName(options.storeId)];
  const handshakeCas = new WeakMap<Socket, string>();
  const queue = new HandshakeQueue({
    priorityNames: () => priorityNames,
    onDropped: (socket, reason, cause) => options.onRefused(endpointOf(socket), reason, cause),
    startHandshake: (socket) => {
      const current = options.material();
      if (current !== material) tlsServer.setSecureContext(peerServerOptions(current));
      material = current;
      handshakeCas.set(socket, current.ca);
      tlsServer.emit('connection', socket);
    },
  });
  const server = createServer((socket) => queue.accept(socket));
  const completedHandshakes = new WeakSet<TLSSocket>();
  // Node reports a failed or timed-out handshake but does not close the socket.
  tlsServer.on('tlsClientError', (error: NodeJS.ErrnoException, socket) => {
    const endpoint = endpointOf(tcpSocketOf(socket));
    const refuse = (): void => {
      if (completedHandshakes.has(socket)) return;
      // For a rejected certificate the error is only "socket hang up".
      const { authorizationError } = socket;
      const cause = authorizationError ? 'certificate' : 'handshake';
      options.onRefused(endpoint, String(authorizationError || error.message), cause);
      socket.destroy();
    };
    if (error.code === 'ERR_TLS_HANDSHAKE_TIMEOUT') setTimeout(refuse, handshakeGraceMs).unref();
    else refuse();
  });
  tlsServer.on('secureConnection', (socket) => {
    completedHandshakes.add(socket);
    const tcpSocket = tcpSocketOf(socket);
    const isIntroduction = socket.alpnProtocol === introductionAlpn;
    const protocol = isIntroduction ? introductionAlpn : peerAlpn;
    const authenticated = identifyPeer(socket, {
      cluster: options.cluster,
      name: undefined,
      protocol,
    });
    if (authenticated.kind === 'refused') {
      options.onRefused(endpointOf(tcpSocket), authenticated.reason, 'certificate');
      socket.on('error', () => undefined);
      socket.destroy();
      return;
    }
    const verified = { ...authenticated, verifiedBy: handshakeCas.get(tcpSocket) ?? '' };
    if (isIntroduction) options.onIntroduction(socket, verified);
    else options.onAuthenticated(socket, verified, () => queue.release(tcpSocket));
  });

  await listen(server, options);
  // A failed accept, for example at the file descriptor limit, must not close the port.
  server.on('error', (error) => options.onRefused('unknown', error.message, 'limit'));
  return {
    port: (server.address() as AddressInfo).port,
    close: () =>
      new Promise((resolve) => {
        server.close(() => resolve());
        queue.close();
      }),
  };
};

const listen = (server: Server, { host, port }: PeerListenerOptions): Promise<void> =>
  new Promise((resolve, reject) => {
    server.once('error', (cause: NodeJS.ErrnoException) => {
      const address = `${host}:${port}`;
      reject(
        cause.code === 'EADDRINUSE'
          ? new CodedError('address_in_use', `another program listens on ${address}`, {
              hint: 'Stop it, or set peer.listen to a free port.',
              cause,
            })
          : new CodedError('config_invalid', `cannot listen on ${address}: ${cause.message}`, {
              hint: 'peer.listen must be an address of this machine and a port it may open.',
              cause,
            }),
      );
    });
    server.listen({ host, port, backlog: listenBacklog }, () => {
      server.removeAllListeners('error');
      resolve();
    });
  });
