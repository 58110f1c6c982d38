// LST-01: every outgoing connection verifies the server in the same way. Peer links, snapshots and
// joins send no data to any hostile server.
import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import { createServer as createTls, type TlsOptions } from 'node:tls';
import { nodeNameFrom } from '#base/identity/names.ts';
import { joinCluster } from '#cluster/join/join-client.ts';
import { encodeOffer, joinFrame } from '#cluster/join/join-messages.ts';
import { frameOf } from '#replication/transport/frame-link.ts';
import { newPrivateKey } from '#security/tls/build-certificate.ts';
import { keyPinOf } from '#security/tls/certificate.ts';
import { selfSignedCertificate } from '#security/tls/self-signed-certificate.ts';
import { createClaim } from '#test/e2e/support/hostile-joining-node.ts';
import { openNode, peerCa, until } from '#test/replication/transport/nodes.ts';
import { oidClientAuth, oidServerAuth } from '#test/security/tls/der.ts';
import { cluster } from '#test/security/tls/hostile-certificates.ts';
import { hostileLeaves, issue, nodeBase } from './hostile-leaves.ts';

/** A kind of outgoing connection. */
interface DialerKind {
  readonly name: string;
  readonly alpn: string;
  readonly dial: (port: number) => Promise<string>;
}

const dialerKinds: readonly DialerKind[] = [
  {
    name: 'a link',
    alpn: 'stockade-peer/1',
    dial: async (port) => {
      const dialer = await openNode('n1');
      dialer.transport.setPeers(new Map([[nodeNameFrom('n2'), `127.0.0.1:${port}`]]));
      await until('a failure is reported', () => dialer.links.length > 0);
      await dialer.transport.close();
      return dialer.links[0] ?? '';
    },
  },
  {
    name: 'a snapshot',
    alpn: 'stockade-peer/1',
    dial: async (port) => {
      const dialer = await openNode('n1');
      dialer.transport.setPeers(new Map([[nodeNameFrom('n2'), `127.0.0.1:${port}`]]));
      const reason = await new Promise<string>((resolve) => {
        dialer.transport.sendSnapshot(nodeNameFrom('n2'), {
          announcement: {
            formatVersion: 1,
            senderTerm: 1,
            index: 1,
            term: 1,
            bytes: 1,
            rawBytes: 1,
            digest: '0'.repeat(64),
          },
          read: () => Promise.resolve(Buffer.from('x')),
          onEnd: (end) => resolve(end.kind === 'failed' ? end.reason : 'accepted'),
        });
      });
      await dialer.transport.close();
      return reason;
    },
  },
  {
    name: 'a joining node',
    alpn: 'stockade-join/1',
    dial: async (port) => {
      const key = newPrivateKey();
      const name = nodeNameFrom('n9');
      const identity = { kind: 'node', cluster, name } as const;
      const certificate = selfSignedCertificate({
        identity,
        commonName: 'n9',
        key,
        nowMs: Date.now(),
      });
      const seed = Buffer.alloc(32, 7);
      const caPin = keyPinOf(new X509Certificate(peerCa.certificate));
      const token = {
        cluster,
        name,
        caPin,
        seed,
        expiresMs: Date.now() + 60_000,
        addresses: [`127.0.0.1:${port}`],
      };
      const claim = createClaim(token, key, '127.0.0.1:1');
      return joinCluster({ token, claim, certificate, key }).then(
        () => 'joined',
        (error: unknown) => (error instanceof Error ? error.message : ''),
      );
    },
  },
];

/** A server that presents this certificate and counts the application bytes it receives. */
const startServer = async (
  options: TlsOptions,
): Promise<{ port: number; received: () => number; close: () => void }> => {
  let received = 0;
  const server = createTls(options, (socket) => {
    socket.on('error', () => undefined);
    socket.on('data', (bytes) => {
      received += bytes.length;
    });
    // A joining node first sees the real CA certificate, which any server can present.
    if (
      socket.alpnProtocol === 'stockade-join/1' &&
      socket.getPeerX509Certificate() === undefined
    ) {
      socket.end(frameOf(joinFrame.offer, encodeOffer(peerCa.certificate)));
    }
  });
  server.on('tlsClientError', (_error, socket) => socket.destroy());
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  return {
    port: (server.address() as AddressInfo).port,
    received: () => received,
    close: () => server.close(),
  };
};

const hostileServers: typeof hostileLeaves = [
  ...hostileLeaves,
  ['TLS-17 for clients only', (base) => issue(base, { purposes: [oidClientAuth] })],
  ['TLS-17 for servers only', (base) => issue(base, { purposes: [oidServerAuth] })],
];

for (const { name, alpn, dial } of dialerKinds) {
  for (const [label, createLeaf] of hostileServers) {
    test(`LST-01 TLS-05 ${label}: ${name} sends no data to this server`, async () => {
      const { certificate, key } = createLeaf(nodeBase);
      const server = await startServer({
        cert: certificate,
        key,
        ciphers: 'DEFAULT:@SECLEVEL=0',
        minVersion: 'TLSv1.3',
        requestCert: true,
        rejectUnauthorized: false,
        ALPNProtocols: [alpn],
      });
      const reason = await dial(server.port);
      server.close();
      assert.equal(server.received(), 0, reason);
      assert.doesNotMatch(reason, /^(?:joined|accepted)$| up: /);
    });
  }

  test(`LST-01 TLS-10 ${name} sends no data to a server that selects no Stockade protocol`, async () => {
    const { certificate, key } = issue(nodeBase);
    const server = await startServer({
      cert: certificate,
      key,
      minVersion: 'TLSv1.3',
      requestCert: true,
      rejectUnauthorized: false,
    });
    const reason = await dial(server.port);
    server.close();
    assert.equal(server.received(), 0, reason);
  });
}
