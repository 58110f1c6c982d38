// Restricted tokens and per-user read deadlines, which also apply through forwarding.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { cryptoRandom } from '#base/io/random.ts';
import { newToken } from '#security/auth/credentials.ts';
import {
  jsonOf,
  openTestApiServer,
  type TestApiServer,
  type TestResponse,
  testUsers,
} from '#test/http/test-api-server.ts';

const expires = '2099-01-01T00:00:00Z';

/** A user with one token, and its Authorization header. */
const withToken = (
  username: string,
  perms: readonly string[],
  tokenPermissions?: readonly string[],
) => {
  const { id, token, digest } = newToken(cryptoRandom);
  const tokenEntry = {
    id,
    sha256: digest,
    expires,
    ...(tokenPermissions === undefined ? {} : { perms: tokenPermissions }),
  };
  const user = { username, password: null, perms, tokens: [tokenEntry] };
  return { user, headers: { Authorization: `Bearer ${token}` } };
};

const codeOf = ({ text }: TestResponse): unknown => (JSON.parse(text) as { code?: unknown }).code;

/** A follower and its leader, with the same users. */
const openFollowerAndLeader = async (
  context: TestContext,
  users: readonly object[],
): Promise<{ readonly follower: TestApiServer; readonly leading: TestApiServer }> => {
  const authFile = JSON.stringify([...testUsers, ...users]);
  const follower = await openTestApiServer(context, { authFile });
  const leaderServer = await openTestApiServer(context, { authFile });
  const leader = { name: 'n2', apiUrl: 'https://127.0.0.1:4003', peerAddress: '127.0.0.1:4004' };
  follower.backend.viewOverrides = { role: 'follower', leader };
  follower.backend.leaderApiServer = leaderServer.apiServer.serveForwarded;
  return { follower, leading: leaderServer };
};

test("AZ-04 a token grants the intersection of its own and its user's permissions", async (context) => {
  const narrow = withToken('app', ['query', 'execute', 'status'], ['query', 'admin']);
  const unrestricted = withToken('whole', ['all'], ['status', 'all']);
  const statusOnly = withToken('part', ['all'], ['status']);
  const users = [...testUsers, narrow.user, unrestricted.user, statusOnly.user];
  const { send } = await openTestApiServer(context, { authFile: JSON.stringify(users) });
  const { headers } = narrow;
  assert.equal((await send('GET', '/db/query?q=SELECT+1', { headers })).status, 200);
  const body = '["CREATE TABLE t(a)"]';
  assert.equal(codeOf(await send('POST', '/db/execute', { headers, body })), 'permission_denied');
  assert.equal(codeOf(await send('GET', '/status', { headers })), 'permission_denied');
  assert.equal(codeOf(await send('POST', '/auth/reload', { headers })), 'permission_denied');
  const whoami = jsonOf(await send('GET', '/whoami', { headers }));
  assert.deepEqual(whoami, { user: 'app', permissions: ['query'] });
  assert.equal((await send('GET', '/metrics', { headers: unrestricted.headers })).status, 200);
  assert.equal((await send('GET', '/status', { headers: statusOnly.headers })).status, 200);
  assert.equal(
    codeOf(await send('GET', '/metrics', { headers: statusOnly.headers })),
    'permission_denied',
  );
});

test("LIM-01 a user's read deadline applies on every node and cannot be raised", async (context) => {
  const [template] = testUsers.filter(({ username }) => username === 'only-query');
  const user = 'tight';
  const { follower, leading: leaderServer } = await openFollowerAndLeader(context, [
    { ...template, username: user, statement_deadline_ms: 200 },
  ]);
  const deadlines: number[] = [];
  for (const { backend } of [follower, leaderServer]) {
    const { read } = backend;
    backend.read = (request, signal) => {
      deadlines.push(request.deadlineMs);
      return read(request, signal);
    };
  }
  await leaderServer.send('GET', '/db/query?q=SELECT+1', { user });
  await leaderServer.send('GET', '/db/query?q=SELECT+1&db_timeout=10s', { user });
  await leaderServer.send('GET', '/db/query?q=SELECT+1&db_timeout=50ms', { user });
  await follower.send('GET', '/db/query?q=SELECT+1', { user });
  await follower.send('GET', '/db/query?level=none&q=SELECT+1', { user });
  await leaderServer.send('GET', '/db/query?q=SELECT+1', { user: 'only-query' });
  assert.deepEqual(deadlines, [200, 200, 50, 200, 200, 30_000]);
  leaderServer.writeAuthFile(
    JSON.stringify(testUsers.concat({ ...template, username: user } as never)),
  );
  leaderServer.auth.reload();
  await leaderServer.send('GET', '/db/query?q=SELECT+1', { user });
  assert.equal(deadlines.at(-1), 30_000);
});
