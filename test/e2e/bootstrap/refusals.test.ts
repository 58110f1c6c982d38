// Situations in which bootstrap must fail with a clear error and form no cluster.
import assert from 'node:assert/strict';
import { chmodSync, cpSync, existsSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { BootstrapNodes } from '#test/e2e/support/bootstrap-nodes.ts';
import { eventually, freePortBase } from '#test/e2e/support/cluster.ts';
import type { RunningCommand } from '#test/e2e/support/running-command.ts';

const prepareNodes = async (context: TestContext, count: number): Promise<BootstrapNodes> => {
  const nodes = await BootstrapNodes.prepare(count);
  context.after(() => nodes.remove());
  return nodes;
};

/** Waits until a node refuses to bootstrap, and returns its output. */
const waitForRefusal = async (runs: readonly RunningCommand[]): Promise<string> => {
  const exitedNode = await eventually('one node exits', async () =>
    runs.find(({ code }) => code !== undefined),
  );
  assert.equal(exitedNode.code, 78, exitedNode.stderr);
  return exitedNode.stderr.slice(exitedNode.stderr.indexOf('stockade: '));
};

const assertNoCluster = (nodes: BootstrapNodes, all: readonly number[]): void => {
  for (const at of all) assert.ok(!existsSync(join(nodes.data(at), 'raft')), `n${at + 1}`);
};

test('four nodes that expect three form no cluster', async (context) => {
  const nodes = await prepareNodes(context, 4);
  const all = [0, 1, 2, 3];
  const runs = all.map((at) => nodes.run(at, 3, nodes.join(all)));
  assert.match(
    await waitForRefusal(runs),
    /found 4 nodes \(n1, n2, n3, n4\), but 3 are expected\n {2}Stop the extra nodes/,
  );
  assertNoCluster(nodes, all);
});

test('nodes that expect different cluster sizes form no cluster', async (context) => {
  const nodes = await prepareNodes(context, 2);
  const runs = [0, 1].map((at) => nodes.run(at, at + 2, nodes.join([0, 1])));
  assert.match(await waitForRefusal(runs), /n\d expects \d nodes and n\d expects \d/);
  assertNoCluster(nodes, [0, 1]);
});

test('a cloned node is detected, wherever it runs', async (context) => {
  const nodes = await prepareNodes(context, 2);
  const base = await freePortBase(1);
  cpSync(nodes.directoryOf(1), join(nodes.directory, 'copy'), { recursive: true });
  chmodSync(join(nodes.directory, 'copy', 'data'), 0o700);
  const peers = [nodes.peer(0), nodes.peer(1), `127.0.0.1:${base + 1}`];
  const join3 = ['--cluster.join', peers.join(',')];
  const copy = nodes.runConfig(join(nodes.directory, 'copy', 'node.yaml'), [
    '--cluster.bootstrapExpect',
    '3',
    ...join3,
    '--http.listen',
    `127.0.0.1:${base}`,
    '--peer.listen',
    `127.0.0.1:${base + 1}`,
  ]);
  const runs = [nodes.run(0, 3, join3), nodes.run(1, 3, join3), copy];
  assert.match(
    await waitForRefusal(runs),
    /two processes use the name n2, at \S+ and at \S+\n|another process uses the name n2, at \S+\n/,
  );
  assertNoCluster(nodes, [0, 1]);
});

test("an impostor at a node's address is rejected, and the cluster forms once it is gone", async (context) => {
  const nodes = await prepareNodes(context, 3);
  const others = await prepareNodes(context, 3);
  const all = nodes.join([0, 1, 2]);
  const impostor = others.run(2, 3, ['--peer.listen', nodes.peer(2), ...others.join([0, 1, 2])]);
  const [first, second] = [nodes.run(0, 3, all), nodes.run(1, 3, all)];
  await first.waitForOutput(/1 of 3 nodes missing, found: n1, n2; \S+: not a node of this cluster/);
  assertNoCluster(nodes, [0, 1]);
  await impostor.stop();
  const third = nodes.run(2, 3, all);
  for (const run of [first, second, third]) await run.waitForOutput(/"msg":"serving"/);
});

test('a node with data from an earlier cluster prevents bootstrap', async (context) => {
  const nodes = await prepareNodes(context, 3);
  const stale = nodes.run(2, 1, nodes.join([2]));
  await stale.waitForOutput(/"msg":"serving"/);
  const all = nodes.join([0, 1, 2]);
  const runs = [0, 1].map((at) => nodes.run(at, 3, all));
  assert.match(
    await waitForRefusal(runs),
    /n3 at \S+ already belongs to a cluster without this node: n[12] is not in the cluster record\n.*stop n3 and empty its data directory/,
  );
  assertNoCluster(nodes, [0, 1]);
});
