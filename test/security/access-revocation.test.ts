// A reload of the auth file is atomic and revokes access immediately, also on open connections.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type TestContext, test } from 'node:test';
import { connect, type TLSSocket } from 'node:tls';
import { cryptoRandom } from '#base/io/random.ts';
import { newToken } from '#security/auth/credentials.ts';
import { hashPassword } from '#security/auth/hash-password.ts';
import { queueDefaults } from '#test/config/support.ts';
import { codesOf, execute } from '#test/http/hrana/client.ts';
import {
  basic,
  jsonOf,
  openTestApiServer,
  type TestApiServer,
  type TestApiServerOptions,
  testPassword,
  testUsers,
} from '#test/http/test-api-server.ts';

const [admin = assert.fail()] = testUsers;
const { password } = admin;
const expires = '2999-01-01T00:00:00Z';
const [firstToken, secondToken] = [newToken(cryptoRandom), newToken(cryptoRandom)];
const tokenEntry = ({ id, digest }: typeof firstToken) => ({ id, sha256: digest, expires });
const bot = {
  username: 'bot',
  password: null,
  perms: ['query'],
  tokens: [tokenEntry(firstToken), tokenEntry(secondToken)],
};
const ada = { username: 'ada', password, perms: ['query'] };
const fileOf = (...users: readonly object[]): string => JSON.stringify([admin, ...users]);

/** The clock is frozen, so that no connection times out on a slow machine. */
const setUp = (context: TestContext, options: TestApiServerOptions): Promise<TestApiServer> =>
  openTestApiServer(context, { ...options, apiServer: { nowMs: () => 0 } });

/** An open connection that has served one request. */
const openConnection = async (
  context: TestContext,
  { port, certificate }: TestApiServer,
  authorization: string,
): Promise<{ readonly socket: TLSSocket; readonly closed: Promise<void> }> => {
  const socket = connect({ host: '127.0.0.1', port, ca: certificate.ca, servername: 'localhost' });
  context.after(() => socket.destroy());
  const closed = new Promise<void>((resolve) => socket.once('close', () => resolve()));
  socket.on('error', () => {});
  const responded = new Promise<string>((resolve) =>
    socket.once('data', (data) => resolve(String(data))),
  );
  socket.write(
    `GET /whoami HTTP/1.1\r\nHost: localhost\r\nAuthorization: ${authorization}\r\n\r\n`,
  );
  assert.match(await responded, /^HTTP\/1\.1 200/);
  return { socket, closed };
};

/** Returns the number of connections that the reload closed. */
const reloadUsers = async (apiServer: TestApiServer, text: string): Promise<number> => {
  apiServer.writeAuthFile(text);
  const response = await apiServer.send('POST', '/auth/reload', { user: 'admin' });
  assert.equal(response.status, 200, response.text);
  const { connections_cut: closedCount } = jsonOf(response) as { connections_cut: number };
  return closedCount;
};

test('AZ-04 a removed user loses its open connections at once', async (context) => {
  const apiServer = await setUp(context, { authFile: fileOf(ada, bot) });
  const { closed } = await openConnection(context, apiServer, basic('ada', testPassword));
  assert.equal(await reloadUsers(apiServer, fileOf(bot)), 1);
  await closed;
});

test('AZ-04 changing a password closes the connections that used the old one', async (context) => {
  const apiServer = await setUp(context, { authFile: fileOf(ada, bot) });
  const { closed } = await openConnection(context, apiServer, basic('ada', testPassword));
  const other = { ...ada, password: hashPassword('another password', 10) };
  assert.equal(await reloadUsers(apiServer, fileOf(other, bot)), 1);
  await closed;
});

test('revoking a token closes only its own connection', async (context) => {
  const apiServer = await setUp(context, { authFile: fileOf(ada, bot) });
  const revoked = await openConnection(context, apiServer, `Bearer ${firstToken.token}`);
  const valid = await openConnection(context, apiServer, `Bearer ${secondToken.token}`);
  assert.equal(
    await reloadUsers(apiServer, fileOf(ada, { ...bot, tokens: [tokenEntry(secondToken)] })),
    1,
  );
  await revoked.closed;
  assert.equal(valid.socket.destroyed, false);
  const headers = { Authorization: `Bearer ${firstToken.token}` };
  assert.equal((await apiServer.send('GET', '/whoami', { headers })).status, 401);
  const validHeaders = { Authorization: `Bearer ${secondToken.token}` };
  assert.equal((await apiServer.send('GET', '/whoami', { headers: validHeaders })).status, 200);
});

test('changing permissions or adding a token closes no connection', async (context) => {
  const apiServer = await setUp(context, { authFile: fileOf(ada) });
  const { socket } = await openConnection(context, apiServer, basic('ada', testPassword));
  assert.equal(
    await reloadUsers(apiServer, fileOf({ ...ada, perms: [], tokens: [tokenEntry(firstToken)] })),
    0,
  );
  assert.equal(socket.destroyed, false);
});

test('AUTH-10 POST /auth/reload with an invalid file reports the line and changes nothing', async (context) => {
  const apiServer = await setUp(context, { authFile: fileOf(ada) });
  const { socket } = await openConnection(context, apiServer, basic('ada', testPassword));
  for (const text of ['[]', '[{"username": "eve"}]', fileOf(ada).slice(0, -5), fileOf(ada, ada)]) {
    apiServer.writeAuthFile(text);
    const response = await apiServer.send('POST', '/auth/reload', { user: 'admin' });
    assert.equal(response.status, 422, text);
    assert.match(response.text, /"error":"line \d+: .*"code":"auth_file_invalid".*"applied":"no"/);
  }
  assert.equal(socket.destroyed, false);
  assert.equal((await apiServer.send('GET', '/whoami', { user: 'ada' })).status, 200);
});

test('a token that expires on an open connection stops authenticating', async (context) => {
  let wallMs = Date.parse(expires) - 1;
  const authFile = fileOf({ ...bot, tokens: [tokenEntry(firstToken)] });
  const { send } = await setUp(context, { authFile, authWallMs: () => wallMs });
  const headers = { Authorization: `Bearer ${firstToken.token}` };
  assert.equal((await send('GET', '/whoami', { headers })).status, 200);
  wallMs += 1;
  assert.equal((await send('GET', '/whoami', { headers })).status, 401);
});

for (const path of ['/db/execute', '/db/load']) {
  test(`AZ-04 an upload to ${path} is aborted when permissions are revoked`, async (context) => {
    const apiServer = await setUp(context, {
      authFile: fileOf({ ...ada, perms: ['execute', 'load'] }),
    });
    const authorization = basic('ada', testPassword);
    const { socket, closed } = await openConnection(context, apiServer, authorization);
    const head = `POST ${path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: ${authorization}`;
    socket.write(`${head}\r\nExpect: 100-continue\r\nContent-Length: 100\r\n\r\n[`);
    await once(socket, 'data');
    await reloadUsers(apiServer, fileOf(ada));
    await closed;
  });
}

test('AZ-08 a pipeline ends when its client certificate expires', async (context) => {
  let wallMs = 0;
  const identity = {
    kind: 'user',
    name: 'admin',
    issuedMs: 0,
    notAfterMs: 1,
    serial: '01',
    issuer: '',
  } as const;
  const { send, backend } = await openTestApiServer(context, {
    apiServer: { certificates: { identify: () => identity, wallMs: () => wallMs } },
  });
  backend.mapReadSchemaIndex = (index) => {
    wallMs = identity.notAfterMs;
    return index;
  };
  const body = JSON.stringify({ requests: [execute('SELECT 1'), execute('CREATE TABLE t(a)')] });
  const { text } = await send('POST', '/v2/pipeline', { body });
  assert.deepEqual(codesOf(JSON.parse(text).results), ['UNAUTHORIZED', 'UNAUTHORIZED']);
  assert.equal(backend.calls.propose, 0);
});

test('AZ-08 a backup is cut off when its token expires', async (context) => {
  let wallMs = Date.parse(expires) - 1;
  const authFile = fileOf({ ...bot, perms: ['backup'] });
  const { send, backend } = await setUp(context, { authFile, authWallMs: () => wallMs });
  async function* chunks(): AsyncGenerator<Buffer> {
    yield Buffer.from('first');
    wallMs += 1;
    yield Buffer.from('second');
  }
  backend.backup = async () => ({ bytes: undefined, chunks: chunks(), release: () => undefined });
  const headers = { Authorization: `Bearer ${firstToken.token}` };
  await assert.rejects(send('GET', '/db/backup', { headers }), { code: 'ECONNRESET' });
});

test("AZ-08 a queued write ends with its token, and the user's other writes in its batch do not", async (context) => {
  const user = { ...bot, perms: ['execute'] };
  const apiServer = await openTestApiServer(context, {
    authFile: fileOf(user),
    apiServer: { queue: { ...queueDefaults, batch: 3, timeoutMs: 600_000 } },
  });
  const queue = ({ token }: typeof firstToken, sql: string, wait = '') =>
    apiServer.send('POST', `/db/execute?queue${wait}`, {
      headers: { Authorization: `Bearer ${token}`, Connection: 'close' },
      body: JSON.stringify([sql]),
    });
  await apiServer.send('POST', '/db/execute', { user: 'admin', body: '["CREATE TABLE t(v)"]' });
  await queue(secondToken, 'INSERT INTO t VALUES (1)');
  await queue(firstToken, 'INSERT INTO t VALUES (2)');
  await reloadUsers(apiServer, fileOf({ ...user, tokens: [tokenEntry(secondToken)] }));
  await queue(secondToken, 'INSERT INTO t VALUES (3)', '&wait');
  const { text } = await apiServer.send('GET', '/db/query?q=SELECT+v+FROM+t', { user: 'admin' });
  assert.match(text, /"values":\[\[1\],\[3\]\]/);
  assert.ok(apiServer.audited.some(({ event, user }) => event === 'denied' && user === 'bot'));
});

test('an upload with a new token survives the end of the old one, also on its connection', async (context) => {
  const apiServer = await setUp(context, { authFile: fileOf(bot) });
  const { socket } = await openConnection(context, apiServer, `Bearer ${firstToken.token}`);
  const body = '["SELECT 1"]';
  const head = `POST /db/query HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer ${secondToken.token}`;
  socket.write(`${head}\r\nExpect: 100-continue\r\nContent-Length: ${body.length}\r\n\r\n`);
  await once(socket, 'data');
  assert.equal(
    await reloadUsers(apiServer, fileOf({ ...bot, tokens: [tokenEntry(secondToken)] })),
    0,
  );
  socket.write(body);
  const [response] = await Promise.race([once(socket, 'data'), once(socket, 'close')]);
  assert.match(String(response), /^HTTP\/1\.1 200/);
});
