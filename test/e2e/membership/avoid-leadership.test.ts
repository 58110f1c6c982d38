// A voter with node.avoidLeadership, as one in another region would have.
import assert from 'node:assert/strict';
import { appendFileSync } from 'node:fs';
import { test } from 'node:test';
import { eventually } from '#test/e2e/support/cluster.ts';
import { prepareManualCluster, waitUntilReady } from '#test/e2e/support/manual-cluster.ts';

test('a voter that avoids the leadership gives it away, and raises no alarm', async (t) => {
  const { cluster, nodeAt, restart, makeLeader } = await prepareManualCluster(t);
  appendFileSync(nodeAt(2).config, 'node.avoidLeadership: true\n');
  for (const at of [0, 1, 2]) await restart(at);
  for (const at of [0, 1, 2]) await waitUntilReady(cluster, at);

  await makeLeader(2);
  await eventually('another voter leads', async () => ((await cluster.leader()) ?? 2) !== 2);
  await waitUntilReady(cluster, 2);
  await eventually('the node has no alarm', async () => {
    const { status, text } = await cluster.request(2, '/metrics');
    assert.equal(status, 200);
    return !/^stockade_alarm\{/m.test(text);
  });
});
