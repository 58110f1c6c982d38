// Runs real TLS handshakes on loopback.
import type { AddressInfo } from 'node:net';
import type { TlsOptions } from 'node:tls';
import {
  type ConnectionOptions,
  connect,
  createServer,
  type Server,
  type TLSSocket,
} from 'node:tls';

/** The result of a connection attempt. The server sends one byte to accepted clients. */
export type Handshake =
  | {
      readonly kind: 'accepted';
      readonly protocol: string | null;
      readonly alpn: string | false | null;
      readonly group: string | undefined;
      readonly reused: boolean;
      readonly session: Buffer | undefined;
    }
  | { readonly kind: 'refused'; readonly code: string };

/** A listener that sends "!" to every client it accepts. */
export const listen = async (options: TlsOptions): Promise<{ server: Server; port: number }> => {
  // A timeout on a slow machine must not look like a rejection.
  const server = createServer({ ...options, handshakeTimeout: 120_000 }, (socket: TLSSocket) => {
    socket.on('error', () => undefined);
    socket.write('!');
  });
  server.on('tlsClientError', (_error, socket) => socket.destroy());
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  return { server, port: (server.address() as AddressInfo).port };
};

export const handshake = (port: number, options: ConnectionOptions): Promise<Handshake> =>
  new Promise((resolve) => {
    const socket = connect({ host: '127.0.0.1', port, ...options });
    let code = 'closed';
    let session: Buffer | undefined;
    socket.on('session', (ticket) => {
      session = ticket;
    });
    socket.on('error', (error: NodeJS.ErrnoException) => {
      code = error.code ?? error.message;
    });
    socket.on('close', () => resolve({ kind: 'refused', code }));
    socket.on('data', () => {
      const { name } = socket.getEphemeralKeyInfo() as { name?: string };
      // Wait one event loop turn for a session ticket, which would follow the first byte.
      setImmediate(() => {
        resolve({
          kind: 'accepted',
          protocol: socket.getProtocol(),
          alpn: socket.alpnProtocol,
          group: name,
          reused: socket.isSessionReused(),
          session: session ?? socket.getSession(),
        });
        socket.destroy();
      });
    });
  });
