// A cluster whose nodes the test starts and stops itself, each with a program of its choice.
import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import type { TestContext } from 'node:test';
import { withTargetNode } from '#cli/target.ts';
import { stockadeProgram } from '#test/support/programs.ts';
import { Cluster, eventually } from './cluster.ts';
import { killAndWait, startNode } from './run-node.ts';

/** Waits until a node, which may still be down, reports that it is ready. */
export const waitUntilReady = (cluster: Cluster, at: number): Promise<unknown> =>
  eventually(`node ${at} is ready`, async () => {
    return (await cluster.request(at, '/readyz').catch(() => undefined))?.status === 200;
  });

/** Does what `stockade transfer NAME --data DATA` does, until it succeeds. */
export const transferLeadership = (data: string, name: string): Promise<unknown> =>
  eventually(`${name} leads`, () =>
    withTargetNode({ data }, (node) => node.transfer(name)).catch(() => undefined),
  );

/** Prepares a cluster, with `settings` (YAML) for each node. No node is running yet. */
export const prepareManualCluster = async (t: Pick<TestContext, 'after'>, settings = '') => {
  const cluster = await Cluster.withoutNodes(3, settings);
  const { nodes } = cluster.file;
  const processes: ChildProcess[] = [];
  const nodeAt = (at: number) => nodes[at] ?? assert.fail(`there is no node ${at}`);
  const stop = async (at: number, signal: NodeJS.Signals = 'SIGINT'): Promise<void> => {
    if (processes[at] !== undefined) await killAndWait(processes[at], signal);
  };
  t.after(async () => {
    await Promise.all(nodes.map((_, at) => stop(at)));
    await cluster.remove();
  });
  return {
    cluster,
    nodeAt,
    stop,
    /** Stops the node if it runs, and starts it. Does not wait until it is ready. */
    restart: async (at: number, program = stockadeProgram): Promise<void> => {
      await stop(at);
      processes[at] = startNode(t, nodeAt(at).config, 'ignore', program);
    },
    pidOf: (at: number) => processes[at]?.pid,
    makeLeader: (at: number) => transferLeadership(nodeAt(at).data, nodeAt(at).name),
  };
};
