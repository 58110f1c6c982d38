// Outcomes of membership changes, with one real Raft core and scripted peers.

import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { CodedError } from '#base/errors.ts';
import { nodeNameFrom, storeIdFrom } from '#base/identity/names.ts';
import type { Report } from '#cluster/leadership/followers.ts';
import { Leadership } from '#cluster/leadership/leadership.ts';
import { Members } from '#cluster/membership/members.ts';
import { MembershipChanges } from '#cluster/membership/membership-changes.ts';
import { withoutMember } from '#cluster/membership/membership-records.ts';
import { RecordChanges } from '#cluster/membership/record-changes.ts';
import { peerCalls } from '#cluster/peers/peer-calls.ts';
import { encodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import { configurationCodec, membershipFrom } from '#protocol/configuration-codec.ts';
import { type ClusterRecord, noClusterRecord } from '#protocol/member.ts';
import type { Message } from '#raft/message.ts';
import { createRaft } from '#raft/raft.ts';
import { logIndex, nodeId, term } from '#raft/types.ts';
import { ClusterRecords } from '#replication/cluster-records.ts';
import { idleSequencer, rankingOf } from '#test/cluster/leadership/support.ts';
import { createCallNetwork } from '#test/cluster/peers/local-calls.ts';
import { createDriver } from '#test/replication/events.ts';
import { materialOf } from '#test/replication/transport/nodes.ts';

const names = ['n1', 'n2', 'n3'];
const [self, other, third] = names.map(nodeId);
const record: ClusterRecord = {
  ...noClusterRecord,
  members: names.map((name) => ({
    name,
    storeId: storeIdFrom('1'.repeat(32)),
    keyPin: `pin of ${name}`,
    peerAddress: `${name}.lan:4002`,
    apiUrl: '',
  })),
};

const membershipOf = (voters: readonly string[]) =>
  membershipFrom({ voters, votersOutgoing: [], learners: [], learnersNext: [], autoLeave: false });

const report: Report = {
  rank: 0,
  wallMs: 0,
  isFull: false,
  applyingMs: 0,
  faults: [],
  reachedVoters: 0,
  clockOffsetMs: 0,
};

/** n1 is the leader of n1, n2 and n3 in term 2. Disk writes complete immediately. */
const createLeader = (context: TestContext) => {
  assert.ok(self !== undefined && other !== undefined && third !== undefined);
  const raft = createRaft(
    {
      self,
      electionTicks: 10,
      heartbeatTicks: 2,
      appendBytesMax: 1000,
      inFlightMessagesMax: 8,
      inFlightBytesMax: 8000,
      uncommittedBytesMax: 10_000,
      cachedBytesMax: 10_000,
      configurationCodec,
      random: () => 0,
    },
    {
      hardState: { term: term(1), votedFor: undefined, commitIndex: logIndex(1) },
      compactedIndex: logIndex(1),
      compactedTerm: term(1),
      terms: [],
      lastIndex: logIndex(1),
      recentEntries: [],
      appliedIndex: logIndex(1),
      membership: membershipOf(names),
      configurationEntries: [],
    },
  );
  const encoded = encodeClusterRecord(record);
  const members = new Members(
    nodeNameFrom('n1'),
    new ClusterRecords(logIndex(1), encoded),
    () => 0,
  );
  let snapshot = encoded;
  let committed = 1;
  const drain = (): void => {
    while (raft.hasReady()) {
      const ready = raft.ready();
      if (ready.snapshot !== undefined) {
        driver.emit('snapshot', ready.snapshot.index);
        members.restart(ready.snapshot.index, snapshot);
      }
      driver.emit('append', ready.entries);
      if (ready.mustSync) raft.durable(ready.sequence);
      if (ready.commitIndex <= committed) continue;
      committed = ready.commitIndex;
      driver.emit('commit', ready.commitIndex);
    }
  };
  const driver = createDriver({ drain });
  const callsOf = createCallNetwork();
  // A frozen clock keeps changes from timing out on a slow machine.
  const time = { ms: 0 };
  const options = {
    self: nodeNameFrom('n1'),
    raft,
    driver,
    members,
    transport: { isUp: () => true, certificatesOf: () => [], silentMs: () => 0 },
    calls: callsOf('n1'),
    material: () => materialOf('n1'),
    electionMs: 600,
    clock: { monotonicMs: () => time.ms, wallMs: () => Date.now() },
    log: { info: () => undefined },
  };
  const reports = new Map<string, Report>(['n2', 'n3'].map((name) => [name, report]));
  const records = new RecordChanges(options);
  const changes = new MembershipChanges({
    ...options,
    records,
    followers: {
      reportOf: (name) => reports.get(name),
      canAppend: (name) => reports.get(name)?.isFull !== true,
    },
    leadership: new Leadership({
      ...options,
      ranking: rankingOf(raft),
      sequencer: idleSequencer(),
      catchUpMs: 0,
      blockMs: 0,
    }),
  });
  context.after(() => records.close());
  const envelope = (inTerm: number) => ({ from: other, to: self, term: term(inTerm) });
  const receive = (message: Message): void => {
    raft.step(message);
    drain();
  };
  const acknowledge = (index: number): void =>
    receive({ kind: 'append-reply', ...envelope(2), accepted: true, matchIndex: logIndex(index) });
  raft.campaign();
  drain();
  for (const preVote of [true, false]) {
    receive({ kind: 'vote-reply', ...envelope(2), preVote, granted: true });
  }
  // The follower's log ends where the leadership began; then it has the barrier.
  acknowledge(1);
  acknowledge(2);
  assert.equal(raft.commitIndex, 2);
  return {
    raft,
    members,
    reports,
    changes,
    callsOf,
    time,
    receive,
    acknowledge,
    envelope,
    /** Another leader sends a snapshot at `index`, whose database holds this record. */
    install: (index: number, snapshotRecord: ClusterRecord): void => {
      snapshot = encodeClusterRecord(snapshotRecord);
      const voters = snapshotRecord.members.map(({ name }) => name);
      receive({
        kind: 'snapshot',
        ...envelope(5),
        index: logIndex(index),
        indexTerm: term(5),
        membership: membershipOf(voters),
      });
    },
  };
};

/** A removal of n3 that is proposed, as entry 3, and not yet committed. */
const startRemoval = async (context: TestContext) => {
  const node = createLeader(context);
  const removal = node.changes.request({ type: 'remove', name: 'n3' });
  removal.catch(() => undefined);
  await new Promise((resolve) => setImmediate(resolve));
  assert.equal(node.raft.lastIndex, 3);
  return { ...node, removal };
};

const isUnknownOutcome = (error: unknown): boolean =>
  error instanceof CodedError && error.code === 'timeout' && error.details.applied === 'unknown';

test('a committed change succeeds', async (context) => {
  const { acknowledge, removal } = await startRemoval(context);
  acknowledge(3);
  await removal;
});

test('a node that has stored nothing has not caught up, however short the log is', (context) => {
  const { changes } = createLeader(context);
  assert.equal(changes.promotionBlocker('n2'), undefined);
  assert.equal(changes.promotionBlocker('n3'), 'n3 has not confirmed any entry yet');
});

test('a node that cannot store entries is not promoted, and is no quorum after a removal', async (context) => {
  const { changes, reports } = createLeader(context);
  reports.set('n2', { ...report, isFull: true });
  assert.equal(changes.promotionBlocker('n2'), 'n2 cannot store entries');
  await assert.rejects(changes.removeAsLeader('n3'), /removing n3 would lose the quorum/);
});

test("REV-05 a user's cutoff follows the foremost clock of the voters, where the CA may run", async (context) => {
  const { changes, members, reports, raft, acknowledge } = createLeader(context);
  reports.set('n2', { ...report, clockOffsetMs: 200_000 });
  reports.set('n3', { ...report, clockOffsetMs: -200_000 });
  reports.set('no-voter', { ...report, clockOffsetMs: 1e12 });
  const startMs = Date.now();
  const targets = [{ name: 'user:app', serial: '', issuer: '' }];
  const denial = changes.request({ type: 'deny', targets, reason: '' });
  while (raft.lastIndex < 3) await new Promise((resolve) => setImmediate(resolve));
  acknowledge(3);
  await denial;
  const leaderMs = (members.committed.denied[0]?.deniedMs ?? 0) - 200_000;
  assert.ok(startMs <= leaderMs && leaderMs <= Date.now());
});

test('a change overtaken by a snapshot has an unknown outcome, whether or not it is included', async (context) => {
  for (const snapshotRecord of [record, withoutMember(record, 'n3')]) {
    const { install, removal } = await startRemoval(context);
    install(9, snapshotRecord);
    await assert.rejects(removal, isUnknownOutcome);
  }
});

test('a change overwritten by another leader is retried once this node is leader again', async (context) => {
  const { receive, envelope, raft, removal } = await startRemoval(context);
  const replacement = {
    index: logIndex(3),
    term: term(5),
    kind: 'barrier',
    data: new Uint8Array(0),
  } as const;
  receive({
    kind: 'append',
    ...envelope(5),
    prevIndex: logIndex(2),
    prevTerm: term(2),
    entries: [replacement],
    commitIndex: logIndex(3),
  });
  assert.equal(raft.commitIndex, 3);
  receive({ kind: 'timeout-now', ...envelope(5) });
  receive({ kind: 'vote-reply', ...envelope(6), preVote: false, granted: true });
  assert.equal(raft.softState.role, 'leader');
  for (const index of [3, 4]) {
    receive({
      kind: 'append-reply',
      ...envelope(6),
      accepted: true,
      matchIndex: logIndex(index),
    });
  }
  while (raft.lastIndex < 5) await new Promise((resolve) => setTimeout(resolve, 5));
  receive({ kind: 'append-reply', ...envelope(6), accepted: true, matchIndex: logIndex(5) });
  await removal;
  assert.deepEqual(raft.membership.voters, ['n1', 'n2']);
});

test('a follower sends a change to the leader, and asks for leadership only to evict it', async (context) => {
  const { changes, install, callsOf, time } = createLeader(context);
  const calls: string[] = [];
  callsOf('n2').serve(peerCalls.changeMembers, ({ type }) => (calls.push(type) ? 9 : 0));
  callsOf('n2').serve(peerCalls.transferLeadership, (to) => void calls.push(`transfer to ${to}`));
  install(9, record);
  const targets = [{ name: 'n3', serial: '', issuer: '' }];
  for (const change of [
    { type: 'remove', name: 'n3' },
    { type: 'promote', name: 'n9' },
    { type: 'deny', targets, reason: '' },
    { type: 'lift', targets },
    { type: 'users', text: '[]', fileDigest: '' },
  ] as const) {
    await changes.request(change);
    assert.deepEqual(calls.splice(0), [change.type]);
  }
  const removal = changes.request({ type: 'remove', name: 'n2' });
  assert.deepEqual(calls, ['transfer to n1']);
  time.ms = 60_000;
  await assert.rejects(removal, { code: 'no_leader' });
});

test('the leader refuses a change that is malformed, or not from a voter', async (context) => {
  const { callsOf, raft } = createLeader(context);
  const send = async (from: string, change: object): Promise<string> => {
    const payload = Buffer.from(JSON.stringify(change));
    return String(await callsOf(from).callBytes('n1', peerCalls.changeMembers, payload, 1000));
  };
  assert.match(await send('r1', { type: 'users', text: '[]', fileDigest: '' }), /not a voter/);
  assert.match(await send('n2', { type: 'users', text: 1, fileDigest: '' }), /malformed/);
  assert.match(await send('n2', { type: 'settings' }), /malformed/);
  assert.equal(raft.lastIndex, 2);
});

test('a node that leaves waits for the next leader, and fails without one', async (context) => {
  const { changes, callsOf, receive, envelope, time } = createLeader(context);
  const leavers: string[] = [];
  callsOf('n2').serve(peerCalls.leave, (_request, from) => leavers.push(from));
  const startElection = (inTerm: number): void =>
    receive({
      kind: 'vote-request',
      ...envelope(inTerm),
      preVote: false,
      transfer: true,
      lastIndex: logIndex(2),
      lastTerm: term(2),
    });
  startElection(3);
  const failing = changes.leave();
  time.ms = 60_000;
  await assert.rejects(failing, { code: 'no_leader' });
  const leaving = changes.leave();
  receive({ kind: 'heartbeat', ...envelope(3), commitIndex: logIndex(2), readContext: 0 });
  await leaving;
  assert.deepEqual(leavers, ['n1']);
});

test('a repeated removal does not succeed before the first is committed', async (context) => {
  const { changes, acknowledge } = await startRemoval(context);
  // As after a timeout: the latest record already lacks the member.
  changes.request = () => Promise.reject(new CodedError('not_found', 'gone'));
  await assert.rejects(changes.removeOnce('n3'), isUnknownOutcome);
  acknowledge(3);
  await changes.removeOnce('n3');
});
