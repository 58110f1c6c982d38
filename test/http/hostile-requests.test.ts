// Hostile raw requests over TLS. None may succeed or harm the server.
import assert from 'node:assert/strict';
import { text as readText } from 'node:stream/consumers';
import { type TestContext, test } from 'node:test';
import { connect } from 'node:tls';
import { headerBytesMax } from '#base/limits.ts';
import { eventually, timeoutMs } from '#test/harness/wait.ts';
import { metricOf, openTcp } from './raw-client.ts';
import {
  accountBytes,
  basic,
  jsonOf,
  openTestApiServer,
  type TestApiServer,
  testPassword,
} from './test-api-server.ts';

const credentials = `Authorization: ${basic('admin', testPassword)}\r\n`;

const inFlight = 'stockade_http_requests_in_flight';

/**
 * Sends bytes on a new connection, each piece of a list in a TLS record of its own. Returns what
 * arrives until it closes or stays silent.
 */
const exchange = (
  apiServer: TestApiServer,
  bytes: string | Buffer | string[],
  silentMs = timeoutMs,
): Promise<string> =>
  new Promise((resolve, reject) => {
    const { port, certificate } = apiServer;
    const socket = connect({ host: '127.0.0.1', port, ca: certificate.ca }, () => writeNext());
    const pieces = [bytes].flat().values();
    const writeNext = (error?: Error | null): void => {
      const { value } = pieces.next();
      if (value !== undefined && !error) socket.write(value, writeNext);
    };
    let text = '';
    const finish = (): void => {
      socket.destroy();
      resolve(text);
    };
    socket.setTimeout(silentMs, finish);
    socket.on('data', (chunk: Buffer) => {
      text += chunk.toString('latin1');
      if (/^HTTP\/1\.1 \d+ .*\r\n\r\n.*\}$/s.test(text)) finish();
    });
    socket.on('end', finish);
    socket.on('close', finish);
    socket.on('error', (error: NodeJS.ErrnoException) => {
      if (error.code === 'ECONNRESET' || error.code === 'EPIPE') finish();
      else reject(error);
    });
  });

const statusOf = (text: string): number => Number(/^HTTP\/1\.1 (\d+)/.exec(text)?.[1] ?? 0);

/** Opens an API server with the administrator's login already cached. */
const setUp = async (context: TestContext): Promise<TestApiServer> => {
  const apiServer = await openTestApiServer(context);
  await apiServer.send('GET', '/whoami', { user: 'admin' });
  return apiServer;
};

const assertStillServing = async (apiServer: TestApiServer): Promise<void> => {
  assert.equal(
    (await apiServer.send('GET', '/db/query?q=SELECT+1', { user: 'admin' })).status,
    200,
  );
};

test('SMUG-01..15 ambiguous messages are refused and their connection is closed', async (context) => {
  const apiServer = await setUp(context);
  const post = `POST /db/query HTTP/1.1\r\nHost: a\r\n${credentials}`;
  const get = `GET /db/query?q=SELECT+1 HTTP/1.1\r\nHost: a\r\n${credentials}`;
  for (const bytes of [
    `${post}Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n`,
    `${post}Transfer-Encoding: xchunked\r\n\r\n0\r\n\r\n`,
    `${post}Transfer-Encoding: chunked, identity\r\n\r\n0\r\n\r\n`,
    `${post}Transfer-Encoding : chunked\r\n\r\n0\r\n\r\n`,
    `${post}Content-Length: 2\r\nContent-Length: 3\r\n\r\n[]]`,
    `${post}Content-Length: +2\r\n\r\n[]`,
    `${post}Content-Length: 0x2\r\n\r\n[]`,
    `${post}Content-Length: -1\r\n\r\n[]`,
    `${post}Content-Length: 2, 2\r\n\r\n[]`,
    `${get.replaceAll('\r\n', '\n')}\n\n`,
    `${get}X: a\rb\r\n\r\n`,
    `${get}X: a\r\n b\r\n\r\n`,
    `${get}X: a\0b\r\n\r\n`,
    `${post}Transfer-Encoding: chunked\r\n\r\n2\n[]\n0\n\n`,
    `${post}Transfer-Encoding: chunked\r\n\r\nffffffffffffffffff\r\n[]\r\n0\r\n\r\n`,
  ]) {
    const text = await exchange(apiServer, bytes);
    assert.equal(statusOf(text), 400, JSON.stringify(bytes.slice(-60)));
    assert.match(text, /connection: close/i);
  }
  await assertStillServing(apiServer);
});

test('DOS-08 a connection that pipelines thousands of requests is closed while others are served', async (context) => {
  const apiServer = await setUp(context);
  const one = `GET /whoami HTTP/1.1\r\nHost: a\r\n${credentials}\r\n`;
  /** Collects status lines until the connection closes or there are `enough`. */
  const countResponses = (bytes: string, enough: number): Promise<number> =>
    new Promise((resolve) => {
      const { port, certificate } = apiServer;
      const socket = connect({ host: '127.0.0.1', port, ca: certificate.ca });
      let text = '';
      const count = (): number => text.match(/HTTP\/1\.1 200/g)?.length ?? 0;
      socket.on('data', (chunk: Buffer) => {
        text += chunk.toString('latin1');
        if (count() >= enough) socket.destroy();
      });
      socket.on('error', () => socket.destroy());
      socket.on('close', () => resolve(count()));
      socket.write(bytes);
    });
  assert.equal(await countResponses(one.repeat(3), 3), 3, 'a few pipelined requests are served');
  const many = await countResponses(one.repeat(10_000), 10_000);
  assert.ok(many < 10_000, `${many} of 10,000 were served`);
  const garbage = await exchange(apiServer, `${one}${'\0garbage\r\n'.repeat(1000)}`);
  assert.ok((garbage.match(/HTTP\/1\.1 200/g)?.length ?? 0) <= 1);
  await assertStillServing(apiServer);
  assert.deepEqual(apiServer.faults, []);
});

test('DOS-07 a half-closed client gets its response before the connection is closed', async (context) => {
  const apiServer = await setUp(context);
  const { port, certificate } = apiServer;
  const body = '["SELECT 7"]';
  const head = `POST /db/query HTTP/1.1\r\nHost: a\r\n${credentials}Content-Type: application/json\r\nContent-Length: ${body.length}\r\n\r\n`;
  const sendAndClose = (bytes: string): Promise<string> =>
    readText(connect({ host: '127.0.0.1', port, ca: certificate.ca }).end(bytes));
  assert.match(await sendAndClose(head + body), /^HTTP\/1\.1 200 .*"values":\[\[7\]\]/s);
  assert.match(await sendAndClose(`${head}[`), /^HTTP\/1\.1 400 /);
  await assertStillServing(apiServer);
  assert.deepEqual(apiServer.faults, []);
});

test('SMUG-16 two Host headers are refused, equal or not', async (context) => {
  const apiServer = await setUp(context);
  for (const second of ['a', 'b']) {
    const text = await exchange(
      apiServer,
      `GET /whoami HTTP/1.1\r\nHost: a\r\nhOST: ${second}\r\n${credentials}\r\n`,
    );
    assert.equal(statusOf(text), 400, second);
    assert.match(text, /exactly one Host/);
  }
});

test('AUTH-03 two Authorization headers are refused', async (context) => {
  const apiServer = await setUp(context);
  const text = await exchange(
    apiServer,
    `GET /whoami HTTP/1.1\r\nHost: a\r\n${credentials}${credentials}\r\n`,
  );
  assert.equal(statusOf(text), 400);
  assert.match(text, /at most one Authorization/);
});

test('SMUG-17 a request target that names a host is refused', async (context) => {
  const apiServer = await setUp(context);
  for (const target of ['http://evil/whoami', 'https://127.0.0.1/whoami', '*']) {
    const text = await exchange(
      apiServer,
      `GET ${target} HTTP/1.1\r\nHost: a\r\n${credentials}\r\n`,
    );
    assert.ok([400, 404].includes(statusOf(text)), `${target}: ${text.slice(0, 60)}`);
  }
});

test('SMUG-18 nothing is served over HTTP/1.1 without a Host, over HTTP/2 bytes, by CONNECT, TRACE or upgrade', async (context) => {
  const apiServer = await setUp(context);
  for (const bytes of [
    `GET /whoami HTTP/1.1\r\n${credentials}\r\n`,
    'GET /whoami\r\n\r\n',
    'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n',
    `CONNECT a:443 HTTP/1.1\r\nHost: a\r\n${credentials}\r\n`,
    `TRACE /whoami HTTP/1.1\r\nHost: a\r\n${credentials}\r\n`,
  ]) {
    const text = await exchange(apiServer, bytes);
    assert.ok([0, 400, 404, 405].includes(statusOf(text)), `${bytes.slice(0, 20)}: ${text}`);
  }
  const upgrade = await exchange(
    apiServer,
    `GET /whoami HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n${credentials}\r\n`,
  );
  assert.notEqual(statusOf(upgrade), 101);
  await assertStillServing(apiServer);
});

test('HOST-01..04 only listed hosts are served, and forwarding headers are ignored', async (context) => {
  const apiServer = await openTestApiServer(context, {
    apiServer: { hosts: (host) => host === 'db.example.com' },
  });
  const statusFor = async (host: string, extra: Record<string, string> = {}): Promise<number> =>
    (await apiServer.send('GET', '/whoami', { user: 'admin', headers: { Host: host, ...extra } }))
      .status;
  assert.equal(await statusFor('127.0.0.1:4001'), 200);
  assert.equal(await statusFor('DB.example.com'), 200);
  assert.equal(await statusFor('evil.example.com'), 400);
  assert.equal(await statusFor('127.0.0.1.evil.example.com'), 400);
  assert.equal(await statusFor('10.0.0.1'), 400);
  assert.equal(await statusFor('evil', { 'X-Forwarded-Host': 'db.example.com' }), 400);
  assert.equal(apiServer.denials.length, 0);
});

test('CORS-01..04 cross-site pages get no CORS permission and change nothing', async (context) => {
  const apiServer = await setUp(context);
  const preflight = await apiServer.send('OPTIONS', '/db/execute', {
    headers: { Origin: 'https://evil.example', 'Access-Control-Request-Method': 'POST' },
  });
  assert.equal(preflight.status, 405);
  assert.equal(preflight.headers['access-control-allow-origin'], undefined);
  const write = (headers: Record<string, string>): Promise<{ status: number }> =>
    apiServer.send('POST', '/db/execute', {
      user: 'admin',
      headers,
      body: '["CREATE TABLE t(a)"]',
    });
  for (const headers of [
    { Origin: 'https://evil.example' },
    { Origin: 'null' },
    { Origin: 'https://evil.example', 'Content-Type': 'application/x-www-form-urlencoded' },
    { Origin: 'null', 'Content-Type': 'multipart/form-data; boundary=x' },
    { 'Sec-Fetch-Site': 'cross-site', 'Content-Type': 'application/x-www-form-urlencoded' },
    { 'Sec-Fetch-Site': 'cross-site' },
    { 'Sec-Fetch-Site': 'same-site' },
    { Origin: 'https://evil.example', 'Content-Type': 'text/plain' },
  ]) {
    assert.equal((await write(headers)).status, 403, JSON.stringify(headers));
  }
  assert.equal(apiServer.backend.calls.propose, 0);
  const sameOrigin = {
    Origin: `https://127.0.0.1:${apiServer.port}`,
    'Sec-Fetch-Site': 'same-origin',
  };
  assert.equal((await write(sameOrigin)).status, 200);
});

test('BIG-01 an oversized body is refused, whether announced, chunked or sent with a false length', async (context) => {
  const apiServer = await openTestApiServer(context, { apiServer: { bodyBytesMax: 1000 } });
  await apiServer.send('GET', '/whoami', { user: 'admin' });
  const at = (bytes: number): string => `["SELECT '${'x'.repeat(bytes - 13)}'"]`;
  const send = (body: string): Promise<{ status: number; text: string }> =>
    apiServer.send('POST', '/db/query', { user: 'admin', body });
  assert.equal((await send(at(1000))).status, 200);
  const oversized = await send(at(1001));
  assert.equal(oversized.status, 413);
  assert.equal((JSON.parse(oversized.text) as { code: string }).code, 'body_too_large');
  const head = `POST /db/query HTTP/1.1\r\nHost: a\r\n${credentials}`;
  const chunk = `200\r\n${'x'.repeat(512)}\r\n`;
  const chunked = await exchange(
    apiServer,
    `${head}Transfer-Encoding: chunked\r\n\r\n${chunk.repeat(3)}`,
  );
  assert.equal(statusOf(chunked), 413);
  assert.match(chunked, /connection: close/i);
  const short = await exchange(apiServer, `${head}Content-Length: 2\r\n\r\n${at(900)}`);
  assert.equal(statusOf(short), 400);
  await assertStillServing(apiServer);
});

test('bodies that one user announces but never sends do not block others', async (context) => {
  const apiServer = await openTestApiServer(context, {
    apiServer: { bodyBytesMax: accountBytes / 4 },
  });
  const write = { user: 'reader-writer', body: '["SELECT 1"]' };
  assert.equal((await apiServer.send('POST', '/db/query', write)).status, 200);
  await apiServer.send('GET', '/whoami', { user: 'admin' });
  const inFlightCount = (): number =>
    apiServer.apiServer.samples().find(({ name }) => name === inFlight)?.value ?? 0;
  const head = `POST /db/query HTTP/1.1\r\nHost: a\r\n${credentials}`;
  const { port, certificate } = apiServer;
  const responses: string[] = [];
  for (let count = 1; count <= 4; count++) {
    const socket = connect({ host: '127.0.0.1', port, ca: certificate.ca });
    context.after(() => socket.destroy());
    socket.on('data', (chunk: Buffer) => responses.push(chunk.toString()));
    socket.write(`${head}Content-Length: ${accountBytes / 4}\r\n\r\n[`);
    while (inFlightCount() < count && responses.length === 0) {
      await new Promise((resolve) => setImmediate(resolve));
    }
  }
  while (responses.length === 0) await new Promise((resolve) => setImmediate(resolve));
  assert.match(responses.join(''), /^HTTP\/1\.1 429 /);
  assert.equal((await apiServer.send('POST', '/db/query', write)).status, 200);
});

test('a body of thousands of one-byte chunks is refused early, and a short one is read', async (context) => {
  const apiServer = await setUp(context);
  const head = `POST /db/query HTTP/1.1\r\nHost: a\r\n${credentials}Transfer-Encoding: chunked\r\n\r\n`;
  const inOneByteChunks = (length: number): string[] => [
    head,
    ...Array.from('["SELECT 7"]'.padEnd(length), (one) => `1\r\n${one}\r\n`),
    '0\r\n\r\n',
  ];
  // Node.js joins the chunks of one TLS record, so those count as one.
  for (const accepted of [inOneByteChunks(900), inOneByteChunks(20_000).join('')])
    assert.match(await exchange(apiServer, accepted), /"values":\[\[7\]\]/);
  const refused = await exchange(apiServer, inOneByteChunks(20_000));
  assert.match(refused, /^HTTP\/1\.1 400 .*The body comes in chunks of a few bytes/s);
  await assertStillServing(apiServer);
  assert.deepEqual(apiServer.faults, []);
});

test('BIG-04 bodies in another encoding are refused', async (context) => {
  const apiServer = await setUp(context);
  const send = (headers: Record<string, string>): Promise<{ status: number }> =>
    apiServer.send('POST', '/db/query', { user: 'admin', headers, body: '["SELECT 1 AS é"]' });
  for (const headers of [
    { 'Content-Type': 'application/json; charset=utf-16' },
    { 'Content-Type': 'text/plain; charset=iso-8859-1' },
    { 'Content-Encoding': 'gzip' },
  ]) {
    assert.equal((await send(headers)).status, 415, JSON.stringify(headers));
  }
  for (const headers of [
    { 'Content-Type': 'application/json; charset=UTF-8' },
    { 'Content-Type': 'APPLICATION/JSON' },
    { 'Content-Encoding': 'identity' },
    {},
  ]) {
    assert.equal((await send(headers)).status, 200, JSON.stringify(headers));
  }
});

test('BIG-05..10 headers, paths and queries beyond their limits are refused', async (context) => {
  const apiServer = await setUp(context);
  const get = (target: string, headers = ''): Promise<string> =>
    exchange(apiServer, `GET ${target} HTTP/1.1\r\nHost: a\r\n${credentials}${headers}\r\n`);
  assert.equal(statusOf(await get('/whoami', `X: ${'x'.repeat(headerBytesMax)}\r\n`)), 431);
  const many = Array.from({ length: 3000 }, (_none, at) => `X${at}: 1\r\n`).join('');
  assert.ok([400, 431].includes(statusOf(await get('/whoami', many))));
  assert.ok([400, 404, 431].includes(statusOf(await get(`/${'x'.repeat(10_000)}`))));
  assert.equal(statusOf(await get(`/db/query?q=${'x'.repeat(headerBytesMax)}`)), 431);
  const keys = Array.from({ length: 1000 }, (_none, at) => `k${at}`).join('&');
  assert.equal(statusOf(await get(`/db/query?${keys}`)), 400);
  assert.equal(statusOf(await get('/db/query?q=%zz')), 400);
  assert.equal(statusOf(await get('/%zz')), 400);
  await assertStillServing(apiServer);
});

test('PP-04 columns with the names of JavaScript’s own properties are data', async (context) => {
  const apiServer = await setUp(context);
  const q = encodeURIComponent('SELECT 1 AS "__proto__", 2 AS "constructor", 3 AS "toString"');
  const response = await apiServer.send('GET', `/db/query?associative&q=${q}`, { user: 'admin' });
  const keys = '"__proto__":1,"constructor":2,"toString":3';
  assert.match(response.text, new RegExp(`"rows":\\[\\{${keys}\\}\\]`));
});

test('PP-05 a user named after a JavaScript property gains no permissions', async (context) => {
  const apiServer = await setUp(context);
  for (const user of ['constructor', '__proto__', 'toString']) {
    assert.equal((await apiServer.send('GET', '/whoami', { user })).status, 401, user);
  }
});

test('LEAK-01..05 unauthenticated clients learn neither product, version nor internals', async (context) => {
  const apiServer = await setUp(context);
  for (const [method, path] of [
    ['GET', '/whoami'],
    ['GET', '/nowhere'],
    ['PUT', '/db/query'],
    ['GET', '/readyz'],
  ] as const) {
    const { headers, text } = await apiServer.send(method, path);
    for (const name of ['x-rqlite-version', 'server', 'x-powered-by', 'etag']) {
      assert.equal(headers[name], undefined, `${method} ${path} ${name}`);
    }
    assert.doesNotMatch(text, /node_modules|\.ts:|\/tmp\/|9\.9\.9/);
  }
});

test('a disconnect in the middle of a body affects only that connection', async (context) => {
  const apiServer = await setUp(context);
  await exchange(
    apiServer,
    `POST /db/query HTTP/1.1\r\nHost: a\r\nConnection: close\r\n${credentials}Content-Length: 100\r\n\r\n["SEL`,
    1000,
  );
  await assertStillServing(apiServer);
  assert.deepEqual(apiServer.faults, []);
});

test('a client that disconnects during its password check leaks nothing', async (context) => {
  // The announced body would use the whole memory budget.
  const apiServer = await openTestApiServer(context, {
    apiServer: { bodyBytesMax: accountBytes },
  });
  const { port, certificate } = apiServer;
  const socket = connect({ host: '127.0.0.1', port, ca: certificate.ca });
  socket.on('error', () => socket.destroy());
  socket.write(
    `POST /db/query HTTP/1.1\r\nHost: a\r\n${credentials}Content-Length: ${accountBytes}\r\n\r\n`,
  );
  while (
    !apiServer.apiServer.samples().some(({ name, value }) => name === inFlight && value === 1)
  ) {
    await new Promise((resolve) => setImmediate(resolve));
  }
  socket.destroy();
  while (!apiServer.audited.some(({ event }) => event === 'login')) {
    await new Promise((resolve) => setImmediate(resolve));
  }
  await eventually(
    'the request ends',
    async () => metricOf(apiServer, 'http_requests_in_flight') === 0,
  );
  const write = { user: 'reader-writer', body: '["SELECT 1"]' };
  assert.equal((await apiServer.send('POST', '/db/query', write)).status, 200);
});

test('an internal error is logged and returns 500 without details', async (context) => {
  const apiServer = await setUp(context);
  apiServer.backend.status = () => Promise.reject(new Error('secret detail'));
  const response = await apiServer.send('GET', '/status', { user: 'admin' });
  assert.equal(response.status, 500);
  assert.equal((jsonOf(response) as { code: string }).code, 'internal');
  assert.doesNotMatch(response.text, /secret/);
  assert.match(String(apiServer.faults[0]), /secret detail/);
  await apiServer.send('POST', '/db/execute', { user: 'admin', body: '["SELECT 1"]' });
  apiServer.backend.propose = () => {
    throw new Error('another secret detail');
  };
  const write = await apiServer.send('POST', '/db/execute', {
    user: 'admin',
    body: '["SELECT 1"]',
  });
  assert.equal(write.status, 500);
  assert.equal((jsonOf(write) as { applied: string }).applied, 'unknown');
  assert.equal(apiServer.faults.length, 2);
});

test('errors before routing also have a code and a request id', async (context) => {
  const apiServer = await setUp(context);
  for (const [bytes, status] of [
    ['garbage\r\n\r\n', 400],
    ['GET /readyz HTTP/1.1\r\n\r\n', 400],
    ['GET /readyz HTTP/1.1\r\nHost: a\r\nExpect: more\r\n\r\n', 417],
    [`GET /readyz HTTP/1.1\r\nHost: a\r\nX: ${'x'.repeat(headerBytesMax)}\r\n\r\n`, 431],
  ] as const) {
    const text = await exchange(apiServer, bytes);
    assert.equal(statusOf(text), status);
    assert.match(text, /X-Request-Id: (\S+)\r\n.*"code":"bad_request".*"requestId":"\1"/is);
  }
});

/** The header lines of a response that do not depend on its request, in lower case. */
const fixedHeadersOf = (response: string): readonly string[] =>
  response
    .slice(0, response.indexOf('\r\n\r\n'))
    .toLowerCase()
    .split('\r\n')
    .slice(1)
    .filter((line) => !/^(?:content-length|x-request-id|date|connection|keep-alive):/.test(line))
    .sort();

test('CON-04 responses before routing have the same security headers as all others', async (context) => {
  const apiServer = await setUp(context);
  apiServer.apiServer.server.headersTimeout = 500;
  const end = 'Host: a\r\nConnection: close\r\n\r\n';
  const expected = fixedHeadersOf(await exchange(apiServer, `GET /nowhere HTTP/1.1\r\n${end}`));
  assert.ok(expected.includes('x-content-type-options: nosniff'));
  for (const [bytes, status] of [
    ['garbage\r\n\r\n', 400],
    [`GET /readyz HTTP/1.1\r\nBad Name: 1\r\n${end}`, 400],
    [`GET /readyz HTTP/1.1\r\nExpect: more\r\n${end}`, 417],
    [`GET /readyz HTTP/1.1\r\nX: ${'x'.repeat(headerBytesMax)}\r\n${end}`, 431],
    ['GET /readyz HTTP/1.1\r\n', 408],
    [`GET /%zz HTTP/1.1\r\n${end}`, 400],
    [`GET /console/${'x'.repeat(1000)} HTTP/1.1\r\n${end}`, 400],
    [`GET https://b/readyz HTTP/1.1\r\n${end}`, 400],
    [`PURGE /nowhere HTTP/1.1\r\n${end}`, 404],
  ] as const) {
    const response = await exchange(apiServer, bytes);
    assert.equal(statusOf(response), status, bytes.slice(0, 40));
    assert.deepEqual(fixedHeadersOf(response), expected, bytes.slice(0, 40));
  }
  // RFC 6797, 7.2 forbids HSTS without TLS.
  const plain = await openTcp(context, apiServer);
  plain.socket.write(`GET /readyz HTTP/1.1\r\n${end}`);
  assert.deepEqual(
    fixedHeadersOf(await plain.closed),
    expected.filter((line) => !line.startsWith('strict-transport-security')),
  );
});
