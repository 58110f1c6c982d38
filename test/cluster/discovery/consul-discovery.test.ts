// Consul discovery, against a fake server that validates requests.

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { FileGroup } from '#base/configured-files/file-group.ts';
import { ConsulDiscovery } from '#cluster/discovery/consul-discovery.ts';
import type { Discovery } from '#cluster/discovery/discovery.ts';
import { discoveryPaths, openDiscovery } from '#cluster/discovery/discovery-config.ts';
import { configWith } from '#test/config/support.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { peerCa } from '#test/security/tls/hostile-certificates.ts';
import { ConsulServer } from './consul-server.ts';

const createDiscovery = (server: ConsulServer, name: string, token = server.token): Discovery =>
  new ConsulDiscovery({
    prefix: 'db/stockade',
    name,
    address: `192.0.2.${name.slice(1)}:4002`,
    token,
    datacenter: 'dc1',
    access: { endpoints: ['http://127.0.0.1:9', server.endpoint] },
  });

const discoverAddresses = async (discovery: Discovery) =>
  (await discovery.targets()).map(({ text }) => text);

test('nodes register under their prefix, renew their session and deregister on close', async (context) => {
  const server = await ConsulServer.start('a secret');
  context.after(() => server.close());
  const [first, second] = [createDiscovery(server, 'n1'), createDiscovery(server, 'n2')];
  assert.deepEqual(await discoverAddresses(first), ['192.0.2.1:4002']);
  assert.deepEqual(await discoverAddresses(second), ['192.0.2.1:4002', '192.0.2.2:4002']);
  await discoverAddresses(first);
  assert.equal(server.sessions, 2);
  server.expireSessions();
  assert.deepEqual(await discoverAddresses(first), ['192.0.2.1:4002']);
  await first.close();
  assert.deepEqual(await discoverAddresses(second), ['192.0.2.2:4002']);
  assert.deepEqual([...server.keys.keys()], ['db/stockade/nodes/n2']);
  assert.deepEqual(server.refused, []);
});

test('the bootstrap key is written once and later claims read it', async (context) => {
  const server = await ConsulServer.start('a secret');
  context.after(() => server.close());
  assert.equal(await createDiscovery(server, 'n1').claim('one'), 'one');
  assert.equal(await createDiscovery(server, 'n1').claim('one'), 'one');
  assert.equal(await createDiscovery(server, 'n2').claim('another'), 'one');
});

test('a transient failure is retried and a wrong token is reported', async (context) => {
  const server = await ConsulServer.start('a secret');
  context.after(() => server.close());
  server.failures = 1;
  assert.deepEqual(await discoverAddresses(createDiscovery(server, 'n1')), ['192.0.2.1:4002']);
  await assert.rejects(createDiscovery(server, 'n2', 'wrong').targets(), /Consul rejected .*: 403/);
});

test('after a refusal, the settings file and the files that it names are read again', async (context) => {
  const server = await ConsulServer.start('new');
  context.after(() => server.close());
  const path = join(temporaryDirectory(context), 'consul.json');
  const save = (settings: object): void =>
    writeFileSync(path, JSON.stringify({ endpoints: [server.endpoint], ...settings }), {
      mode: 0o600,
    });
  save({ token: 'old' });
  const files = new FileGroup((copies) => discoveryPaths(path, copies));
  await files.load();
  const config = configWith({
    'cluster.discovery.mode': 'consul',
    'cluster.discovery.config': path,
  });
  const discovery = openDiscovery(config, files);
  writeFileSync(`${path}.ca`, peerCa.certificate);
  save({ token: 'new', datacenter: 'dc1', ca: 'consul.json.ca' });
  await assert.rejects(discovery.targets(), /403/);
  assert.equal((await discovery.targets()).length, 1);
});
