// Common HTTP tools, proxies and load balancers work with their default settings.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { test } from 'node:test';
import { eventually } from '#test/harness/wait.ts';
import { credentialsOf, openTls, queryRequest } from './raw-client.ts';
import { openTestApiServer } from './test-api-server.ts';

const user = 'admin';

test('a long query in the URL is served, even with large cookies', async (t) => {
  const { send } = await openTestApiServer(t);
  for (const length of [1200, 5000]) {
    const ids = Array.from({ length }, (_, at) => 100_000 + at);
    const q = encodeURIComponent(`SELECT 1 WHERE ${ids.at(-1)} IN (${ids.join()})`);
    const headers = { Cookie: `session=${'x'.repeat(16_000)}` };
    assert.match((await send('GET', `/db/query?q=${q}`, { user, headers })).text, /\[\[1\]\]/);
  }
});

test('an idle connection outlasts the header timeout and the idle timeouts of load balancers', async (t) => {
  const apiServer = await openTestApiServer(t);
  const accepted = once(apiServer.apiServer.server, 'secureConnection');
  const idle = await openTls(t, apiServer);
  const [serverSide] = (await accepted) as [Socket];
  assert.equal(await idle.status(queryRequest('SELECT 1')), 200);
  await eventually('the idle timer is set', async () => (serverSide.timeout ?? 0) > 600_000);
  apiServer.apiServer.server.headersTimeout = 100;
  await (await openTls(t, apiServer)).closed;
  assert.equal(await idle.status(queryRequest('SELECT 1')), 200);
});

test('health checks work over HTTP/1.0, with any Host, and with HEAD or OPTIONS', async (t) => {
  const apiServer = await openTestApiServer(t, { apiServer: { hosts: () => false } });
  for (const [ready, status] of [
    [true, 200],
    [false, 503],
  ] as const) {
    apiServer.backend.viewOverrides = { ready };
    for (const method of ['GET', 'HEAD', 'OPTIONS']) {
      for (const rest of ['HTTP/1.0', 'HTTP/1.1\r\nHost: upstream_pool']) {
        const client = await openTls(t, apiServer);
        assert.equal(
          await client.status(`${method} /readyz ${rest}\r\n\r\n`),
          status,
          method + rest,
        );
      }
    }
  }
});

test('an HTTP/1.0 client can query, and still needs credentials', async (t) => {
  const apiServer = await openTestApiServer(t, { apiServer: { hosts: () => false } });
  for (const [headers, status] of [
    [credentialsOf(user), 200],
    ['', 401],
  ] as const) {
    const client = await openTls(t, apiServer, { ALPNProtocols: ['http/1.0'] });
    assert.equal(
      await client.status(`GET /db/query?q=SELECT+1 HTTP/1.0\r\n${headers}\r\n`),
      status,
    );
    await client.closed;
  }
});

test('CORS-01 JSON is read under any Content-Type except text/plain, but never from a page of another site', async (t) => {
  const { send } = await openTestApiServer(t);
  for (const type of [
    'application/x-www-form-urlencoded',
    'application/json; charset=ISO-8859-1',
    'application/json;charset=utf8',
    'application/json, application/json',
    'application/octet-stream',
    'json',
    '',
  ]) {
    for (const path of ['/db/query', '/db/execute', '/db/request', '/db/sql']) {
      const options = { user, body: '["SELECT 1"]' };
      const served = await send('POST', path, { ...options, headers: { 'Content-Type': type } });
      assert.doesNotMatch(served.text, /error/, `${path} ${type}`);
      const headers = { 'Content-Type': type, Origin: 'https://evil.example' };
      assert.equal((await send('POST', path, { ...options, headers })).status, 403);
    }
  }
});

test('a client that sends its whole body before reading still gets the 401 challenge', async (t) => {
  const { send } = await openTestApiServer(t);
  const { status, headers } = await send('POST', '/db/execute', {
    body: Buffer.alloc(500_000, ' '),
  });
  assert.deepEqual([status, headers['www-authenticate']], [401, 'Basic realm="rqlite"']);
});
