// Interactions between Raft rules, and numeric limits.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { messageNumberMax } from '#raft/limits.ts';
import type { MembershipChange } from '#raft/membership.ts';
import type { Message } from '#raft/message.ts';
import { logIndex, nodeId, term } from '#raft/types.ts';
import { command } from './cluster.ts';
import {
  a,
  acceptedBy,
  appendMessage,
  b,
  c,
  contentsWith,
  createLoneNode,
  entriesOf,
  heartbeatMessage,
  type LoneNode,
  voteRequestMessage,
} from './lone-node.ts';

const d = nodeId('d');
const e = nodeId('e');

const createLeader = (voters: readonly string[], learners: readonly string[] = []): LoneNode => {
  const node = createLoneNode(contentsWith(voters, [], learners));
  node.becomeLeader();
  for (const from of [b, c]) for (const match of [1, 2]) node.receive(acceptedBy(from, 2, match));
  node.sent();
  return node;
};

const change = (node: LoneNode, ...changes: readonly MembershipChange[]): void => {
  const proposed = node.raft.proposeConfiguration(changes, new Uint8Array(0));
  assert.equal(proposed.kind, 'accepted');
  node.cluster.settle('a');
};

const heartbeatReply = (from: typeof b, readContext: number, inTerm = 2): Message => ({
  kind: 'heartbeat-reply',
  from,
  to: a,
  term: term(inTerm),
  readContext,
});

test('the maximum term works for votes and appends, and is never exceeded', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  const request = { term: messageNumberMax, last: [1, 1] as const };
  const [vote] = node.receive(voteRequestMessage(request));
  assert.ok(vote?.kind === 'vote-reply' && vote.granted && vote.term === messageNumberMax);
  const entries = entriesOf(2, messageNumberMax);
  const [reply] = node.receive(appendMessage({ term: messageNumberMax, prev: [1, 1], entries }));
  assert.ok(reply?.kind === 'append-reply' && reply.accepted);
  node.cluster.restart('a');
  assert.equal(node.raft.softState.term, messageNumberMax);
  node.cluster.tick('a', 100);
  assert.deepEqual([node.raft.softState.role, node.sent()], ['follower', []], 'no campaign starts');
  for (const beyond of [messageNumberMax + 1, Number.MAX_SAFE_INTEGER]) {
    assert.deepEqual(node.receive(heartbeatMessage(beyond)), []);
    assert.deepEqual(node.receive(voteRequestMessage({ ...request, term: beyond })), []);
  }
  assert.equal(node.raft.softState.term, messageNumberMax);
});

test('terms that differ by 2^32 are distinct', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  const epoch = 2 ** 32;
  const entries = entriesOf(2, 1, epoch, 3 * epoch, 3 * epoch + 1);
  node.receive(appendMessage({ term: 3 * epoch + 1, prev: [1, 1], entries }));
  node.cluster.restart('a');
  const [hint] = node.receive(appendMessage({ term: 9 * epoch, prev: [5, 2 * epoch] }));
  assert.ok(hint?.kind === 'append-reply' && !hint.accepted);
  assert.deepEqual([hint.hintIndex, hint.hintTerm], [3, epoch]);
});

test('4.2.1, 5 a learner promoted during a snapshot transfer counts once it has caught up', () => {
  const node = createLeader(['a', 'b'], ['d']);
  node.raft.propose(command('x'));
  node.cluster.settle('a');
  node.receive(acceptedBy(b, 2, 3));
  node.member.node.compact(logIndex(3));
  node.receive({
    kind: 'append-reply',
    from: d,
    to: a,
    term: term(2),
    accepted: false,
    rejectedIndex: logIndex(1),
    hintIndex: logIndex(0),
    hintTerm: term(0),
    lastIndex: logIndex(0),
  });
  assert.ok(
    node.raft.followers.some(({ node: name, needsSnapshot }) => name === d && needsSnapshot),
  );
  change(node, { kind: 'add-voter', node: d });
  assert.deepEqual(
    node.sent().filter(({ to, kind }) => to === d && kind === 'append'),
    [],
    'nothing but the snapshot is sent',
  );
  node.receive(acceptedBy(b, 2, 4));
  assert.equal(node.raft.commitIndex, 4, 'two of three');
  node.raft.propose(command('y'));
  node.cluster.settle('a');
  assert.equal(node.raft.commitIndex, 4);
  node.raft.reportSnapshot(d, true);
  const sent = node.receive(acceptedBy(d, 2, 3));
  assert.ok(sent.some(({ to, kind }) => to === d && kind === 'append'));
  node.receive(acceptedBy(d, 2, 5));
  assert.equal(node.raft.commitIndex, 5, 'a and d');
});

test('4.3, 3.10 a joint configuration ends during a transfer, and the target receives that entry first', () => {
  const node = createLeader(['a', 'b', 'c']);
  change(node, ...[d, e].map((name) => ({ kind: 'add-voter', node: name }) as const), {
    kind: 'remove',
    node: c,
  });
  assert.equal(node.raft.transferLeadership(b), undefined);
  const sent = [d, e, b].flatMap((from) => node.receive(acceptedBy(from, 2, 3)));
  assert.deepEqual(node.raft.membership.votersOutgoing, [], 'the joint configuration has ended');
  assert.ok(sent.every(({ kind }) => kind !== 'timeout-now'));
  assert.ok(node.receive(acceptedBy(b, 2, 4)).some(({ kind }) => kind === 'timeout-now'));
});

test('4.2.2, 3.10 a leader removed during a transfer sends TimeoutNow only to its target', () => {
  const timeoutNowTargets = (...acknowledge: readonly (typeof b)[]): readonly string[] => {
    const node = createLeader(['a', 'b', 'c']);
    change(node, { kind: 'remove', node: a });
    assert.equal(node.raft.transferLeadership(c), undefined);
    const sent = acknowledge.flatMap((from) => node.receive(acceptedBy(from, 2, 3)));
    assert.equal(node.raft.softState.role, 'follower');
    return sent.flatMap(({ kind, to }) => (kind === 'timeout-now' ? [to] : []));
  };
  assert.deepEqual(timeoutNowTargets(c, b), ['c'], 'sent before the removal was committed');
  assert.deepEqual(timeoutNowTargets(b, c), ['c'], 'sent when the removal is committed');
});

test('6.4 a response from an earlier term does not confirm a read round', () => {
  const node = createLeader(['a', 'b', 'c']);
  node.raft.readIndex(1);
  node.cluster.settle('a');
  node.receive(heartbeatMessage(3, 0, c));
  node.becomeLeader();
  node.receive(acceptedBy(b, 4, node.raft.lastIndex));
  assert.equal(node.raft.readIndex(2), undefined);
  node.cluster.settle('a');
  node.receive(heartbeatReply(b, 1, 2));
  const read = (): readonly number[] =>
    node.member.readStates.flatMap(({ context, refused }) => (refused ? [] : [context]));
  assert.deepEqual(read(), []);
  node.receive(heartbeatReply(b, 1, 4));
  assert.deepEqual(read(), [2]);
});
