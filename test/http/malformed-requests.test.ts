// Sends invalid values in every parameter, path and body of every route. Each refusal must have a
// code, and none may be an internal error.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isBodyless } from '#http/plugins/bodies.ts';
import { parameterSchemas } from '#http/query-parameters.ts';
import { type RouteInfo, routes } from '#test/http/route-list.ts';
import { codeOf } from './documented.ts';
import { localLoadsIn } from './local-load.ts';
import {
  openTestApiServer,
  type SendOptions,
  type TestApiServer,
  type TestResponse,
} from './test-api-server.ts';

const user = 'admin';
const json = { 'Content-Type': 'application/json' };

/** Already encoded for a query string. */
const values = [
  '',
  '%',
  '%00',
  '%ff',
  '%2e%2e%2fetc',
  '-1',
  '1h1',
  '99999999999999999999999',
  '__proto__',
  'x'.repeat(300),
];

const bodies: readonly (string | Buffer)[] = [
  '',
  '[',
  '{}',
  'null',
  '[[]]',
  '[{}]',
  '[[1]]',
  '{"id":1}',
  '{"id":"../x"}',
  '["\\ud800"]',
  '{"__proto__":{"id":"x"}}',
  '[["SELECT ?",{"__proto__":1}]]',
  '['.repeat(20_000),
  '\0',
  Buffer.from([0xff, 0xfe, 0]),
];

const flags = Object.entries<object>(parameterSchemas)
  .filter(([, schema]) => JSON.stringify(schema).includes('(A flag.)'))
  .map(([name]) => name);

const operations = routes.flatMap((route) => route.methods.map((method) => ({ route, method })));

const setUp = async (context: Parameters<typeof openTestApiServer>[0]): Promise<TestApiServer> => {
  const apiServer = await openTestApiServer(context);
  const gone = { kind: 'refused', code: 'changes_off', message: 'off', applied: 'no' } as const;
  apiServer.backend.changes = () => Promise.resolve(gone);
  // An open transaction holds the writer, and would make the next request wait for its eviction.
  const send: TestApiServer['send'] = async (method, path, options) => {
    const response = await apiServer.send(method, path, options);
    if (path.startsWith('/db/transaction?') && response.status === 200) {
      await apiServer.send('DELETE', `/db/transaction/${JSON.parse(response.text).id}`, { user });
    }
    return response;
  };
  return { ...apiServer, send };
};

const assertWellFormed = (method: string, label: string, { status, text }: TestResponse): void => {
  const output = `${method} ${label.slice(0, 200)}: ${status} ${text.slice(0, 200)}`;
  assert.ok(status >= 200 && status !== 500, output);
  // HEAD has no body, and `/readyz` responds in plain text.
  const coded = status < 400 || method === 'HEAD' || codeOf(text) !== undefined;
  assert.ok(coded || (status === 503 && label.startsWith('/readyz')), output);
  assert.notEqual(codeOf(text), 'internal', output);
};

/** A valid body, so that only the tested value is wrong. */
const bodyFor = (route: RouteInfo, method: string): SendOptions =>
  isBodyless(method) || route.streamsBody === true
    ? { user }
    : { user, headers: json, body: '["SELECT 1"]' };

test('no parameter or path value causes an internal error', async (context) => {
  const apiServer = await setUp(context);
  apiServer.backend.openLoad = localLoadsIn(apiServer.backend);
  for (const { route, method } of operations) {
    const names = route.parameters;
    const withValues = names.filter((name) => !flags.includes(name));
    for (const value of values) {
      const all = names.map((name) => `${name}=${value}`).join('&');
      for (const query of [all, ...withValues.map((name) => `${name}=${value}`)]) {
        const path = `${route.path.replace(':id', 'x')}?${query}&timeout=20ms`;
        assertWellFormed(method, path, await apiServer.send(method, path, bodyFor(route, method)));
      }
      if (!route.path.includes(':id')) continue;
      const path = route.path.replace(':id', value);
      assertWellFormed(method, path, await apiServer.send(method, path, bodyFor(route, method)));
    }
  }
});

test('no body causes an internal error', async (context) => {
  const apiServer = await setUp(context);
  const { backend } = apiServer;
  const { openLoad } = backend;
  for (const { route, method } of operations) {
    if (isBodyless(method)) continue;
    for (const body of bodies) {
      for (const headers of [{}, json, { 'Content-Type': 'text/plain' }]) {
        // The load process never sees the headers, so it gets each body only once.
        backend.openLoad = headers === json ? openLoad : localLoadsIn(backend);
        const path = `${route.path.replace(':id', 'x')}?timeout=20ms`;
        const label = `${path} ${String(body).slice(0, 40)}`;
        assertWellFormed(
          method,
          label,
          await apiServer.send(method, path, { user, headers, body }),
        );
      }
    }
  }
});

test('an error closes the connection of pyrqlite, which would send its next write twice', async (t) => {
  const apiServer = await openTestApiServer(t);
  const connectionAfter = async (sql: string, encoding: string) => {
    const headers = { ...json, 'Accept-Encoding': encoding, Connection: 'keep-alive' };
    const body = JSON.stringify([sql]);
    return (await apiServer.send('POST', '/db/execute', { user, headers, body })).headers
      .connection;
  };
  assert.equal(await connectionAfter('DETACH a', 'identity'), 'close');
  assert.equal(await connectionAfter('DETACH a', 'gzip'), 'keep-alive');
  assert.equal(await connectionAfter('CREATE TABLE t(a)', 'identity'), 'keep-alive');
});
