// Mutual TLS 1.3 handshakes on loopback with issued certificates.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import { connect, createServer, type SecureContextOptions, type TLSSocket } from 'node:tls';
import { certificateUriOf } from '#base/identity/certificate-uri.ts';
import { nodeNameFrom } from '#base/identity/names.ts';
import { ada, cluster, n1 } from '#test/certs-tool/fixture.ts';
import { createAuthority, issueHttps, issueNode, issueUser } from '#test/security/tls/test-pki.ts';

const peerCa = createAuthority({ kind: 'peer', cluster });
const clientCa = createAuthority({ kind: 'client', cluster });
const n2 = nodeNameFrom('n2');
const node = (name: typeof n1, authority = peerCa) =>
  issueNode({ authority, cluster, name, hosts: ['127.0.0.1', 'localhost'] });
const [server, dialer] = [node(n1), node(n2)];
const user = issueUser({ authority: clientCa, cluster, name: ada });
const https = issueHttps({ authority: clientCa, cluster, hosts: ['localhost', '127.0.0.1'] });

interface Credentials {
  readonly certificate: string;
  readonly key: string;
}

interface HandshakeOptions {
  readonly server: Credentials;
  readonly serverCa: string;
  readonly client: Credentials;
  readonly clientCa: string;
}

interface Outcome {
  /** The server's error, if it rejected the connection. */
  readonly rejection: string | undefined;
  readonly protocol: string | null;
  readonly clientNames: string | undefined;
  readonly serverNames: string | undefined;
}

const contextOf = ({ certificate, key }: Credentials, ca: string): SecureContextOptions => ({
  cert: certificate,
  key,
  ca,
  minVersion: 'TLSv1.3',
});

const errorOf = (error: Error, socket: TLSSocket): string =>
  String(socket.authorizationError ?? error.message);

const handshake = async (options: HandshakeOptions): Promise<Outcome> => {
  const listener = createServer({
    ...contextOf(options.server, options.serverCa),
    requestCert: true,
    rejectUnauthorized: true,
  });
  let [rejection, clientNames]: (string | undefined)[] = [];
  listener.on('tlsClientError', (error, socket) => {
    rejection = errorOf(error, socket);
    socket.destroy();
  });
  listener.on('secureConnection', (socket) => {
    clientNames = socket.getPeerX509Certificate()?.subjectAltName;
    socket.on('error', () => {});
    socket.end('hello');
  });
  listener.listen(0, '127.0.0.1');
  await once(listener, 'listening');
  const { port } = listener.address() as AddressInfo;
  const socket = connect({
    host: '127.0.0.1',
    port,
    servername: 'localhost',
    ...contextOf(options.client, options.clientCa),
  });
  let [serverNames, protocol]: [string | undefined, string | null] = [undefined, null];
  socket.on('secureConnect', () => {
    serverNames = socket.getPeerX509Certificate()?.subjectAltName;
    protocol = socket.getProtocol();
  });
  socket.on('error', (error) => {
    rejection ??= errorOf(error, socket);
  });
  socket.resume();
  await once(socket, 'close');
  listener.close();
  await once(listener, 'close');
  return { rejection, protocol, clientNames, serverNames };
};

const uriOf = (kind: 'node', name: typeof n1): string => certificateUriOf({ kind, cluster, name });

test("two nodes complete a TLS 1.3 handshake and see each other's URI", async () => {
  const outcome = await handshake({
    server,
    serverCa: peerCa.certificate,
    client: dialer,
    clientCa: peerCa.certificate,
  });
  const hosts = ', IP Address:127.0.0.1, DNS:localhost';
  assert.deepEqual(outcome, {
    rejection: undefined,
    protocol: 'TLSv1.3',
    clientNames: `URI:${uriOf('node', n2)}${hosts}`,
    serverNames: `URI:${uriOf('node', n1)}${hosts}`,
  });
});

test('a user completes a handshake with an HTTPS server', async () => {
  const outcome = await handshake({
    server: https,
    serverCa: clientCa.certificate,
    client: user,
    clientCa: clientCa.certificate,
  });
  assert.equal(outcome.rejection, undefined);
  assert.equal(outcome.clientNames, `URI:spiffe://${cluster}/user/ada`);
});

test('ID-07 a user certificate is rejected by a server that trusts the peer CA', async () => {
  const { rejection, clientNames } = await handshake({
    server,
    serverCa: peerCa.certificate,
    client: user,
    clientCa: peerCa.certificate,
  });
  assert.equal(rejection, 'UNABLE_TO_VERIFY_LEAF_SIGNATURE');
  assert.equal(clientNames, undefined);
});

test('TLS-17 an HTTPS server certificate is refused as a client', async () => {
  const { rejection } = await handshake({
    server: https,
    serverCa: clientCa.certificate,
    client: https,
    clientCa: clientCa.certificate,
  });
  assert.equal(rejection, 'INVALID_PURPOSE');
});

test('TLS-06 a CA with the very same name but another key is not trusted', async () => {
  const impostorCa = createAuthority({ kind: 'peer', cluster });
  const { rejection, clientNames } = await handshake({
    server,
    serverCa: peerCa.certificate,
    client: node(n2, impostorCa),
    clientCa: peerCa.certificate,
  });
  assert.equal(rejection, 'UNABLE_TO_VERIFY_LEAF_SIGNATURE');
  assert.equal(clientNames, undefined);
});

test('ROLL-01 certificates of both CAs are accepted while both are trusted', async () => {
  const next = createAuthority({ kind: 'peer', cluster, generation: 2 });
  const bothCas = next.certificate + peerCa.certificate;
  for (const [listening, dialing] of [
    [server, node(n2, next)],
    [node(n1, next), dialer],
  ] as const) {
    const { rejection } = await handshake({
      server: listening,
      serverCa: bothCas,
      client: dialing,
      clientCa: bothCas,
    });
    assert.equal(rejection, undefined);
  }
});
