// Linearizable reads and leadership transfer (dissertation 6.4, 3.10).
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readsWaitingMax } from '#raft/limits.ts';
import type { Message } from '#raft/message.ts';
import { nodeId, term } from '#raft/types.ts';
import { command, createClusterWithLeader } from './cluster.ts';
import {
  a,
  acceptedBy,
  b,
  c,
  contentsWith,
  createLoneNode,
  heartbeatMessage,
  type LoneNode,
} from './lone-node.ts';

const heartbeatReply = (from: typeof b, readContext: number, inTerm = 2): Message => ({
  kind: 'heartbeat-reply',
  from,
  to: a,
  term: term(inTerm),
  readContext,
});

const createLeader = (
  voters: readonly string[] = ['a', 'b', 'c'],
  learners: string[] = [],
): LoneNode => {
  const node = createLoneNode(contentsWith(voters, [], learners));
  node.becomeLeader();
  for (const from of [b, c]) for (const match of [1, 2]) node.receive(acceptedBy(from, 2, match));
  node.sent();
  return node;
};

const read = (node: LoneNode, ...contexts: readonly number[]): readonly Message[] => {
  for (const context of contexts) assert.equal(node.raft.readIndex(context), undefined);
  node.cluster.settle('a');
  return node.sent();
};

/** The contexts of completed reads. Those of refused reads are negated. */
const readResults = (node: LoneNode): number[] =>
  node.member.readStates.map(({ context, refused }) => (refused ? -context : context));

test('6.4 reads require a commit in the current term', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  node.becomeLeader();
  assert.deepEqual(node.raft.readIndex(1), { kind: 'no-entry-of-own-term-committed' });
  node.receive(acceptedBy(b, 2, 2));
  assert.equal(node.raft.readIndex(1), undefined);
});

test('6.4 the reads of one turn share a round, sent only to voters', () => {
  const node = createLeader(['a', 'b', 'c'], ['d']);
  const sent = read(node, 1, 2, 3);
  assert.deepEqual(sent.map(({ kind, to }) => `${kind} ${to}`).sort(), [
    'heartbeat b',
    'heartbeat c',
  ]);
  node.receive(heartbeatReply(c, 1));
  assert.deepEqual(readResults(node), [1, 2, 3]);
});

test('6.4 only responses to the same or a later round confirm a read', () => {
  const node = createLeader();
  node.cluster.tick('a', 2);
  read(node, 1);
  node.receive(heartbeatReply(b, 0));
  assert.deepEqual(readResults(node), [], 'a heartbeat from before the read');
  read(node, 2);
  node.receive(heartbeatReply(b, 1));
  assert.deepEqual(readResults(node), [1]);
  node.receive(heartbeatReply(c, 2));
  assert.deepEqual(readResults(node), [1, 2]);
});

test('6.4 confirming a round also confirms earlier ones', () => {
  const node = createLeader();
  read(node, 1);
  read(node, 2);
  node.receive(heartbeatReply(b, 2));
  assert.deepEqual(readResults(node), [1, 2]);
});

test('6.4 responses from learners or for unknown rounds confirm nothing', () => {
  const node = createLeader(['a', 'b', 'c'], ['d']);
  read(node, 1);
  node.receive(heartbeatReply(b, 99));
  node.receive(heartbeatReply(nodeId('d'), 1));
  node.receive(heartbeatReply(nodeId('x'), 1));
  assert.deepEqual(readResults(node), []);
});

test('6.4 the index of a read is the commit index when its round begins', () => {
  const node = createLeader();
  node.raft.propose(command('x'));
  read(node, 1);
  node.receive(acceptedBy(b, 2, 3));
  node.receive(heartbeatReply(b, 1));
  assert.deepEqual(node.member.readStates, [{ context: 1, index: 2, refused: false }]);
});

test('6.4 a round completes when a membership change makes its responses a quorum', () => {
  const voters = ['a', 'b', 'c', 'd'];
  const node = createLoneNode(contentsWith(voters));
  node.becomeLeader();
  for (const from of [b, c]) node.receive(acceptedBy(from, 2, 2));
  read(node, 1);
  node.receive(heartbeatReply(b, 1));
  assert.deepEqual(readResults(node), [], 'two of four');
  node.raft.proposeConfiguration([{ kind: 'remove', node: nodeId('d') }], new Uint8Array(0));
  node.cluster.settle('a');
  assert.deepEqual(readResults(node), [1], 'two of three');
});

test('6.4 a leader that becomes the only voter confirms its pending reads', () => {
  const node = createLoneNode(contentsWith(['a', 'b']));
  node.becomeLeader();
  node.receive(acceptedBy(b, 2, 2));
  read(node, 1);
  node.raft.proposeConfiguration([{ kind: 'remove', node: b }], new Uint8Array(0));
  node.cluster.settle('a');
  assert.deepEqual(readResults(node), [1]);
});

test('6.4 a lost round is retried with the next heartbeat', () => {
  const node = createLeader();
  read(node, 1);
  node.cluster.tick('a', 2);
  const [retry] = node.sent().filter(({ kind }) => kind === 'heartbeat');
  assert.ok(retry?.kind === 'heartbeat' && retry.readContext === 1);
});

test('6.4 pending reads are refused when leadership ends', () => {
  const node = createLeader();
  read(node, 1);
  node.raft.readIndex(2);
  node.receive(heartbeatMessage(9, 0, c));
  assert.deepEqual(readResults(node), [-1, -2]);
  node.receive(heartbeatReply(b, 1));
  assert.deepEqual(readResults(node), [-1, -2]);
});

test('6.4 a single voter confirms its reads itself', () => {
  const node = createLoneNode(contentsWith(['a']));
  node.becomeLeader();
  read(node, 1);
  assert.deepEqual(readResults(node), [1]);
});

test('rounds in flight are limited, and further reads join the next round', () => {
  const node = createLeader();
  for (let context = 1; context <= 9; context += 1) read(node, context);
  assert.deepEqual(read(node, 10), []);
  const sent = node.receive(heartbeatReply(b, 8));
  assert.equal(readResults(node).length, 8);
  assert.ok(sent.some((message) => message.kind === 'heartbeat' && message.readContext === 9));
  node.receive(heartbeatReply(b, 9));
  assert.equal(readResults(node).length, 10);
});

test('3.10 TimeoutNow is sent as soon as the target has the whole log', () => {
  const node = createLeader();
  assert.equal(node.raft.transferLeadership(b), undefined);
  node.cluster.settle('a');
  assert.deepEqual(
    node.sent().map(({ kind, to }) => `${kind} ${to}`),
    ['timeout-now b'],
  );
  const other = createLeader();
  other.raft.propose(command('x'));
  other.raft.transferLeadership(b);
  other.cluster.settle('a');
  assert.ok(
    other.sent().every(({ kind }) => kind !== 'timeout-now'),
    'b lacks entry 3',
  );
  assert.ok(other.receive(acceptedBy(b, 2, 3)).some(({ kind }) => kind === 'timeout-now'));
});

test('3.10 proposals are refused during a transfer, until it times out', () => {
  const node = createLeader();
  node.raft.transferLeadership(b);
  const refusal = { kind: 'transfer-in-progress' };
  const refused = { kind: 'refused', refusal };
  assert.deepEqual(node.raft.propose(command('x')), refused);
  assert.deepEqual(node.raft.proposeBarrier(), refused);
  assert.deepEqual(node.raft.proposeConfiguration([], new Uint8Array(0)), refused);
  assert.deepEqual(node.raft.transferLeadership(c), refusal);
  for (let count = 0; count < 9; count += 1) node.cluster.tick('a');
  assert.deepEqual(node.raft.propose(command('x')), refused);
  node.receive(heartbeatReply(b, 0));
  node.cluster.tick('a');
  assert.equal(node.raft.propose(command('x')).kind, 'accepted');
});

test('4.2.2 a removed leader transfers leadership to a voter that has its log', () => {
  const node = createLeader();
  node.raft.proposeConfiguration([{ kind: 'remove', node: a }], new Uint8Array(0));
  node.cluster.settle('a');
  node.sent();
  const sent = [b, c].flatMap((from) => node.receive(acceptedBy(from, 2, 3)));
  assert.equal(node.raft.softState.role, 'follower');
  assert.deepEqual(
    sent.flatMap(({ kind, to }) => (kind === 'timeout-now' ? [to] : [])),
    ['b'],
  );
});

test('3.10 only another voter can be the target', () => {
  const node = createLeader(['a', 'b', 'c'], ['d']);
  for (const name of ['a', 'd', 'x']) {
    assert.equal(node.raft.transferLeadership(nodeId(name))?.kind, 'invalid', name);
  }
});

test('3.10 the target is elected in one round trip although the old leader is alive', () => {
  const cluster = createClusterWithLeader(['a', 'b', 'c']);
  cluster.member('a').node.raft.transferLeadership(b);
  cluster.settle('a');
  cluster.deliverAll();
  assert.equal(cluster.member('b').node.raft.softState.role, 'leader');
  assert.deepEqual(cluster.member('a').node.raft.softState, {
    role: 'follower',
    term: 3,
    leader: b,
  });
});

test('pending reads are limited, including those in rounds in flight', () => {
  const node = createLeader();
  for (let context = 1; context <= readsWaitingMax; context += 1) {
    assert.equal(node.raft.readIndex(context), undefined);
    if (context === 10) node.cluster.settle('a');
  }
  const refusal = { kind: 'invalid', reason: 'too many reads are waiting for a quorum' };
  assert.deepEqual(node.raft.readIndex(0), refusal);
  node.receive(heartbeatReply(b, 1));
  assert.equal(readResults(node).length, 10);
  assert.equal(node.raft.readIndex(0), undefined, 'ten completed reads free capacity');
});
