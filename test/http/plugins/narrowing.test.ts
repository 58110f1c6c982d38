// Restricted tokens and per-user read deadlines, which also apply through forwarding.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { newToken } from '#auth/credentials.ts';
import { cryptoRandom } from '#io/random.ts';
import {
  jsonOf,
  openTestApiServer,
  type TestApiServer,
  type TestResponse,
  testUsers,
} from '#test/http/test-api-server.ts';

const expires = '2099-01-01T00:00:00Z';

/** A user with one token, and its Authorization header. */
const withToken = (username: string, perms: readonly string[], own?: readonly string[]) => {
  const { id, token, digest } = newToken(cryptoRandom);
  const listed = { id, sha256: digest, expires, ...(own === undefined ? {} : { perms: own }) };
  const user = { username, password: null, perms, tokens: [listed] };
  return { user, headers: { Authorization: `Bearer ${token}` } };
};

const codeOf = ({ text }: TestResponse): unknown => (JSON.parse(text) as { code?: unknown }).code;

/** A follower and its leader, with the same users. */
const pair = async (
  context: TestContext,
  users: readonly object[],
): Promise<{ readonly follower: TestApiServer; readonly leading: TestApiServer }> => {
  const authFile = JSON.stringify([...testUsers, ...users]);
  const follower = await openTestApiServer(context, { authFile });
  const leading = await openTestApiServer(context, { authFile });
  const leader = { name: 'n2', apiUrl: 'https://127.0.0.1:4003', peerAddress: '127.0.0.1:4004' };
  follower.backend.assumed = { role: 'follower', leader };
  follower.backend.leaderApiServer = (bytes, done) => leading.apiServer.serveForwarded(bytes, done);
  return { follower, leading };
};

test("AZ-04 a token grants the intersection of its own and its user's permissions", async (context) => {
  const narrow = withToken('app', ['query', 'execute', 'status'], ['query', 'admin']);
  const whole = withToken('whole', ['all'], ['status', 'all']);
  const part = withToken('part', ['all'], ['status']);
  const users = [...testUsers, narrow.user, whole.user, part.user];
  const { send } = await openTestApiServer(context, { authFile: JSON.stringify(users) });
  const { headers } = narrow;
  assert.equal((await send('GET', '/db/query?q=SELECT+1', { headers })).status, 200);
  const body = '["CREATE TABLE t(a)"]';
  assert.equal(codeOf(await send('POST', '/db/execute', { headers, body })), 'permission_denied');
  assert.equal(codeOf(await send('GET', '/status', { headers })), 'permission_denied');
  assert.equal(codeOf(await send('POST', '/auth/reload', { headers })), 'permission_denied');
  const shown = jsonOf(await send('GET', '/whoami', { headers }));
  assert.deepEqual(shown, { user: 'app', permissions: ['query'] });
  assert.equal((await send('GET', '/metrics', { headers: whole.headers })).status, 200);
  assert.equal((await send('GET', '/status', { headers: part.headers })).status, 200);
  assert.equal(
    codeOf(await send('GET', '/metrics', { headers: part.headers })),
    'permission_denied',
  );
});

test("LIM-01 a user's read deadline applies on every node and cannot be raised", async (context) => {
  const [tight] = testUsers.filter(({ username }) => username === 'only-query');
  const user = 'tight';
  const { follower, leading } = await pair(context, [
    { ...tight, username: user, statement_deadline_ms: 200 },
  ]);
  const deadlines: number[] = [];
  for (const { backend } of [follower, leading]) {
    const { read } = backend;
    backend.read = (request, done) => {
      deadlines.push(request.deadlineMs);
      read(request, done);
    };
  }
  await leading.send('GET', '/db/query?q=SELECT+1', { user });
  await leading.send('GET', '/db/query?q=SELECT+1&db_timeout=10s', { user });
  await leading.send('GET', '/db/query?q=SELECT+1&db_timeout=50ms', { user });
  await follower.send('GET', '/db/query?q=SELECT+1', { user });
  await follower.send('GET', '/db/query?level=none&q=SELECT+1', { user });
  await leading.send('GET', '/db/query?q=SELECT+1', { user: 'only-query' });
  assert.deepEqual(deadlines, [200, 200, 50, 200, 200, 30_000]);
  leading.writeAuthFile(JSON.stringify(testUsers.concat({ ...tight, username: user } as never)));
  leading.auth.reload();
  await leading.send('GET', '/db/query?q=SELECT+1', { user });
  assert.equal(deadlines.at(-1), 30_000);
});
