// A leader that steps down without a successor, and lets the others campaign first.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { campaignDelayTimeouts } from '#raft/limits.ts';
import { term } from '#raft/types.ts';
import {
  a,
  appendMessage,
  b,
  createLeaderOfThree,
  entryAt,
  heartbeatMessage,
  type LoneNode,
} from './lone-node.ts';

const electionTicks = 10;

const createFormerLeader = (): LoneNode => {
  const node = createLeaderOfThree({ electionTicks });
  node.raft.stepDown();
  node.raft.delayCampaigns(true);
  assert.deepEqual(node.raft.softState, { role: 'follower', term: 2, leader: undefined });
  return node;
};

const ticksUntilCampaign = ({ raft }: LoneNode): number => {
  let ticks = 0;
  for (; raft.softState.role === 'follower' && ticks < 1000; ticks++) raft.tick();
  return ticks;
};

test('it keeps voting, and campaigns again after a bounded time', () => {
  const node = createFormerLeader();
  // Its lease may last that long.
  node.cluster.tick('a', electionTicks);
  const { lastIndex, lastTerm } = node.raft;
  const request = { kind: 'vote-request', from: b, to: a, term: term(3) } as const;
  const replies = node.receive({
    ...request,
    preVote: false,
    transfer: false,
    lastIndex,
    lastTerm,
  });
  assert.ok(replies.some((reply) => reply.kind === 'vote-reply' && reply.granted));
  assert.equal(ticksUntilCampaign(node), (campaignDelayTimeouts - 1) * electionTicks + 1);
});

test('the whole delay begins again when its successor is lost', () => {
  const node = createFormerLeader();
  for (let tick = 0; tick < 2 * campaignDelayTimeouts * electionTicks; tick++) {
    node.receive(heartbeatMessage(3, 2));
    node.raft.tick();
  }
  assert.ok(ticksUntilCampaign(node) > campaignDelayTimeouts * electionTicks);
});

test('without the delay, its timeout is the ordinary one', () => {
  const node = createFormerLeader();
  node.receive(appendMessage({ term: 3, prev: [2, 2], entries: [entryAt(3, 3)], commit: 3 }));
  node.raft.delayCampaigns(false);
  node.raft.stepDown();
  assert.equal(node.raft.softState.leader, b, 'a follower ignores the call');
  assert.ok(ticksUntilCampaign(node) < 2 * electionTicks);
});
