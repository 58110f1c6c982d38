// The peer port: accepts TLS 1.3 with a certificate of our peer CA and nothing else, and hands over
// sockets whose node is proved. Bounds what strangers cost until then.
import { type AddressInfo, createServer, type Server, Socket } from 'node:net';
import { createServer as createSecureServer, type TLSSocket } from 'node:tls';
import { CodedError } from '#errors.ts';
import type { ClusterId } from '#identity/cluster-id.ts';
import { handshakeGraceMs } from '#limits.ts';
import { identifyPeer, type ProvedNode } from '#tls/peer-identity.ts';
import { meetAlpn, type PeerMaterial, peerAlpn, peerServerOptions } from '#tls/tls-options.ts';
import { HandshakeQueue, listenBacklog, priorityName } from './handshake-queue.ts';
import type { RefusedFor } from './transport.ts';

/** Settings of the port. */
export interface PeerListenerOptions {
  readonly host: string;
  readonly port: number;
  readonly cluster: ClusterId;
  readonly material: () => PeerMaterial;
  /**
   * `identified` is to be called once the peer is known as a member: until then it may be evicted.
   */
  readonly onProved: (socket: TLSSocket, proved: ProvedNode, identified: () => void) => void;
  /** A node of the cluster wants to meet this one; it counts as a stranger for as long. */
  readonly onMeeting: (socket: TLSSocket, proved: ProvedNode) => void;
  readonly onRefused: (remoteAddress: string, reason: string, why: RefusedFor) => void;
  /** This node's store id. Members know it from the cluster record, and get priority with it. */
  readonly storeId: string;
}

/** An open port. */
export interface PeerListener {
  readonly port: number;
  /** Takes no new connections and ends those that have not been handed over. */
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
  const secure = createSecureServer(peerServerOptions(material));
  const priorityNames = [priorityName(options.storeId)];
  const queue = new HandshakeQueue({
    priorityNames: () => priorityNames,
    onDropped: (socket, reason, why) => options.onRefused(endpointOf(socket), reason, why),
    startHandshake: (socket) => {
      const current = options.material();
      if (current !== material) secure.setSecureContext(peerServerOptions(current));
      material = current;
      secure.emit('connection', socket);
    },
  });
  const server = createServer((socket) => queue.accept(socket));
  const secured = new WeakSet<TLSSocket>();
  // Node only *tells* of a failed or overdue handshake; the socket would stay open for ever (D3).
  secure.on('tlsClientError', (error: NodeJS.ErrnoException, socket) => {
    const endpoint = endpointOf(tcpSocketOf(socket));
    const refuse = (): void => {
      if (secured.has(socket)) return;
      // Why a certificate was refused stands here only; the error says "socket hang up".
      const { authorizationError } = socket;
      const why = authorizationError ? 'certificate' : 'handshake';
      options.onRefused(endpoint, String(authorizationError || error.message), why);
      socket.destroy();
    };
    if (error.code === 'ERR_TLS_HANDSHAKE_TIMEOUT') setTimeout(refuse, handshakeGraceMs).unref();
    else refuse();
  });
  secure.on('secureConnection', (socket) => {
    secured.add(socket);
    const tcpSocket = tcpSocketOf(socket);
    const meets = socket.alpnProtocol === meetAlpn;
    const protocol = meets ? meetAlpn : peerAlpn;
    const proved = identifyPeer(socket, { cluster: options.cluster, name: undefined, protocol });
    if (proved.kind === 'refused') {
      options.onRefused(endpointOf(tcpSocket), proved.reason, 'certificate');
      socket.on('error', () => undefined);
      socket.destroy();
      return;
    }
    if (meets) options.onMeeting(socket, proved);
    else options.onProved(socket, proved, () => queue.release(tcpSocket));
  });

  await listening(server, options);
  // A connection that could not be accepted (no file descriptors left): the port stays open.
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

const listening = (server: Server, { host, port }: PeerListenerOptions): Promise<void> =>
  new Promise((resolve, reject) => {
    server.once('error', (cause: NodeJS.ErrnoException) => {
      const place = `${host}:${port}`;
      reject(
        cause.code === 'EADDRINUSE'
          ? new CodedError('address_in_use', `another program listens on ${place}`, {
              hint: 'Stop it, or set peer.listen to a free port.',
              cause,
            })
          : new CodedError('config_invalid', `cannot listen on ${place}: ${cause.message}`, {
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
