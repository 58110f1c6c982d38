// What a client or server without credentials can make a node parse and hold, on every port.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { type ConnectionOptions, connect, createServer } from 'node:tls';
import { nodeNameFrom } from '#base/identity/names.ts';
import { httpsServerOptions } from '#security/tls/tls-options.ts';
import { getRequest, RawClient } from '#test/http/raw-client.ts';
import { testCertificate } from '#test/http/test-api-server.ts';
import { openNode, until } from '#test/replication/transport/nodes.ts';
import {
  chainShapes,
  handshakeWays,
  holdHandshake,
  presenting,
  updateKeys,
} from '#test/security/tls/costly-handshakes.ts';
import { openApi, ports } from './ports.ts';

const tooLarge = /exceeds 16384 bytes.*tls\.chainBytes/;
const costly = /more than 8 certificates/;
const refusedChains = [
  [chainShapes['names and constraints'](30_000), tooLarge],
  [chainShapes['many certificates'](3000), costly],
  [chainShapes['relative distribution points'](1000), costly],
  [chainShapes['explicit curves'](), costly],
] as const;
const refusedClients = refusedChains.map(([chain, reason]) => [presenting(chain), reason] as const);
const anonymous = presenting(undefined);
const untrusted = presenting(chainShapes['empty names'](4000));

const reasonFor = async (refused: string[], options: ConnectionOptions): Promise<string> => {
  const socket = connect(options).on('error', () => undefined);
  await until('the handshake is refused', () => refused.length > 0);
  socket.destroy();
  return refused.splice(0).join();
};

for (const [name, open] of Object.entries(ports)) {
  test(`DOS-15 the ${name} port refuses costly chains before it parses them, also after a reload`, async (t) => {
    const { port, refused } = await open(t);
    const versions = name === 'API' ? (['TLSv1.2', 'TLSv1.3'] as const) : (['TLSv1.3'] as const);
    for (const maxVersion of versions) {
      for (const [client, reason] of refusedClients) {
        const reported = reasonFor(refused, { ...client, port, maxVersion });
        assert.match(await reported, reason);
      }
    }
    const ALPNProtocols = Array.from({ length: 10_000 }, () => 'a');
    assert.match(await reasonFor(refused, { ...anonymous, port, ALPNProtocols }), /too large/);
  });
}

test('DOS-15 a node refuses the same chains from a server that it dials', async (t) => {
  const node = await openNode('n1');
  t.after(() => node.transport.close());
  for (const [index, [chain, reason]] of refusedChains.entries()) {
    const server = createServer(chain).listen(0, '127.0.0.1');
    t.after(() => server.close());
    await once(server, 'listening');
    const { port } = server.address() as AddressInfo;
    const name = nodeNameFrom(`rogue${index}`);
    node.transport.setPeers(new Map([[name, `127.0.0.1:${port}`]]));
    const report = () => node.links.find((link) => link.startsWith(name));
    await until('the link is reported', () => report() !== undefined);
    assert.match(report() ?? '', reason);
  }
});

test('DOS-15 neither the signatures nor a costly key of an untrusted chain are used', async (t) => {
  const { port, refused } = await ports.peer(t);
  // Its signatures are wrong too, and the last error is the one that is reported.
  const forged = presenting(chainShapes['slow named curves']());
  assert.equal(await reasonFor(refused, { ...forged, port }), 'SELF_SIGNED_CERT_IN_CHAIN');
  const slow = presenting(chainShapes['a large exponent']());
  assert.match(await reasonFor(refused, { ...slow, port }), /certificate verify failed/);
});

test('DOS-15 a chain cannot pass the checks compressed, where OpenSSL offers that', async (t) => {
  const { port, server, refused } = await openApi(t);
  const { cert, key, ca } = testCertificate();
  const compression = { minVersion: 'TLSv1.3', certificateCompression: ['zlib'] } as const;
  const tls = httpsServerOptions({ certificate: cert, key, clientCa: ca });
  server.setSecureContext({ ...tls, ...compression });
  server.on('secureConnection', () => refused.push('accepted'));
  const chain = { ...chainShapes['many certificates'](3000), ...compression };
  assert.match(await reasonFor(refused, { ...presenting(chain), port }), costly);
});

test('DOS-15 a flood of key updates ends the connection, and a single one does not', async (t) => {
  const { port, server } = await openApi(t);
  const errors: unknown[] = [];
  server.on('clientError', (error: NodeJS.ErrnoException) => errors.push(error.code));
  const single = await updateKeys({ ...anonymous, port }, 1);
  t.after(() => single.destroy());
  const flood = await updateKeys({ ...anonymous, port }, 500);
  await until('the flood is ended', () => flood.closed);
  assert.deepEqual([errors, single.closed], [['ERR_SSL_BAD_KEY_UPDATE'], false]);
});

test('DOS-16 second flights that arrive together are read a few in each turn', async (t) => {
  const { port, server } = await openApi(t);
  let completed = 0;
  server.on('secureConnection', () => completed++);
  await handshakeWays['all at once']({ ...anonymous, port }, 24, 0);
  for (let before = 0; completed < 24; before = completed) {
    await nextTurn();
    assert.ok(completed - before <= 5, `${completed - before} handshakes in one turn`);
  }
});

test('DOS-16 the clients of a storm may take longer than the timeout of a handshake', async (t) => {
  const { port, server, refused } = await openApi(t);
  const quiet = await openApi(t);
  const storm = await Promise.all(
    Array.from({ length: 24 }, () => holdHandshake({ ...anonymous, port })),
  );
  const alone = await holdHandshake({ ...anonymous, port: quiet.port });
  await until('a later handshake on a quiet port times out', () => alone.tcp.closed);
  assert.deepEqual([refused, storm.filter(({ tcp }) => tcp.closed).length], [[], 0]);
  let completed = 0;
  server.on('secureConnection', () => completed++);
  for (const { deliver } of storm) deliver();
  await until('all are connected', () => completed === storm.length);
});

test('DOS-17 a connection whose certificate is refused is closed after its answer', async (t) => {
  const { port } = await openApi(t);
  const client = new RawClient(t, connect({ ...untrusted, port }));
  assert.equal(await client.status(getRequest('/readyz')), 401);
  await until('it is closed', () => client.socket.closed);
});

test('DOS-17 a TLS 1.2 connection is closed when it starts to renegotiate', async (t) => {
  const { port, server } = await openApi(t);
  const errors: unknown[] = [];
  server.on('clientError', (error: NodeJS.ErrnoException) => errors.push(error.code));
  const socket = connect({
    host: '127.0.0.1',
    port,
    rejectUnauthorized: false,
    maxVersion: 'TLSv1.2',
  });
  socket.on('error', () => undefined).resume();
  await once(socket, 'secureConnect');
  socket.renegotiate({}, () => undefined);
  await until('the server reports it', () => errors.length > 0);
  assert.equal(errors[0], 'ERR_TLS_RENEGOTIATION_DISABLED');
});

for (const way of ['all at once', 'without Finished'] as const) {
  test(`DOS-17 only 32 connections hold an untrusted chain (${way})`, async (t) => {
    const { port, refused } = await openApi(t);
    // A slow machine causes no timeouts.
    t.mock.timers.enable({ apis: ['setInterval'] });
    await handshakeWays[way]({ ...untrusted, port }, 40, 0);
    await until('the others are closed', () => refused.length >= 8);
    assert.deepEqual(refused, Array(8).fill('too many unauthenticated connections'));
  });
}
