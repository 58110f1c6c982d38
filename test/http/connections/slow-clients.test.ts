// Clients that do not read their responses hold bounded memory for a bounded time.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { connect, type TLSSocket } from 'node:tls';
import { headersTimeoutMs } from '#base/limits.ts';
import { watchUnsent } from '#http/plugins/responses.ts';
import { noCharge } from '#service/memory-account.ts';
import {
  basic,
  jsonOf,
  openTestApiServer,
  type TestApiServer,
  testPassword,
} from '#test/http/test-api-server.ts';

const mib = 1024 * 1024;
const largeQueryPath = (bytes: number): string => `/db/query?q=SELECT+hex(zeroblob(${bytes / 2}))`;

/** Sends a request and never reads the response. */
const requestWithoutReading = async (
  apiServer: TestApiServer,
  path: string,
): Promise<TLSSocket> => {
  const { port, certificate } = apiServer;
  const socket = connect({ host: '127.0.0.1', port, ca: certificate.ca });
  socket.pause();
  await once(socket, 'secureConnect');
  socket.write(
    `GET ${path} HTTP/1.1\r\nHost: a\r\nAuthorization: ${basic('admin', testPassword)}\r\n\r\n`,
  );
  return socket;
};

test('DOS-09 unread results are bounded, and small responses are still sent', async (context) => {
  const apiServer = await openTestApiServer(context);
  await apiServer.send('GET', '/whoami', { user: 'admin' });
  const reads = (): number => apiServer.backend.calls.read;
  const sockets: TLSSocket[] = [];
  for (let count = 0; count < 3; count++) {
    const before = reads();
    sockets.push(await requestWithoutReading(apiServer, largeQueryPath(10 * mib)));
    while (reads() === before) await new Promise((resolve) => setImmediate(resolve));
  }
  const response = await apiServer.send('GET', largeQueryPath(10 * mib), { user: 'admin' });
  assert.equal(response.status, 422);
  assert.equal((jsonOf(response) as { code: string }).code, 'result_too_large');
  assert.equal(
    (await apiServer.send('GET', '/db/query?q=SELECT+1', { user: 'admin' })).status,
    200,
  );
  for (const socket of sockets) socket.destroy();
});

test("DOS-09 one user's unread results leave memory for other users", async (context) => {
  const apiServer = await openTestApiServer(context);
  await apiServer.send('GET', '/whoami', { user: 'admin' });
  const sockets: TLSSocket[] = [];
  for (let count = 0; count < 3; count++) {
    const before = apiServer.backend.calls.read;
    sockets.push(await requestWithoutReading(apiServer, largeQueryPath(10 * mib)));
    while (apiServer.backend.calls.read === before) {
      await new Promise((resolve) => setImmediate(resolve));
    }
  }
  const response = await apiServer.send('GET', largeQueryPath(3 * mib), { user: 'reader-writer' });
  assert.equal(response.status, 200);
  for (const socket of sockets) socket.destroy();
});

test('DOS-09 a client below the minimum rate is disconnected, a fast one is not', (context) => {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const destroyed: string[] = [];
  const response = (name: string) => {
    const closed: (() => void)[] = [];
    return {
      once: (_event: string, done: () => void) => closed.push(done),
      destroy: () => destroyed.push(name),
      close: () => {
        for (const done of closed) done();
      },
    };
  };
  const slow = response('slow');
  const quick = response('quick');
  watchUnsent(slow as never, noCharge, 320 * 1024);
  watchUnsent(quick as never, noCharge, 320 * 1024);
  quick.close();
  context.mock.timers.tick(19_999);
  assert.deepEqual(destroyed, []);
  context.mock.timers.tick(1);
  assert.deepEqual(destroyed, ['slow']);
});

test('DOS-03 slowly sent headers time out', async (context) => {
  const { certificate, port, apiServer } = await openTestApiServer(context);
  const { server } = apiServer;
  // Shorten the server's timeout for the test.
  assert.equal(server.headersTimeout, headersTimeoutMs);
  server.headersTimeout = 500;
  const socket = connect({ host: '127.0.0.1', port, ca: certificate.ca });
  await once(socket, 'secureConnect');
  socket.write('GET /whoami HTTP/1.1\r\nHost: a\r\n');
  const drip = setInterval(() => socket.write('X: y\r\n'), 50);
  context.after(() => clearInterval(drip));
  let text = '';
  socket.on('data', (chunk: Buffer) => {
    text += chunk.toString();
  });
  // Writes to the closed connection are expected to fail.
  socket.on('error', () => socket.destroy());
  await new Promise((resolve) => socket.once('close', resolve));
  assert.ok(text === '' || text.startsWith('HTTP/1.1 408'), text);
});
