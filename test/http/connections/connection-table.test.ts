// Connection limits: a flood evicts its own connections and never keeps a user out.
import assert from 'node:assert/strict';
import { Socket } from 'node:net';
import { test } from 'node:test';
import { ConnectionTable } from '#http/connections/connection-table.ts';
import { eventually } from '#test/harness/wait.ts';
import { openTestApiServer, testUsers } from '#test/http/test-api-server.ts';
import {
  credentialsOf,
  getRequest,
  metricOf,
  openTcp,
  openTls,
  type RawClient,
} from '../raw-client.ts';

const asAdmin = getRequest('/whoami', credentialsOf('admin'));
const limits = { totalMax: 1000, unauthenticatedMax: 100, establishedMax: 100 };

for (const [kind, bytes] of [
  ['silent connections', ''],
  ['unfinished handshakes', '\x16\x03\x01'],
] as const) {
  test(`DOS-50 a flood of ${kind} from a user's own address does not keep the user out`, async (t) => {
    const apiServer = await openTestApiServer(t, {
      apiServer: { connectionsUnauthenticatedMax: 16 },
    });
    const early = await openTls(t, apiServer);
    assert.equal(await early.status(getRequest('/readyz')), 200);
    for (let count = 0; count < 100; count++) (await openTcp(t, apiServer)).socket.write(bytes);
    assert.equal(await (await openTls(t, apiServer)).status(asAdmin), 200);
    assert.equal(await early.status(asAdmin), 200);
    assert.ok(metricOf(apiServer, 'connections_refused_total', 'displaced') > 0);
    assert.deepEqual([apiServer.denials, apiServer.faults], [[], []]);
    assert.ok(apiServer.audited.every(({ event }) => event === 'login'));
  });
}

test('DOS-50 a login in progress survives a flood of idle TLS connections from its address', async (t) => {
  const apiServer = await openTestApiServer(t, { apiServer: { connectionsUnauthenticatedMax: 4 } });
  const authenticate = apiServer.auth.authenticate.bind(apiServer.auth);
  const [started, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  Object.assign(apiServer.auth, {
    authenticate: async (...args: Parameters<typeof authenticate>) => {
      started.resolve();
      await released.promise;
      return authenticate(...args);
    },
  });
  const status = (await openTls(t, apiServer)).status(asAdmin);
  await started.promise;
  for (let count = 0; count < 12; count++) {
    assert.equal(await (await openTls(t, apiServer)).status(getRequest('/readyz')), 200);
  }
  released.resolve();
  assert.equal(await status, 200);
});

test('DOS-50 bodies announced without credentials use none of the memory budget', async (t) => {
  const bodyBytesMax = 16 * 1024 * 1024;
  const apiServer = await openTestApiServer(t, { apiServer: { bodyBytesMax } });
  for (const [line, status] of [
    ['POST /db/query', 401],
    ['POST /nowhere', 404],
    ['OPTIONS /readyz', 200],
  ] as const) {
    for (let count = 0; count < 3; count++) {
      const head = `${line} HTTP/1.1\r\nHost: a\r\nContent-Length: ${bodyBytesMax}\r\n\r\n`;
      assert.equal(await (await openTls(t, apiServer)).status(head), status);
    }
  }
  assert.equal(
    (await apiServer.send('POST', '/db/query', { user: 'admin', body: '["SELECT 1"]' })).status,
    200,
  );
});

test('DOS-05 a flood from one IPv6 /64 evicts only its own connections', () => {
  const table = new ConnectionTable(limits, () => {});
  const user = table.add(new Socket(), '192.0.2.1');
  const flood = Array.from({ length: 500 }, (_, at) => table.add(new Socket(), `2001:db8::${at}`));
  assert.equal(user.socket.destroyed, false);
  assert.equal(flood.filter(({ socket }) => !socket.destroyed).length, 99);
});

test('DOS-05 under a flood from many addresses the oldest connection is evicted', () => {
  const table = new ConnectionTable(limits, () => {});
  const flood = Array.from({ length: 100 }, (_, at) => table.add(new Socket(), `192.0.2.${at}`));
  const pool = Array.from({ length: 4 }, () => table.add(new Socket(), '198.51.100.1'));
  assert.ok(pool.every(({ socket }) => !socket.destroyed));
  assert.ok(flood.slice(0, 4).every(({ socket }) => socket.destroyed));
});

test('DOS-05 at the total limit the oldest unauthenticated connection is evicted, not a user', async (t) => {
  const apiServer = await openTestApiServer(t, { apiServer: { connectionsMax: 3 } });
  const [user, older, newer] = [
    await openTls(t, apiServer),
    await openTls(t, apiServer),
    await openTls(t, apiServer),
  ];
  assert.equal(await user.status(asAdmin), 200);
  assert.equal(await older.status(getRequest('/whoami')), 401);
  assert.equal(await (await openTls(t, apiServer)).status(asAdmin), 200);
  await older.closed;
  assert.equal(await newer.status(asAdmin), 200);
  assert.equal(await user.status(asAdmin), 200);
});

test('DOS-05 a user who holds every connection cannot lock out other users', async (t) => {
  const apiServer = await openTestApiServer(t, { apiServer: { connectionsMax: 8 } });
  const connectWith = async (request: string): Promise<RawClient> => {
    const client = await openTls(t, apiServer);
    assert.equal(await client.status(request), 200);
    return client;
  };
  const asOther = getRequest('/whoami', credentialsOf('nothing'));
  const held: RawClient[] = [];
  for (let count = 0; count < 8; count++) held.push(await connectWith(asAdmin));
  const others = [await connectWith(asOther), await connectWith(asOther)];
  for (let count = 0; count < 8; count++) held.push(await connectWith(asAdmin));
  for (const other of others) assert.equal(await other.status(asOther), 200);
  await eventually(
    'six connections remain',
    async () => held.filter(({ socket }) => !socket.destroyed).length === 6,
  );
  assert.equal(metricOf(apiServer, 'connections_refused_total', 'displaced'), 10);
});

test('DOS-05 a connection of the anonymous user counts as unauthenticated', async (t) => {
  const apiServer = await openTestApiServer(t, {
    authFile: JSON.stringify([...testUsers, { username: '*', perms: ['ready'] }]),
    apiServer: { connectionsUnauthenticatedMax: 1 },
  });
  const anonymous = await openTls(t, apiServer);
  assert.equal(await anonymous.status(getRequest('/readyz')), 200);
  await openTls(t, apiServer);
  assert.equal(await anonymous.status(getRequest('/readyz')), 0);
});

test('DOS-50 unauthenticated requests choose neither the number nor the text of audit lines', async (t) => {
  const apiServer = await openTestApiServer(t, { apiServer: { nowMs: () => 0 } });
  for (let count = 0; count < 100; count++) {
    assert.equal((await apiServer.send('DELETE', `/queries/chosen${count}`)).status, 401);
    assert.equal((await apiServer.send('GET', `/chosen${count}`)).status, 404);
    assert.equal((await apiServer.send('GET', `/%zzchosen${count}`)).status, 400);
  }
  assert.equal(apiServer.audited.length, 1);
  assert.doesNotMatch(JSON.stringify([apiServer.audited, apiServer.denials]), /chosen/);
  assert.deepEqual(apiServer.faults, []);
});

test('DOS-17 the memory budget limits the connections that can hold input without a login', async (t) => {
  const apiServer = await openTestApiServer(t, { apiServer: { accountBytes: 4 * 64 * 1024 } });
  const user = await openTls(t, apiServer);
  assert.equal(await user.status(asAdmin), 200);
  const sockets: Socket[] = [];
  apiServer.apiServer.server.on('secureConnection', (socket) => sockets.push(socket));
  for (let count = 0; count < 6; count++) {
    const client = await openTls(t, apiServer);
    assert.equal(await client.status(getRequest('/readyz')), 200);
    client.socket.write(`GET / HTTP/1.1\r\nA: ${'a'.repeat(60_000)}`);
  }
  const closed = sockets.flatMap(({ destroyed }, at) => (destroyed ? [at] : []));
  assert.deepEqual(closed, [0, 1]);
  assert.equal(await user.status(asAdmin), 200);
  assert.equal(await (await openTls(t, apiServer)).status(asAdmin), 200);
});
