// Snapshots and the compacted log (dissertation 5).
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { describeMembership } from '#raft/describe.ts';
import type { Message } from '#raft/message.ts';
import { logIndex, nodeId } from '#raft/types.ts';
import { type Cluster, command, createClusterWithLeader } from './cluster.ts';
import {
  appendMessage,
  c,
  contentsWith,
  createLoneNode,
  entriesOf,
  snapshotMessage,
} from './lone-node.ts';
import { membershipOf } from './membership-codec.ts';

/** Leader `a` has compacted entries that `c` missed during a partition, which has healed. */
const compactedCluster = (): Cluster => {
  const cluster = createClusterWithLeader(['a', 'b', 'c']);
  cluster.isolate('c');
  for (const text of ['x', 'y', 'z']) {
    cluster.member('a').node.raft.propose(command(text));
    cluster.settle('a');
    cluster.deliverAll();
  }
  cluster.member('a').node.compact(logIndex(5));
  cluster.heal();
  for (let count = 0; count < 4; count += 1) cluster.tick('a');
  cluster.deliverAll();
  for (let count = 0; count < 4; count += 1) cluster.tick('a');
  cluster.deliverAll();
  return cluster;
};

test('5 a follower that needs compacted entries gets a snapshot, then the rest of the log', () => {
  const cluster = compactedCluster();
  const [request] = cluster.member('a').snapshotRequests;
  assert.ok(request);
  assert.deepEqual([request.to, request.message.index], ['c', 5]);
  cluster.sendSnapshot(request);
  cluster.deliverAll();
  cluster.member('a').node.raft.propose(command('w'));
  cluster.settle('a');
  cluster.deliverAll();
  const { node } = cluster.member('c');
  assert.equal(node.database.appliedIndex, 6);
  assert.equal(node.disk.durable.compactedIndex, 5);
});

test('5 a snapshot in flight blocks appends and further snapshots', () => {
  const cluster = compactedCluster();
  for (let count = 0; count < 6; count += 1) cluster.tick('a');
  cluster.member('a').node.raft.propose(command('w'));
  cluster.settle('a');
  assert.ok(cluster.wire.every(({ kind, to }) => to !== 'c' || kind === 'heartbeat'));
  assert.equal(cluster.member('a').snapshotRequests.length, 1);
});

test('5 a failed snapshot is requested again when the follower next responds', () => {
  const cluster = compactedCluster();
  cluster.member('a').node.raft.reportSnapshot(nodeId('c'), false);
  cluster.settle('a');
  assert.equal(cluster.member('a').snapshotRequests.length, 1);
  cluster.tick('a', 2);
  cluster.deliverAll();
  assert.equal(cluster.member('a').snapshotRequests.length, 2);
});

test('5 a snapshot is requested only for an active follower', () => {
  const cluster = createClusterWithLeader(['a', 'b', 'c']);
  cluster.isolate('c');
  cluster.member('a').node.raft.propose(command('x'));
  cluster.settle('a');
  cluster.deliverAll();
  cluster.member('a').node.compact(logIndex(3));
  for (let count = 0; count < 9; count += 1) {
    cluster.tick('a');
    cluster.deliverAll();
  }
  cluster.member('a').node.raft.reportUnreachable(nodeId('c'));
  cluster.tick('a', 9);
  assert.equal(cluster.member('a').snapshotRequests.length, 0);
  cluster.heal();
  for (let count = 0; count < 4; count += 1) {
    cluster.tick('a');
    cluster.deliverAll();
  }
  assert.equal(cluster.member('a').snapshotRequests.length, 1);
});

const snapshot = (index: number) => ({
  appliedIndex: logIndex(index),
  membership: membershipOf(['a', 'b', 'c']),
  applied: [],
});

test('5 a snapshot replaces a log that ends before it; term and vote are kept', () => {
  const node = createLoneNode(contentsWith(['a', 'b'], [2]));
  node.member.node.receiveSnapshot(snapshot(9));
  const [reply] = node.receive(snapshotMessage(3, 9, 3));
  assert.ok(reply?.kind === 'append-reply' && reply.accepted && reply.matchIndex === 9);
  const { durable } = node.member.node.disk;
  assert.deepEqual([durable.compactedIndex, durable.compactedTerm, durable.entries], [9, 3, []]);
  assert.equal(durable.hardState.term, 3);
  assert.equal(describeMembership(node.raft.membership), 'voters=(a b c)');
  assert.equal(node.raft.lastIndex, 9);
});

test('5 an acknowledgement of a snapshot waits for the disk', () => {
  const node = createLoneNode(contentsWith(['a', 'b'], [2]));
  node.member.autoSync = false;
  node.member.node.receiveSnapshot(snapshot(9));
  assert.deepEqual(node.receive(snapshotMessage(3, 9, 3)), []);
  assert.equal(node.member.node.database.appliedIndex, 0);
  node.cluster.sync('a');
  assert.equal(node.sent().length, 1);
  assert.equal(node.member.node.database.appliedIndex, 9);
});

test('5 a snapshot already covered by the log only advances the commit index', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c'], [2, 2, 2]));
  const [reply] = node.receive(snapshotMessage(2, 3, 2));
  assert.ok(reply?.kind === 'append-reply' && reply.accepted && reply.matchIndex === 3);
  assert.equal(node.raft.lastIndex, 4, 'nothing is dropped');
  assert.equal(node.member.node.database.appliedIndex, 3);
});

test('5 a snapshot of an entry that contradicts the log replaces the log', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c'], [2, 2, 2]));
  node.member.node.receiveSnapshot(snapshot(3));
  node.receive(snapshotMessage(5, 3, 4));
  assert.equal(node.raft.lastIndex, 3);
  assert.equal(node.member.node.disk.durable.compactedTerm, 4);
});

test('5 the response to an old snapshot carries the commit index', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  node.receive(appendMessage({ term: 2, prev: [1, 1], entries: entriesOf(2, 2, 2), commit: 3 }));
  const [reply] = node.receive(snapshotMessage(2, 2, 2));
  assert.ok(reply?.kind === 'append-reply' && reply.accepted && reply.matchIndex === 3);
  assert.equal(node.raft.lastIndex, 3);
});

test('5 a snapshot from a deposed leader is installed, and the response carries the new term', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  node.receive(appendMessage({ from: c, term: 7, prev: [20, 6] }));
  node.member.node.receiveSnapshot(snapshot(9));
  const [reply] = node.receive(snapshotMessage(3, 9, 3));
  assert.equal(reply?.term, 7);
  assert.equal(node.raft.lastIndex, 9);
  assert.equal(node.raft.softState.leader, c, 'the leader is unchanged');
});

test('5 compacted entries in flight do not delay the snapshot', () => {
  const cluster = createClusterWithLeader(['a', 'b', 'c'], {
    inFlightMessagesMax: 1,
    appendBytesMax: 1,
  });
  cluster.cut('a', 'c');
  for (const text of ['x', 'y', 'z']) {
    cluster.member('a').node.raft.propose(command(text));
    cluster.settle('a');
    cluster.deliverAll();
  }
  cluster.member('a').node.compact(logIndex(5));
  cluster.heal();
  for (let count = 0; count < 8; count += 1) {
    cluster.tick('a');
    cluster.deliverAll();
  }
  assert.equal(cluster.member('a').snapshotRequests.length, 1);
});

test('a stale compaction after installing a snapshot is ignored', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  node.member.autoSync = false;
  node.member.node.receiveSnapshot(snapshot(9));
  node.receive(snapshotMessage(3, 9, 3));
  node.raft.compacted(logIndex(1));
  assert.equal(node.raft.lastIndex, 9);
});

test('5 a snapshot of a second leader of the term is not installed', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  node.receive(appendMessage({ from: c, term: 3, prev: [1, 1] }));
  node.member.node.receiveSnapshot(snapshot(9));
  assert.deepEqual(node.receive(snapshotMessage(3, 9, 3)), []);
  assert.equal(node.raft.lastIndex, 1);
  assert.equal(node.member.alarms[0]?.kind, 'second-leader');
});

test('5 leaders and candidates install no snapshot from an earlier term', () => {
  const leader = createLoneNode(contentsWith(['a', 'b', 'c'], [2, 2]));
  leader.becomeLeader();
  leader.sent();
  leader.member.node.receiveSnapshot(snapshot(9));
  assert.deepEqual(leader.receive(snapshotMessage(2, 9, 2)), []);
  assert.equal(leader.raft.softState.role, 'leader');
  assert.equal(leader.raft.lastIndex, 4);
});

test('a database that is being replaced may report what it applied before', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  node.member.node.receiveSnapshot(snapshot(9));
  node.receive(snapshotMessage(3, 9, 3));
  node.raft.applied(logIndex(1));
  assert.match(node.raft.describe(), / applied=9 /);
});

test('a conflicting history is detected even in the compacted part of the log', () => {
  const responsesTo = (message: Message) => {
    const node = createLoneNode(contentsWith(['a', 'b', 'c'], [2, 2, 3, 3, 3]));
    node.receive(appendMessage({ term: 3, prev: [6, 3], commit: 6 }));
    node.member.node.compact(logIndex(5));
    const responses = node.receive(message).length;
    return [responses, ...node.member.alarms.map(({ kind }) => kind)];
  };
  for (const other of [
    appendMessage({ term: 9, prev: [2, 2], entries: entriesOf(3, 9) }),
    appendMessage({ term: 9, prev: [3, 9] }),
    appendMessage({ term: 9, prev: [6, 9] }),
    snapshotMessage(9, 3, 9),
    snapshotMessage(9, 6, 2),
  ]) {
    assert.deepEqual(responsesTo(other), [0, 'committed-entry-contradicted']);
  }
  for (const same of [
    appendMessage({ term: 9, prev: [0, 0], entries: entriesOf(1, 1, 2, 2, 3) }),
    appendMessage({ term: 9, prev: [6, 3], entries: entriesOf(7, 9) }),
    snapshotMessage(9, 3, 2),
  ]) {
    assert.deepEqual(responsesTo(same), [1]);
  }
});
