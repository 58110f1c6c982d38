// What a leader's lease relies on: for one election timeout, its voters elect no other (6.4.1).
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { logIndex, term } from '#raft/types.ts';
import {
  a,
  b,
  c,
  contentsWith,
  createLeaderOfThree,
  createLoneNode,
  heartbeatMessage,
  type LoneNode,
  voteRequestMessage,
} from './lone-node.ts';

const electionTicks = 10;
const voters = ['a', 'b', 'c'];

const grantsVote = (node: LoneNode, transfer = false): boolean =>
  node
    .receive(voteRequestMessage({ from: c, term: 9, last: [9, 8], transfer }))
    .some((reply) => reply.kind === 'vote-reply' && reply.granted);

const createFollower = (): LoneNode => {
  const node = createLoneNode(contentsWith(voters));
  node.receive(heartbeatMessage(2));
  return node;
};

const boundNodes: Readonly<Record<string, () => LoneNode>> = {
  'a follower': createFollower,
  'a follower that has restarted': () => {
    const node = createFollower();
    node.cluster.restart('a');
    return node;
  },
  "a follower that a late message has brought into the candidate's term": () => {
    const node = createFollower();
    const envelope = { from: c, to: a, term: term(9) };
    node.receive({ kind: 'vote-reply', ...envelope, preVote: true, granted: false });
    assert.equal(node.raft.softState.term, 9);
    return node;
  },
  'a leader that has stepped down': () => {
    const node = createLeaderOfThree();
    node.raft.stepDown();
    return node;
  },
};

for (const [name, create] of Object.entries(boundNodes)) {
  test(`${name} votes only in a transfer for one election timeout`, () => {
    const node = create();
    node.raft.delayCampaigns(true);
    node.cluster.tick('a', electionTicks - 1);
    assert.deepEqual([node.raft.isBound, grantsVote(node)], [true, false]);
    node.cluster.tick('a');
    assert.deepEqual([node.raft.isBound, grantsVote(node)], [false, true]);
    assert.ok(grantsVote(create(), true));
  });
}

test('the nodes of a new cluster vote at once', () => {
  assert.ok(grantsVote(createLoneNode()));
  assert.ok(grantsVote(createLoneNode(contentsWith(voters))));
});

test('a single voter leads at once after a restart', () => {
  const node = createLoneNode(contentsWith(['a'], [2]));
  node.becomeLeader();
  assert.equal(node.raft.softState.role, 'leader');
});

test('the target of a transfer campaigns in the next term, even if it has just started', () => {
  const node = createLoneNode(contentsWith(voters, [2]), { termFloor: term(1000) });
  node.receive({ kind: 'timeout-now', from: b, to: a, term: term(2) });
  assert.deepEqual(node.raft.softState, { role: 'candidate', term: 3, leader: undefined });
});

test('the time of a heartbeat is echoed only in its own term', () => {
  const node = createFollower();
  const echoOf = (inTerm: number) => {
    const envelope = { from: b, to: a, term: term(inTerm) };
    const fields = { commitIndex: logIndex(0), readContext: 0, sentMs: 77 };
    const replies = node.receive({ kind: 'heartbeat', ...envelope, ...fields });
    return replies.map((reply) => reply.kind === 'heartbeat-reply' && reply.sentMs);
  };
  assert.deepEqual([echoOf(2), echoOf(1)], [[77], [undefined]]);
});
