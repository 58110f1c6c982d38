// Bootstrap with discovery through SRV records, dnsmasq, etcd and Consul.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { startConsul } from '#test/cluster/discovery/consul-agent.ts';
import { DnsServer } from '#test/cluster/discovery/dns-server.ts';
import { EtcdServer } from '#test/cluster/discovery/etcd-server.ts';
import { requires } from '#test/e2e/infrastructure/programs.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { freePortBase } from '#test/harness/ports.ts';
import { eventually } from '#test/harness/wait.ts';
import { assertNoCluster, assertOneCluster, prepareNodes, waitForRefusal } from './scenarios.ts';

const allNodes = [0, 1, 2] as const;
const dnsmasq = '/usr/sbin/dnsmasq';

/** The flags for a discovery mode, with its settings in a private file. */
const discoveryFlags = (nodes: Cluster, mode: string, name: string, config: object): string[] => {
  const file = join(nodes.directory, 'discovery.json');
  writeFileSync(file, JSON.stringify(config), { mode: 0o600 });
  const flags = ['--cluster.discovery.mode', mode, '--cluster.discovery.name', name];
  return [...flags, '--cluster.discovery.config', file];
};

/** Starts the nodes, the bootstrapping one last, and expects one writable cluster of three. */
const assertDiscovered = async (
  nodes: Cluster,
  flagsOf: (at: number) => readonly string[],
  hostOf: (at: number) => string = () => '127.0.0.1',
): Promise<void> => {
  await assertOneCluster(
    [2, 1, 0].map((at) => nodes.node(at).start('--cluster.bootstrapExpect=3', ...flagsOf(at))),
  );
  await nodes.responseText(0, '/db/execute', '["CREATE TABLE t (a)","INSERT INTO t VALUES (7)"]');
  const response = await nodes.responseText(
    2,
    '/db/query?level=linearizable&q=SELECT%20a%20FROM%20t',
  );
  assert.match(response, /\[\[7\]\]/);
  await eventually('all addresses are recorded', async () => {
    const text = await nodes.responseText(1, '/status');
    return allNodes.every((at) => text.includes(`"addr":"${hostOf(at)}:`));
  });
};

/** Two more empty nodes use the same prefix, and must not form a second cluster. */
const assertBootstrapRecorded = async (
  context: TestContext,
  nodes: Cluster,
  flags: readonly string[],
): Promise<void> => {
  await nodes.stop();
  const others = await prepareNodes(context, 2);
  assert.match(
    await waitForRefusal(
      [0, 1].map((at) => others.node(at).start('--cluster.bootstrapExpect=2', ...flags)),
    ),
    /a cluster was already bootstrapped with other members: n1, n2, n3\n/,
  );
  assertNoCluster(others, [0, 1]);
};

test('three processes find each other by SRV records and form one cluster', async (context) => {
  const nodes = await prepareNodes(context, 3);
  const targets = allNodes.map((at) => ({
    name: `n${at + 1}.stockade.test`,
    port: nodes.portBase + 10 * at + 1,
  }));
  const dns = await DnsServer.start({
    srv: { '_stockade._tcp.test': targets },
    a: Object.fromEntries(targets.map(({ name }) => [name, ['127.0.0.1']])),
  });
  context.after(() => dns.close());
  const flags = discoveryFlags(nodes, 'dns-srv', '_stockade._tcp.test', {
    servers: [dns.address],
    family: 4,
  });
  await assertDiscovered(nodes, () => flags);
});

test(
  'three processes find each other by a name with three addresses in dnsmasq and form one cluster',
  requires(dnsmasq),
  async (context) => {
    const nodes = await prepareNodes(context, 3);
    const hosts = join(nodes.directory, 'hosts');
    const hostOf = (at: number): string => `127.0.0.${at + 2}`;
    writeFileSync(hosts, allNodes.map((at) => `${hostOf(at)} nodes.stockade.test\n`).join(''));
    const [dnsPort, port] = [await freePortBase(1), await freePortBase(1)];
    const server = spawn(
      dnsmasq,
      [
        '--keep-in-foreground',
        '--conf-file=/dev/null',
        '--pid-file=',
        '--user=root',
        '--no-resolv',
        '--no-hosts',
        `--addn-hosts=${hosts}`,
        '--local=/test/',
        `--port=${dnsPort}`,
        '--listen-address=127.0.0.1',
        '--bind-interfaces',
      ],
      { stdio: 'ignore' },
    );
    context.after(() => server.kill());
    const flags = discoveryFlags(nodes, 'dns', 'nodes.stockade.test', {
      servers: [`127.0.0.1:${dnsPort}`],
      family: 4,
    });
    // All use the same port, as separate machines would.
    const listen = (at: number): readonly string[] => ['--peer.listen', `${hostOf(at)}:${port}`];
    await assertDiscovered(nodes, (at) => [...listen(at), ...flags], hostOf);
    assert.equal(server.exitCode, null, 'dnsmasq kept running');
  },
);

test(
  'three processes find each other in etcd, form one cluster and record the bootstrap there',
  requires('etcd'),
  async (context) => {
    const nodes = await prepareNodes(context, 3);
    const etcd = await EtcdServer.start();
    context.after(() => etcd.stop());
    const flags = discoveryFlags(nodes, 'etcd', 'stockade/one', {
      endpoints: [etcd.endpoint],
      ca: etcd.caFile,
    });
    await assertDiscovered(nodes, () => flags);
    await assertBootstrapRecorded(context, nodes, flags);
  },
);

test(
  'three processes find each other in Consul, form one cluster and record the bootstrap there',
  requires('consul'),
  async (context) => {
    const consul = await startConsul(context);
    const nodes = await prepareNodes(context, 3);
    const flags = discoveryFlags(nodes, 'consul', 'stockade/one', {
      endpoints: [consul.endpoint],
      token: consul.token,
      datacenter: 'dc1',
    });
    await assertDiscovered(nodes, () => flags);
    assert.match(String(await consul.keys('stockade/one')), /bootstrap/);
    await assertBootstrapRecorded(context, nodes, flags);
  },
);
