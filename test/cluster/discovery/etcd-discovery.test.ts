// Discovery against a real etcd with TLS and authentication.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { after, before, test } from 'node:test';
import { clusterIdFromBytes } from '#base/identity/names.ts';
import type { Discovery } from '#cluster/discovery/discovery.ts';
import { EtcdDiscovery } from '#cluster/discovery/etcd-discovery.ts';
import { requestStore, type StoreAccess } from '#cluster/discovery/json-request.ts';
import { requires } from '#test/e2e/infrastructure/programs.ts';
import { createAuthority } from '#test/security/tls/test-pki.ts';
import { EtcdServer } from './etcd-server.ts';

const needsEtcd = requires('etcd');

const password = 'correct horse battery staple';
let etcd: EtcdServer;
let access: StoreAccess;

const post = async (path: string, body: unknown, headers = {}): Promise<string> => {
  const request = { method: 'POST', path, headers, body: JSON.stringify(body) } as const;
  const { status, text } = await requestStore(access, request);
  assert.equal(status, 200, text);
  return text;
};

before(async () => {
  if (needsEtcd.skip !== false) return;
  etcd = await EtcdServer.start();
  const ca = readFileSync(etcd.caFile, 'utf8');
  access = { endpoints: ['https://127.0.0.1:9', etcd.endpoint], ca };
  await post('/v3/auth/user/add', { name: 'root', password });
  await post('/v3/auth/role/add', { name: 'root' });
  await post('/v3/auth/user/grant', { user: 'root', role: 'root' });
  await post('/v3/auth/enable', {});
});
after(async () => {
  if (needsEtcd.skip === false) await etcd.stop();
});

const createDiscovery = (name: string, secret = password): Discovery =>
  new EtcdDiscovery({
    prefix: 'db/stockade',
    name,
    address: `192.0.2.${name.slice(1)}:4002`,
    user: 'root',
    password: secret,
    access,
  });

const discoverAddresses = async (discovery: Discovery) =>
  (await discovery.targets()).map(({ text }) => text);

test(
  'nodes register in etcd over TLS, renew their lease and deregister on close',
  needsEtcd,
  async () => {
    const [first, second] = [createDiscovery('n1'), createDiscovery('n2')];
    assert.deepEqual(await discoverAddresses(first), ['192.0.2.1:4002']);
    assert.deepEqual(await discoverAddresses(second), ['192.0.2.1:4002', '192.0.2.2:4002']);
    assert.deepEqual(await discoverAddresses(first), ['192.0.2.1:4002', '192.0.2.2:4002']);
    await first.close();
    assert.deepEqual(await discoverAddresses(second), ['192.0.2.2:4002']);
    await second.close();
  },
);

test('a lost lease is replaced', needsEtcd, async () => {
  const [node, again] = [createDiscovery('n3'), createDiscovery('n3')];
  await discoverAddresses(node);
  // Revoke the lease externally.
  await node.close();
  assert.deepEqual(await discoverAddresses(node), ['192.0.2.3:4002']);
  await again.close();
  await node.close();
});

test('a token from before a change of a role is replaced', needsEtcd, async () => {
  const node = createDiscovery('n4');
  await discoverAddresses(node);
  const { token } = JSON.parse(await post('/v3/auth/authenticate', { name: 'root', password }));
  await post('/v3/auth/role/add', { name: 'another' }, { authorization: token });
  assert.deepEqual(await discoverAddresses(node), ['192.0.2.4:4002']);
  await node.close();
});

test("an error with status 500 has the store's own text", async (t) => {
  const server = createServer((_request, response) => response.writeHead(500).end('no leader'));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  const endpoints = [`http://127.0.0.1:${(server.address() as AddressInfo).port}`];
  const settings = { prefix: 'p', name: 'n1', address: '192.0.2.1:4002', access: { endpoints } };
  for (const user of ['', 'root']) {
    const discovery = new EtcdDiscovery({ ...settings, user, password });
    await assert.rejects(discovery.targets(), /: 500 no leader$/);
  }
});

test('the bootstrap key is written once in etcd and later claims read it', needsEtcd, async () => {
  assert.equal(await createDiscovery('n1').claim('one'), 'one');
  assert.equal(await createDiscovery('n1').claim('one'), 'one');
  assert.equal(await createDiscovery('n2').claim('another'), 'one');
});

test(
  'a wrong password is reported and a certificate from another CA is rejected',
  needsEtcd,
  async () => {
    await assert.rejects(
      createDiscovery('n1', 'wrong').targets(),
      /etcd authentication failed for user root: .*invalid user ID or password/,
    );
    const cluster = clusterIdFromBytes(Buffer.alloc(16, 8));
    const ca = createAuthority({ kind: 'client', cluster }).certificate;
    const withOtherCa = new EtcdDiscovery({
      prefix: 'p',
      name: 'n1',
      address: '192.0.2.1:4002',
      user: '',
      password: '',
      access: { ...access, ca },
    });
    await assert.rejects(withOtherCa.targets(), /certificate|unable to verify/);
  },
);
