// Elections (dissertation 3.4, 4.2, 9.6).
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { term } from '#raft/types.ts';
import { createClusterWithLeader } from './cluster.ts';
import {
  a,
  acceptedBy,
  appendMessage,
  b,
  c,
  configurationAt,
  contentsWith,
  createLoneNode,
  heartbeatMessage,
  voteRequestMessage,
} from './lone-node.ts';
import { membershipOf } from './membership-codec.ts';

const isGranted = (messages: readonly { readonly kind: string }[]): boolean | undefined => {
  const reply = messages.find((message) => message.kind === 'vote-reply');
  return reply !== undefined && 'granted' in reply ? Boolean(reply.granted) : undefined;
};

test('3.3 a leader steps down on a message with a later term', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  node.becomeLeader();
  node.receive(heartbeatMessage(9, 0, c));
  assert.deepEqual(node.raft.softState, { role: 'follower', term: 9, leader: c });
});

test('3.3 a message with a stale term is rejected with the current term', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c'], [5]));
  const [reply] = node.receive(appendMessage({ term: 4, prev: [2, 4], commit: 2 }));
  assert.equal(reply?.kind, 'append-reply');
  assert.equal(reply?.term, 5);
  assert.equal(node.raft.commitIndex, 0);
  assert.equal(node.receive(heartbeatMessage(4))[0]?.term, 5);
  assert.equal(node.raft.softState.leader, undefined);
});

test('3.4 a node votes once per term, for the first candidate', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  assert.equal(isGranted(node.receive(voteRequestMessage({ term: 2, last: [1, 1] }))), true);
  assert.equal(
    isGranted(node.receive(voteRequestMessage({ from: c, term: 2, last: [9, 1] }))),
    false,
  );
  assert.equal(
    isGranted(node.receive(voteRequestMessage({ term: 2, last: [1, 1] }))),
    true,
    'asked again',
  );
});

test('3.8 a vote survives a restart', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  node.receive(voteRequestMessage({ term: 2, last: [1, 1] }));
  node.cluster.restart('a');
  assert.equal(
    isGranted(node.receive(voteRequestMessage({ from: c, term: 2, last: [9, 1] }))),
    false,
  );
});

test('3.8 a vote is not sent until it is durable', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  node.member.autoSync = false;
  assert.deepEqual(node.receive(voteRequestMessage({ term: 2, last: [1, 1] })), []);
  node.cluster.sync('a');
  assert.equal(isGranted(node.sent()), true);
});

test('3.8 a candidate requests votes and counts its own only once that is durable', () => {
  const node = createLoneNode(contentsWith(['a']));
  node.member.autoSync = false;
  node.raft.campaign();
  node.cluster.settle('a');
  assert.equal(node.raft.softState.role, 'candidate');
  node.cluster.sync('a');
  assert.equal(node.raft.softState.role, 'leader');
});

test('3.8 a candidate cannot win before its own vote is durable', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  node.raft.campaign();
  node.cluster.settle('a');
  node.member.autoSync = false;
  const reply = { kind: 'vote-reply', to: a, term: term(2), granted: true } as const;
  node.receive({ ...reply, from: b, preVote: true });
  node.receive({ ...reply, from: b, preVote: false });
  node.receive({ ...reply, from: c, preVote: false });
  assert.equal(node.raft.softState.role, 'candidate');
  node.cluster.sync('a');
  assert.equal(node.raft.softState.role, 'leader');
});

test('3.6.1 a vote needs a log that is at least as up to date: last term first, then length', () => {
  const grantsVoteTo = (last: readonly [number, number]): boolean | undefined => {
    const node = createLoneNode(contentsWith(['a', 'b', 'c'], [3, 3]));
    node.cluster.tick('a', 10);
    return isGranted(node.receive(voteRequestMessage({ term: 9, last })));
  };
  assert.equal(grantsVoteTo([3, 3]), true);
  assert.equal(grantsVoteTo([2, 3]), false, 'shorter');
  assert.equal(grantsVoteTo([9, 2]), false, 'longer, but of an earlier term');
  assert.equal(grantsVoteTo([2, 4]), true, 'shorter, but of a later term');
});

test('4.1 a node votes for a candidate outside its configuration', () => {
  const node = createLoneNode();
  assert.equal(isGranted(node.receive(voteRequestMessage({ term: 1, last: [0, 0] }))), true);
});

test('4.1 votes of non-voters do not count', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c'], [], ['d']));
  node.raft.campaign();
  node.cluster.settle('a');
  const grant = { kind: 'vote-reply', to: a, term: term(2), granted: true, preVote: true } as const;
  for (const name of ['d', 'x', 'y']) node.receive({ ...grant, from: name as typeof b });
  assert.equal(node.raft.softState.role, 'pre-candidate');
  node.receive({ ...grant, from: b });
  assert.equal(node.raft.softState.role, 'candidate');
});

test('9.6 a PreVote changes neither term nor vote, on either side', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  assert.equal(
    isGranted(node.receive(voteRequestMessage({ term: 2, last: [1, 1], preVote: true }))),
    true,
  );
  assert.equal(node.raft.softState.term, 1);
  node.raft.campaign();
  node.cluster.settle('a');
  assert.equal(node.raft.softState.term, 1);
  assert.equal(node.member.node.disk.written.hardState.votedFor, undefined);
});

test('9.6 a grant from an earlier PreVote does not count in a later one', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  node.raft.campaign();
  node.cluster.settle('a');
  node.receive(heartbeatMessage(5, 0, c));
  node.cluster.tick('a', 20);
  assert.equal(node.raft.softState.role, 'pre-candidate');
  const late = { kind: 'vote-reply', to: a, granted: true, preVote: true } as const;
  node.receive({ ...late, from: b, term: term(2) });
  assert.equal(node.raft.softState.role, 'pre-candidate');
});

test('9.6 a partitioned node rejoins without deposing the leader', () => {
  const cluster = createClusterWithLeader(['a', 'b', 'c']);
  cluster.isolate('c');
  cluster.tick('c', 200);
  cluster.heal();
  cluster.tick('a', 2);
  cluster.tick('c', 1);
  cluster.deliverAll();
  assert.equal(cluster.member('a').node.raft.softState.role, 'leader');
  assert.deepEqual(cluster.member('c').node.raft.softState, {
    role: 'follower',
    term: 2,
    leader: a,
  });
});

test('4.2.3 a node with a live leader ignores vote and PreVote requests, and keeps its term', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  node.receive(heartbeatMessage(2));
  for (const preVote of [true, false]) {
    assert.deepEqual(
      node.receive(voteRequestMessage({ from: c, term: 9, last: [9, 8], preVote })),
      [],
    );
  }
  assert.equal(node.raft.softState.term, 2);
  node.cluster.tick('a', 10);
  assert.equal(
    isGranted(node.receive(voteRequestMessage({ from: c, term: 9, last: [9, 8] }))),
    true,
  );
});

test('4.2.3 a node with a live leader votes in a leadership transfer (3.10)', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  node.receive(heartbeatMessage(2));
  const request = voteRequestMessage({ from: c, term: 3, last: [9, 2], transfer: true });
  assert.equal(isGranted(node.receive(request)), true);
});

test('4.2.3 a leader does not step down for a vote request', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  node.becomeLeader();
  assert.equal(isGranted(node.receive(voteRequestMessage({ term: 9, last: [9, 8] }))), undefined);
  assert.equal(node.raft.softState.role, 'leader');
});

test('6.2 a leader steps down after an election timeout without a quorum', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c', 'd', 'e']));
  node.becomeLeader();
  node.cluster.tick('a', 10);
  node.cluster.tick('a', 9);
  assert.equal(node.raft.softState.role, 'follower');
});

test('6.2 a leader remains leader only while a quorum responds', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c', 'd', 'e']));
  node.becomeLeader();
  const reply = { kind: 'heartbeat-reply', to: a, term: term(2), readContext: 0 } as const;
  for (let count = 0; count < 5; count += 1) {
    for (const from of [b, c]) node.receive({ ...reply, from });
    node.cluster.tick('a', 10);
    assert.equal(node.raft.softState.role, 'leader');
  }
  node.receive({ ...reply, from: b });
  node.cluster.tick('a', 10);
  assert.equal(node.raft.softState.role, 'follower', 'two of five are not a quorum');
});

test('learners and non-members never campaign', () => {
  for (const voters of [['b'], ['b', 'c']]) {
    const node = createLoneNode(contentsWith(voters, [], voters.length === 1 ? ['a'] : []));
    node.cluster.tick('a', 100);
    node.raft.campaign();
    node.cluster.settle('a');
    node.receive({ kind: 'timeout-now', from: b, to: a, term: term(1) });
    assert.equal(node.raft.softState.role, 'follower');
    assert.equal(node.raft.softState.term, 1);
  }
});

test('4.2.2 a voter that an uncommitted configuration removes still campaigns, without its own vote', () => {
  const node = createLoneNode(contentsWith(['a', 'b']));
  const removal = configurationAt(2, 2, membershipOf(['b']));
  node.receive(appendMessage({ term: 2, prev: [1, 1], entries: [removal], commit: 1 }));
  node.cluster.tick('a', 20);
  assert.equal(node.raft.softState.role, 'pre-candidate');
  assert.ok(node.sent().some((message) => message.kind === 'vote-request' && message.to === b));
});

test('4.2.2 a voter stops campaigning once its removal is committed', () => {
  const node = createLoneNode(contentsWith(['a', 'b']));
  const removal = configurationAt(2, 2, membershipOf(['b']));
  node.receive(appendMessage({ term: 2, prev: [1, 1], entries: [removal], commit: 2 }));
  node.cluster.tick('a', 100);
  assert.equal(node.raft.softState.role, 'follower');
});

test('3.4 a candidate follows the leader of its term and ignores a second one', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  node.receive(heartbeatMessage(2, 0, b));
  node.receive(heartbeatMessage(2, 0, c));
  assert.equal(node.raft.softState.leader, b);
  assert.deepEqual(node.member.alarms, [{ kind: 'second-leader', node: c, term: term(2) }]);
});

/** Returns the number of ticks. It is bounded because a timeout cannot interrupt a loop. */
const tickUntil = (isDone: () => boolean, tick: () => void): number => {
  let ticks = 0;
  for (; !isDone(); ticks += 1) {
    assert.ok(ticks < 10_000, 'the awaited change of role never comes');
    tick();
  }
  return ticks;
};

test('3.4 each timeout is random, between one and two election timeouts', () => {
  const timeouts: number[] = [];
  const node = createLoneNode(contentsWith(['a', 'b', 'c']), { electionTicks: 7 });
  for (let count = 0; count < 30; count += 1) {
    node.receive(heartbeatMessage(2 + count));
    const ticks = tickUntil(
      () => node.raft.softState.role !== 'follower',
      () => node.cluster.tick('a'),
    );
    timeouts.push(ticks);
  }
  assert.equal(Math.min(...timeouts), 7);
  assert.equal(Math.max(...timeouts), 13);
});

test('with default settings a failed leader is replaced within two seconds', () => {
  const [tickMs, electionMs, heartbeatMs] = [25, 600, 100];
  const electionTicks = electionMs / tickMs;
  const names = ['a', 'b', 'c'];
  const cluster = createClusterWithLeader(names, {
    electionTicks,
    heartbeatTicks: heartbeatMs / tickMs,
  });
  const leaderOf = (nodes: readonly string[]): string | undefined =>
    nodes.find((name) => cluster.member(name).node.raft.softState.role === 'leader');
  const tickAll = (nodes: readonly string[]): void => {
    for (const name of nodes) cluster.tick(name);
    cluster.deliverAll();
  };
  const failoverMs: number[] = [];
  for (let round = 0; round < 100; round += 1) {
    const dead = leaderOf(names) ?? '';
    const survivors = names.filter((name) => name !== dead);
    cluster.isolate(dead);
    const ticks = tickUntil(
      () => leaderOf(survivors) !== undefined,
      () => tickAll(survivors),
    );
    failoverMs.push(ticks * tickMs);
    cluster.heal();
    tickUntil(
      () => leaderOf([dead]) === undefined,
      () => tickAll(names),
    );
  }
  // Split votes occasionally need further rounds.
  assert.ok(failoverMs.filter((ms) => ms < 2000).length > 95, failoverMs.join(' '));
});

test('6.4, 3.6.2 a new leader begins with a barrier of its term', () => {
  const node = createLoneNode(contentsWith(['a']));
  node.becomeLeader();
  const last = node.member.node.disk.written.entries.at(-1);
  assert.deepEqual([last?.kind, last?.term, last?.data.length], ['barrier', 2, 0]);
});

test('an acknowledgement from an earlier term does not count', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  node.becomeLeader();
  node.receive(acceptedBy(b, 1, 2));
  assert.equal(node.raft.commitIndex, 0);
});

test('3.3 a node that has seen no leader since startup skips the terms below its floor', () => {
  const termWon = (floor: number, hasSeenLeader: boolean): number => {
    const node = createLoneNode(contentsWith(['a', 'b', 'c'], [5]), { termFloor: term(floor) });
    if (hasSeenLeader) node.receive(heartbeatMessage(5));
    node.becomeLeader();
    assert.equal(node.raft.softState.role, 'leader');
    return node.raft.softState.term;
  };
  assert.deepEqual([termWon(900, false), termWon(900, true), termWon(3, false)], [900, 6, 6]);
});
