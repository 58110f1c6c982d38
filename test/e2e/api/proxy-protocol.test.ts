// The setting http.proxyProtocolFrom on a real node.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { connect as connectTcp } from 'node:net';
import { test } from 'node:test';
import { connect } from 'node:tls';
import { Cluster } from '#test/harness/cluster.ts';
import { RunningCommand } from '#test/harness/command.ts';

test('PROXY-01 a node serves a listed proxy with its header, and other clients without', async (t) => {
  const cluster = await Cluster.withoutNodes(1);
  const node = cluster.file.nodes[0] ?? assert.fail();
  const settings = ['--http.proxyProtocolFrom', '127.0.0.8/30'];
  const running = new RunningCommand(['run', '--config', node.config, ...settings]);
  t.after(async () => {
    await running.stop();
    await cluster.remove();
  });
  await running.waitForOutput(/"msg":"serving"/);
  assert.equal((await cluster.request(0, '/whoami')).status, 200);

  const host = '127.0.0.1';
  const socket = connectTcp({
    host,
    port: Number(new URL(node.url).port),
    localAddress: '127.0.0.9',
  });
  await new Promise((resolve) => socket.write('PROXY TCP4 192.0.2.7 10.0.0.1 1 2\r\n', resolve));
  const tls = connect({ host, socket, ca: readFileSync(cluster.file.ca) });
  tls.write('GET /readyz?noleader HTTP/1.0\r\n\r\n');
  assert.match((await tls.toArray()).join(''), /^HTTP\/1\.1 200 /);
});
