// Produces every response that the OpenAPI document lists. The converse, that every response is
// documented, is checked for all tests by test-api-server.ts.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { type TestContext, test } from 'node:test';
import { Validator } from '@seriousme/openapi-schema-validator';
import Database from 'better-sqlite3';
import { CodedError, type ErrorCode } from '#base/errors.ts';
import { statusOf } from '#http/error-response.ts';
import { errorsByStatus, pluginErrors } from '#http/openapi/route-errors.ts';
import { isBodyless } from '#http/plugins/bodies.ts';
import { parameterSchemas } from '#http/query-parameters.ts';
import { type RouteInfo, routes } from '#test/http/route-list.ts';
import { codeOf, findUndocumented } from './documented.ts';
import {
  jsonOf,
  openTestApiServer,
  rollBackBegun,
  type SendOptions,
  type TestApiServer,
  type TestResponse,
} from './test-api-server.ts';

interface Operation {
  readonly responses: Readonly<Record<string, unknown>>;
  readonly operationId: string;
}

const user = 'admin';

const node = {
  name: 'n1',
  apiUrl: 'https://127.0.0.1:4001',
  peerAddress: '127.0.0.1:4002',
  version: '9.9.9',
  voter: true,
  reachable: true,
  leader: true,
  seconds: 0.001,
  error: '',
};

const leader = { name: 'n2', apiUrl: 'https://127.0.0.1:4003', peerAddress: '127.0.0.1:4004' };

const database = new Database(':memory:');
database.exec('CREATE TABLE t(a)');
const databaseFile = database.serialize();
database.close();

let textCount = 0;

/** A successful request, with a text that is not in the authorization cache. */
const validRequestFor = (
  route: RouteInfo,
  method: string,
): { readonly query: string; readonly options: SendOptions } => {
  textCount += 1;
  const text = route.streamsBody === true ? `SELECT ${textCount}` : `["SELECT ${textCount}"]`;
  const named = route.takesJson ? '{"id":"n2"}' : text;
  const body = route.path === '/boot' ? databaseFile : named;
  if (!isBodyless(method)) return { query: '?', options: { user, body } };
  const takesText = route.parameters.some((name) => name === 'q');
  return { query: takesText ? `?q=SELECT+${textCount}` : '?', options: { user } };
};

/** Lets the backend refuse everything with a code. */
const refuse = ({ backend }: TestApiServer, code: ErrorCode): void => {
  backend.refusal = { kind: 'refused', code, message: 'refused by the test', applied: 'no' };
  backend.backup = () => Promise.reject(new CodedError(code, 'refused by the test'));
  const { refusal } = backend;
  backend.changes = () => Promise.resolve(refusal);
  backend.snapshot = () => Promise.resolve(refusal);
  backend.consistency = () => Promise.resolve(refusal);
  backend.kill = () => Promise.resolve(refusal);
  backend.reloadUsers = () =>
    Promise.resolve({ kind: 'kept', code, message: 'refused by the test' });
  const hasLeader = code !== 'no_leader';
  backend.viewOverrides = hasLeader ? {} : { role: 'follower', leader: undefined };
  backend.cluster = hasLeader ? [node] : [];
  if (code === 'not_leader') backend.cluster = [node, { ...node, name: 'n2', leader: false }];
};

const openServer = async (context: TestContext, apiServer = {}): Promise<TestApiServer> => {
  const open = await openTestApiServer(context, { apiServer });
  open.backend.cluster = [node];
  open.backend.kill = () => Promise.resolve({ kind: 'done' });
  // A stream that ends at its next poll.
  let polls = 0;
  open.backend.changes = async () => {
    polls += 1;
    const noChanges = { entries: [], through: 0, storedIndex: 0, droppedIndex: 0 };
    const shutdown = {
      code: 'shutting_down',
      message: 'refused by the test',
      applied: 'no',
    } as const;
    await new Promise(setImmediate);
    return polls % 2 === 1 ? noChanges : { kind: 'refused', ...shutdown };
  };
  return open;
};

type SendRequest = (route: RouteInfo, method: string) => Promise<TestResponse>;

/** Requests that the plugins refuse on any route. */
const pluginErrorRequests = (
  apiServer: TestApiServer,
  full: TestApiServer,
  throttled: TestApiServer,
): Readonly<Record<string, SendRequest>> => ({
  bad_request: (route, method) => apiServer.send(method, `${route.path}?timeout=x`, { user }),
  // Wrong credentials are refused even on anonymous routes.
  unauthenticated: (route, method) =>
    apiServer.send(method, route.path, route.anonymous ? { user, password: 'no' } : {}),
  permission_denied: (route, method) => apiServer.send(method, route.path, { user: 'nothing' }),
  too_many_attempts: (route, method) =>
    throttled.send(method, route.path, { user: 'only-ui', password: 'no' }),
  body_too_large: (route, method) =>
    apiServer.send(method, route.path, { user, body: Buffer.alloc(2000, ' ') }),
  queue_full: (route, method) =>
    full.send(method, route.path, { user, headers: { 'Content-Length': '41943040' } }),
  unsupported_media_type: (route, method) =>
    apiServer.send(method, route.path, {
      user,
      body: '[]',
      headers: { 'Content-Encoding': 'br' },
    }),
});

/** The id of a transaction that does not exist. */
const unknownTransactionId = `a-${'0'.repeat(32)}`;

/** Fills in a path with an open transaction or an existing file. */
const pathFor = async ({ send }: TestApiServer, { path }: RouteInfo): Promise<string> => {
  if (path.startsWith('/console/:')) return '/console/console.js';
  if (!path.startsWith('/db/transaction/:id')) return path;
  const open = jsonOf(await send('POST', '/db/transaction', { user }));
  return path.replace(':id', (open as { readonly id: string }).id);
};

const operations = routes.flatMap((route) => route.methods.map((method) => ({ route, method })));

test('every documented plugin error occurs on every route', async (context) => {
  const apiServer = await openServer(context, { bodyBytesMax: 1000 });
  const full = await openServer(context, { bodyBytesMax: 64 * 1024 * 1024 });
  // The clock is frozen, so throttling never ends.
  const throttled = await openTestApiServer(context, { authNowMs: () => 0 });
  for (let attempt = 0; attempt < 8; attempt++) {
    await throttled.send('GET', '/whoami', { user: 'only-ui', password: `no ${attempt}` });
  }
  const requests = pluginErrorRequests(apiServer, full, throttled);
  for (const { route, method } of operations) {
    for (const code of pluginErrors(route, route.methods)) {
      // Internal errors and audit failures cannot be requested. See plugins/internal-errors.test.ts
      // and test/security/audit.test.ts.
      if (code === 'internal' || code === 'audit_failed') continue;
      // This one needs a connection that outlasts a drain. See connections/last-responses.test.ts.
      if (code === 'shutting_down') continue;
      if (isBodyless(method) && /body|queue|media/.test(code)) continue;
      const response = await requests[code]?.(route, method);
      const label = `${method} ${route.path}: ${response?.text}`;
      assert.equal(response?.status, statusOf(code), label);
      if (method !== 'HEAD') assert.equal(codeOf(response.text), code, label);
    }
  }
});

test('every documented route error occurs', async (context) => {
  const usual = await openServer(context);
  // A load retries transient errors for a minute, whatever its timeout.
  const hurried = await openServer(context, { nowMs: () => performance.now() * 50 });
  for (const { route, method } of operations) {
    const refusing = route.path === '/db/load' ? hurried : usual;
    for (const code of route.errors ?? []) {
      // A file load would retry transient errors for a long time.
      if (route.path === '/boot' && code !== 'no_leader' && code !== 'not_leader') continue;
      refuse(refusing, code);
      const path = route.path.replace('/transaction/:id', `/transaction/${unknownTransactionId}`);
      const { query, options } = validRequestFor(route, method);
      const response = await refusing.send(method, `${path}${query}&timeout=20ms`, options);
      const label = `${method} ${route.path} ${code}: ${response.text}`;
      assert.equal(response.status, statusOf(code), label);
      if (method !== 'HEAD') assert.equal(codeOf(response.text), code, label);
    }
  }
});

test('exactly the documented successes and redirects occur', async (context) => {
  const apiServer = await openServer(context);
  const follower = await openServer(context);
  follower.backend.viewOverrides = { role: 'follower', leader };
  const down = await openServer(context);
  down.backend.viewOverrides = { ready: false };
  for (const { route, method } of operations) {
    const { query, options } = validRequestFor(route, method);
    const { responses, parameters } = route;
    const produced = new Set<number>();
    const recordStatus = async (from: TestApiServer, path: string, headers = {}): Promise<void> => {
      const response = await from.send(method, path, { ...options, headers });
      produced.add(response.status);
      await rollBackBegun(from, path, response, { user });
    };
    const path = await pathFor(apiServer, route);
    await recordStatus(apiServer, `${path}${query}`);
    if (route.path === '/db/transaction/:id') await apiServer.send('DELETE', path, { user });
    if (parameters.includes('redirect')) await recordStatus(follower, `${path}${query}&redirect`);
    if (responses[204] !== undefined) await recordStatus(apiServer, route.path);
    if (responses[304] !== undefined) await recordStatus(apiServer, path, { 'If-None-Match': '*' });
    if (responses[503] !== undefined) await recordStatus(down, route.path);
    if (parameters.some((name) => name === 'queue')) {
      await recordStatus(apiServer, `${route.path}?queue&wait&timeout=1ms`);
    }
    const documented = new Set(Object.keys(responses).map(Number));
    assert.deepEqual(produced, documented, `${method} ${route.path}`);
  }
});

const documentOf = async (context: TestContext): Promise<Readonly<Record<string, unknown>>> => {
  const { send } = await openTestApiServer(context);
  const response = await send('GET', '/openapi.json', { user: 'nothing' });
  assert.equal(response.status, 200);
  return jsonOf(response) as Readonly<Record<string, unknown>>;
};

test('/openapi.json has every route with its methods and statuses, and nothing else', async (context) => {
  const document = await documentOf(context);
  assert.equal(document['openapi'], '3.1.0');
  const paths = document['paths'] as Readonly<Record<string, Readonly<Record<string, Operation>>>>;
  const ids = new Set<string>();
  for (const { route, method } of operations) {
    const operation = paths[route.path.replace(':id', '{id}')]?.[method.toLowerCase()];
    assert.ok(operation, `${method} ${route.path}`);
    ids.add(operation.operationId);
    const statuses = [
      ...Object.keys(route.responses),
      ...errorsByStatus(route, route.methods).keys(),
    ];
    const expected = [...new Set(statuses.map(String))].sort();
    assert.deepEqual(Object.keys(operation.responses).sort(), expected);
  }
  const hrana = [
    'get /v2',
    'get /v3',
    'post /v1/execute',
    'post /v1/batch',
    'post /v2/pipeline',
    'post /v3/pipeline',
    'post /v3/cursor',
    'post /v3/repeatable',
    'post /db/pipeline',
    'post /db/repeatable',
  ];
  for (const [method = '', path = ''] of hrana.map((name) => name.split(' '))) {
    const operation = paths[path]?.[method] ?? assert.fail(path);
    ids.add(operation.operationId);
    assert.deepEqual(Object.keys(operation.responses), ['200', 'default']);
  }
  const socket = paths['/v3/socket']?.['get'] ?? assert.fail();
  ids.add(socket.operationId);
  assert.deepEqual(Object.keys(socket.responses), ['101', 'default']);
  const total = operations.length + hrana.length + 1;
  const operationCount = Object.values(paths).flatMap((methods) => Object.keys(methods)).length;
  assert.deepEqual([ids.size, operationCount], [total, total]);
});

test('/openapi.json is valid OpenAPI 3.1, and its references resolve', async (context) => {
  const document = await documentOf(context);
  const validator = new Validator();
  assert.deepEqual(await validator.validate({ ...document }), { valid: true });
  assert.equal(validator.version, '3.1');
  assert.equal((await new Validator().validate({ ...document, info: {} })).valid, false);
});

test('an undocumented key, type or media type is detected', () => {
  const type = 'application/json; charset=utf-8';
  const check = (text: string, media = type): string | undefined =>
    findUndocumented('GET', '/db/query', { status: 200, text, type: media });
  assert.equal(
    check('{"results":[{"columns":["1"],"types":["integer"],"values":[[1]]}]}'),
    undefined,
  );
  assert.match(check('{"results":[{"colunms":["1"]}]}') ?? '', /must NOT have additional/);
  assert.match(check('{"results":[{"values":[[{}]]}]}') ?? '', /values/);
  assert.match(check('{}') ?? '', /results/);
  assert.match(check('{"results":[]}', 'text/plain') ?? '', /of type text\/plain/);
});

test('an unusual method is 405', async (context) => {
  const { send } = await openTestApiServer(context);
  const response = await send('QUERY', '/db/query', { user });
  assert.equal(response.status, 405);
  assert.equal(response.headers.allow, 'GET, POST');
  assert.equal((await send('QUERY', '/nowhere', { user })).status, 404);
});

const page = readFileSync(new URL('../../docs/reference/http.md', import.meta.url), 'utf8');

test('docs/reference/http.md has every route with its methods and permissions', () => {
  const rows = [...page.matchAll(/^\| `(\/[^`]*)` \| ([A-Z, ]+) \| ([^|]+) \|/gm)];
  const documented = rows.map(
    ([, path, methods, permission]) => `${path} ${methods}: ${permission}`,
  );
  const registered = routes.map(
    ({ path, methods, permissions, permissionsOptional, anonymous }) => {
      const needed = permissions.map((name) => `\`${name}\``).join(' and ');
      if (permissionsOptional)
        return `${path} ${methods.join(', ')}: None; ${needed} for the details`;
      const none = anonymous ? ', or no credentials' : '';
      return `${path} ${methods.join(', ')}: ${needed === '' ? 'any user' : needed}${none}`;
    },
  );
  assert.deepEqual(documented.sort(), registered.sort());
});

test('docs/reference/http.md lists every route parameter', () => {
  const section = page.slice(page.indexOf('### Parameters'), page.indexOf('### Levels'));
  const documented = new Set(
    [...section.matchAll(/^\| (`[^|]+) \|/gm)].flatMap(([, names = '']) =>
      [...names.matchAll(/`(\w+)`/g)].map(([, name = '']) => name),
    ),
  );
  const names = Object.keys(parameterSchemas);
  assert.deepEqual(
    names.filter((name) => !documented.has(name)),
    [],
  );
  const used = new Set<string>(routes.flatMap((route) => route.parameters));
  assert.deepEqual(names.sort(), [...used].sort());
});
