// Opens a port for other nodes, the peer port or the join port, behind a handshake queue.
import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { createServer as createSecureServer, type TLSSocket, type TlsOptions } from 'node:tls';
import { bindHostOf, unmapped } from '#base/io/addresses.ts';
import { HandshakeQueue, nodePortSizes, type OnRefused } from '#security/tls/handshake-queue.ts';
import type { PeerMaterial } from '#security/tls/tls-options.ts';
import { listenError } from './peer-address.ts';

/** With Node's default of 511, the kernel would drop expected clients during a flood. */
const backlog = 4096;

interface Accepted {
  /** ip:port */
  readonly from: string;
  /** The CA file (PEM) that the handshake used. */
  readonly ca: string;
  /** The connection may be evicted until this is called. */
  readonly release: () => void;
}

export interface NodePortOptions {
  readonly host: string;
  readonly port: number;
  /** The setting with that address, for error messages. */
  readonly setting: string;
  readonly material: () => PeerMaterial;
  readonly tlsOptionsOf: (material: PeerMaterial) => TlsOptions;
  readonly priorityNames: () => readonly string[];
  readonly onSecure: (socket: TLSSocket, accepted: Accepted) => void;
  readonly onRefused: OnRefused;
}

export interface NodePort {
  readonly port: number;
  /** Stops listening and closes the connections that are not released. */
  close(): Promise<void>;
}

/** A TCP socket remembers its address after closing; the TLS socket above it does not. */
const endpointOf = ({ remoteAddress, remotePort }: Socket): string =>
  `${unmapped(remoteAddress ?? 'unknown')}:${remotePort ?? 0}`;

/** @throws CodedError `address_in_use`, `config_invalid` */
export const openNodePort = async (options: NodePortOptions): Promise<NodePort> => {
  const { host, port, setting, tlsOptionsOf } = options;
  let material = options.material();
  const tlsServer = createSecureServer(tlsOptionsOf(material));
  const handshakeCas = new WeakMap<Socket, string>();
  const queue: HandshakeQueue = new HandshakeQueue({
    server: tlsServer,
    sizes: nodePortSizes(),
    priorityNames: options.priorityNames,
    beforeHandshake: (tcpSocket) => {
      const current = options.material();
      if (current !== material) tlsServer.setSecureContext(tlsOptionsOf(current));
      material = current;
      handshakeCas.set(tcpSocket, current.ca);
    },
    onSecure: (socket, tcpSocket) =>
      options.onSecure(socket, {
        from: endpointOf(tcpSocket),
        ca: handshakeCas.get(tcpSocket) ?? '',
        release: () => queue.release(socket),
      }),
    onRefused: (socket, reason, cause, code) =>
      options.onRefused(endpointOf(socket), reason, cause, code),
  });
  const server = createServer((socket) => queue.accept(socket));
  server.listen({ host: bindHostOf(host), port, backlog });
  await once(server, 'listening').catch((cause: NodeJS.ErrnoException) => {
    throw listenError(setting, `${host}:${port}`, cause.code ?? cause.message);
  });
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
