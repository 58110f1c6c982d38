// A voter with node.avoidLeadership, as one in another region would have.
import assert from 'node:assert/strict';
import { appendFileSync } from 'node:fs';
import { test } from 'node:test';
import { Cluster, waitUntilReady } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';

test('a voter that avoids the leadership gives it away, and raises no alarm', async (t) => {
  const cluster = await Cluster.withoutNodes(3);
  t.after(() => cluster.remove());
  appendFileSync(cluster.node(2).config, 'node.avoidLeadership: true\n');
  for (const at of [0, 1, 2]) cluster.node(at).start();
  await waitUntilReady(cluster, 0, 1, 2);

  await cluster.node(2).makeLeader();
  await eventually('another voter leads', async () => ((await cluster.leader()) ?? 2) !== 2);
  await waitUntilReady(cluster, 2);
  await eventually('the node has no alarm', async () => {
    const { status, text } = await cluster.request(2, '/metrics');
    assert.equal(status, 200);
    return !/^stockade_alarm\{/m.test(text);
  });
});
