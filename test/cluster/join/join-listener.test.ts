// The join listener's handling of unauthenticated clients.
import assert from 'node:assert/strict';
import { type AddressInfo, connect as connectPlain, createServer, type Socket } from 'node:net';
import { after, before, test } from 'node:test';
import { type ConnectionOptions, connect } from 'node:tls';
import { CodedError } from '#base/errors.ts';
import { clusterIdFrom, nodeNameFrom } from '#base/identity/names.ts';
import { openJoinListener } from '#cluster/join/join-listener.ts';
import { decodeOffer, joinFrame } from '#cluster/join/join-messages.ts';
import { probeResponse, requireReachable, serveProbe } from '#cluster/join/reachability-check.ts';
import { joinRequestBytesMax } from '#cluster/limits.ts';
import { frameOf } from '#replication/transport/frame-link.ts';
import type { NodePort } from '#replication/transport/node-port.ts';
import { newPrivateKey } from '#security/tls/build-certificate.ts';
import { selfSignedCertificate } from '#security/tls/self-signed-certificate.ts';
import { joinDialOptions, joinFetchOptions } from '#security/tls/tls-options.ts';
import { createAuthority, issueNode } from '#test/security/tls/test-pki.ts';

const cluster = clusterIdFrom('0123456789abcdef'.repeat(2));
const authority = createAuthority({ kind: 'peer', cluster });
const name = nodeNameFrom('n1');
const pair = issueNode({ authority, cluster, name, hosts: ['127.0.0.1'] });
const material = { certificate: pair.certificate, key: pair.key, ca: authority.certificate };

const key = newPrivateKey();
const joinerMaterial = {
  key,
  certificate: selfSignedCertificate({
    identity: { kind: 'node', cluster, name: nodeNameFrom('n2') },
    commonName: 'n2',
    key,
    nowMs: Date.now(),
  }),
  ca: authority.certificate,
};

let listener: NodePort;
let admitCalls = 0;

before(async () => {
  listener = await openJoinListener({
    host: '127.0.0.1',
    port: 0,
    material: () => material,
    admit: () => {
      admitCalls += 1;
      return Promise.reject(new CodedError('permission_denied', 'admission refused'));
    },
    onRefused: () => undefined,
  });
});
after(() => listener.close());

/** Reads until the connection closes. */
const sendAndReadAll = (socket: Socket, output: Uint8Array = Buffer.alloc(0)): Promise<Buffer> =>
  new Promise((resolve) => {
    const chunks: Buffer[] = [];
    socket.on('data', (chunk: Buffer) => chunks.push(chunk));
    socket.on('error', () => undefined);
    socket.on('close', () => resolve(Buffer.concat(chunks)));
    socket.write(output);
  });

const endpoint = () => ({ host: '127.0.0.1', port: listener.port });

const dial = (options: ConnectionOptions, output?: Uint8Array): Promise<Buffer> =>
  sendAndReadAll(connect({ ...options, ...endpoint() }), output);

test('a client without a certificate receives only the CA and never reaches admission', async () => {
  const bytes = await dial(joinFetchOptions(), frameOf(joinFrame.request, Buffer.from('0801')));
  assert.equal(bytes[4], joinFrame.offer);
  const offer = decodeOffer(bytes.subarray(5));
  assert.deepEqual(offer, { kind: 'ok', value: authority.certificate });
  assert.equal(admitCalls, 0);
});

test('LST-01 TLS-01 TLS-03 TLS-09 plain TCP, TLS 1.2 and a wrong or missing ALPN protocol receive no application data', async () => {
  const plain = await sendAndReadAll(
    connectPlain(endpoint()),
    Buffer.from('GET / HTTP/1.1\r\n\r\n'),
  );
  // At most a TLS alert.
  assert.ok(plain.length === 0 || plain[0] === 21);
  for (const wrong of [
    { minVersion: 'TLSv1.2', maxVersion: 'TLSv1.2', ciphers: 'ECDHE-ECDSA-AES128-GCM-SHA256' },
    { ALPNProtocols: [] },
    { ALPNProtocols: ['stockade-peer/1'] },
    { ALPNProtocols: ['http/1.1'] },
  ] as const) {
    const options = { ...joinDialOptions(joinerMaterial), ...wrong } as ConnectionOptions;
    assert.equal((await dial(options)).length, 0, JSON.stringify(wrong));
  }
  assert.equal(admitCalls, 0);
});

test('FRM-01 FRM-05 an oversized, unexpected or malformed frame closes the connection before admission', async () => {
  const tooLarge = Buffer.alloc(4);
  tooLarge.writeUInt32LE(joinRequestBytesMax + 1);
  for (const output of [
    tooLarge,
    frameOf(joinFrame.response, Buffer.from('0801', 'hex')),
    frameOf(joinFrame.request, Buffer.from('garbage')),
  ]) {
    assert.equal((await dial(joinDialOptions(joinerMaterial), output)).length, 0);
  }
  assert.equal(admitCalls, 0);
});

test('a second request on the same connection is ignored', async () => {
  const request = frameOf(joinFrame.request, Buffer.from('0801', 'hex'));
  const bytes = await dial(joinDialOptions(joinerMaterial), Buffer.concat([request, request]));
  assert.equal(bytes[4], joinFrame.refusal);
  assert.equal(bytes.readUInt32LE(0) + 4, bytes.length);
  assert.equal(admitCalls, 1);
});

test('JOIN-01 the reachability check passes only at the address that serves the probe', async (t) => {
  const probe = Buffer.alloc(16, 3);
  const addressInUse = { host: '127.0.0.1', port: listener.port, what: 'peer port', option: '--x' };
  await assert.rejects(serveProbe(addressInUse, probe), {
    code: 'address_in_use',
    message: /peer port/,
  });

  let greeting = probeResponse(probe);
  const server = createServer((socket) => socket.end(greeting));
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.after(() => server.close());
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  await requireReachable('n2', address, probe);
  // The greeting of another service, which the joining node has chosen as its probe.
  greeting = probe;
  await assert.rejects(requireReachable('n2', address, probe), {
    code: 'unreachable',
    message: `n2 is not reachable at ${address}: another service is listening there`,
  });
  await assert.rejects(requireReachable('n2', 'no address', probe), { code: 'unreachable' });
});
