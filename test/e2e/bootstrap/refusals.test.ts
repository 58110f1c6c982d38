// Situations in which bootstrap must fail with a clear error and form no cluster.
import assert from 'node:assert/strict';
import { chmodSync, cpSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { bootstrapOptions } from '#test/harness/bootstrap.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { freePortBase } from '#test/harness/ports.ts';
import { isFullSize } from '#test/support/full-size.ts';
import { assertNoCluster, prepareNodes, waitForRefusal } from './scenarios.ts';

const size = isFullSize ? 5 : 3;

/** Runs a node that expects `count` nodes, and looks for them at the addresses of all. */
const runExpecting = (nodes: Cluster, at: number, count: number) =>
  nodes.node(at).start(...bootstrapOptions(nodes, nodes.indexes, count));

test('one node more than expected forms no cluster', async (context) => {
  const nodes = await prepareNodes(context, size + 1);
  const all = nodes.indexes;
  const runs = all.map((at) => runExpecting(nodes, at, size));
  const names = all.map((at) => `n${at + 1}`).join(', ');
  assert.match(
    await waitForRefusal(runs),
    new RegExp(
      `found ${size + 1} nodes \\(${names}\\), but ${size} are expected\n {2}Stop the extra nodes`,
    ),
  );
  assertNoCluster(nodes, all);
});

test('nodes that expect different cluster sizes form no cluster', async (context) => {
  const nodes = await prepareNodes(context, 2);
  const runs = [0, 1].map((at) => runExpecting(nodes, at, at + 2));
  assert.match(await waitForRefusal(runs), /n\d expects \d nodes and n\d expects \d/);
  assertNoCluster(nodes, [0, 1]);
});

test('a cloned node is detected, wherever it runs', async (context) => {
  const nodes = await prepareNodes(context, 2);
  const base = await freePortBase(1);
  cpSync(nodes.node(1).directory, join(nodes.directory, 'copy'), { recursive: true });
  chmodSync(join(nodes.directory, 'copy', 'data'), 0o700);
  const peers = [nodes.node(0).peerAddress, nodes.node(1).peerAddress, `127.0.0.1:${base + 1}`];
  const join3 = ['--cluster.bootstrapExpect=3', '--cluster.join', peers.join(',')];
  const copy = nodes.command([
    'run',
    '--config',
    join(nodes.directory, 'copy', 'node.yaml'),
    ...join3,
    '--http.listen',
    `127.0.0.1:${base}`,
    '--peer.listen',
    `127.0.0.1:${base + 1}`,
  ]);
  const runs = [nodes.node(0).start(...join3), nodes.node(1).start(...join3), copy];
  assert.match(
    await waitForRefusal(runs),
    /two processes use the name n2, at \S+ and at \S+\n|another process uses the name n2, at \S+\n/,
  );
  assertNoCluster(nodes, [0, 1]);
});

test('a node with data from an earlier cluster prevents bootstrap', async (context) => {
  const nodes = await prepareNodes(context, size);
  await nodes.node(2).serve(...bootstrapOptions(nodes, [2]));
  const all = nodes.indexes;
  const empty = all.filter((at) => at !== 2);
  assert.match(
    await waitForRefusal(empty.map((at) => runExpecting(nodes, at, size))),
    /n3 at \S+ already belongs to a cluster without this node: n[1245] is not in the cluster record\n.*To join, run this on a voter/,
  );
  assertNoCluster(nodes, empty);
});
