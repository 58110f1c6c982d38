// A `stockade up` cluster whose nodes advertise a proxy's addresses, so that all peer traffic
// passes through it.
import { mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemFiles } from '#base/io/file-system.ts';
import { cryptoRandom } from '#base/io/random.ts';
import { prepareDirectory } from '#cli/up/prepare.ts';
import { bcryptCostMin } from '#security/auth/credentials.ts';
import { Cluster, eventually, freePortBase } from './cluster.ts';
import { PeerProxy } from './peer-proxy.ts';
import { hasTitle } from './process-tree.ts';

/** A running cluster and the network between its nodes. */
export interface ProxiedCluster {
  readonly cluster: Cluster;
  readonly proxy: PeerProxy;
  remove(): Promise<void>;
}

/** Starts the cluster; resolves when every node is connected to every other. */
export const startProxiedCluster = async (count: number): Promise<ProxiedCluster> => {
  const directory = join(mkdtempSync(join(tmpdir(), 'stockade-proxied-')), 'cluster');
  const portBase = await freePortBase(count);
  const nodes = Array.from({ length: count }, (_, nodeIndex) => nodeIndex);
  const effects = { files: systemFiles, random: cryptoRandom, progress: () => undefined };
  prepareDirectory({ root: directory, count, portBase, hashCost: bcryptCostMin, ...effects });

  const proxy = await routeThroughProxy({ directory, portBase, nodeCount: count });
  const cluster = await Cluster.resume(directory, portBase, count);
  const pairs = nodes.flatMap((from) =>
    nodes.filter((to) => to !== from).map((to) => `${from}>${to}`),
  );
  await eventually('all nodes are connected through the proxy', () =>
    Promise.resolve(pairs.every((pair) => proxy.connected.has(pair))),
  );
  return {
    cluster,
    proxy,
    remove: async () => {
      proxy.heal();
      await cluster.remove();
      await proxy.close();
    },
  };
};

/** Starts a proxy, and makes the nodes of a cluster that has never run advertise its ports. */
export const routeThroughProxy = async ({
  directory,
  portBase,
  nodeCount,
}: Pick<Cluster, 'directory' | 'portBase' | 'nodeCount'>): Promise<PeerProxy> => {
  const nodes = Array.from({ length: nodeCount }, (_, nodeIndex) => nodeIndex);
  const peerPort = (nodeIndex: number): number => portBase + 10 * nodeIndex + 1;
  const configs = nodes.map((nodeIndex) => join(directory, `n${nodeIndex + 1}`, 'node.yaml'));
  // Searching all processes for each connection would be slow.
  let pids: readonly number[] = [];
  const proxy = await PeerProxy.listen(nodes.map(peerPort), () => {
    pids = configs.map((config, at) => {
      const known = pids[at] ?? 0;
      return hasTitle(known, config) ? known : findPidByArgument(config);
    });
    return pids;
  });

  const bootstrap = join(directory, 'n1', 'data', 'bootstrap.json');
  let members = readFileSync(bootstrap, 'utf8');
  for (const nodeIndex of nodes) {
    const address = `127.0.0.1:${proxy.portOf(nodeIndex)}`;
    members = members.replace(`"127.0.0.1:${peerPort(nodeIndex)}"`, `"${address}"`);
    const config = configs[nodeIndex] ?? '';
    const listenLine = `  listen: '127.0.0.1:${peerPort(nodeIndex)}'\n`;
    const text = readFileSync(config, 'utf8');
    writeFileSync(config, text.replace(listenLine, `${listenLine}  advertise: '${address}'\n`));
  }
  writeFileSync(bootstrap, members);
  return proxy;
};

/** The ID of the process with this argument, or 0. */
const findPidByArgument = (arg: string): number => {
  const pids = readdirSync('/proc').filter((name) => /^\d+$/.test(name));
  const found = pids.find((pid) => hasTitle(Number(pid), arg));
  return Number(found ?? 0);
};
