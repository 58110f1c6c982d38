// The injected faults really strike. Otherwise the tests that survive them would prove nothing.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { test } from 'node:test';
import { FaultyCluster, needsFileFaults, waitForMatch } from '#test/e2e/support/faulty-cluster.ts';
import { writerPid } from '#test/e2e/support/writes.ts';
import { steadyElectionMs } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';

test('a follower with a slow disk or link', needsFileFaults, async (t) => {
  // The faults strike the links of one leader.
  const faulty = await FaultyCluster.prepare(3, `raft:\n  electionMs: ${steadyElectionMs}\n`);
  t.after(() => faulty.remove());
  await faulty.start();
  const { cluster, proxy } = faulty;
  const { at: leader } = await cluster.waitForLeader();
  const follower = faulty.node((leader + 1) % 3);
  const count = 'SELECT count(*) FROM t';
  const insert = (bytes: number) =>
    cluster.execute(leader, [['INSERT INTO t VALUES (?)', randomBytes(bytes).toString('base64')]]);
  await cluster.execute(leader, ['CREATE TABLE t (body)']);
  await cluster.queryReplica(follower.at, count);

  await t.test('lacks a row while the writes of its confined writer hang', async () => {
    const writer = await writerPid(cluster, follower.at);
    const fault = follower.files.hang({ path: join(follower.data, 'db'), kinds: ['write'] });
    await insert(1);
    await waitForMatch(fault);
    assert.equal(fault.matches()[0]?.thread, writer);
    assert.deepEqual(await cluster.query(follower.at, count, 'none'), [[0]]);
    fault.heal();
    assert.deepEqual(await cluster.queryReplica(follower.at, count), [[1]]);
  });

  await t.test('gets heartbeats but no large row while large messages stall', async () => {
    proxy.stallLarge(leader, follower.at, 20_000);
    await insert(100_000);
    const before = proxy.deliveredBytes(leader, follower.at);
    await eventually(
      'more arrives',
      async () => proxy.deliveredBytes(leader, follower.at) > before,
    );
    assert.deepEqual(await cluster.query(follower.at, count, 'none'), [[1]]);
    proxy.heal();
    assert.deepEqual(await cluster.queryReplica(follower.at, count), [[2]]);
  });

  await t.test('gets a row no faster than its link allows', async () => {
    proxy.throttle(leader, follower.at, 100_000);
    const startMs = performance.now();
    await insert(100_000);
    assert.deepEqual(await cluster.queryReplica(follower.at, count), [[3]]);
    assert.ok(performance.now() - startMs >= 1000);
  });
});
