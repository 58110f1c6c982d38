// Nodes with certificates and empty data directories, which form their cluster by themselves.
import { randomBytes } from 'node:crypto';
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Cluster } from './cluster.ts';
import type { ClusterNode } from './node.ts';
import { prepareUp } from './up.ts';

/** The directories of `count` nodes, with certificates of one authority. Nothing runs yet. */
export const prepareBootstrap = async (count: number): Promise<Cluster> => {
  const cluster = new Cluster(await prepareUp(count));
  for (const at of cluster.indexes)
    rmSync(join(cluster.node(at).data, at === 0 ? 'bootstrap.json' : 'seeds.json'));
  return cluster;
};

/** The options of `stockade run` with which these nodes, by default all, form a cluster. */
export const bootstrapOptions = (
  cluster: Cluster,
  nodeIndexes = cluster.indexes,
  expectedCount = nodeIndexes.length,
): string[] => [
  `--cluster.bootstrapExpect=${expectedCount}`,
  `--cluster.join=${nodeIndexes.map((at) => cluster.node(at).peerAddress).join()}`,
];

/** Replaces the node's data directory with an empty one. */
export const emptyDisk = ({ data }: ClusterNode): void => {
  const path = join(data, 'identity.json');
  const identity = JSON.parse(readFileSync(path, 'utf8')) as object;
  rmSync(data, { recursive: true });
  mkdirSync(data, { mode: 0o700 });
  const store = randomBytes(16).toString('hex');
  writeFileSync(path, JSON.stringify({ ...identity, hasLog: false, store }), { mode: 0o600 });
};
