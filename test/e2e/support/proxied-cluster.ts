// A `stockade up` cluster whose nodes advertise a proxy's addresses, so that all peer traffic
// passes through it.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Cluster } from '#test/harness/cluster.ts';
import { type Place, prepareUp } from '#test/harness/up.ts';
import { eventually } from '#test/harness/wait.ts';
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
  const place = await prepareUp(count);
  const proxy = await routeThroughProxy(place);
  const cluster = await Cluster.resume(place.directory, place.portBase, count);
  const nodes = cluster.indexes;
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
}: Place): Promise<PeerProxy> => {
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
