// Clients and servers that the transport must reject, with real handshakes.
import assert from 'node:assert/strict';
import { type AddressInfo, connect as connectPlain, createServer as createPlain } from 'node:net';
import { test } from 'node:test';
import { type ConnectionOptions, createServer } from 'node:tls';
import { nodeNameFrom } from '#base/identity/names.ts';
import { foreignCertificate } from '#security/tls/self-signed-certificate.ts';
import { type PeerMaterial, peerServerOptions } from '#security/tls/tls-options.ts';
import {
  bitString,
  type DerValue,
  encodeDer,
  objectIdentifier,
  octetString,
  oidClientAuth,
  oidKeyUsage,
  oidServerAuth,
  sequence,
} from '#test/security/tls/der.ts';
import {
  type Changes,
  daysFromNow,
  issueHostile,
  namesOf,
  uriOf,
} from '#test/security/tls/hostile-certificates.ts';
import { createAuthority } from '#test/security/tls/test-pki.ts';
import { dialAs } from './fake-peer.ts';
import { cluster, openNode, peerCa, type TestNode, until } from './nodes.ts';

const n2 = nodeNameFrom('n2');
const ca = peerCa.certificate;
const sameNameCa = createAuthority({ kind: 'peer', cluster });
const otherCa = createAuthority({ kind: 'peer', cluster, generation: 2 });
const issue = (changes: Changes): PeerMaterial => ({
  ...issueHostile({ authority: peerCa, ...changes }),
  ca,
});
const leaf = issueHostile({ authority: peerCa });
const issuedByLeaf = issueHostile({ authority: leaf, subject: 'n3' });
const keyUsageOf = (bits: number, unused: number): DerValue =>
  sequence(
    objectIdentifier(oidKeyUsage),
    octetString(encodeDer(bitString(Uint8Array.of(bits), unused))),
  );
/** keyEncipherment alone; digitalSignature with keyCertSign (RFC 5280, 4.2.1.3). */
const enciphermentOnly = keyUsageOf(0b0010_0000, 5);
const signatureAndCertSign = keyUsageOf(0b1000_0100, 2);
const selfSigned = foreignCertificate({ kind: 'node', cluster, name: n2 }, Date.now());
const expired = { notBefore: daysFromNow(-9), notAfter: daysFromNow(-1) };
const early = { notBefore: daysFromNow(1), notAfter: daysFromNow(9) };

/** The defect, the certificate, and the expected reason for rejection. */
const badClients: readonly (readonly [string, PeerMaterial, string])[] = [
  ['TLS-14 expired', issue(expired), 'CERT_HAS_EXPIRED'],
  ['TLS-15 not yet valid', issue(early), 'CERT_NOT_YET_VALID'],
  [
    'TLS-16 of another authority with the same name',
    issue({ authority: sameNameCa }),
    'CERT_SIGNATURE_FAILURE',
  ],
  [
    'TLS-16 of another authority',
    issue({ authority: otherCa }),
    'UNABLE_TO_GET_ISSUER_CERT_LOCALLY',
  ],
  ['TLS-17 for servers only', issue({ purposes: [oidServerAuth] }), 'INVALID_PURPOSE'],
  ['TLS-17 for clients only', issue({ purposes: [oidClientAuth] }), 'wrong_purpose'],
  ['TLS-17 without a purpose', issue({ purposes: [] }), 'wrong_purpose'],
  ['TLS-18 not for signatures', issue({ keyUsage: enciphermentOnly }), 'INVALID_PURPOSE'],
  ['TLS-19 self-signed', { ...selfSigned, ca }, 'DEPTH_ZERO_SELF_SIGNED_CERT'],
  [
    'TLS-20 issued by a leaf',
    { ...issuedByLeaf, certificate: issuedByLeaf.certificate + leaf.certificate, ca },
    'INVALID_CA',
  ],
  [
    'TLS-24 an authority itself',
    issue({ isAuthority: true, keyUsage: signatureAndCertSign }),
    'certificate_authority',
  ],
  ['TLS-27 with host names only', issue({ names: namesOf(undefined) }), 'not_one_uri'],
  ['ID-07 of a user', issue({ names: namesOf(uriOf('n2', 'user')) }), 'other_kind'],
  [
    'ID-09 of another cluster',
    issue({ names: namesOf(uriOf('n2', 'node', 'f'.repeat(32))) }),
    'other_cluster',
  ],
];

const withNode = async (use: (node: TestNode) => Promise<void>): Promise<void> => {
  const node = await openNode('n1');
  try {
    await use(node);
    assert.deepEqual(node.links, [], 'no link came up');
  } finally {
    await node.transport.close();
  }
};

for (const [what, material, reason] of badClients) {
  test(`${what}: the client certificate is refused with a reason`, () =>
    withNode(async (node) => {
      const peer = await dialAs('n2', node, {}, material);
      peer.sendHello();
      assert.equal(await peer.reason(), undefined, 'no data is sent');
      assert.deepEqual(peer.frames, []);
      await until('the refusal is reported', () => node.refused.length > 0);
      assert.deepEqual(node.refused, [reason]);
    }));
}

test('TLS-07 a client without a certificate is refused', () =>
  withNode(async (node) => {
    const anonymous: ConnectionOptions = { cert: undefined, key: undefined };
    const peer = await dialAs('n2', node, anonymous);
    peer.sendHello();
    // Assert on the server side: the alert and reset may race with the client's writes.
    await until('the refusal', () => node.refused.length > 0);
    assert.deepEqual(peer.frames, []);
    assert.match(node.refused.join(), /peer did not return a certificate/);
  }));

test('LST-01 a refusal is reported with the remote address, including for certificate errors', async () => {
  const from: string[] = [];
  const node = await openNode('n1', { onRefused: (address) => from.push(address) });
  try {
    const peer = await dialAs('n2', node, {}, { ...selfSigned, ca });
    const { localPort } = peer.socket;
    await until('the refusal', () => from.length > 0);
    assert.ok(from[0]?.startsWith('127.0.0.1:'), from[0]);
    assert.ok(localPort === undefined || from[0] === `127.0.0.1:${localPort}`);
  } finally {
    await node.transport.close();
  }
});

test('TLS-09 a client without ALPN is refused before its data is read', () =>
  withNode(async (node) => {
    const peer = await dialAs('n2', node, { ALPNProtocols: [] });
    peer.sendHello();
    await peer.reason();
    assert.deepEqual(peer.frames, []);
    assert.deepEqual(node.refused, ['wrong_protocol']);
  }));

test('TLS-01 plaintext input closes the connection without application data', () =>
  withNode(async (node) => {
    const inputs = [
      Buffer.from('GET /status HTTP/1.1\r\nHost: n1\r\n\r\n'),
      Buffer.from('ff00ff00ff00ff00ff00', 'hex'),
      Buffer.alloc(4096, 0x41),
    ];
    for (const input of inputs) {
      const socket = connectPlain(node.transport.port, '127.0.0.1');
      const response: Buffer[] = [];
      let closed = false;
      socket.on('data', (bytes: Buffer) => response.push(bytes));
      socket.on('error', () => undefined);
      socket.on('close', () => {
        closed = true;
      });
      socket.write(input);
      await until('the close', () => closed);
      const bytes = Buffer.concat(response);
      assert.ok(bytes.length === 0 || (bytes[0] === 21 && bytes.length === 7), 'an alert at most');
    }
    await until('every refusal is reported', () => node.refused.length === inputs.length);
  }));

/** The server's defect and the expected reason for rejection. */
const badServers: readonly (readonly [string, PeerMaterial, string])[] = [
  [
    'TLS-05 of another authority',
    { ...issueHostile({ authority: otherCa }), ca },
    'UNABLE_TO_GET_ISSUER_CERT_LOCALLY',
  ],
  [
    'TLS-06 of another authority with the same name',
    { ...issueHostile({ authority: sameNameCa }), ca },
    'CERT_SIGNATURE_FAILURE',
  ],
  ['TLS-14 expired', issue(expired), 'CERT_HAS_EXPIRED'],
  ['TLS-17 for clients only', issue({ purposes: [oidClientAuth] }), 'INVALID_PURPOSE'],
  ['TLS-17 without a purpose', issue({ purposes: [] }), 'wrong_purpose'],
  ['TLS-27 of another node', issue({ names: namesOf(uriOf('n3')) }), 'other_name'],
  ['TLS-27 with host names only', issue({ names: namesOf(undefined) }), 'not_one_uri'],
  ['ID-07 of a user', issue({ names: namesOf(uriOf('n2', 'user')) }), 'other_kind'],
];

for (const [what, material, reason] of badServers) {
  test(`${what}: the server is rejected`, () => assertServerRejected(material, reason));
}

test('TLS-09 a server that does not select the peer protocol is rejected', () =>
  assertServerRejected(issue({}), 'wrong_protocol', []));

/** Asserts that a node rejects a server with this material without sending it any data. */
async function assertServerRejected(
  material: PeerMaterial,
  reason: string,
  protocols: readonly string[] = ['stockade-peer/1'],
): Promise<void> {
  const node = await openNode('n1');
  try {
    await assertRejectedBy(node, material, reason, protocols);
  } finally {
    await node.transport.close();
  }
}

async function assertRejectedBy(
  node: TestNode,
  material: PeerMaterial,
  reason: string,
  protocols: readonly string[] = ['stockade-peer/1'],
): Promise<void> {
  let delivered = 0;
  // The server must not time out by itself on a slow machine.
  const overrides = { handshakeTimeout: 120_000, rejectUnauthorized: false };
  const options = { ...peerServerOptions(material), ...overrides };
  const server = createServer({ ...options, ALPNProtocols: protocols }, (socket) => {
    socket.on('data', (bytes) => {
      delivered += bytes.length;
    });
    socket.on('error', () => undefined);
  });
  server.on('tlsClientError', (_error, socket) => socket.destroy());
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const { port } = server.address() as AddressInfo;
  try {
    node.transport.setPeers(new Map([[n2, `127.0.0.1:${port}`]]));
    await until('a reason', () => node.links.length > 0);
    assert.deepEqual(node.links, [`n2 down: ${reason}`]);
    assert.equal(delivered, 0);
  } finally {
    server.close();
  }
}

test('TLS-01 a server without TLS is rejected', async () => {
  const node = await openNode('n1');
  const delivered: Buffer[] = [];
  const server = createPlain((socket) => {
    socket.on('error', () => undefined);
    socket.once('data', (bytes: Buffer) => {
      delivered.push(bytes);
      socket.write('HTTP/1.1 400 Bad Request\r\n\r\n');
    });
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const { port } = server.address() as AddressInfo;
  try {
    node.transport.setPeers(new Map([[n2, `127.0.0.1:${port}`]]));
    await until('a reason', () => node.links.length > 0);
    assert.ok(delivered.length > 0 && delivered.every((bytes) => bytes[0] === 22));
  } finally {
    await node.transport.close();
    server.close();
  }
});

test('DOS-01 DOS-02 idle connections time out both before and after the TLS handshake', () =>
  withNode(async (node) => {
    const silent = connectPlain(node.transport.port, '127.0.0.1');
    let closed = false;
    silent.on('error', () => undefined);
    silent.on('close', () => {
      closed = true;
    });
    const peer = await dialAs('n2', node);
    await until('both are closed', () => closed && peer.closed);
    assert.deepEqual(node.refused.toSorted(), [
      'TLS handshake timeout',
      'timed out waiting for the hello',
    ]);
  }));

test('REV-01 a denied node is refused in both directions before its data is read', async () => {
  const node = await openNode('n1', {
    denied: ({ name }) => (name === 'n2' ? 'denied: stolen' : undefined),
  });
  try {
    const accepted = await dialAs('n2', node);
    assert.equal(await accepted.reason(), 'denied: stolen', 'no hello was needed');
    await assertRejectedBy(node, issue({}), 'denied: stolen');
    assert.ok(
      node.refused.length >= 2 && node.refused.every((message) => message === 'denied: stolen'),
    );
  } finally {
    await node.transport.close();
  }
});
