// DNS discovery, against a server on loopback.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { dnsDiscovery, dnsSrvDiscovery } from '#cluster/discovery/dns-discovery.ts';
import { DnsServer } from './dns-server.ts';

const loopback6 = Buffer.from('00000000000000000000000000000001', 'hex');
const zone = {
  a: { 'peers.example': ['192.0.2.2', '192.0.2.1'], 'n1.example': ['192.0.2.1'] },
  aaaa: { 'peers.example': [loopback6] },
  srv: {
    '_stockade._tcp.example': [
      { name: 'n1.example', port: 4002 },
      { name: 'gone.example', port: 5002 },
    ],
  },
};

test('each A or AAAA record of the selected families is a target', async (context) => {
  const server = await DnsServer.start(zone);
  context.after(() => server.close());
  const texts = async (family: 0 | 4 | 6, name = 'peers.example') => {
    const settings = { name, port: 4002, servers: [server.address], family };
    return (await dnsDiscovery(settings).targets()).map(({ text }) => text);
  };
  assert.deepEqual(await texts(0), ['192.0.2.1:4002', '192.0.2.2:4002', '[::1]:4002']);
  assert.deepEqual(await texts(4), ['192.0.2.1:4002', '192.0.2.2:4002']);
  assert.deepEqual(await texts(6), ['[::1]:4002']);
  assert.deepEqual(await texts(0, 'nobody.example'), []);
});

test('each SRV record is a target with its port, even if its host does not resolve', async (context) => {
  const server = await DnsServer.start(zone);
  context.after(() => server.close());
  const settings = { port: 0, servers: [server.address], family: 0 } as const;
  const targets = await dnsSrvDiscovery({ ...settings, name: '_stockade._tcp.example' }).targets();
  assert.deepEqual(targets, [
    { text: 'n1.example:4002', addresses: [{ host: '192.0.2.1', port: 4002 }] },
    { text: 'gone.example:5002', addresses: [] },
  ]);
  assert.deepEqual(await dnsSrvDiscovery({ ...settings, name: '_no._tcp.example' }).targets(), []);
});

test('an unresponsive name server is an error, not an empty result', async () => {
  const server = await DnsServer.start(zone);
  const { address } = server;
  server.close();
  const settings = { name: 'peers.example', port: 4002, servers: [address], family: 4 } as const;
  await assert.rejects(dnsDiscovery(settings).targets(), /ECONNREFUSED|ETIMEOUT/);
});
