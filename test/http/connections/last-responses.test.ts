// Requests that arrive on open connections during shutdown.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { idleConnectionMs } from '#http/limits.ts';
import { openTestApiServer } from '#test/http/test-api-server.ts';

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

test('an API server with only idle connections stops before its grace period ends', async (context) => {
  const { apiServer, send } = await openTestApiServer(context);
  await send('GET', '/readyz');
  // The grace period exceeds the test timeout.
  await apiServer.close(1_000_000);
});
