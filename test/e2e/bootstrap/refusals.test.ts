// Situations in which bootstrap must fail with a clear error and form no cluster.
import assert from 'node:assert/strict';
import { chmodSync, cpSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { freePortBase } from '#test/e2e/support/cluster.ts';
import { isFullSize } from '#test/support/full-size.ts';
import {
  assertNoCluster,
  indexesBelow,
  prepareNodes,
  serving,
  waitForRefusal,
} from './scenarios.ts';

const size = isFullSize ? 5 : 3;

test('one node more than expected forms no cluster', async (context) => {
  const nodes = await prepareNodes(context, size + 1);
  const all = indexesBelow(size + 1);
  const runs = all.map((at) => nodes.run(at, size, nodes.join(all)));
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

test('a node with data from an earlier cluster prevents bootstrap', async (context) => {
  const nodes = await prepareNodes(context, size);
  await nodes.run(2, 1, nodes.join([2])).waitForOutput(serving);
  const all = indexesBelow(size);
  const empty = all.filter((at) => at !== 2);
  assert.match(
    await waitForRefusal(empty.map((at) => nodes.run(at, size, nodes.join(all)))),
    /n3 at \S+ already belongs to a cluster without this node: n[1245] is not in the cluster record\n.*To join, run this on a voter/,
  );
  assertNoCluster(nodes, empty);
});
