// Shared by the tests of automatic bootstrap.
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { BootstrapNodes } from '#test/e2e/support/bootstrap-nodes.ts';
import { eventually } from '#test/e2e/support/cluster.ts';
import type { RunningCommand } from '#test/e2e/support/running-command.ts';

export const serving = /"msg":"serving"/;

/** The numbers from 0 up to, and without, `count`. */
export const indexesBelow = (count: number): number[] => [...Array(count).keys()];

/** Nodes that are stopped and removed when the test ends. */
export const prepareNodes = async (
  context: TestContext,
  count: number,
): Promise<BootstrapNodes> => {
  const nodes = await BootstrapNodes.prepare(count);
  context.after(() => nodes.remove());
  return nodes;
};

/** The member names that a node knows. */
export const membersAt = async (nodes: BootstrapNodes, at: number): Promise<string> => {
  const { store } = JSON.parse(await nodes.request(at, '/status')) as {
    store: { nodes: { id: string; suffrage: string }[] };
  };
  return store.nodes.map(({ id, suffrage }) => `${id} ${suffrage.toLowerCase()}`).join(', ');
};

export const assertNoCluster = (nodes: BootstrapNodes, all: readonly number[]): void => {
  for (const at of all) assert.ok(!existsSync(join(nodes.data(at), 'raft')), `n${at + 1}`);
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
