// For how long a leader reads alone. The simulator checks that this is never too long.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { SoftState } from '#raft/ready.ts';
import { logIndex, nodeId, term } from '#raft/types.ts';
import { ReadLease } from '#replication/read-lease.ts';
import { membershipOf } from '#test/raft/membership-codec.ts';

const self = nodeId('a');

const createLeader = (voters: readonly string[], learners: readonly string[] = []) => {
  const softState: SoftState = { role: 'leader', term: term(2), leader: self };
  const raft = { softState, membership: membershipOf(voters, learners) };
  const clock = { nowMs: 1000 };
  const lease = new ReadLease({ self, raft, electionMs: 600, nowMs: () => clock.nowMs });
  const answer = (from: string, fields: { sentMs?: number; electionMs?: number }): boolean => {
    const envelope = { from: nodeId(from), to: self, term: raft.softState.term };
    return lease.receive([{ kind: 'heartbeat-reply', ...envelope, readContext: 0, ...fields }]);
  };
  return { raft, clock, lease, answer, grant: () => lease.grant(clock.nowMs) };
};

test('the lease counts from the sending of the newest heartbeat that a quorum has answered', () => {
  const { answer, grant, clock } = createLeader(['a', 'b', 'c', 'd', 'e'], ['f']);
  answer('b', { sentMs: 990, electionMs: 600 });
  answer('f', { sentMs: 990, electionMs: 100 });
  assert.equal(grant(), 0);
  answer('c', { sentMs: 900, electionMs: 600 });
  answer('c', { sentMs: 800, electionMs: 600 });
  assert.equal(grant(), 200);
  clock.nowMs += 5000;
  answer('d', { sentMs: 990, electionMs: 600 });
  assert.equal(grant(), 0, 'an answer that waited out a pause is of no use');
});

test("it lasts half of the smallest timeout of a voter, which may be the leader's", () => {
  const { answer, grant } = createLeader(['a', 'b', 'c']);
  answer('b', { sentMs: 1000, electionMs: 4000 });
  assert.equal(grant(), 300);
  answer('c', { sentMs: 500, electionMs: 200 });
  assert.equal(grant(), 100);
});

test('a single voter always has it, and a leader that removes itself never', () => {
  const { raft, answer, grant } = createLeader(['a']);
  assert.equal(grant(), 300);
  raft.membership = membershipOf(['a', 'b']);
  assert.equal(grant(), 0);
  answer('b', { sentMs: 1000, electionMs: 600 });
  assert.equal(grant(), 300);
  raft.membership = membershipOf(['b']);
  assert.equal(grant(), 0);
});

test('a transfer ends it for the term, and waits for what was granted', () => {
  const { raft, clock, lease, answer, grant } = createLeader(['a', 'b', 'c']);
  answer('b', { sentMs: 1000, electionMs: 600 });
  grant();
  clock.nowMs = 1100;
  assert.equal(lease.end(2), 200);
  clock.nowMs = 2000;
  assert.equal(answer('b', { sentMs: 2000, electionMs: 600 }), false);
  assert.equal(grant(), 0);
  raft.softState = { ...raft.softState, term: term(4) };
  assert.equal(grant(), 0, 'answers count only in their term');
  answer('b', { sentMs: 2000, electionMs: 600 });
  assert.equal(grant(), 300);
  raft.softState = { role: 'follower', term: term(4), leader: undefined };
  assert.equal(grant(), 0);
});

test('a reply that echoes no heartbeat does not support it', () => {
  const { answer, grant } = createLeader(['a', 'b', 'c']);
  assert.equal(answer('b', { electionMs: 600 }), false);
  assert.equal(grant(), 0);
  answer('c', { sentMs: 1000, electionMs: 600 });
  assert.equal(grant(), 300);
});

test('an idle leader keeps it, and needs views between its heartbeats only on slow links', () => {
  for (const [roundTripMs, expected] of [
    [1, 0],
    [99, 10],
  ] as const) {
    const { clock, answer, grant } = createLeader(['a', 'b', 'c']);
    answer('b', { sentMs: 900, electionMs: 600 });
    let extraViews = 0;
    for (let sentMs = 1000; sentMs < 2000; sentMs += 100) {
      clock.nowMs = sentMs;
      assert.equal(grant(), 200);
      clock.nowMs += roundTripMs;
      for (const from of ['b', 'c']) {
        if (!answer(from, { sentMs, electionMs: 600 })) continue;
        extraViews += 1;
        grant();
      }
    }
    assert.equal(extraViews, expected);
  }
});

test('heartbeats carry the time, and replies the timeout', () => {
  const { lease } = createLeader(['a', 'b']);
  const fields = { from: self, to: nodeId('b'), term: term(2), readContext: 0 };
  const heartbeat = { kind: 'heartbeat', ...fields, commitIndex: logIndex(0) } as const;
  assert.deepEqual(lease.annotate(heartbeat), { ...heartbeat, sentMs: 1000 });
  const reply = { kind: 'heartbeat-reply', ...fields } as const;
  assert.deepEqual(lease.annotate(reply), { ...reply, electionMs: 600 });
});
