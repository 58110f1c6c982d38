// Flow control: windows, probes, entry loads and backpressure.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { announcementBurst, announcementTicks } from '#raft/limits.ts';
import type { Message } from '#raft/message.ts';
import { logIndex, term } from '#raft/types.ts';
import { appliedBy, command, createClusterWithLeader } from './cluster.ts';
import {
  a,
  acceptedBy,
  appendsTo,
  b,
  c,
  contentsWith,
  createLeaderOfThree,
  createLoneNode,
  entriesOf,
  heartbeatMessage,
  propose,
} from './lone-node.ts';

const commitIndexesSent = (messages: readonly Message[]): readonly number[] =>
  appendsTo('b', messages).map(({ commitIndex }) => commitIndex);

/** A leader that has announced a burst of commits, and has one more. */
const createLeaderAfterBurst = () => {
  const node = createLeaderOfThree({ heartbeatTicks: 2 * announcementTicks, electionTicks: 20 });
  const commitOne = (): readonly number[] => {
    node.receive(acceptedBy(c, 2, node.raft.lastIndex));
    propose(node, 'x');
    return commitIndexesSent(node.receive(acceptedBy(b, 2, node.raft.lastIndex)));
  };
  assert.deepEqual([commitOne(), commitOne()], [[3], [4]]);
  for (let count = 0; count < announcementBurst; count++) commitOne();
  assert.deepEqual(commitOne(), []);
  assert.equal(node.raft.commitIndex, node.raft.lastIndex);
  const settle = (): readonly Message[] => {
    node.cluster.settle('a');
    return node.sent();
  };
  return { node, settle };
};

test('commits are announced at once, and after a burst of them within a few ticks', () => {
  const { node, settle } = createLeaderAfterBurst();
  for (let tick = 1; tick <= announcementTicks; tick++) {
    node.raft.tick();
    const expected = tick === announcementTicks ? [node.raft.lastIndex] : [];
    assert.deepEqual(commitIndexesSent(settle()), expected);
  }
});

test('after a burst of commits, entries carry the commit index of the last tick', () => {
  const { node } = createLeaderAfterBurst();
  const { commitIndex } = node.raft;
  node.raft.tick();
  assert.deepEqual(commitIndexesSent(propose(node, 'x')), [commitIndex]);
});

test('after a burst of commits, a read tells each follower the commit index once, and at once', () => {
  const { node, settle } = createLeaderAfterBurst();
  node.raft.readIndex(1);
  const told = settle().filter(
    (message) => 'commitIndex' in message && message.commitIndex === node.raft.commitIndex,
  );
  // The heartbeat to c is capped at what c has acknowledged.
  assert.deepEqual(
    told.map(({ to, kind }) => `${to} ${kind}`),
    ['b heartbeat', 'c append'],
  );
});

test('appends to an unresponsive follower are limited by count', () => {
  const node = createLeaderOfThree({ inFlightMessagesMax: 3, appendBytesMax: 1 });
  const texts = ['1', '2', '3', '4', '5'];
  assert.equal(appendsTo('b', propose(node, ...texts)).length, 3);
  assert.equal(appendsTo('b', node.receive(acceptedBy(b, 2, 4))).length, 2);
});

test('appends to an unresponsive follower are limited by bytes', () => {
  const node = createLeaderOfThree({ inFlightBytesMax: 300, appendBytesMax: 1 });
  assert.equal(appendsTo('b', propose(node, ...'1234567'.split(''))).length, 5, '5 * 65 >= 300');
});

test('an append is filled up to its size limit and has at least one entry', () => {
  const node = createLeaderOfThree({ appendBytesMax: 200 });
  const sent = appendsTo('b', propose(node, 'x'.repeat(500), '1', '2', '3', '4'));
  assert.deepEqual(
    sent.map(({ entries }) => entries.length),
    [1, 3, 1],
  );
});

test('a follower with an unknown match point is probed one message at a time', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  node.becomeLeader();
  node.sent();
  assert.equal(appendsTo('b', propose(node, 'x', 'y')).length, 0, 'the first probe is unanswered');
  const reply = { kind: 'heartbeat-reply', from: b, to: a, term: term(2), readContext: 0 } as const;
  const sizesAfter = (message: Message): readonly number[] =>
    appendsTo('b', node.receive(message)).map(({ entries }) => entries.length);
  assert.deepEqual([sizesAfter(reply), sizesAfter(reply)], [[0], [0]], 'repeated probes are empty');
  assert.equal(appendsTo('b', propose(node, 'z')).length, 0);
  assert.deepEqual(sizesAfter(acceptedBy(b, 2, 2)), [3]);
  assert.deepEqual(sizesAfter(acceptedBy(b, 2, 1)), [], 'their responses cause no copies');
});

test('lost appends are resent after a heartbeat response', () => {
  const node = createLeaderOfThree();
  propose(node, 'x');
  const heartbeatReply = {
    kind: 'heartbeat-reply',
    from: b,
    to: a,
    term: term(2),
    readContext: 0,
  } as const;
  node.receive(heartbeatReply);
  const [emptyAppend] = appendsTo('b', node.receive(heartbeatReply));
  assert.deepEqual(
    [emptyAppend?.prevIndex, emptyAppend?.entries.length],
    [3, 0],
    'it checks for entry 3',
  );
  const missing = { rejectedIndex: 3, hintIndex: 2, hintTerm: 2, lastIndex: 2 };
  const [resent] = appendsTo(
    'b',
    node.receive({
      ...heartbeatReply,
      kind: 'append-reply',
      accepted: false,
      rejectedIndex: logIndex(missing.rejectedIndex),
      hintIndex: logIndex(missing.hintIndex),
      hintTerm: term(missing.hintTerm),
      lastIndex: logIndex(missing.lastIndex),
    }),
  );
  assert.deepEqual([resent?.prevIndex, resent?.entries.length], [2, 1]);
});

test('after a rejection the window opens one message at a time', () => {
  const node = createLeaderOfThree({ appendBytesMax: 1 });
  propose(node, '1', '2', '3', '4', '5', '6');
  const reply = { kind: 'append-reply', from: b, to: a, term: term(2), accepted: false } as const;
  const at2 = { hintIndex: logIndex(2), hintTerm: term(2), lastIndex: logIndex(2) };
  assert.equal(
    appendsTo('b', node.receive({ ...reply, rejectedIndex: logIndex(4), ...at2 })).length,
    1,
  );
  assert.equal(appendsTo('b', node.receive(acceptedBy(b, 2, 3))).length, 2);
});

test('a lost connection stops pipelining', () => {
  const node = createLeaderOfThree({ appendBytesMax: 1 });
  propose(node, '1', '2', '3');
  node.raft.reportUnreachable(b);
  node.cluster.settle('a');
  assert.deepEqual(
    appendsTo('b', node.sent()).map(({ prevIndex }) => prevIndex),
    [2],
  );
  assert.equal(appendsTo('b', propose(node, '4')).length, 0);
});

test('uncommitted bytes are limited, but one proposal is always accepted', () => {
  const node = createLeaderOfThree({ uncommittedBytesMax: 500 });
  assert.equal(node.raft.propose(new Uint8Array(2000)).kind, 'accepted');
  const refused = node.raft.propose(command('x'));
  assert.deepEqual(refused, { kind: 'refused', refusal: { kind: 'too-much-uncommitted' } });
  node.cluster.settle('a');
  node.receive(acceptedBy(b, 2, 3));
  assert.equal(node.raft.propose(command('x')).kind, 'accepted', 'committed bytes do not count');
});

test('a non-leader refuses proposals without queueing them', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  const notLeader = { kind: 'not-leader', leader: undefined };
  assert.deepEqual(node.raft.propose(command('x')), { kind: 'refused', refusal: notLeader });
  assert.deepEqual(node.raft.readIndex(1), notLeader);
  assert.deepEqual(node.raft.transferLeadership(b), notLeader);
  node.receive(heartbeatMessage(2, 0, c));
  const change = node.raft.proposeConfiguration([], new Uint8Array(0));
  assert.deepEqual(change, { kind: 'refused', refusal: { kind: 'not-leader', leader: c } });
  assert.equal(node.raft.lastIndex, 1);
});

test('entries that are no longer in memory are loaded for a slow follower', () => {
  const cluster = createClusterWithLeader(['a', 'b', 'c'], {
    cachedBytesMax: 200,
    appendBytesMax: 200,
  });
  cluster.isolate('c');
  for (let count = 0; count < 20; count += 1) {
    cluster.member('a').node.raft.propose(command(`x${count}`));
    cluster.settle('a');
    cluster.deliverAll();
  }
  const { raft } = cluster.member('a').node;
  assert.equal(raft.cachedEntries(logIndex(3), raft.lastIndex, 1000), undefined);
  cluster.heal();
  for (let count = 0; count < 6; count += 1) cluster.tick('a');
  cluster.deliverAll();
  assert.equal(appliedBy(cluster.member('c')).length, 20);
});

test('loaded entries of a log that was replaced meanwhile are not sent', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c'], [2, 2, 2]), { cachedBytesMax: 0 });
  node.cluster.restart('a');
  node.becomeLeader();
  node.sent();
  // The follower is far behind: the entries it needs are not in memory.
  node.raft.step({
    kind: 'append-reply',
    from: b,
    to: a,
    term: term(3),
    accepted: false,
    rejectedIndex: logIndex(4),
    hintIndex: logIndex(1),
    hintTerm: term(1),
    lastIndex: logIndex(1),
  });
  assert.deepEqual(
    node.raft.ready().loads.map(({ from }) => from),
    [2],
  );
  node.raft.loaded(entriesOf(2, 1, 1));
  assert.equal(appendsTo('b', node.raft.ready().messagesNow).length, 0, 'of another term');
  node.raft.loaded(entriesOf(2, 2, 2));
  node.raft.step(acceptedBy(b, 3, 1));
  assert.deepEqual(
    appendsTo('b', node.raft.ready().messagesNow).map(({ entries }) =>
      entries.map((entry) => entry.term),
    ),
    [[2, 2]],
  );
});

test('a rejection never backs off below the match index', () => {
  const node = createLeaderOfThree();
  node.raft.reportUnreachable(b);
  node.cluster.settle('a');
  node.sent();
  const reply = { kind: 'append-reply', from: b, to: a, term: term(2), accepted: false } as const;
  const none = { hintIndex: logIndex(0), hintTerm: term(0), lastIndex: logIndex(0) };
  node.receive({ ...reply, rejectedIndex: logIndex(2), ...none });
  const [probe] = appendsTo(
    'b',
    node.receive({ kind: 'heartbeat-reply', from: b, to: a, term: term(2), readContext: 0 }),
  );
  assert.equal(probe?.prevIndex, 2);
  node.cluster.tick('a', 2);
  const heartbeats = node.sent().find(({ kind, to }) => kind === 'heartbeat' && to === 'b');
  assert.ok(
    heartbeats?.kind === 'heartbeat' && heartbeats.commitIndex === 2,
    'it still counts as acknowledged',
  );
});

test('a stale response does not end a probe', () => {
  const node = createLeaderOfThree({ appendBytesMax: 1 });
  propose(node, '1', '2', '3', '4', '5', '6');
  const reply = { kind: 'append-reply', from: b, to: a, term: term(2), accepted: false } as const;
  const at2 = { hintIndex: logIndex(2), hintTerm: term(2), lastIndex: logIndex(2) };
  const probes = node.receive({ ...reply, rejectedIndex: logIndex(4), ...at2 });
  assert.equal(appendsTo('b', probes).length, 1, 'entry 3');
  assert.equal(appendsTo('b', node.receive(acceptedBy(b, 2, 2))).length, 0);
  assert.ok(appendsTo('b', node.receive(acceptedBy(b, 2, 3))).length > 0);
});
