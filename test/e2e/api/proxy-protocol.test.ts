// The setting http.proxyProtocolFrom on a real node.
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { connect as connectTcp } from 'node:net';
import { test } from 'node:test';
import { connect } from 'node:tls';
import { Cluster } from '#test/e2e/support/cluster.ts';

test('PROXY-01 a node serves a listed proxy with its header, and other clients without', async (t) => {
  let cluster = await Cluster.start(1);
  t.after(() => cluster.remove());
  const [node] = cluster.file.nodes;
  assert.ok(node !== undefined);
  await cluster.stop();
  const settings = readFileSync(node.config, 'utf8');
  writeFileSync(
    node.config,
    settings.replace(/^http:\n/m, '$&  proxyProtocolFrom: 127.0.0.8/30\n'),
  );
  cluster = await Cluster.resume(cluster.directory, cluster.portBase, 1);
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
