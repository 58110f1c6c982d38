// The peer port rejects unauthenticated clients before reading any protocol data.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { connect as connectPlain, type Socket } from 'node:net';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { type ConnectionOptions, connect } from 'node:tls';
import {
  clusterIdFrom,
  nodeNameFrom,
  type StoreId,
  storeIdFrom,
  userNameFrom,
} from '#base/identity/names.ts';
import { frameKind } from '#replication/transport/frame-kind.ts';
import { frameOf } from '#replication/transport/frame-link.ts';
import { encodeHello, protocolVersion } from '#replication/transport/hello.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { timeoutMs } from '#test/harness/wait.ts';
import { createAuthority, issueNode, issueUser } from '#test/security/tls/test-pki.ts';

let cluster: Cluster;
let clusterId = clusterIdFrom('0'.repeat(32));

before(async () => {
  cluster = await Cluster.start(2);
  const identity = readFileSync(join(cluster.file.nodes[0]?.data ?? '', 'identity.json'), 'utf8');
  clusterId = clusterIdFrom((JSON.parse(identity) as { cluster: string }).cluster);
});
after(() => cluster.remove());

const storeOf = (name: string): StoreId => {
  const data = cluster.file.nodes.find((node) => node.name === name)?.data ?? '';
  const identity = readFileSync(join(data, 'identity.json'), 'utf8');
  return storeIdFrom((JSON.parse(identity) as { store: string }).store);
};

const peerPort = (): number => cluster.portBase + 1;

/** The bytes that a connection received before closing, and its error. */
const sendAndCollect = (socket: Socket, hello: Buffer): Promise<{ bytes: Buffer; error: string }> =>
  new Promise((resolve) => {
    const chunks: Buffer[] = [];
    let error = '';
    socket.setTimeout(timeoutMs, () => socket.destroy(new Error('still open')));
    socket.on('data', (chunk: Buffer) => chunks.push(chunk));
    socket.on('error', (reason: Error & { code?: string }) => {
      error = `${reason.code ?? ''} ${reason.message}`;
    });
    socket.on('close', () => resolve({ bytes: Buffer.concat(chunks), error }));
    socket.write(hello);
  });

const tryConnect = (options: ConnectionOptions): Promise<{ bytes: Buffer; error: string }> => {
  const socket = connect({
    host: '127.0.0.1',
    port: peerPort(),
    rejectUnauthorized: false,
    ALPNProtocols: ['stockade-peer/1'],
    ...options,
  });
  return sendAndCollect(socket, Buffer.from('hello'));
};

/** Asserts that the connection closed without sending protocol data. */
const assertRefused = async (
  response: Promise<{ bytes: Buffer; error: string }>,
): Promise<void> => {
  const { bytes, error } = await response;
  assert.equal(bytes.length, 0, bytes.toString('latin1'));
  assert.doesNotMatch(error, /still open/);
};

const memberCredentials = (): ConnectionOptions => {
  const certs = join(cluster.directory, 'n2', 'certs');
  return {
    cert: readFileSync(join(certs, 'peer.crt')),
    key: readFileSync(join(certs, 'peer.key')),
    ca: readFileSync(join(certs, 'peer-ca.crt')),
  };
};

test('TLS-07 without a client certificate the peer port refuses', () =>
  assertRefused(tryConnect({})));

test('TLS-16 a certificate of another CA with the same names is refused', () => {
  const foreign = createAuthority({ kind: 'peer', cluster: clusterId });
  const pair = issueNode({
    authority: foreign,
    cluster: clusterId,
    name: nodeNameFrom('n2'),
    hosts: ['127.0.0.1'],
  });
  return assertRefused(tryConnect({ cert: pair.certificate, key: pair.key }));
});

test('ID-07 a user certificate of this cluster is refused at the peer port', () => {
  const { admin } = cluster.file;
  return assertRefused(
    tryConnect({ cert: readFileSync(admin.certificate), key: readFileSync(admin.key) }),
  );
});

test('ID-07 the peer CA refuses to issue a user certificate', () => {
  const { authority } = cluster.file;
  const peer = {
    certificate: readFileSync(join(authority, 'peer-ca.crt'), 'utf8'),
    key: readFileSync(join(authority, 'peer-ca.g1.key'), 'utf8'),
  };
  assert.throws(() =>
    issueUser({ authority: peer, cluster: clusterId, name: userNameFrom('mallory') }),
  );
});

test('TLS-01 a plain TCP connection is closed without protocol data', async () => {
  const socket = connectPlain(peerPort(), '127.0.0.1');
  const { bytes, error } = await sendAndCollect(
    socket,
    Buffer.from('GET / HTTP/1.1\r\nHost: x\r\n\r\n'),
  );
  assert.ok(bytes.length === 0 || bytes[0] === 21, 'at most a TLS alert');
  assert.doesNotMatch(error, /still open/);
});

test("TLS-03 TLS 1.2 is refused, even with a member's certificate", async () => {
  const { error } = await tryConnect({
    ...memberCredentials(),
    minVersion: 'TLSv1.2',
    maxVersion: 'TLSv1.2',
  });
  assert.match(error, /protocol version/i);
});

test("TLS-09 a member's certificate without the protocol's ALPN is refused", async () => {
  await assertRefused(tryConnect({ ...memberCredentials(), ALPNProtocols: [] }));
  await assertRefused(tryConnect({ ...memberCredentials(), ALPNProtocols: ['http/1.1'] }));
});

test("control: a member's certificate with the correct options is accepted", async () => {
  const socket = connect({
    host: '127.0.0.1',
    port: peerPort(),
    ...memberCredentials(),
    checkServerIdentity: () => undefined,
    ALPNProtocols: ['stockade-peer/1'],
  });
  socket.write(
    frameOf(
      frameKind.hello,
      encodeHello({
        version: protocolVersion,
        cluster: clusterId,
        name: nodeNameFrom('n2'),
        storeId: storeOf('n2'),
        boot: '0'.repeat(32),
        connection: 'heartbeat',
        engine: '',
        address: '',
      }),
    ),
  );
  const chunk = await new Promise<Buffer>((resolve, reject) => {
    socket.once('data', resolve);
    socket.once('error', reject);
    socket.once('close', () => reject(new Error('closed without a response')));
  });
  socket.destroy();
  assert.ok(chunk.length > 0);
});
