// Replication and commit (dissertation 3.5, 3.6, 10.2.1).
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Message } from '#raft/message.ts';
import { logIndex, nodeId, term } from '#raft/types.ts';
import { appliedBy, command, createClusterWithLeader } from './cluster.ts';
import {
  a,
  acceptedBy,
  appendMessage,
  appendsTo,
  b,
  c,
  contentsWith,
  createLeaderOfThree,
  createLoneNode,
  entriesOf,
  type LoneNode,
  propose,
} from './lone-node.ts';

const termsOf = (node: LoneNode): number[] =>
  node.member.node.disk.written.entries.map((entry) => entry.term);

test('3.5 an append is rejected if its previous entry is missing or differs', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c'], [2, 2]));
  const entries = entriesOf(6, 4);
  const [missing] = node.receive(appendMessage({ term: 4, prev: [5, 4], entries }));
  assert.ok(missing?.kind === 'append-reply' && !missing.accepted);
  const [another] = node.receive(
    appendMessage({ term: 4, prev: [3, 3], entries: entriesOf(4, 4) }),
  );
  assert.ok(another?.kind === 'append-reply' && !another.accepted);
  assert.deepEqual(termsOf(node), [1, 2, 2]);
});

// Figure 3.6: the follower logs a to f, for a new leader of term 8.
for (const [name, terms] of [
  ['a: an entry is missing', [1, 1, 4, 4, 5, 5, 6, 6]],
  ['b: many are missing', [1, 1, 4]],
  ['c: an uncommitted entry too many', [1, 1, 4, 4, 5, 5, 6, 6, 6, 6]],
  ['d: two of a later term too many', [1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7]],
  ['e: some missing, some too many', [1, 1, 4, 4, 4, 4]],
  ['f: another history', [1, 1, 2, 2, 2, 3, 3, 3, 3, 3]],
] as const) {
  test(`3.5, figure 3.6 ${name}: the follower's log becomes the leader's`, () => {
    const leaderTerms = [1, 1, 4, 4, 5, 5, 6, 6, 6, 8];
    const node = createLoneNode(contentsWith(['a', 'b', 'c'], terms));
    let prev = 10;
    let responses = 0;
    for (;;) {
      const prevTerm = prev === 1 ? 1 : (leaderTerms[prev - 2] ?? 0);
      const entries = entriesOf(prev + 1, ...leaderTerms.slice(prev - 1));
      const [reply] = node.receive(appendMessage({ term: 8, prev: [prev, prevTerm], entries }));
      responses += 1;
      assert.ok(responses <= 4, 'the hints must skip whole terms');
      assert.ok(reply?.kind === 'append-reply');
      if (reply.accepted) break;
      // Back off as the leader would, to its last entry that the hint allows.
      prev = Math.max(
        1,
        leaderTerms.findLastIndex((at, i) => i + 2 <= reply.hintIndex && at <= reply.hintTerm) + 2,
      );
    }
    assert.deepEqual(termsOf(node), [1, ...leaderTerms]);
  });
}

test('3.5 a repeated or delayed append changes nothing', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  node.receive(appendMessage({ term: 2, prev: [1, 1], entries: entriesOf(2, 2, 2, 2) }));
  const sequence = node.member.node.disk.unsynced.length;
  const [reply] = node.receive(appendMessage({ term: 2, prev: [1, 1], entries: entriesOf(2, 2) }));
  assert.ok(reply?.kind === 'append-reply' && reply.accepted && reply.matchIndex === 2);
  assert.deepEqual(termsOf(node), [1, 2, 2, 2]);
  assert.equal(node.member.node.disk.unsynced.length, sequence);
});

test('3.5 a follower commits no further than the entries that it shares with the leader', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c'], [2, 2, 2]));
  node.receive(appendMessage({ term: 3, prev: [2, 2], commit: 4 }));
  assert.equal(node.raft.commitIndex, 2);
});

test('the commit index in a heartbeat is capped at the match index', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  node.becomeLeader();
  node.receive(acceptedBy(b, 2, 2));
  node.sent();
  node.cluster.tick('a', 2);
  const heartbeats = node.sent().filter((message) => message.kind === 'heartbeat');
  assert.deepEqual(
    heartbeats.map(({ to, commitIndex }) => [to, commitIndex]),
    [
      ['b', 2],
      ['c', 0],
    ],
  );
});

test('3.6.2, figure 3.7 an entry of an earlier term is not committed by counting', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c'], [2]));
  node.becomeLeader();
  assert.equal(node.raft.softState.term, 3);
  node.receive(acceptedBy(b, 3, 2));
  assert.equal(node.raft.commitIndex, 0, 'entry 2 of term 2 is on two of three disks');
  node.receive(acceptedBy(b, 3, 3));
  assert.equal(node.raft.commitIndex, 3, 'with the barrier of term 3 it is committed');
});

test('10.2.1 the leader sends entries before its own sync, and counts itself only after it', () => {
  const node = createLeaderOfThree();
  node.member.autoSync = false;
  assert.equal(appendsTo('b', propose(node, 'x')).length, 1);
  node.receive(acceptedBy(b, 2, 3));
  assert.equal(node.raft.commitIndex, 2, 'one disk of three');
  node.cluster.sync('a');
  assert.equal(node.raft.commitIndex, 3);
});

test('10.2.1 followers alone can commit, but the leader applies when its own disk has the entry', () => {
  const node = createLeaderOfThree();
  node.member.autoSync = false;
  propose(node, 'x');
  node.receive(acceptedBy(b, 2, 3));
  node.receive(acceptedBy(c, 2, 3));
  assert.equal(node.raft.commitIndex, 3);
  assert.deepEqual(appliedBy(node.member), []);
  node.cluster.sync('a');
  assert.deepEqual(appliedBy(node.member), ['x']);
});

test('syncing a batch does not make the entries that replaced it durable', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  node.member.autoSync = false;
  const { raft } = node;
  const turn = (message: Message): number => {
    raft.step(message);
    const ready = raft.ready();
    return ready.sequence;
  };
  const first = turn(appendMessage({ term: 2, prev: [1, 1], entries: entriesOf(2, 2, 2) }));
  const second = turn(
    appendMessage({ term: 3, prev: [1, 1], entries: entriesOf(2, 3, 3), from: c }),
  );
  // The same entries as at first, once more: on disk only with the third batch.
  const third = turn(
    appendMessage({ term: 4, prev: [1, 1], entries: entriesOf(2, 2, 2), commit: 3 }),
  );
  assert.deepEqual([first, second, third], [1, 2, 3]);
  raft.durable(first);
  assert.equal(raft.ready().commitIndex, 1, 'only the first entry is known to be on disk');
  raft.durable(second);
  assert.equal(raft.ready().commitIndex, 1);
  raft.durable(third);
  assert.equal(raft.ready().commitIndex, 3);
});

test('entries truncated before they are written are never acknowledged', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  node.raft.step(appendMessage({ term: 2, prev: [1, 1], entries: entriesOf(2, 2, 2) }));
  node.raft.step(appendMessage({ term: 3, prev: [1, 1], entries: entriesOf(2, 3), from: c }));
  node.cluster.settle('a');
  const accepted = node
    .sent()
    .flatMap((message) => (message.kind === 'append-reply' && message.accepted ? [message] : []));
  assert.deepEqual(
    accepted.map(({ to, matchIndex }) => [to, matchIndex]),
    [['c', 2]],
  );
});

test('messages that depend on a pending batch wait for its sync', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  node.member.autoSync = false;
  const append = appendMessage({ term: 2, prev: [1, 1], entries: entriesOf(2, 2) });
  node.receive(append);
  assert.deepEqual(node.receive(append), [], 'the repeated append is acknowledged later too');
  assert.deepEqual(node.raft.ready().messagesAfterSync, [], 'even after an empty Ready');
  node.cluster.sync('a');
  assert.equal(node.sent().length, 2);
});

test('a new commit index alone is not persisted, so a write costs one sync', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  node.receive(appendMessage({ term: 2, prev: [1, 1], entries: entriesOf(2, 2) }));
  node.member.autoSync = false;
  node.receive(appendMessage({ term: 2, prev: [2, 2], commit: 2 }));
  assert.equal(node.member.node.disk.unsynced.length, 0);
  assert.equal(node.member.node.database.appliedIndex, 2);
});

test('a rejection never lowers the match index', () => {
  const node = createLeaderOfThree();
  const reply = { kind: 'append-reply', from: b, to: a, term: term(2), accepted: false } as const;
  const none = { hintIndex: logIndex(0), hintTerm: term(0), lastIndex: logIndex(0) };
  node.receive({ ...reply, rejectedIndex: logIndex(2), ...none });
  propose(node, 'x');
  node.receive(acceptedBy(b, 2, 3));
  assert.equal(node.raft.commitIndex, 3, 'later acknowledgements still count');
});

test("an acknowledgement beyond the leader's log is dropped with an alarm", () => {
  const node = createLeaderOfThree();
  node.receive(acceptedBy(b, 2, 99));
  assert.equal(node.member.alarms[0]?.kind, 'malformed-message');
  assert.equal(node.raft.commitIndex, 2);
});

test('both sides detect a rolled-back disk, and it no longer counts', () => {
  const cluster = createClusterWithLeader(['a', 'b', 'c']);
  const old = cluster.member('b').node.disk.durable;
  const before = { ...old, entries: [...old.entries] };
  for (const text of ['x', 'y']) {
    cluster.member('a').node.raft.propose(command(text));
    cluster.settle('a');
    cluster.deliverAll();
  }
  cluster.add('b', before);
  cluster.tick('a', 2);
  cluster.deliverAll();
  const lost = { kind: 'acknowledged-entries-lost', node: b, acknowledged: 4, lastIndex: 2 };
  assert.deepEqual(cluster.member('b').alarms, [lost]);
  assert.deepEqual(cluster.member('a').alarms, [lost]);
  assert.equal(cluster.member('b').node.raft.commitIndex, 0);
});

test('a follower that rejects what it acknowledged gets one probe per heartbeat', () => {
  const node = createLeaderOfThree();
  const reply = { from: b, to: a, term: term(2) };
  const rejection: Message = {
    ...reply,
    kind: 'append-reply',
    accepted: false,
    rejectedIndex: logIndex(2),
    hintIndex: logIndex(1),
    hintTerm: term(1),
    lastIndex: logIndex(1),
  };
  node.raft.reportUnreachable(b);
  propose(node, 'x');
  for (let round = 0; round < 3; round += 1) {
    const afterHeartbeat = node.receive({ ...reply, kind: 'heartbeat-reply', readContext: 0 });
    assert.equal(appendsTo('b', afterHeartbeat).length, 1);
    assert.deepEqual(appendsTo('b', node.receive(rejection)), []);
  }
});

test('entries that contradict committed ones are refused with an alarm', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  node.receive(appendMessage({ term: 2, prev: [1, 1], entries: entriesOf(2, 2, 2), commit: 3 }));
  for (const prev of [1, 2] as const) {
    const message = { from: c, term: 9, prev: [prev, prev] as const };
    assert.deepEqual(
      node.receive(appendMessage({ ...message, entries: entriesOf(prev + 1, 9) })),
      [],
    );
  }
  assert.deepEqual(termsOf(node), [1, 2, 2]);
  assert.equal(node.member.alarms[0]?.kind, 'committed-entry-contradicted');
});

test('an idle node has no Ready', () => {
  const node = createLeaderOfThree();
  assert.equal(node.raft.hasReady(), false);
  const { softState } = node.raft;
  node.cluster.tick('a', 2);
  assert.equal(node.raft.softState, softState, 'the same object while nothing changed');
  assert.equal(node.raft.hasReady(), false);
  assert.equal(node.raft.describe().startsWith(`${nodeId('a')} leader term=2`), true);
});

test('two truncations in one turn use the lower index', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c'], [2, 2, 2]));
  node.raft.step(appendMessage({ term: 3, prev: [3, 2], entries: entriesOf(4, 3) }));
  node.raft.step(appendMessage({ term: 4, prev: [1, 1], entries: entriesOf(2, 4), from: c }));
  const ready = node.raft.ready();
  assert.equal(ready.truncateFrom, 2);
  assert.deepEqual(ready.entries, entriesOf(2, 4));
});

test('FRM-08 messages replayed in any order change neither the log nor the commit index', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c'], [1, 1]));
  const captured = [
    appendMessage({ term: 2, prev: [2, 1], entries: entriesOf(3, 2) }),
    appendMessage({ term: 3, prev: [3, 2], entries: entriesOf(4, 3), commit: 3 }),
    appendMessage({ term: 3, prev: [4, 3], entries: entriesOf(5, 3), commit: 5 }),
  ];
  for (const message of captured) node.receive(message);
  const state = () => [termsOf(node), node.raft.commitIndex, node.raft.softState];
  const before = state();
  assert.deepEqual(before[0], [1, 1, 2, 3, 3]);
  for (const message of [...captured, ...captured.toReversed()]) node.receive(message);
  assert.deepEqual(state(), before);
});
