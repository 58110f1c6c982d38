// Route permissions. The cases are generated from the route list, so new routes are covered.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Permission, permissionNames } from '#security/auth/principal.ts';
import { methodsByPath, type RouteInfo, routes } from '#test/http/route-list.ts';
import {
  jsonOf,
  openTestApiServer,
  rollBackBegun,
  type SendOptions,
  testUsers,
} from '#test/http/test-api-server.ts';

/** An independent statement of what each route requires. */
const requiredByPath: Readonly<Record<string, readonly Permission[]>> = {
  '/db/execute': ['execute'],
  '/db/query': ['query'],
  '/db/request': ['query', 'execute'],
  '/db/sql': ['query'],
  '/db/transaction': ['transaction', 'query', 'execute'],
  '/db/transaction/read-only': ['query'],
  '/db/transaction/:id': ['transaction', 'query', 'execute'],
  '/db/transaction/:id/commit': ['transaction', 'query', 'execute'],
  '/db/backup': ['backup'],
  '/db/changes': ['changes'],
  '/db/load': ['load'],
  '/boot': ['load'],
  '/snapshot': ['snapshot'],
  '/status': ['status'],
  '/nodes': ['status'],
  '/cluster': ['status'],
  '/leader': ['leader-ops'],
  '/readyz': [],
  '/consistency': ['status'],
  '/whoami': [],
  '/licenses': ['status'],
  '/metrics': ['metrics'],
  '/remove': ['remove'],
  '/openapi.json': [],
  '/reap': ['snapshot'],
  '/statements': ['status'],
  '/auth/reload': ['admin'],
  '/auth/users': ['admin'],
  '/auth/denials': ['admin'],
  '/queries': ['status'],
  '/queries/:id': ['kill'],
  '/': [],
  '/console': [],
  '/console/': ['ui'],
  '/console/:id': ['ui'],
};

/** The responses of anonymous routes. */
const openPaths = new Map([
  ['/readyz', 200],
  ['/', 302],
  ['/console', 301],
  ['/console/', 200],
  ['/console/:id', 404],
]);

/** Permissions that depend on the method. */
const requiredByMethod: Readonly<Record<string, readonly Permission[]>> = {
  'DELETE /statements': ['admin'],
  'POST /consistency': ['admin'],
  // A rollback frees the writer, so a user who has just lost a permission may still send it.
  'DELETE /db/transaction/:id': ['query'],
};

const bodyFor = (route: RouteInfo, method: string): SendOptions =>
  method === 'POST' && route.path.startsWith('/db/') ? { body: '["SELECT 1"]' } : {};

const isDenied = (status: number): boolean => status === 401 || status === 403;

test('the permission list covers exactly the registered routes', () => {
  assert.deepEqual([...methodsByPath.keys()].sort(), Object.keys(requiredByPath).sort());
});

test('AZ-01 every route requires exactly its declared permissions', async (context) => {
  const apiServer = await openTestApiServer(context);
  const { send, backend } = apiServer;
  backend.cluster = [
    {
      name: 'n1',
      apiUrl: '',
      peerAddress: '',
      version: '',
      voter: true,
      reachable: true,
      leader: true,
      seconds: 0,
      error: '',
    },
  ];
  for (const route of routes) {
    const permissions =
      requiredByMethod[`${route.methods.join()} ${route.path}`] ?? requiredByPath[route.path] ?? [];
    for (const method of route.methods) {
      const label = `${method} ${route.path}`;
      const options = bodyFor(route, method);
      // The ID of a transaction that can write decides which permissions its steps need.
      const path = route.path.replace('transaction/:id', `transaction/1-${'0'.repeat(32)}`);
      const none = await send(method, path, options);
      assert.equal(none.status, openPaths.get(route.path) ?? 401, `${label} without credentials`);
      const all = await send(method, path, { ...options, user: 'admin' });
      await rollBackBegun(apiServer, path, all, { user: 'admin' });
      assert.equal(isDenied(all.status), false, `${label} by admin: ${all.text}`);
      for (const name of permissionNames.filter((permission) => permission !== 'all')) {
        const response = await send(method, path, { ...options, user: `only-${name}` });
        const isSufficient = permissions.every((permission) => permission === name);
        assert.equal(
          response.status === 403,
          !isSufficient,
          `${label} by only-${name}: ${response.text}`,
        );
        assert.equal(isDenied(response.status), !isSufficient, `${label} by only-${name}`);
      }
      const nothing = await send(method, path, { ...options, user: 'nothing' });
      assert.equal(nothing.status === 403, permissions.length > 0, `${label} without permissions`);
    }
  }
});

test('AZ-01 a wrong password is refused even on anonymous routes', async (context) => {
  const { send } = await openTestApiServer(context);
  for (const route of routes) {
    for (const method of route.methods) {
      const response = await send(method, route.path, {
        ...bodyFor(route, method),
        user: 'admin',
        password: '',
      });
      assert.equal(response.status, 401, `${method} ${route.path}`);
    }
  }
});

test('query and execute together allow /db/request', async (context) => {
  const { send } = await openTestApiServer(context);
  const options = { user: 'reader-writer', body: '["SELECT 1"]' };
  assert.equal((await send('POST', '/db/request', options)).status, 200);
});

test('AZ-02 look-alike paths and unsupported methods are refused', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  for (const path of [
    '//db/query?q=SELECT+1',
    '/DB/query?q=SELECT+1',
    '/db/query/?q=SELECT+1',
    '/db%2fquery?q=SELECT+1',
    '/%64b/query?q=SELECT+1',
    '/db/quer%79?q=SELECT+1',
    '/db/query;x?q=SELECT+1',
    '/x/../db/query?q=SELECT+1',
    '/db/queryx?q=SELECT+1',
    '/./db/query?q=SELECT+1',
    '/db/query%00?q=SELECT+1',
    '/statusfoo',
    '/constructor',
    '/__proto__',
  ]) {
    const response = await send('GET', path, { user: 'admin' });
    assert.equal(response.status, 404, path);
  }
  for (const route of routes) {
    for (const method of ['HEAD', 'OPTIONS', 'PUT', 'DELETE', 'PATCH', 'TRACE', 'POST', 'GET']) {
      const methods = methodsByPath.get(route.path) ?? '';
      if (methods.split(', ').includes(method)) continue;
      // To the router, this is the rollback of a transaction with the ID `read-only`.
      if (method === 'DELETE' && route.path === '/db/transaction/read-only') continue;
      const response = await send(method, route.path, { user: 'admin' });
      assert.ok(
        [404, 405].includes(response.status),
        `${method} ${route.path}: ${response.status}`,
      );
      if (response.status === 405) assert.equal(response.headers.allow, methods);
    }
  }
  assert.equal(backend.calls.read, 0);
});

test('AZ-03 a query-only user cannot back up, load or administer, and each attempt is audited', async (context) => {
  const { send, audited, denials, backend } = await openTestApiServer(context);
  const attempts = [
    ['GET', '/db/backup'],
    ['POST', '/db/load'],
    ['POST', '/boot'],
    ['POST', '/snapshot'],
    ['POST', '/reap'],
    ['DELETE', '/remove'],
    ['POST', '/leader'],
  ] as const;
  for (const [method, path] of attempts) {
    const response = await send(method, path, {
      user: 'only-query',
      ...(method === 'GET' ? {} : { body: '{"id":"n2"}' }),
    });
    assert.equal(response.status, 403, `${method} ${path}: ${response.text}`);
  }
  assert.deepEqual(
    denials.map(({ method, path, user }) => `${user} ${method} ${path}`),
    attempts.map(([method, path]) => `only-query ${method} ${path}`),
  );
  assert.deepEqual(
    audited.filter(({ event }) => event === 'denied').map(({ action }) => action),
    attempts.map(([method, path]) => `${method} ${path}`),
  );
  assert.equal(backend.calls.propose, 0);
});

test('AZ-04 a permission removed by a reload is gone at the next request of an open connection', async (context) => {
  const { send, auth, writeAuthFile } = await openTestApiServer(context);
  const options = { user: 'reader-writer', body: '["SELECT 1"]' };
  assert.equal((await send('POST', '/db/request', options)).status, 200);
  writeAuthFile(
    JSON.stringify(
      testUsers.map((user) =>
        user.username === 'reader-writer' ? { ...user, perms: ['query'] } : user,
      ),
    ),
  );
  auth.reload();
  const response = await send('POST', '/db/request', options);
  assert.equal(response.status, 403);
  assert.deepEqual(Object.keys(jsonOf(response) as object), [
    'error',
    'code',
    'requestId',
    'applied',
  ]);
});

test('AZ-06 anonymous requests have exactly the permissions of the user *', async (context) => {
  const users = [...testUsers, { username: '*', perms: ['query'] }];
  const { send } = await openTestApiServer(context, {
    authFile: JSON.stringify(users),
    anonymousPermissions: ['query'],
  });
  assert.equal((await send('GET', '/db/query?q=SELECT+1')).status, 200);
  assert.equal((await send('POST', '/db/execute', { body: '["SELECT 1"]' })).status, 401);
  assert.equal((await send('GET', '/whoami')).status, 401);
  const wrong = { user: 'admin', password: 'wrong' };
  assert.equal((await send('GET', '/db/query?q=SELECT+1', wrong)).status, 401);
});

test('AUD-01 a denial is reported with user, address, route and reason', async (context) => {
  const { send, denials } = await openTestApiServer(context);
  await send('POST', '/db/execute', { user: 'only-query', body: '["SELECT 1"]' });
  await send('GET', '/status?key=x', { user: 'nobody' });
  await send('GET', '/status');
  const summaries = denials.map(({ method, path, user, code, address }) =>
    [method, path, user, code, address].join(' '),
  );
  assert.deepEqual(summaries, [
    'POST /db/execute only-query permission_denied 127.0.0.1',
    'GET /status  unauthenticated 127.0.0.1',
    'GET /status  unauthenticated 127.0.0.1',
  ]);
});

test('BF-01 a throttled client is told how long to wait', async (context) => {
  // The clock is frozen, so the pause lasts however long the next guess takes.
  const { send } = await openTestApiServer(context, {
    authNowMs: () => 0,
    plaintextPasswords: false,
  });
  for (let count = 0; count < 5; count++) {
    await send('GET', '/whoami', { user: 'admin', password: `wrong ${count}` });
  }
  const response = await send('GET', '/whoami', { user: 'admin', password: 'wrong again' });
  assert.equal(response.status, 429);
  assert.equal(response.headers['retry-after'], '1');
});

test('BF-06 unknown users and wrong passwords get the same response', async (context) => {
  const { send } = await openTestApiServer(context, { plaintextPasswords: false });
  const responses = [
    await send('GET', '/whoami', { user: 'admin', password: 'wrong' }),
    await send('GET', '/whoami', { user: 'nobody', password: 'wrong' }),
    await send('GET', '/whoami'),
  ];
  const shapes = responses.map(({ status, headers, text }) => {
    const { date: _date, 'x-request-id': _id, ...others } = headers;
    return { status, others, text: text.replace(/"requestId":"[^"]*"/, '') };
  });
  assert.deepEqual(shapes[1], shapes[0]);
  assert.deepEqual(shapes[2], shapes[0]);
});

test('a denial names only the permissions that are missing', async (context) => {
  const { send } = await openTestApiServer(context);
  const { text } = await send('POST', '/db/request', { user: 'only-query', body: '["SELECT 1"]' });
  assert.match(text, /lacks the permission execute;/);
});
