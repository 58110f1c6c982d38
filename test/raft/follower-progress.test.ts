// A leader's replication state for one follower.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  acknowledge,
  backOff,
  becomeProbe,
  becomeSnapshot,
  type Progress,
  reconcileProgress,
} from '#raft/follower-progress.ts';
import { logIndex, type NodeId } from '#raft/types.ts';
import { b } from './lone-node.ts';

test('a rejected probe after a snapshot backs off to the match index, whatever its hint', () => {
  const followers = new Map<NodeId, Progress>();
  reconcileProgress(followers, [b], logIndex(3), true);
  const progress = followers.get(b) ?? assert.fail();
  acknowledge(progress, logIndex(2));
  becomeSnapshot(progress, logIndex(9));
  becomeProbe(progress);
  assert.equal(backOff(progress, logIndex(9), logIndex(0)), true);
  assert.deepEqual([progress.match, progress.next], [2, 3]);
});
