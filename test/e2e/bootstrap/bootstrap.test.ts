// Automatic bootstrap forms exactly one cluster, which outlives its addresses and admits no emptied
// node. The tests build on each other.
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { bootstrapOptions, emptyDisk, prepareBootstrap } from '#test/harness/bootstrap.ts';
import { Cluster } from '#test/harness/cluster.ts';
import type { RunningCommand } from '#test/harness/command.ts';
import { serving } from '#test/harness/node.ts';
import { freePortBase } from '#test/harness/ports.ts';
import { eventually } from '#test/harness/wait.ts';
import { assertNoCluster, assertOneCluster, membersAt, waitForRefusal } from './scenarios.ts';

let nodes: Cluster;
/** The same nodes on other ports. */
let moved: Cluster;

before(async () => {
  nodes = await prepareBootstrap(3);
  moved = new Cluster({
    directory: nodes.directory,
    portBase: await freePortBase(3),
    nodeCount: 3,
  });
});
after(async () => {
  await moved.stop();
  await nodes.remove();
});

const runMoved = (at: number): RunningCommand =>
  moved
    .node(at)
    .start(
      `--http.listen=127.0.0.1:${moved.node(at).port}`,
      `--peer.listen=${moved.node(at).peerAddress}`,
      ...bootstrapOptions(moved),
    );

test('two nodes wait without writing until the bootstrapping node starts, then all form one cluster', async () => {
  const joinArgs = bootstrapOptions(nodes);
  const third = nodes.node(2).start(...joinArgs);
  const second = nodes.node(1).start(...joinArgs);
  await second.waitForOutput(
    /"reason":"1 of 3 nodes missing, found: n2, n3; 127\.0\.0\.1:\d+: ECONNREFUSED"/,
  );
  assertNoCluster(nodes, [1, 2]);
  await assertOneCluster([nodes.node(0).start(...joinArgs), second, third]);
  await nodes.responseText(2, '/db/execute', '["CREATE TABLE t (a)","INSERT INTO t VALUES (7)"]');
  for (const at of [0, 1, 2]) {
    await eventually('the node has the cluster record', async () => {
      return (await membersAt(nodes, at)) === 'n1 voter, n2 voter, n3 voter';
    });
    const path = '/db/query?level=linearizable&q=SELECT%20a%20FROM%20t';
    assert.match(await nodes.responseText(at, path), /\[\[7\]\]/);
    await eventually('the bootstrap commitment is stored', () =>
      Promise.resolve(!existsSync(join(nodes.node(at).data, 'bootstrap-commitment.json'))),
    );
  }
});

test('nodes that all moved to other ports find each other again, and their new addresses are recorded', async () => {
  await nodes.stop();
  for (const run of moved.indexes.map(runMoved)) await run.waitForOutput(serving);
  await eventually('the cluster record has the new addresses', async () => {
    const text = await moved.responseText(0, '/nodes');
    return moved.indexes
      .map((at) => moved.node(at))
      .every(({ peerAddress, url }) => text.includes(peerAddress) && text.includes(url));
  });
});

test('a member with an empty disk has forgotten its votes, and bootstrap does not readmit it', async () => {
  await moved.node(2).stop();
  emptyDisk(nodes.node(2));
  assert.match(
    await waitForRefusal([runMoved(2)]),
    /n[12] at \S+ already belongs to a cluster without this node: n3 has a different store ID than in the cluster record.*\n {2}.*stockade admit --node 'n3,/,
  );
});
