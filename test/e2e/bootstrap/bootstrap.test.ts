// Automatic bootstrap forms exactly one cluster, which outlives its addresses and admits no emptied
// node. The tests build on each other.
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { BootstrapNodes } from '#test/e2e/support/bootstrap-nodes.ts';
import { eventually, freePortBase } from '#test/e2e/support/cluster.ts';
import type { RunningCommand } from '#test/e2e/support/running-command.ts';
import {
  assertNoCluster,
  assertOneCluster,
  membersAt,
  serving,
  waitForRefusal,
} from './scenarios.ts';

let nodes: BootstrapNodes;
let movedBase = 0;
let moved: readonly RunningCommand[] = [];

before(async () => {
  nodes = await BootstrapNodes.prepare(3);
  movedBase = await freePortBase(3);
});
after(() => nodes.remove());

const movedPeer = (at: number): string => `127.0.0.1:${movedBase + 10 * at + 1}`;

const runMoved = (at: number): RunningCommand =>
  nodes.run(at, 3, [
    ...['--http.listen', `127.0.0.1:${movedBase + 10 * at}`],
    ...['--peer.listen', movedPeer(at)],
    ...['--cluster.join', [0, 1, 2].map(movedPeer).join(',')],
  ]);

test('two nodes wait without writing until the bootstrapping node starts, then all form one cluster', async () => {
  const joinArgs = nodes.join([0, 1, 2]);
  const third = nodes.run(2, 3, joinArgs);
  const second = nodes.run(1, 3, joinArgs);
  await second.waitForOutput(
    /"reason":"1 of 3 nodes missing, found: n2, n3; 127\.0\.0\.1:\d+: ECONNREFUSED"/,
  );
  assertNoCluster(nodes, [1, 2]);
  await assertOneCluster([nodes.run(0, 3, joinArgs), second, third]);
  await nodes.request(2, '/db/execute', '["CREATE TABLE t (a)","INSERT INTO t VALUES (7)"]');
  for (const at of [0, 1, 2]) {
    await eventually('the node has the cluster record', async () => {
      return (await membersAt(nodes, at)) === 'n1 voter, n2 voter, n3 voter';
    });
    const path = '/db/query?level=linearizable&q=SELECT%20a%20FROM%20t';
    assert.match(await nodes.request(at, path), /\[\[7\]\]/);
    await eventually('the bootstrap commitment is stored', () =>
      Promise.resolve(!existsSync(join(nodes.data(at), 'bootstrap-commitment.json'))),
    );
  }
});

test('nodes that all moved to other ports find each other again, and their new addresses are recorded', async () => {
  await nodes.stop();
  moved = [0, 1, 2].map(runMoved);
  for (const run of moved) await run.waitForOutput(serving);
  await eventually('the cluster record has the new addresses', async () => {
    const text = await nodes.request(0, '/nodes', undefined, movedBase);
    const urls = [0, 1, 2].map((at) => `https://127.0.0.1:${movedBase + 10 * at}`);
    return [...[0, 1, 2].map(movedPeer), ...urls].every((address) => text.includes(address));
  });
});

test('a member with an empty disk has forgotten its votes, and bootstrap does not readmit it', async () => {
  await moved[2]?.stop();
  nodes.emptyDisk(2);
  assert.match(
    await waitForRefusal([runMoved(2)]),
    /n[12] at \S+ already belongs to a cluster without this node: n3 has a different store ID than in the cluster record.*\n {2}.*stockade admit --node 'n3,/,
  );
});
