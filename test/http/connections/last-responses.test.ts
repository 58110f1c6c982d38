// Requests that arrive on open connections during shutdown.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { setImmediate, setTimeout } from 'node:timers/promises';
import { connect } from 'node:tls';
import { withTimeout } from '#base/io/timers.ts';
import { keepAliveTimeoutMs } from '#base/limits.ts';
import { idleConnectionMs } from '#http/limits.ts';
import { eventually } from '#test/harness/wait.ts';
import { basic, openTestApiServer, testPassword } from '#test/http/test-api-server.ts';

/** Gives up long before the keep-alive timeout, which would end a faulty wait by itself. */
const assertEndsEarly = async (step: Promise<void>): Promise<void> => {
  assert.notEqual(await withTimeout(step, keepAliveTimeoutMs / 20, 'waiting'), 'waiting');
};

test('a connection that was idle at shutdown is served one last request', async (context) => {
  const { apiServer, send } = await openTestApiServer(context);
  const user = 'admin';
  const before = await send('GET', '/db/query?q=SELECT+1', { user });
  assert.equal(before.headers.connection, 'keep-alive');
  const closed = apiServer.close(60_000);
  const last = await send('GET', '/db/query?q=SELECT+1', { user });
  assert.deepEqual([last.status, last.headers.connection], [200, 'close']);
  await closed;
  await assert.rejects(send('GET', '/readyz'), { code: 'ECONNREFUSED' });
});

test('a request left unread while the process was paused is served', async (context) => {
  const { apiServer, send } = await openTestApiServer(context);
  const user = 'admin';
  await send('GET', '/db/query?q=SELECT+1', { user });
  const closed = apiServer.close(60_000);
  const last = send('GET', '/db/query?q=SELECT+1', { user });
  // The request has been sent. Block the event loop past the idle grace period.
  await new Promise<void>((resolve) => process.nextTick(resolve));
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2 * idleConnectionMs);
  assert.equal((await last).status, 200);
  await closed;
});

test('a request that begins too late to have its time is refused, and not cut off', async (context) => {
  const { apiServer, port, certificate } = await openTestApiServer(context);
  const socket = connect({ host: '127.0.0.1', port, ca: certificate.ca });
  const accepted = once(apiServer.server, 'secureConnection');
  socket.write('POST /db/execute HTTP/1.1\r\nHost: 127.0.0.1\r\n');
  const [atServer] = await accepted;
  await eventually('the headers have begun', async () => atServer.bytesRead > 0);
  const closed = apiServer.close(60_000, 0);
  await setTimeout(1);
  await setImmediate();
  socket.write(`Authorization: ${basic('admin', testPassword)}\r\nContent-Length: 0\r\n\r\n`);
  const response = await text(socket);
  assert.match(response, /^HTTP\/1.1 503 .*"code":"shutting_down".*"applied":"no"/s);
  await closed;
});

test('an API server with only idle connections stops before its grace period ends', async (context) => {
  const { apiServer, send } = await openTestApiServer(context);
  await send('GET', '/readyz');
  await assertEndsEarly(apiServer.close(1_000_000));
});

test('an API server without clients waits neither for a load balancer nor for its checks', async (context) => {
  const { apiServer, send } = await openTestApiServer(context);
  await send('GET', '/readyz?linger');
  await assertEndsEarly(apiServer.giveNotice(1_000_000));
  await assertEndsEarly(apiServer.drain(1_000_000));
});

for (const query of ['noleader', 'linger']) {
  test(`a drain serves an idle connection once more, after checks with ?${query}`, async (context) => {
    const { apiServer, send } = await openTestApiServer(context);
    const user = 'admin';
    const check = async () => {
      const { status, headers } = await send('GET', `/readyz?${query}`, { user });
      return `${status} ${headers.connection}`;
    };
    assert.equal(await check(), '200 keep-alive');
    await apiServer.giveNotice(0);
    assert.deepEqual([await check(), await check()], ['503 close', '503 keep-alive']);
    const drained = apiServer.drain(1_000_000);
    assert.equal(await withTimeout(drained, 2 * idleConnectionMs, 'waiting'), 'waiting');
    const body = '["CREATE TABLE drained (a)"]';
    const last = await send('POST', '/db/execute?queue&wait', { user, body });
    assert.deepEqual([last.status, last.headers.connection], [200, 'close']);
    await drained;
    if (query === 'linger') assert.equal(await check(), '503 close');
    else await assert.rejects(check(), { code: 'ECONNREFUSED' });
  });
}
