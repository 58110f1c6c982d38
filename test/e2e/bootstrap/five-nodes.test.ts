// Bootstrap of five nodes with a missing, extra, stale or impostor node.
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { BootstrapNodes } from '#test/e2e/support/bootstrap-nodes.ts';
import { eventually } from '#test/e2e/support/cluster.ts';
import type { RunningCommand } from '#test/e2e/support/running-command.ts';

const five = [0, 1, 2, 3, 4] as const;
const serving = /"msg":"serving"/;

const prepareNodes = async (context: TestContext, count: number): Promise<BootstrapNodes> => {
  const nodes = await BootstrapNodes.prepare(count);
  context.after(() => nodes.remove());
  return nodes;
};

const assertNoCluster = (nodes: BootstrapNodes, all: readonly number[]): void => {
  for (const at of all) assert.ok(!existsSync(join(nodes.data(at), 'raft')), `n${at + 1}`);
};

/** Waits until a node refuses to bootstrap, and returns its output. */
const waitForRefusal = async (
  context: TestContext,
  runs: readonly RunningCommand[],
): Promise<string> => {
  const exitedNode = await eventually('one node exits', async () =>
    runs.find(({ code }) => code !== undefined),
  );
  assert.equal(exitedNode.code, 78, exitedNode.stderr);
  const output = exitedNode.stderr.slice(exitedNode.stderr.indexOf('stockade: '));
  context.diagnostic(output);
  return output;
};

const assertOneCluster = async (runs: readonly RunningCommand[]): Promise<void> => {
  for (const run of runs) await run.waitForOutput(serving);
  const creators = runs.filter(({ stdout, stderr }) =>
    (stdout + stderr).includes('this node creates the cluster'),
  );
  assert.equal(creators.length, 1);
};

test('four of five nodes wait without writing, and form a cluster when the fifth starts', async (context) => {
  const nodes = await prepareNodes(context, 5);
  const all = nodes.join(five);
  const four = [3, 1, 4, 0].map((at) => nodes.run(at, 5, all));
  for (const run of four) {
    await run.waitForOutput(
      /"reason":"1 of 5 nodes missing, found: n1, n2, n4, n5; \S+ ECONNREFUSED"/,
    );
  }
  assertNoCluster(nodes, five);
  await assertOneCluster([...four, nodes.run(2, 5, all)]);
});

test('six nodes that expect five form no cluster', async (context) => {
  const nodes = await prepareNodes(context, 6);
  const six = [...five, 5];
  const runs = six.map((at) => nodes.run(at, 5, nodes.join(six)));
  assert.match(await waitForRefusal(context, runs), /found 6 nodes \(.*\), but 5 are expected/);
  assertNoCluster(nodes, six);
});

test('no cluster forms if one of five nodes belongs to an earlier cluster', async (context) => {
  const nodes = await prepareNodes(context, 5);
  const stale = nodes.run(4, 1, nodes.join([4]));
  await stale.waitForOutput(serving);
  const runs = [0, 1, 2, 3].map((at) => nodes.run(at, 5, nodes.join(five)));
  assert.match(
    await waitForRefusal(context, runs),
    /n5 at \S+ already belongs to a cluster without this node: n\d is not in the cluster record/,
  );
  assertNoCluster(nodes, [0, 1, 2, 3]);
});

test('five nodes wait and report an impostor from another CA, and form a cluster once it is gone', async (context) => {
  const nodes = await prepareNodes(context, 5);
  const others = await prepareNodes(context, 5);
  const all = nodes.join(five);
  const listen = ['--peer.listen', nodes.peer(2), ...others.join(five)];
  const impostor = others.run(2, 5, listen);
  const four = [4, 3, 1, 0].map((at) => nodes.run(at, 5, all));
  for (const run of four) {
    await run.waitForOutput(
      /1 of 5 nodes missing, found: n1, n2, n4, n5; \S+: not a node of this cluster/,
    );
  }
  assertNoCluster(nodes, [0, 1, 3, 4]);
  await impostor.stop();
  await assertOneCluster([...four, nodes.run(2, 5, all)]);
});
