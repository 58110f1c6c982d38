// Kills API servers again and again, as a bug that any client can trigger would.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withLocalNode } from '#cli/cluster/admin-client.ts';
import { childOf } from '#test/e2e/support/process-tree.ts';
import { killPid } from '#test/e2e/support/run-node.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';

test('a leader whose API servers keep exiting hands over, unless all others have that fault', async (t) => {
  // Each change of the leader must be a handover, and the last leader must stay.
  const cluster = await Cluster.startSteady();
  /** The number of kills, for each node under attack. */
  const kills = new Map<number, number>();
  const killer = setInterval(() => {
    for (const [at, count] of kills) {
      const pid = childOf(cluster.file.nodes[at]?.pid ?? -1, 'stockade-api-server');
      if (pid === undefined) continue;
      // It may have exited since it was listed.
      killPid(pid, 'SIGKILL').catch(() => undefined);
      kills.set(at, count + 1);
    }
  }, 200);
  t.after(() => {
    clearInterval(killer);
    return cluster.remove();
  });
  // The admin socket works without an API server.
  const statusOf = (at: number) =>
    withLocalNode(cluster.file.nodes[at]?.data ?? assert.fail(), (node) => node.status());
  const waitForAlarm = (at: number) =>
    eventually('the node has an alarm, and is not ready', async () => {
      const { alarms, ready } = await statusOf(at);
      return !ready && String(alarms).includes('API servers of this node keep exiting');
    });

  await cluster.execute(0, ['CREATE TABLE t(a)']);
  let leader = await cluster.waitForLeader();
  for (let round = 0; round < 2; round++) {
    const startMs = performance.now();
    const { at, term } = leader;
    kills.set(at, 0);
    const spared = [0, 1, 2].filter((other) => !kills.has(other));
    leader = await cluster.waitForLeader(spared[0], term);
    assert.ok(spared.includes(leader.at), 'the successor can serve');
    await Promise.all(spared.map((other) => cluster.execute(other, ['INSERT INTO t VALUES(1)'])));
    t.diagnostic(`writes resumed after ${Math.round(performance.now() - startMs)} ms`);
    await waitForAlarm(at);
  }

  kills.set(leader.at, 0);
  await waitForAlarm(leader.at);
  // These take several seconds, and the leader looks for a successor in each.
  await eventually('many more servers have exited', async () => (kills.get(leader.at) ?? 0) >= 15);
  const { role, term } = await statusOf(leader.at);
  assert.deepEqual([role, term], ['leader', leader.term]);

  kills.clear();
  await eventually('the leader serves again', async () => (await statusOf(leader.at)).ready);
  assert.deepEqual(await cluster.query(leader.at, 'SELECT count(*) FROM t'), [[3]]);
});
