// Every combination of route, permission and kind of credential. The response must depend only on
// the permissions of the authenticated user.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { nodeNameFrom, userNameFrom } from '#base/identity/names.ts';
import { cryptoRandom } from '#base/io/random.ts';
import { newToken } from '#security/auth/credentials.ts';
import { type Permission, permissionNames } from '#security/auth/principal.ts';
import { identifyUser } from '#security/tls/peer-identity.ts';
import { type RouteInfo, routes } from '#test/http/route-list.ts';
import {
  openTestApiServer,
  rollBackBegun,
  type SendOptions,
  type TestApiServer,
  testAuthority,
  testCertificate,
  testCluster,
  testUsers,
} from '#test/http/test-api-server.ts';
import { createAuthority, issueNode, issueUser } from '#test/security/tls/test-pki.ts';
import { isFullSize } from '#test/support/full-size.ts';

interface Identity {
  readonly kind: string;
  /** The credentials to send for the user with this permission. */
  readonly credentialsFor: (permission: Permission) => SendOptions;
  /** Whether the credentials are valid. */
  readonly isValid: boolean;
}

const hourMs = 3_600_000;
const certificateOf = (user: string, authority = testAuthority): SendOptions => {
  const name = userNameFrom(user);
  const { certificate, key } = issueUser({ authority, cluster: testCluster, name });
  return { identity: { cert: certificate, key } };
};
/**
 * The API server trusts this CA too, as if misconfigured, so the certificate's kind must decide.
 */
const peerAuthority = createAuthority({ kind: 'peer', cluster: testCluster });
const nodeCertificate = (authority = peerAuthority): SendOptions => {
  const name = nodeNameFrom('n1');
  const hosts = ['127.0.0.1'];
  const { certificate, key } = issueNode({ authority, cluster: testCluster, name, hosts });
  return { identity: { cert: certificate, key } };
};

const nameOf = (permission: Permission): string => `only-${permission}`;
const bearer = (token: string): SendOptions => ({ headers: { Authorization: `Bearer ${token}` } });

/** One user per permission, each with a valid and an expired token. */
const userOf = (permission: Permission) => {
  const [valid, expired, revoked] = [0, 1, 2].map(() => newToken(cryptoRandom));
  assert.ok(valid !== undefined && expired !== undefined && revoked !== undefined);
  const at = (ms: number): string => new Date(Date.now() + ms).toISOString();
  return {
    permission,
    tokens: { valid: valid.token, expired: expired.token, revoked: revoked.token },
    entry: {
      username: nameOf(permission),
      password: testUsers[0]?.password,
      perms: [permission],
      tokens: [
        { id: valid.id, sha256: valid.digest, expires: at(hourMs) },
        { id: expired.id, sha256: expired.digest, expires: at(-1) },
      ],
    },
  };
};
const users = permissionNames.map(userOf);
const tokensOf = (permission: Permission) =>
  users.find((user) => user.permission === permission)?.tokens ?? assert.fail();

const setUp = (context: TestContext, entries: readonly object[]): Promise<TestApiServer> => {
  const { cert, key, ca: clientCa } = testCertificate();
  const ca = [clientCa, peerAuthority.certificate];
  return openTestApiServer(context, {
    authFile: JSON.stringify([testUsers[0], ...entries]),
    apiServer: {
      tls: { cert, key, ca, minVersion: 'TLSv1.3', requestCert: true, rejectUnauthorized: false },
      certificates: {
        identify: (socket) => identifyUser(socket, testCluster),
        wallMs: () => Date.now(),
      },
    },
  });
};

const bodyFor = (route: RouteInfo, method: string): SendOptions =>
  method === 'POST' && route.path.startsWith('/db/') ? { body: '["SELECT 1"]' } : {};

/** Tries every combination and returns the mismatches. */
const findMismatches = async (
  apiServer: TestApiServer,
  permissions: readonly Permission[],
  { kind, credentialsFor, isValid }: Identity,
): Promise<readonly string[]> => {
  const { send, backend } = apiServer;
  const member = { name: 'n1', apiUrl: '', peerAddress: '', version: '', error: '', seconds: 0 };
  backend.cluster = [{ ...member, voter: true, reachable: true, leader: true }];
  const mismatches: string[] = [];
  for (const permission of permissions) {
    const credentials = credentialsFor(permission);
    for (const route of routes) {
      for (const method of route.methods) {
        const response = await send(method, route.path, {
          ...bodyFor(route, method),
          ...credentials,
        });
        await rollBackBegun(apiServer, route.path, response, credentials);
        const isAllowed =
          route.path === '/readyz' ||
          route.permissions.every((needed) => needed === permission || permission === 'all');
        const denied = [401, 403].includes(response.status) ? response.status : 0;
        const expected = isValid ? (isAllowed ? 0 : 403) : 401;
        if (denied !== expected) {
          mismatches.push(
            `${kind} with ${permission}: ${method} ${route.path}: ${response.status}`,
          );
        }
      }
    }
  }
  return mismatches;
};

test('AZ-01 a password, a token and a certificate allow exactly the routes of their user', async (context) => {
  const apiServer = await setUp(
    context,
    users.map(({ entry }) => entry),
  );
  for (const identity of [
    {
      kind: 'password',
      isValid: true,
      credentialsFor: (permission: Permission): SendOptions => ({ user: nameOf(permission) }),
    },
    {
      kind: 'token',
      isValid: true,
      credentialsFor: (permission: Permission): SendOptions => bearer(tokensOf(permission).valid),
    },
    {
      kind: 'certificate',
      isValid: true,
      credentialsFor: (permission: Permission): SendOptions => certificateOf(nameOf(permission)),
    },
  ]) {
    assert.deepEqual(await findMismatches(apiServer, permissionNames, identity), []);
  }
});

test('AZ-01 ID-08 expired or revoked tokens, nodes and unknown clients can use no route', async (context) => {
  const apiServer = await setUp(
    context,
    users.map(({ entry }) => entry),
  );
  const foreign = createAuthority({ kind: 'client', cluster: testCluster });
  const foreignCa = createAuthority({ kind: 'peer', cluster: testCluster });
  const other = newToken(cryptoRandom).token;
  // If its credential were accepted, the first could use every route, and the second would get 403.
  const permissions: readonly Permission[] = isFullSize ? permissionNames : ['all', 'query'];
  for (const identity of [
    {
      kind: 'expired token',
      credentialsFor: (name: Permission): SendOptions => bearer(tokensOf(name).expired),
    },
    {
      kind: 'revoked token',
      credentialsFor: (name: Permission): SendOptions => bearer(tokensOf(name).revoked),
    },
    {
      kind: 'token with another secret',
      credentialsFor: (name: Permission): SendOptions =>
        bearer(tokensOf(name).valid.slice(0, 21) + other.slice(21)),
    },
    {
      kind: 'empty token',
      credentialsFor: (): SendOptions => ({ headers: { Authorization: 'Bearer ' } }),
    },
    {
      kind: 'password as token',
      credentialsFor: (name: Permission): SendOptions => bearer(`${nameOf(name)}:password`),
    },
    {
      kind: 'unknown certificate user',
      credentialsFor: (): SendOptions => certificateOf('outsider'),
    },
  ]) {
    assert.deepEqual(
      await findMismatches(apiServer, permissions, { ...identity, isValid: false }),
      [],
    );
  }
  for (const [kind, credentials] of [
    ['node certificate of a trusted CA', nodeCertificate()],
    ['node certificate of another peer CA', nodeCertificate(foreignCa)],
    ['certificate of a foreign CA', certificateOf('only-all', foreign)],
    ['node certificate beside a right password', { ...nodeCertificate(), user: 'admin' }],
  ] as const) {
    const identity = { kind, credentialsFor: () => credentials, isValid: false };
    assert.deepEqual(await findMismatches(apiServer, ['all'], identity), []);
  }
});

test('AZ-01 no credential works from a disallowed address', async (context) => {
  const restrictedUsers = users.map(({ entry }) => ({
    ...entry,
    allow_from: ['192.0.2.0/24', '::1'],
  }));
  const apiServer = await setUp(context, restrictedUsers);
  for (const [kind, credentials] of [
    ['token', bearer(tokensOf('all').valid)],
    ['certificate', certificateOf('only-all')],
  ] as const) {
    const identity = {
      kind: `${kind} from elsewhere`,
      credentialsFor: () => credentials,
      isValid: false,
    };
    assert.deepEqual(await findMismatches(apiServer, ['all'], identity), []);
  }
  // Each attempt counts as a wrong password, and only five are free of throttling.
  for (const path of ['/status', '/db/query?q=SELECT+1', '/whoami']) {
    assert.equal((await apiServer.send('GET', path, { user: 'only-all' })).status, 401, path);
  }
  assert.equal((await apiServer.send('GET', '/status', { user: 'admin' })).status, 200);
});

/** What an unauthenticated client gets: readiness, and the console's login page. */
const anonymousStatuses: Readonly<Record<string, number>> = {
  '/readyz': 200,
  '/': 302,
  '/console': 301,
  '/console/': 200,
  '/console/:id': 404,
};

test('AZ-01 without credentials only the readiness status and the files of the console are available', async (context) => {
  const apiServer = await setUp(context, []);
  for (const route of routes) {
    for (const method of route.methods) {
      const response = await apiServer.send(method, route.path, bodyFor(route, method));
      assert.equal(response.status, anonymousStatuses[route.path] ?? 401, route.path);
      if (response.status > 300 && response.status < 400)
        assert.match(response.text, /^(<a href="\/console\/">[A-Za-z ]+<\/a>\.\n\n)?$/);
    }
  }
});

test('AUTH-09 a request with two sets of credentials is refused', async (context) => {
  const apiServer = await setUp(
    context,
    users.map(({ entry }) => entry),
  );
  const { valid } = tokensOf('all');
  const { Authorization = '' } = bearer(valid).headers ?? {};
  for (const value of [`${Authorization}, ${Authorization}`, `Basic ${valid}`, `bearer${valid}`]) {
    const response = await apiServer.send('GET', '/whoami', { headers: { Authorization: value } });
    assert.equal(response.status, 401, value);
  }
  const lower = await apiServer.send('GET', '/whoami', {
    headers: { Authorization: `bearer  ${valid}` },
  });
  assert.equal(lower.status, 200, 'the scheme is case-insensitive');
});
