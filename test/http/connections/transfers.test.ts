// Request bodies and responses that are large or slow.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { requestTimeoutMs } from '#base/limits.ts';
import { bodyBytesPerSecondMin, connectionCheckMs } from '#http/limits.ts';
import { eventually } from '#test/harness/wait.ts';
import { metricOf, openTls, queryRequest } from '#test/http/raw-client.ts';
import { openTestApiServer, type TestApiServer } from '#test/http/test-api-server.ts';

const waitForInFlight = (apiServer: TestApiServer, count: number): Promise<unknown> =>
  eventually(
    `${count} requests`,
    async () => metricOf(apiServer, 'http_requests_in_flight') === count,
  );

const closeHeader = 'Connection: close\r\n';

test('DOS-04 DOS-09 a stalled upload is closed, while transfers that keep the minimum rate continue', async (t) => {
  let now = 0;
  const apiServer = await openTestApiServer(t, { apiServer: { nowMs: () => now } });
  const [stalled, steady, reader] = [
    await openTls(t, apiServer),
    await openTls(t, apiServer),
    await openTls(t, apiServer),
  ];
  for (const client of [stalled, steady, reader]) await client.status(queryRequest('SELECT 1'));
  // More than the kernel buffers for a connection.
  const resultBytes = 14 * 1024 * 1024;
  reader.socket
    .pause()
    .write(queryRequest(`SELECT hex(zeroblob(${resultBytes / 2}))`, closeHeader));
  await eventually(
    'the response begins',
    async () => metricOf(apiServer, 'http_requests_total') === 4,
  );
  const large = queryRequest('SELECT 7'.padEnd(4 * bodyBytesPerSecondMin), closeHeader);
  stalled.socket.write(large.slice(0, 500));
  steady.socket.write(large.slice(0, 500));
  await waitForInFlight(apiServer, 2);
  await new Promise((resolve) => steady.socket.write(large.slice(500, -1), resolve));
  now = requestTimeoutMs + 100;
  assert.match(await stalled.closed, /HTTP\/1\.1 408 /);
  steady.socket.write(large.slice(-1));
  assert.match(await steady.closed, /\[\[7\]\]/);
  reader.socket.resume();
  assert.ok((await reader.closed).length > resultBytes);
  await waitForInFlight(apiServer, 0);
});

test('a body that arrived while the process was paused does not time out', async (t) => {
  let now = 0;
  const apiServer = await openTestApiServer(t, { apiServer: { nowMs: () => now } });
  const client = await openTls(t, apiServer);
  const request = queryRequest('SELECT 1');
  await client.status(request);
  client.socket.write(request.slice(0, -1));
  await waitForInFlight(apiServer, 1);
  // After an immediate, timers run before sockets are read.
  await new Promise((resolve) => setImmediate(resolve));
  const status = client.status(request.slice(-1));
  now = 2 * requestTimeoutMs;
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, connectionCheckMs);
  assert.equal(await status, 200);
});

test('a request may arrive byte by byte', async (t) => {
  const { socket, closed } = await openTls(t, await openTestApiServer(t));
  for (const byte of queryRequest('SELECT 7', closeHeader)) {
    await new Promise((resolve) => socket.write(byte, resolve));
  }
  assert.match(await closed, /\[\[7\]\]/);
});

test('a result of many slices arrives intact, and its connection stays usable', async (t) => {
  const { send } = await openTestApiServer(t);
  const value = Array.from({ length: 120_000 }, (_, at) => at).join();
  const body = JSON.stringify([['SELECT ? AS a', value]]);
  for (let count = 0; count < 2; count++) {
    const { text, headers } = await send('POST', '/db/query', { user: 'admin', body });
    assert.ok(text.endsWith(`"values":[["${value}"]]}]}`));
    assert.equal(headers['content-length'], String(text.length));
    assert.equal(headers.connection, 'keep-alive');
  }
});

test("every kind of response carries helmet's headers and a request id", async (t) => {
  const { send } = await openTestApiServer(t);
  for (const path of ['/db/query?q=SELECT+1', '/db/backup', '/readyz', '/nowhere', '/%zz']) {
    for (const user of ['admin', undefined]) {
      const { headers } = await send('GET', path, { user });
      assert.equal(
        headers['content-security-policy'],
        "default-src 'none';frame-ancestors 'none'",
        path,
      );
      assert.match(headers['strict-transport-security'] ?? '', /^max-age=63072000/, path);
      assert.equal(headers['cache-control'], 'no-store', path);
      assert.match(String(headers['x-request-id']), /^test-/, path);
    }
  }
});
