// Idle connections, which a NAT may forget and a load balancer may reuse.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import type { TLSSocket } from 'node:tls';
import { requiresThat } from '#test/e2e/infrastructure/programs.ts';
import { eventually } from '#test/harness/wait.ts';
import { openTestApiServer } from '#test/http/test-api-server.ts';
import { secondsUntilProbe } from '#test/support/tcp-keepalive.ts';

test('an idle connection', async (t) => {
  const { apiServer, port, send } = await openTestApiServer(t);
  const accepted = once(apiServer.server, 'secureConnection');
  const { headers } = await send('GET', '/db/query?q=SELECT+1', { user: 'admin' });
  const [socket] = (await accepted) as [TLSSocket];

  await t.test(
    'is advertised for 30 s, but outlasts a load balancer that keeps it for 600',
    async () => {
      assert.equal(headers['keep-alive'], 'timeout=30');
      await eventually('the server has finished', async () => socket.timeout === 620_000);
    },
  );

  const onLinux = requiresThat(process.platform === 'linux', 'it needs /proc');
  await t.test('is probed within a minute', onLinux, async () => {
    const clientPort = socket.remotePort ?? assert.fail();
    await eventually('a probe is due', async () => secondsUntilProbe(port, clientPort) <= 60);
  });
});
