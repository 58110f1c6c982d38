// From accept to the first request: silent clients, clients without TLS, and handshake pacing.
import assert from 'node:assert/strict';
import { Socket } from 'node:net';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { sourceOf } from '#base/io/addresses.ts';
import { Lane } from '#security/tls/handshake-lane.ts';
import { openTestApiServer } from '#test/http/test-api-server.ts';
import { getRequest, metricOf, openTcp, openTls, queryRequest } from '../raw-client.ts';

test('DOS-01 DOS-02 a client that is silent before, during or after the handshake is closed', async (t) => {
  const apiServer = await openTestApiServer(t);
  apiServer.apiServer.server.headersTimeout = 500;
  const [before, during, after] = [
    await openTcp(t, apiServer),
    await openTcp(t, apiServer),
    await openTls(t, apiServer),
  ];
  during.socket.write('\x16\x03\x01');
  assert.match(await after.closed, /^HTTP\/1\.1 408 /);
  await Promise.all([before.closed, during.closed]);
  assert.ok(metricOf(apiServer, 'connections_refused_total', 'handshake') >= 2);
});

test('DOS-01 a client that speaks plain HTTP is told to use HTTPS', async (t) => {
  const client = await openTcp(t, await openTestApiServer(t));
  assert.equal(await client.status(getRequest('/readyz')), 400);
  assert.match(await client.closed, /use https:/);
});

test('DOS-01 plain HTTP clients that reset their connections do no harm', async (t) => {
  const apiServer = await openTestApiServer(t);
  for (let count = 0; count < 50; count++) {
    const { socket, closed } = await openTcp(t, apiServer);
    socket.write(getRequest('/'), () => socket.resetAndDestroy());
    await closed;
  }
  assert.equal((await apiServer.send('GET', '/readyz')).status, 200);
});

test('a TCP health check is closed and not counted as a refusal', async (t) => {
  const apiServer = await openTestApiServer(t);
  const { socket, closed } = await openTcp(t, apiServer);
  socket.end();
  await closed;
  assert.equal(metricOf(apiServer, 'connections_refused_total', 'handshake'), 0);
});

test('DOS-05 one handshake starts per turn, sources rotate, and closed sockets are skipped', async () => {
  const started: Socket[] = [];
  const sizes = { waiting: 100, authenticating: 100, reading: 4 };
  const lane = new Lane(
    sizes,
    (socket) => started.push(socket),
    () => assert.fail('evicted'),
  );
  const add = (socket: Socket, address: string): void =>
    lane.enqueue(socket, { source: sourceOf(address), bytes: Buffer.of() });
  add(new Socket().destroy(), '192.0.2.1');
  for (let count = 0; count < 20; count++) add(new Socket(), `2001:db8::${count}`);
  const other = new Socket();
  add(other, '2001:db8:0:1::1');
  for (let turn = 1; turn <= 21; turn++) {
    await nextTurn();
    assert.equal(started.length, turn);
  }
  lane.close();
  assert.equal(started[1], other);
});

test('DOS-07 a client that half-closes after its request gets the response', async (t) => {
  const { socket, closed } = await openTls(
    t,
    await openTestApiServer(t, { plaintextPasswords: false }),
  );
  socket.end(queryRequest('SELECT 7'));
  assert.match(await closed, /"values":\[\[7\]\]/);
});
