// After a process was paused past the handshake timeout, it reads pending input before closing
// connections. Covers the API, the peer port and the dialer.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import { connect, createServer } from 'node:tls';
import { nodeNameFrom } from '#base/identity/names.ts';
import { handshakeTimeoutMs } from '#base/limits.ts';
import { frameKind } from '#replication/transport/frame-kind.ts';
import { peerServerOptions } from '#security/tls/tls-options.ts';
import { openTestApiServer } from '#test/http/test-api-server.ts';
import { fakePeerOn } from '#test/replication/transport/fake-peer.ts';
import { frozenClock, materialOf, openNode, until } from '#test/replication/transport/nodes.ts';

const blockEventLoop = (): void => {
  const cell = new Int32Array(new SharedArrayBuffer(4));
  Atomics.wait(cell, 0, 0, handshakeTimeoutMs + 100);
};

test('a client of the API whose handshake was in progress is served', async (t) => {
  const { port, certificate } = await openTestApiServer(t);
  const socket = connect({ host: '127.0.0.1', port, ca: certificate.ca });
  t.after(() => socket.destroy());
  // In TLS 1.3 the client finishes first, so the server has not read its Finished message yet.
  await once(socket, 'secureConnect');
  blockEventLoop();
  socket.write('GET /readyz HTTP/1.1\r\nHost: a\r\n\r\n');
  const [response] = (await once(socket, 'data')) as [Buffer];
  assert.match(response.toString(), /^HTTP\/1\.1 200 /);
});

test('an incoming peer is accepted, and no refusal is reported', async () => {
  const node = await openNode('n1', frozenClock);
  try {
    const { certificate, key, ca } = materialOf('n2');
    const credentials = { cert: certificate, key, ca, ALPNProtocols: ['stockade-peer/1'] };
    const skipHostCheck = { checkServerIdentity: () => undefined };
    const socket = connect({
      host: '127.0.0.1',
      port: node.transport.port,
      ...credentials,
      ...skipHostCheck,
    });
    const peer = fakePeerOn(socket, 'n2');
    await once(socket, 'secureConnect');
    blockEventLoop();
    peer.sendHello();
    await peer.frame(frameKind.hello);
    assert.deepEqual(node.refused, []);
  } finally {
    await node.transport.close();
  }
});

test('an outgoing peer connection is not abandoned', async () => {
  const { ALPNProtocols: _names, ...options } = peerServerOptions(materialOf('n2'));
  let stalls = 0;
  let received = 0;
  const server = createServer({
    ...options,
    // Called while the dialling side waits for a response.
    ALPNCallback: ({ protocols }) => {
      if (stalls === 0) blockEventLoop();
      stalls += 1;
      return protocols[0];
    },
  });
  server.on('secureConnection', (socket) => {
    socket.on('error', () => undefined);
    socket.on('data', () => {
      received += 1;
    });
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const { port } = server.address() as AddressInfo;
  const node = await openNode('n1', frozenClock);
  try {
    node.transport.setPeers(new Map([[nodeNameFrom('n2'), `127.0.0.1:${port}`]]));
    await until('both connections send data', () => received === 2);
    assert.deepEqual(node.links, []);
    assert.equal(stalls, 2);
  } finally {
    await node.transport.close();
    server.close();
  }
});
