// Membership changes (dissertation 4).
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { enterJoint, membershipProblem } from '#raft/configuration.ts';
import { describeMembership } from '#raft/describe.ts';
import { announcementBurst } from '#raft/limits.ts';
import type { Membership, MembershipChange } from '#raft/membership.ts';
import type { ProposeResult } from '#raft/ready.ts';
import { nodeId, term } from '#raft/types.ts';
import { type Cluster, command, createClusterWithLeader } from './cluster.ts';
import {
  a,
  acceptedBy,
  appendMessage,
  b,
  c,
  configurationAt,
  contentsWith,
  createLoneNode,
  entriesOf,
  heartbeatMessage,
  type LoneNode,
} from './lone-node.ts';
import { membershipOf } from './membership-codec.ts';

const noContext = new Uint8Array(0);

const change = (kind: MembershipChange['kind'], name: string): MembershipChange => ({
  kind,
  node: nodeId(name),
});

const proposeIn = (cluster: Cluster, ...changes: readonly MembershipChange[]): ProposeResult => {
  const proposed = cluster.member('a').node.raft.proposeConfiguration(changes, noContext);
  cluster.settle('a');
  return proposed;
};

const membershipText = (cluster: Cluster, name: string): string =>
  describeMembership(cluster.member(name).node.raft.membership);

const createLeader = (voters: readonly string[], learners: readonly string[] = []): LoneNode => {
  const node = createLoneNode(contentsWith(voters, [], learners));
  node.becomeLeader();
  for (const name of voters) {
    if (name !== 'a') for (const match of [1, 2]) node.receive(acceptedBy(nodeId(name), 2, match));
  }
  assert.equal(node.raft.commitIndex, 2);
  return node;
};

const proposeOn = (node: LoneNode, ...changes: readonly MembershipChange[]): ProposeResult => {
  const proposed = node.raft.proposeConfiguration(changes, noContext);
  node.cluster.settle('a');
  return proposed;
};

test('4.1 a configuration takes effect when it is appended', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  const entries = [configurationAt(2, 2, membershipOf(['a', 'b']))];
  node.receive(appendMessage({ term: 2, prev: [1, 1], entries }));
  assert.equal(describeMembership(node.raft.membership), 'voters=(a b)');
});

test('4.1 a truncated configuration is reverted', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  const entries = [configurationAt(2, 2, membershipOf(['a', 'b']))];
  node.receive(appendMessage({ term: 2, prev: [1, 1], entries }));
  node.receive(appendMessage({ term: 3, prev: [1, 1], entries: entriesOf(2, 3), from: c }));
  assert.equal(describeMembership(node.raft.membership), 'voters=(a b c)');
});

test('4.1 the configuration survives a restart, applied or not', () => {
  const cluster = createClusterWithLeader(['a', 'b', 'c']);
  proposeIn(cluster, change('add-learner', 'd'));
  cluster.deliverOne();
  cluster.restart('b');
  assert.equal(membershipText(cluster, 'b'), 'voters=(a b c) learners=(d)');
  cluster.deliverAll();
  cluster.restart('a');
  assert.equal(membershipText(cluster, 'a'), 'voters=(a b c) learners=(d)');
});

test('4.1 a change needs a commit in the current term and no other pending change', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  node.becomeLeader();
  const refusal = (kind: string) => ({ kind: 'refused', refusal: { kind } });
  const add = change('add-learner', 'd');
  assert.deepEqual(proposeOn(node, add), refusal('no-entry-of-own-term-committed'));
  node.receive(acceptedBy(b, 2, 2));
  assert.equal(proposeOn(node, add).kind, 'accepted');
  assert.deepEqual(proposeOn(node, change('remove', 'c')), refusal('configuration-in-progress'));
  node.receive(acceptedBy(b, 2, 3));
  assert.equal(proposeOn(node, change('remove', 'c')).kind, 'accepted');
});

test('a change that leaves no voter is refused with its reason', () => {
  const node = createLeader(['a']);
  assert.deepEqual(proposeOn(node, change('remove', 'a')), {
    kind: 'refused',
    refusal: { kind: 'invalid', reason: 'no-voters-left' },
  });
});

test('a learner receives the log but does not count toward a quorum', () => {
  const node = createLeader(['a', 'b'], ['d']);
  const d = nodeId('d');
  node.receive(acceptedBy(d, 2, 2));
  node.raft.propose(command('x'));
  node.cluster.settle('a');
  assert.ok(node.sent().some((message) => message.kind === 'append' && message.to === 'd'));
  node.receive(acceptedBy(d, 2, 3));
  assert.equal(node.raft.commitIndex, 2);
  node.receive(acceptedBy(b, 2, 3));
  assert.equal(node.raft.commitIndex, 3);
});

test('4.2.1 a learner is promoted when it is caught up, and counts from then on', () => {
  const cluster = createClusterWithLeader(['a'], {}, ['b']);
  assert.equal(proposeIn(cluster, change('add-voter', 'b')).kind, 'accepted');
  assert.equal(cluster.member('a').node.raft.commitIndex, 2, 'it needs b now');
  cluster.deliverAll();
  assert.equal(cluster.member('a').node.raft.commitIndex, 3);
  assert.equal(membershipText(cluster, 'b'), 'voters=(a b)');
});

test('4.2.2 a leader that removes itself leads until the commit, without counting itself', () => {
  const node = createLeader(['a', 'b', 'c']);
  proposeOn(node, change('remove', 'a'));
  node.receive(acceptedBy(b, 2, 3));
  assert.equal(node.raft.softState.role, 'leader');
  assert.equal(node.raft.commitIndex, 2, 'b alone is not a majority of b and c');
  const sent = node.receive(acceptedBy(c, 2, 3));
  assert.equal(node.raft.softState.role, 'follower');
  assert.equal(node.raft.commitIndex, 3);
  assert.ok(sent.some((message) => message.kind === 'append' && message.commitIndex === 3));
  assert.ok(
    sent.some((message) => message.kind === 'timeout-now'),
    'a voter is sent TimeoutNow',
  );
});

test('4.2.2 a leader that becomes a learner steps down too', () => {
  const node = createLeader(['a', 'b', 'c']);
  proposeOn(node, change('add-learner', 'a'));
  node.receive(acceptedBy(b, 2, 3));
  node.receive(acceptedBy(c, 2, 3));
  assert.equal(node.raft.softState.role, 'follower');
});

test('a removed follower receives the commit of its removal before it is dropped', () => {
  const cluster = createClusterWithLeader(['a', 'b', 'c']);
  proposeIn(cluster, change('remove', 'c'));
  cluster.deliverAll();
  assert.equal(membershipText(cluster, 'c'), 'voters=(a b)');
  assert.equal(cluster.member('c').node.raft.commitIndex, 3);
  cluster.tick('c', 100);
  assert.equal(cluster.member('c').node.raft.softState.role, 'follower', 'it does not campaign');
  cluster.tick('a', 2);
  assert.ok(cluster.wire.every((message) => message.to !== 'c'));
});

test('a removal is announced at once, even after a burst of commits', () => {
  const cluster = createClusterWithLeader(['a', 'b', 'c']);
  const { raft } = cluster.member('a').node;
  for (let count = 0; count <= announcementBurst; count++) {
    raft.proposeBarrier();
    cluster.settle('a');
    cluster.deliverAll();
  }
  assert.ok(cluster.member('c').node.raft.commitIndex < raft.commitIndex);
  proposeIn(cluster, change('remove', 'c'));
  cluster.deliverAll();
  assert.equal(cluster.member('c').node.raft.commitIndex, raft.lastIndex);
});

test('4.3 changing two voters uses a joint configuration that ends automatically', () => {
  const cluster = createClusterWithLeader(['a', 'b', 'c']);
  for (const name of ['d', 'e']) cluster.add(name);
  const changes = ['d', 'e'].map((name) => change('add-voter', name));
  proposeIn(cluster, ...changes, change('remove', 'b'));
  assert.equal(membershipText(cluster, 'a'), 'voters=(a c d e)&&(a b c) auto-leave');
  cluster.deliverAll();
  for (const name of ['a', 'c', 'd', 'e']) {
    assert.equal(membershipText(cluster, name), 'voters=(a c d e)', name);
    assert.equal(cluster.member(name).node.raft.commitIndex, 4);
  }
});

test('4.3 a joint configuration commits with both majorities and with neither alone', () => {
  const node = createLeader(['a', 'b', 'c']);
  proposeOn(node, change('add-voter', 'd'), change('add-voter', 'e'), change('remove', 'b'));
  const [d, e] = ['d', 'e'].map(nodeId);
  for (const from of [b, c]) node.receive(acceptedBy(from, 2, 3));
  assert.equal(node.raft.commitIndex, 2, 'a, b, c of the old; a, c of the new four');
  if (d !== undefined) node.receive(acceptedBy(d, 2, 3));
  assert.equal(node.raft.commitIndex, 3);
  assert.equal(describeMembership(node.raft.membership), 'voters=(a c d e)');
  assert.ok(e);
});

test('4.3 a joint configuration elects with both majorities', () => {
  const joint = {
    ...membershipOf(['a', 'd', 'e']),
    votersOutgoing: [a, b, c],
    autoLeave: true,
  };
  const contents = contentsWith(['a', 'b', 'c']);
  contents.entries.push(configurationAt(2, 1, joint));
  const node = createLoneNode(contents);
  node.raft.campaign();
  node.cluster.settle('a');
  const grant = { kind: 'vote-reply', to: a, term: term(2), granted: true, preVote: true } as const;
  for (const from of [b, c]) node.receive({ ...grant, from });
  assert.equal(node.raft.softState.role, 'pre-candidate');
  node.receive({ ...grant, from: nodeId('e') });
  assert.equal(node.raft.softState.role, 'candidate');
});

test('4.3 a new leader leaves a joint configuration that its predecessor entered', () => {
  const cluster = createClusterWithLeader(['a', 'b', 'c']);
  for (const name of ['d', 'e']) cluster.add(name);
  proposeIn(cluster, ...['d', 'e'].map((name) => change('add-voter', name)));
  cluster.deliverOne((message) => message.kind === 'append' && message.to === 'b');
  cluster.isolate('a');
  cluster.wire.length = 0;
  for (const name of ['c', 'd', 'e']) cluster.tick(name, 10);
  cluster.elect('b');
  assert.equal(membershipText(cluster, 'b'), 'voters=(a b c d e)');
});

test('a joint configuration without autoLeave ends only on request', () => {
  const contents = contentsWith(['a']);
  const joint = { ...membershipOf(['a']), votersOutgoing: [a], autoLeave: false };
  contents.entries.push(configurationAt(2, 1, joint));
  const node = createLoneNode(contents);
  node.becomeLeader();
  assert.equal(describeMembership(node.raft.membership), 'voters=(a)&&(a)');
  assert.deepEqual(proposeOn(node, change('add-learner', 'd')), {
    kind: 'refused',
    refusal: { kind: 'configuration-in-progress' },
  });
  assert.equal(proposeOn(node).kind, 'accepted');
  assert.equal(describeMembership(node.raft.membership), 'voters=(a)');
});

test('an update changes no membership but carries its context', () => {
  const node = createLeader(['a']);
  const proposed = node.raft.proposeConfiguration([change('update', 'a')], new Uint8Array([7, 7]));
  node.cluster.settle('a');
  assert.equal(proposed.kind, 'accepted');
  const entry = node.member.node.disk.written.entries.at(-1);
  assert.ok(new TextDecoder().decode(entry?.data).includes('"context":[7,7]'));
  assert.equal(describeMembership(node.raft.membership), 'voters=(a)');
});

test('a malformed or invalid configuration is dropped with an alarm', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  const unreadable = { ...configurationAt(2, 2, membershipOf(['a'])), data: new Uint8Array([1]) };
  const impossible = configurationAt(2, 2, { ...membershipOf(['a']), learners: [a] });
  const empty = configurationAt(2, 2, membershipOf([]));
  for (const entry of [unreadable, impossible, empty]) {
    assert.deepEqual(node.receive(appendMessage({ term: 2, prev: [1, 1], entries: [entry] })), []);
  }
  assert.equal(node.member.alarms.length, 3);
  assert.equal(node.raft.lastIndex, 1);
  assert.deepEqual(node.receive(heartbeatMessage(2)).length, 1, 'the node keeps running');
});

test('6.2 a new voter has one election timeout to respond', () => {
  const cluster = createClusterWithLeader(['a']);
  cluster.add('b');
  cluster.tick('a', 9);
  proposeIn(cluster, change('add-voter', 'b'));
  cluster.tick('a');
  assert.equal(cluster.member('a').node.raft.softState.role, 'leader');
  cluster.tick('a', 10);
  assert.equal(cluster.member('a').node.raft.softState.role, 'follower');
});

test('a joint configuration that would leave no voter is refused', () => {
  const changes = [change('remove', 'a'), change('remove', 'b')];
  const fault = { kind: 'refused', fault: 'no-voters-left' };
  assert.deepEqual(enterJoint(membershipOf(['a', 'b']), changes, true), fault);
});

test('an invalid membership is reported with the reason', () => {
  const valid = membershipOf(['a', 'b'], ['d']);
  const problems: readonly (readonly [Partial<Membership>, string | undefined])[] = [
    [{}, undefined],
    [{ voters: [b, a] }, 'a list of members is not sorted or has duplicates'],
    [{ voters: [a, a] }, 'a list of members is not sorted or has duplicates'],
    [{ voters: [] }, 'there is no voter'],
    [{ learners: [b] }, 'a learner is a voter'],
    [{ votersOutgoing: [c], learners: [c] }, 'a learner is a voter'],
    [{ learnersNext: [c] }, 'a pending learner must be a voter in the outgoing configuration only'],
    [
      { votersOutgoing: [a, c], learnersNext: [a] },
      'a pending learner must be a voter in the outgoing configuration only',
    ],
    [{ votersOutgoing: [a, c], learnersNext: [c], autoLeave: true }, undefined],
    [{ autoLeave: true }, 'a simple configuration cannot be left'],
  ];
  for (const [parts, problem] of problems) {
    assert.equal(membershipProblem({ ...valid, ...parts }), problem, JSON.stringify(parts));
  }
});

test('only a leader reports follower progress', () => {
  const node = createLeader(['a', 'b', 'c']);
  const follower = { needsSnapshot: false, isActive: true };
  assert.deepEqual(node.raft.followers, [
    { node: b, match: 2, ...follower },
    { node: c, match: 2, ...follower },
  ]);
  assert.equal(node.raft.matchOf(b), 2);
  assert.equal(node.raft.matchOf(nodeId('x')), undefined);
  node.receive(heartbeatMessage(9));
  assert.deepEqual(node.raft.followers, []);
  assert.equal(node.raft.matchOf(b), undefined);
});
