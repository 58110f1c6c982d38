// A quarantined node after a snapshot has repaired it, with real node loops.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { peerCalls } from '#cluster/peers/peer-calls.ts';
import { eventually } from '#test/harness/wait.ts';
import { until } from '#test/replication/transport/nodes.ts';
import { makeLeader, openNodePair, type PairedNode } from '#test/server/node-pair.ts';

process.umask(0o077);

const callTimeoutMs = 60_000;

/** Whether a follower enters quarantine on an order about the data up to `index`. */
const acceptsOrder = async (
  follower: PairedNode,
  leader: PairedNode,
  index: number,
): Promise<boolean> => {
  const response = await leader.raftNode.peers.calls.call(
    follower.name,
    peerCalls.requestQuarantine,
    {
      reason: 'it differs',
      index,
    },
    callTimeoutMs,
  );
  assert.deepEqual(response, true, 'the order is acknowledged, so the leader does not repeat it');
  return follower.raftNode.state.view().quarantined;
};

const appliedBy = ({ raftNode }: PairedNode): number => raftNode.state.view().appliedIndex;

const waitForRepair = async (follower: PairedNode, leader: PairedNode): Promise<void> => {
  const { generation } = follower.raftNode.state.view();
  assert.equal(await acceptsOrder(follower, leader, appliedBy(follower)), true);
  await until('the snapshot is installed', () => !follower.raftNode.state.view().quarantined);
  assert.equal(
    follower.raftNode.state.view().generation,
    generation + 1,
    'API servers clear their authorization caches',
  );
};

/** A repair is followed by a content check, whose entry must not land among those of a test. */
const confirmRepair = (follower: PairedNode, leader: PairedNode): Promise<true> =>
  eventually('a content check has confirmed the repair', async () => {
    const request = { check: true, waitMs: callTimeoutMs };
    const { calls } = follower.raftNode.peers;
    await calls.call(leader.name, peerCalls.requestReport, request, callTimeoutMs);
    const { witnesses } = leader.raftNode.checker;
    return witnesses.unconfirmedIndex([leader.name, follower.name]) === undefined;
  });

test('after a repair snapshot, findings about the old data are ignored', async (t) => {
  const [first, second] = await openNodePair(t);
  await makeLeader(first, second);
  // The first node accepts a write but receives its effect only through the snapshot.
  first.halt();
  const waiting = first.write('CREATE TABLE t (a)');
  await until(
    'the other node has applied the write',
    () => second.raftNode.state.view().schemaIndex > 0,
  );
  await makeLeader(second, first);
  const repairedIndex = appliedBy(second);
  await waitForRepair(first, second);
  first.resume();

  await t.test(
    'a pending write is not reported as applied, because its outcome is unknown',
    async () => {
      const reply = await waiting;
      assert.partialDeepStrictEqual(reply, { code: 'leadership_lost', applied: 'unknown' });
    },
  );

  await t.test('a late quarantine order for entries in the snapshot is ignored', async () => {
    for (const index of [1, repairedIndex])
      assert.equal(await acceptsOrder(first, second, index), false);
  });

  await t.test(
    'as leader, it reports empty digests up to the snapshot index and real ones after it',
    async () => {
      const range = { from: repairedIndex, through: repairedIndex + 1 };
      await second.write('INSERT INTO t VALUES (1)');
      const [inSnapshot, afterSnapshot] = (
        await first.raftNode.peers.calls.call(
          second.name,
          peerCalls.requestDigests,
          range,
          callTimeoutMs,
        )
      ).entries;
      assert.deepEqual([inSnapshot?.digest.length, afterSnapshot?.digest.length], [64, 64]);
      await makeLeader(first, second);
      const response = await second.raftNode.peers.calls.call(
        first.name,
        peerCalls.requestDigests,
        range,
        callTimeoutMs,
      );
      assert.deepEqual(response.entries, [{ index: repairedIndex, digest: '' }, afterSnapshot]);
    },
  );

  await t.test(
    'a late order about replaced data beyond the snapshot is ignored, and a newer one is obeyed',
    async () => {
      await makeLeader(first, second);
      await confirmRepair(second, first);
      first.halt();
      const { schemaIndex } = second.raftNode.state.view();
      const written = first.write('CREATE TABLE u (a)');
      await until(
        'the follower is ahead',
        () => second.raftNode.state.view().schemaIndex > schemaIndex,
      );
      const wrongIndex = appliedBy(second);
      await waitForRepair(second, first);
      assert.ok(appliedBy(first) < wrongIndex, 'the snapshot is older than the replaced database');
      first.resume();
      await written;
      assert.equal(await acceptsOrder(second, first, wrongIndex), false);
      assert.equal(await acceptsOrder(second, first, wrongIndex + 1), true);
    },
  );
});
