// The text format shared by logs, golden transcripts and simulator traces.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { describeMembership } from '#raft/describe.ts';
import { logIndex, nodeId, term } from '#raft/types.ts';
import { command, createClusterWithLeader } from './cluster.ts';
import { describeMessage, describeReady } from './describe-ready.ts';
import { a, b, contentsWith, createLoneNode, voteRequestMessage } from './lone-node.ts';
import { membershipOf } from './membership-codec.ts';

test('a joint configuration shows both halves and pending learners', () => {
  const joint = {
    ...membershipOf(['a', 'd'], ['e']),
    votersOutgoing: [a, b],
    learnersNext: [b],
    autoLeave: true,
  };
  assert.equal(
    describeMembership(joint),
    'voters=(a d)&&(a b) learners=(e) learners-next=(b) auto-leave',
  );
});

test('rejected votes and PreVotes are marked', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c'], [2, 2]));
  node.cluster.tick('a', 10);
  node.sent();
  const [refused] = node.receive(voteRequestMessage({ term: 3, last: [1, 1] }));
  assert.ok(refused !== undefined);
  assert.equal(describeMessage(refused), 'a->b vote-reply term=3 refused');
  const [preVoteReply] = node.receive(voteRequestMessage({ term: 4, last: [1, 1], preVote: true }));
  assert.ok(preVoteReply !== undefined);
  assert.equal(describeMessage(preVoteReply), 'a->b vote-reply term=3 refused pre');
});

test('a leader shows followers that are paused or need a snapshot', () => {
  const cluster = createClusterWithLeader(['a', 'b', 'c'], { inFlightMessagesMax: 1 });
  const { node } = cluster.member('a');
  cluster.cut('b', 'a');
  cluster.cut('c', 'a');
  node.raft.reportUnreachable(b);
  node.raft.propose(command('x'));
  cluster.settle('a');
  assert.match(node.raft.describe(), /; b probe match=2 next=3 waits;/);
  cluster.heal();
  cluster.cut('a', 'c');
  for (let count = 0; count < 3; count += 1) {
    cluster.tick('a', 2);
    cluster.deliverAll();
  }
  node.compact(logIndex(node.raft.commitIndex));
  cluster.heal();
  for (let count = 0; count < 3; count += 1) {
    cluster.tick('a', 2);
    cluster.deliverAll();
  }
  assert.match(node.raft.describe(), /; c snapshot match=2 next=3 snapshot=3/);
});

test('a Ready shows load requests and alarms', () => {
  const node = createLoneNode(contentsWith(['a']));
  const ready = {
    ...node.raft.ready(),
    loads: [{ from: logIndex(3), bytesMax: 1000 }],
    alarms: [{ kind: 'second-leader', node: nodeId('b'), term: term(3) }] as const,
  };
  assert.deepEqual(describeReady(ready).slice(1), [
    'load from 3, 1000 bytes',
    'alarm second-leader b',
  ]);
});
