// Three nodes that a test kills, restarts and upgrades itself.
import type { TestContext } from 'node:test';
import { Cluster, steadyElectionMs, waitUntilReady } from '#test/harness/cluster.ts';
import { isFullSize } from '#test/support/full-size.ts';

export const allNodes = [0, 1, 2];

/** By default, an overloaded machine can lack a leader for longer than the client repeats. */
const settings = isFullSize ? '' : `raft: { electionMs: ${steadyElectionMs} }\n`;

/** Writes their files, which go at the end of the test. Nothing runs yet. */
export const prepareNodes = async (t: TestContext): Promise<Cluster> => {
  const cluster = await Cluster.withoutNodes(allNodes.length, settings);
  t.after(() => cluster.remove());
  return cluster;
};

/** Runs these nodes, and waits until they are ready. */
export const runNodes = (cluster: Cluster, numbers: readonly number[], program?: string) => {
  for (const at of numbers) cluster.node(at).startWith({ program });
  return waitUntilReady(cluster, ...numbers);
};

/** Only the application's connections may delay the stop. */
export const stopNode = (cluster: Cluster, at: number, signal: NodeJS.Signals) => {
  cluster.disconnect();
  return cluster.node(at).stop(signal);
};
