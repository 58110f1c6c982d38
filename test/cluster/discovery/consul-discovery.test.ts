// Consul discovery, against a fake server that validates requests.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { consulDiscovery } from '#cluster/discovery/consul-discovery.ts';
import type { Discovery } from '#cluster/discovery/discovery.ts';
import { ConsulServer } from './consul-server.ts';

const nodeAt = (server: ConsulServer, name: string, token = server.token): Discovery =>
  consulDiscovery({
    prefix: 'db/stockade',
    name,
    address: `192.0.2.${name.slice(1)}:4002`,
    token,
    datacenter: 'dc1',
    access: { endpoints: ['http://127.0.0.1:9', server.endpoint] },
  });

const textsOf = async (discovery: Discovery) => (await discovery.targets()).map(({ text }) => text);

test('nodes register under their prefix, renew their session and deregister on close', async (context) => {
  const server = await ConsulServer.start('a secret');
  context.after(() => server.close());
  const [first, second] = [nodeAt(server, 'n1'), nodeAt(server, 'n2')];
  assert.deepEqual(await textsOf(first), ['192.0.2.1:4002']);
  assert.deepEqual(await textsOf(second), ['192.0.2.1:4002', '192.0.2.2:4002']);
  await textsOf(first);
  assert.equal(server.sessions, 2);
  server.expireSessions();
  assert.deepEqual(await textsOf(first), ['192.0.2.1:4002']);
  await first.close();
  assert.deepEqual(await textsOf(second), ['192.0.2.2:4002']);
  assert.deepEqual([...server.keys.keys()], ['db/stockade/nodes/n2']);
  assert.deepEqual(server.refused, []);
});

test('the bootstrap key is written once and later claims read it', async (context) => {
  const server = await ConsulServer.start('a secret');
  context.after(() => server.close());
  assert.equal(await nodeAt(server, 'n1').claim('one'), 'one');
  assert.equal(await nodeAt(server, 'n1').claim('one'), 'one');
  assert.equal(await nodeAt(server, 'n2').claim('another'), 'one');
});

test('a transient failure is retried and a wrong token is reported', async (context) => {
  const server = await ConsulServer.start('a secret');
  context.after(() => server.close());
  server.failures = 1;
  assert.deepEqual(await textsOf(nodeAt(server, 'n1')), ['192.0.2.1:4002']);
  await assert.rejects(nodeAt(server, 'n2', 'wrong').targets(), /Consul refuses .*: 403/);
});
