// Estimating the staleness of a node's data from its contact with the leader.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { AppliedBatch } from '#db/writer/writer.ts';
import type { Membership } from '#raft/membership.ts';
import type { Heartbeat, Message } from '#raft/message.ts';
import type { SoftState } from '#raft/ready.ts';
import { logIndex, nodeId, term } from '#raft/types.ts';
import { LeaderContact } from '#replication/leader-contact.ts';
import { createDriver, createFeed } from '#test/replication/events.ts';

const [n1, n2, n3] = [nodeId('n1'), nodeId('n2'), nodeId('n3')];

const heartbeat = (committed: number, from = n2): Heartbeat => ({
  kind: 'heartbeat',
  from,
  to: n1,
  term: term(2),
  commitIndex: logIndex(0),
  readContext: 0,
  leaderCommitIndex: logIndex(committed),
});

/** Node n1, a follower of n2. */
const createFollower = (voters = [n1, n2, n3]) => {
  const clock = { nowMs: 0 };
  const raft = {
    softState: { role: 'follower', term: term(2), leader: n2 } as SoftState,
    commitIndex: logIndex(5),
    lastIndex: logIndex(8),
    membership: { voters } as unknown as Membership,
  };
  let annotate = (message: Message): Message => message;
  const driver = createDriver({
    addAnnotator: (annotator) => {
      annotate = annotator;
    },
  });
  const feed = createFeed();
  const receive = (messages: readonly Message[]) => driver.emit('received', messages);
  const applyTerm = (appliedTerm: number) =>
    feed.emit('applied', { appliedTerm } as AppliedBatch, []);
  const contact = new LeaderContact({
    raft,
    driver,
    feed,
    nowMs: () => clock.nowMs,
    electionMs: 600,
  });
  /** Advances the clock without simulating a process pause. */
  const run = (ms: number, appliedIndex: number) => {
    for (let left = ms; left > 0; left -= 100) {
      contact.ages(appliedIndex);
      clock.nowMs += 100;
    }
    return contact.ages(appliedIndex);
  };
  const becomeLeader = (): void => {
    raft.softState = { role: 'leader', term: term(3), leader: n1 };
  };
  return { clock, raft, contact, run, becomeLeader, receive, applyTerm, annotate };
};

test('data age counts from the last leader contact and ignores other nodes', () => {
  const { raft, contact, run, receive } = createFollower();
  assert.equal(contact.ages(5).leaderContactMs, Number.MAX_SAFE_INTEGER);
  receive([heartbeat(5)]);
  run(1000, 5);
  receive([heartbeat(5, n3), { ...heartbeat(5), term: term(1) }]);
  raft.softState = { role: 'pre-candidate', term: term(2), leader: undefined };
  assert.deepEqual(run(5000, 5), {
    atMs: 6000,
    leaderContactMs: 6000,
    dataAgeMs: 6000,
    inheritedIndex: 0,
  });
});

test('a node that receives heartbeats but lags far behind has stale data', () => {
  const { contact, run, receive } = createFollower();
  receive([heartbeat(5)]);
  for (let committed = 100; committed < 130; committed++) {
    run(100, 5);
    receive([heartbeat(committed)]);
  }
  assert.deepEqual(contact.ages(5), {
    atMs: 3000,
    leaderContactMs: 0,
    dataAgeMs: 3000,
    inheritedIndex: 0,
  });
  assert.equal(contact.ages(129).dataAgeMs, 0);
});

test('a node with a small constant lag has a small data age', () => {
  const { run, receive } = createFollower();
  for (let committed = 10; committed < 100; committed++) {
    receive([heartbeat(committed)]);
    const { dataAgeMs } = run(100, committed - 1);
    if (committed > 12) assert.ok(dataAgeMs >= 200 && dataAgeMs <= 400, `${dataAgeMs}`);
  }
});

test('messages buffered during a process pause do not refresh the data age', () => {
  const { clock, contact, run, receive } = createFollower();
  receive([heartbeat(5)]);
  clock.nowMs += 60_000;
  receive([heartbeat(5)]);
  assert.equal(run(1200, 5).leaderContactMs, 61_200);
  receive([heartbeat(5)]);
  assert.equal(contact.ages(5).leaderContactMs, 0);
});

test('after a pause, leadership is unconfirmed unless the node is alone', () => {
  for (const [voters, silentMs] of [
    [[n1, n2, n3], 700],
    [[n1], 0],
  ] as const) {
    const { clock, contact, run, becomeLeader } = createFollower([...voters]);
    becomeLeader();
    assert.equal(run(500, 5).leaderContactMs, 0);
    clock.nowMs += 700;
    assert.equal(contact.ages(5).leaderContactMs, silentMs);
    assert.equal(run(1200, 5).leaderContactMs, 0);
  }
});

test('a new leader reports its inherited index for its whole term, and sends its commit index', () => {
  const { raft, contact, run, becomeLeader, annotate } = createFollower();
  becomeLeader();
  assert.equal(contact.ages(5).inheritedIndex, 7);
  raft.lastIndex = logIndex(20);
  assert.equal(run(60_000, 5).inheritedIndex, 7);
  assert.deepEqual(annotate(heartbeat(0)), heartbeat(5));
});

test('a heartbeat without a commit index counts as contact but does not refresh the data age', () => {
  const { contact, receive } = createFollower();
  const { leaderCommitIndex: _, ...old } = heartbeat(5);
  receive([old]);
  const { leaderContactMs, dataAgeMs } = contact.ages(5);
  assert.deepEqual([leaderContactMs, dataAgeMs], [0, Number.MAX_SAFE_INTEGER]);
});

test('a node is catching up until it first applies a commit index reported by a leader', () => {
  const { contact, run, receive, applyTerm } = createFollower();
  applyTerm(2);
  const isCatchingUpAt = (appliedIndex: number): boolean => {
    run(100, appliedIndex);
    return contact.isCatchingUp;
  };
  assert.equal(isCatchingUpAt(5), false, 'no leader has reported a commit index');
  receive([heartbeat(900)]);
  assert.equal(isCatchingUpAt(5), true);
  receive([heartbeat(1000)]);
  assert.deepEqual([isCatchingUpAt(899), isCatchingUpAt(900)], [true, false]);
  receive([heartbeat(5000)]);
  assert.equal(isCatchingUpAt(900), false, 'later lag does not count as catching up');
});

test('the outdated commit index of a new leader does not make a restarted node ready', () => {
  const { raft, contact, run, receive, applyTerm } = createFollower();
  applyTerm(1);
  receive([heartbeat(5)]);
  run(100, 5);
  assert.equal(contact.isCatchingUp, true, 'entry 6 may be a revocation that was committed');
  applyTerm(2);
  assert.equal(contact.isCatchingUp, false);
  raft.softState = { role: 'follower', term: term(3), leader: n3 };
  receive([{ ...heartbeat(7, n3), term: term(3) }]);
  assert.equal(contact.isCatchingUp, false, 'a later election changes nothing');
});
