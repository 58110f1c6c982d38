// Binding the API port, and reporting failures to bind or listen.
import assert from 'node:assert/strict';
import { createServer } from 'node:net';
import { type TestContext, test } from 'node:test';
import { bindAddress } from '#server/api/listening-handle.ts';

const host = '127.0.0.1';

const listen = (t: TestContext, port: number): Promise<number> => {
  const server = createServer();
  t.after(() => server.close());
  return new Promise((resolve, reject) => {
    server.once('error', reject);
    server.listen(port, host, () => {
      const address = server.address();
      resolve(address === null || typeof address === 'string' ? 0 : address.port);
    });
  });
};

test('binding fails for a port in use and for a non-local address', async (t) => {
  const port = await listen(t, 0);
  const inUse = { code: 'address_in_use', message: `another program listens on ${host}:${port}` };
  assert.throws(() => bindAddress({ host, port }), inUse);
  assert.throws(() => bindAddress({ host: '192.0.2.1', port: 0 }), {
    code: 'config_invalid',
    message: 'cannot listen on 192.0.2.1:0: EADDRNOTAVAIL',
  });
});

test('listening fails if another program takes the port after it was bound', async (t) => {
  const handle = bindAddress({ host, port: 0 });
  t.after(() => handle.close());
  const bound = { port: 0 };
  (handle.forChild() as unknown as { getsockname(into: object): number }).getsockname(bound);
  const { port } = bound;
  assert.notEqual(port, 0);
  assert.equal(await listen(t, port), port);
  const apiServer = createServer();
  await assert.rejects(
    new Promise((resolve, reject) => {
      apiServer.once('error', reject);
      apiServer.listen(handle.forChild(), () => resolve(undefined));
    }),
    { code: 'EADDRINUSE' },
  );
});
