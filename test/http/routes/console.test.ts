// Serving the console: its files, headers and the permission `ui`.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { jsonOf, openTestApiServer } from '#test/http/test-api-server.ts';
import { consoleDirectory } from '#test/support/programs.ts';

const consoleFileNames = ['index.html', 'console.js', 'console.css', 'icon.svg'];
const textOf = (name: string): string => readFileSync(join(consoleDirectory, name), 'utf8');
const pathOf = (name: string): string => `/console/${name === 'index.html' ? '' : name}`;

const policy = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "connect-src 'self'",
  "img-src 'self'",
  'font-src data:',
  "require-trusted-types-for 'script'",
  "trusted-types 'none'",
  "frame-ancestors 'none'",
  "base-uri 'none'",
  "form-action 'none'",
];

const types = new Map([
  ['html', 'text/html; charset=utf-8'],
  ['css', 'text/css; charset=utf-8'],
  ['js', 'text/javascript; charset=utf-8'],
  ['svg', 'image/svg+xml; charset=utf-8'],
]);

test('CON-03 every console file is served unchanged with its type, ETag and page headers', async (context) => {
  const { send } = await openTestApiServer(context);
  const tags = new Set<string>();
  for (const name of consoleFileNames) {
    const response = await send('GET', pathOf(name));
    assert.equal(response.status, 200, name);
    assert.equal(response.text, textOf(name), name);
    const { headers } = response;
    assert.equal(headers['content-type'], types.get(name.split('.')[1] ?? ''), name);
    assert.deepEqual(
      String(headers['content-security-policy']).split(';').sort(),
      [...policy].sort(),
    );
    assert.equal(headers['cache-control'], 'no-cache');
    assert.equal(headers['x-content-type-options'], 'nosniff');
    assert.equal(headers['x-frame-options'], 'DENY');
    assert.equal(headers['referrer-policy'], 'no-referrer');
    assert.equal(headers['cross-origin-resource-policy'], 'same-origin');
    assert.equal(headers['cross-origin-opener-policy'], 'same-origin');
    assert.match(headers['strict-transport-security'] ?? '', /^max-age=\d{8}/);
    assert.match(headers.etag ?? '', /^"[\w-]{43}"$/, 'a strong ETag');
    const policyHeaders = response.rawHeaders.filter((each) =>
      /^(?:cache-control|content-sec)/i.test(each),
    );
    assert.equal(policyHeaders.length, 2, name);
    tags.add(headers.etag ?? '');
  }
  assert.equal(tags.size, consoleFileNames.length);
});

test('API responses keep their restrictive policy and are not cacheable', async (context) => {
  const { send } = await openTestApiServer(context);
  for (const path of ['/whoami', '/console/nothing.js', '/console']) {
    const { headers } = await send('GET', path, { user: 'admin' });
    assert.equal(headers['content-security-policy'], "default-src 'none';frame-ancestors 'none'");
    assert.equal(headers['cache-control'], 'no-store', path);
  }
});

test('only a matching ETag yields 304', async (context) => {
  const { send } = await openTestApiServer(context);
  const request = (match: string, method = 'GET') =>
    send(method, '/console/console.js', { user: 'only-ui', headers: { 'If-None-Match': match } });
  const { headers } = await send('GET', '/console/console.js', { user: 'only-ui' });
  const tag = headers.etag ?? '';
  for (const match of [tag, `W/${tag}`, `"other", ${tag}`, '*']) {
    const response = await request(match);
    assert.equal(response.status, 304, match);
    assert.equal(response.text, '');
    assert.equal(response.headers.etag, tag);
    assert.equal(response.headers['cache-control'], 'no-cache');
    assert.equal(response.headers['content-length'], undefined);
  }
  assert.equal((await request(tag, 'HEAD')).status, 304);
  for (const match of ['"other"', tag.slice(1, -1), '']) {
    assert.equal((await request(match)).status, 200, match);
  }
});

test('HEAD has the headers of GET and no body, and the connection continues', async (context) => {
  const { send } = await openTestApiServer(context);
  for (const path of ['/console/', '/console/console.css', '/', '/console']) {
    const head = await send('HEAD', path, { user: 'only-ui' });
    const get = await send('GET', path, { user: 'only-ui' });
    assert.equal(head.status, get.status);
    assert.equal(head.text, '');
    for (const name of ['content-type', 'content-length', 'etag', 'location']) {
      assert.equal(head.headers[name], get.headers[name], `${path} ${name}`);
    }
    assert.equal(get.headers['content-length'], String(Buffer.byteLength(get.text)));
  }
});

test('`/` and `/console` redirect any client without identifying the server', async (context) => {
  const { send } = await openTestApiServer(context);
  for (const [path, status] of [
    ['/', 302],
    ['/?pretty', 302],
    ['/console', 301],
  ] as const) {
    for (const options of [{}, { user: 'nothing' }]) {
      const response = await send('GET', path, options);
      assert.equal(response.status, status, path);
      assert.equal(response.headers.location, '/console/');
    }
    const { headers } = await send('GET', path);
    assert.equal(headers['x-rqlite-version'], undefined);
    assert.equal(headers['access-control-allow-origin'], undefined);
  }
});

test('the console refuses wrong credentials, a missing `ui` and other methods', async (context) => {
  const { send } = await openTestApiServer(context);
  for (const path of ['/console/', '/console/console.js', '/console/nothing.js']) {
    assert.equal((await send('GET', path, { user: 'admin', password: 'no' })).status, 401);
    assert.equal((await send('GET', path, { user: 'only-query' })).status, 403);
    for (const method of ['POST', 'PUT', 'DELETE', 'OPTIONS']) {
      const other = await send(method, path, { user: 'admin' });
      assert.equal(other.status, 405, `${method} ${path}`);
      assert.equal(other.headers.allow, 'GET, HEAD');
    }
  }
  assert.equal((await send('POST', '/', { user: 'admin' })).status, 405);
});

test('AZ-02 only listed files are served', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  for (const path of [
    '/console/index.html',
    '/console/console.tsx',
    '/console/nothing.js',
    '/console/console.js/',
    '/console//console.js',
    '/console/console.js%00',
    '/console/console%2ejs',
    '/console/%63onsole.js',
    '/console/CONSOLE.JS',
    '/console/.',
    '/console/..',
    '/console/../status',
    '/console/../console-files.ts',
    '/console/%2e%2e%2fconsole-files.ts',
    '/console/..%2f..%2fpackage.json',
    '/console/..%5c..%5cpackage.json',
    '/console/....//package.json',
    '/console/%252e%252e%252fpackage.json',
    '/console/;console.js',
    '/console/console.js;x',
    '/console/constructor',
    '/console/__proto__',
    '/console/toString',
    '/console/:id',
    '/consolefoo',
    '/Console/',
    '/%63onsole/',
    '//console/',
    '/console/?x/../../status/x',
  ]) {
    const response = await send('GET', path, { user: 'admin' });
    const isPage = path.startsWith('/console/?');
    assert.equal(response.status, isPage ? 200 : 404, path);
    if (!isPage) assert.match(response.text, /^\{"error"/, path);
  }
  // An invalid percent escape.
  assert.equal((await send('GET', '/console/%zz', { user: 'admin' })).status, 400);
  assert.equal(backend.calls.read, 0);
});

test('a user with only `ui` gets the page but no cluster state or data', async (context) => {
  const { send } = await openTestApiServer(context);
  const own = await send('GET', '/whoami', { user: 'only-ui' });
  assert.deepEqual(jsonOf(own), { user: 'only-ui', permissions: ['ui'] });
  for (const path of ['/db/query?q=SELECT+1', '/status', '/nodes', '/queries', '/db/backup']) {
    assert.equal((await send('GET', path, { user: 'only-ui' })).status, 403, path);
  }
  for (const path of ['/db/request', '/db/load']) {
    const response = await send('POST', path, { user: 'only-ui', body: '["SELECT 1"]' });
    assert.equal(response.status, 403, path);
  }
});

test('CORS-07 same-origin requests work at any address, and cross-site reads and writes are refused', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  const request = async (method: string, path: string, headers: Record<string, string>) => {
    const body = method === 'GET' ? {} : { body: '["SELECT 1"]' };
    return (await send(method, path, { user: 'admin', headers, ...body })).status;
  };
  const hosts = ['127.0.0.1:4001', 'localhost:4001', 'n1.example', 'n1.example:4001', '[::1]:4001'];
  for (const host of hosts) {
    const own = { Host: host, Origin: `https://${host}`, 'Sec-Fetch-Site': 'same-origin' };
    assert.equal(await request('POST', '/db/request', own), 200, host);
    const link = { Host: host, 'Sec-Fetch-Site': 'same-origin' };
    assert.equal(await request('GET', '/db/query?q=SELECT+1', link), 200, host);
  }
  const { ...before } = backend.calls;
  for (const headers of [
    { Origin: 'https://n2.example:4001' },
    { Origin: 'http://n1.example:4001' },
    { Origin: 'https://n1.example' },
    { Origin: 'https://n1.example:4011' },
    { Origin: 'https://n1.example:4001.evil.example' },
    { Origin: 'null' },
    { 'Sec-Fetch-Site': 'cross-site' },
    { 'Sec-Fetch-Site': 'same-site' },
  ]) {
    const options = { Host: 'n1.example:4001', ...headers };
    const label = JSON.stringify(headers);
    assert.equal(await request('POST', '/db/request', options), 403, label);
    // It cannot read the response, but it could measure how long the response takes.
    assert.equal(await request('POST', '/db/query', options), 403, label);
    assert.equal(await request('GET', '/db/query?q=SELECT+1', options), 403, label);
    assert.equal(await request('GET', '/db/backup', options), 403, label);
    assert.equal(await request('GET', '/db/changes', options), 403, label);
    // Links from other sites must work.
    assert.equal(await request('GET', '/console/', options), 200, label);
  }
  assert.deepEqual({ ...backend.calls }, before);
});

test("a request of the console's script gets no challenge that opens a login box", async (context) => {
  const { send } = await openTestApiServer(context);
  for (const [site, scheme] of [
    ['same-origin', 'Bearer'],
    ['none', 'Basic'],
  ] as const) {
    const { headers } = await send('GET', '/whoami', { headers: { 'Sec-Fetch-Site': site } });
    assert.equal(headers['www-authenticate'], `${scheme} realm="rqlite"`);
  }
});
