// Shared by the tests of automatic bootstrap.
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { prepareBootstrap } from '#test/harness/bootstrap.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import type { RunningCommand } from '#test/harness/command.ts';
import { serving } from '#test/harness/node.ts';
import { eventually } from '#test/harness/wait.ts';

/** Nodes that are stopped and removed when the test ends. */
export const prepareNodes = async (context: TestContext, count: number): Promise<Cluster> => {
  const nodes = await prepareBootstrap(count);
  context.after(() => nodes.remove());
  return nodes;
};

/** The member names that a node knows. */
export const membersAt = async (nodes: Cluster, at: number): Promise<string> => {
  const { store } = await nodes.status(at);
  return store.nodes.map(({ id, suffrage }) => `${id} ${suffrage.toLowerCase()}`).join(', ');
};

export const assertNoCluster = (nodes: Cluster, all: readonly number[]): void => {
  for (const at of all) assert.ok(!existsSync(join(nodes.node(at).data, 'raft')), `n${at + 1}`);
};

/** Waits until a node refuses to bootstrap, and returns its output. */
export const waitForRefusal = async (runs: readonly RunningCommand[]): Promise<string> => {
  const exitedNode = await eventually('one node exits', async () =>
    runs.find(({ code }) => code !== undefined),
  );
  assert.equal(exitedNode.code, 78, exitedNode.stderr);
  return exitedNode.stderr.slice(exitedNode.stderr.indexOf('stockade: '));
};

/** Waits until all nodes serve, and asserts that exactly one created the cluster. */
export const assertOneCluster = async (runs: readonly RunningCommand[]): Promise<void> => {
  for (const run of runs) await run.waitForOutput(serving);
  const creators = runs.filter(({ stdout, stderr }) =>
    (stdout + stderr).includes('this node creates the cluster'),
  );
  assert.equal(creators.length, 1);
};
