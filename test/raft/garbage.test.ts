// Authenticated peers can be faulty. No message may crash the core, and invalid messages must have
// no effect.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { InvariantError } from '#base/invariant.ts';
import type { Message } from '#raft/message.ts';
import { type Entry, logIndex, type NodeId, nodeId, term } from '#raft/types.ts';
import { a, b, contentsWith, createLoneNode, entriesOf, type LoneNode } from './lone-node.ts';
import { membershipOf } from './membership-codec.ts';
import { createRandom, type Random } from './random.ts';

const roles = ['follower', 'candidate', 'leader'] as const;

const createNodeInRole = (role: (typeof roles)[number]): LoneNode => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c'], [2, 3, 3], ['d']));
  if (role === 'leader') node.becomeLeader();
  if (role === 'candidate') node.raft.campaign();
  node.cluster.settle('a');
  return node;
};

const randomNumber = (random: Random): number =>
  random.pick([0, 1, 2, 3, 4, 5, 6, 7, 50, 2 ** 31, 2 ** 52, 2 ** 52 + 1, Number.MAX_SAFE_INTEGER]);

const randomEntries = (random: Random): Entry[] =>
  Array.from({ length: random.below(4) }, (_, position) => ({
    index: logIndex(random.chance(0.8) ? 3 + position : randomNumber(random)),
    term: term(random.chance(0.8) ? 3 : randomNumber(random)),
    kind: random.pick(['command', 'barrier', 'configuration'] as const),
    data: new Uint8Array(random.below(3)),
  }));

const randomMessage = (random: Random): Message => {
  const from: NodeId = nodeId(random.pick(['a', 'b', 'c', 'd', 'x']));
  const envelope = {
    from,
    to: random.chance(0.95) ? a : b,
    term: term(random.chance(0.7) ? random.pick([3, 4, 5]) : randomNumber(random)),
  };
  const index = () => logIndex(randomNumber(random));
  const randomTerm = () => term(randomNumber(random));
  const bodies: (() => Message)[] = [
    () => ({
      kind: 'append',
      ...envelope,
      prevIndex: logIndex(random.chance(0.7) ? random.below(6) : randomNumber(random)),
      prevTerm: term(random.chance(0.7) ? random.below(4) : randomNumber(random)),
      entries: randomEntries(random),
      commitIndex: index(),
    }),
    () => ({ kind: 'append-reply', ...envelope, accepted: true, matchIndex: index() }),
    () => ({
      kind: 'append-reply',
      ...envelope,
      accepted: false,
      rejectedIndex: index(),
      hintIndex: index(),
      hintTerm: randomTerm(),
      lastIndex: index(),
    }),
    () => ({
      kind: 'vote-request',
      ...envelope,
      preVote: random.chance(0.5),
      transfer: random.chance(0.3),
      lastIndex: index(),
      lastTerm: randomTerm(),
    }),
    () => ({
      kind: 'vote-reply',
      ...envelope,
      preVote: random.chance(0.5),
      granted: random.chance(0.5),
    }),
    () => ({
      kind: 'heartbeat',
      ...envelope,
      commitIndex: index(),
      readContext: randomNumber(random),
    }),
    () => ({ kind: 'heartbeat-reply', ...envelope, readContext: randomNumber(random) }),
    () => ({ kind: 'timeout-now', ...envelope }),
  ];
  return random.pick(bodies)();
};

for (const role of roles) {
  test(`a ${role} survives messages of any content`, () => {
    for (let seed = 1; seed <= 400; seed += 1) {
      const random = createRandom(seed);
      const node = createNodeInRole(role);
      for (let count = 0; count < 40; count += 1) {
        node.receive(randomMessage(random));
        if (random.chance(0.2)) node.cluster.tick('a');
        if (random.chance(0.05)) node.raft.propose(new Uint8Array(1));
        if (random.chance(0.02)) node.cluster.restart('a');
      }
    }
  });
}

test('malformed messages change nothing and raise an alarm with the reason', () => {
  const envelope = { from: b, to: a, term: term(4) };
  const append = {
    kind: 'append',
    ...envelope,
    prevIndex: logIndex(2),
    prevTerm: term(2),
    entries: [],
    commitIndex: logIndex(0),
  } as const;
  const malformed: Message[] = [
    { ...append, to: b },
    { ...append, from: a },
    { ...append, term: term(2 ** 52 + 1) },
    { ...append, prevTerm: term(5) },
    { ...append, prevTerm: term(0) },
    { ...append, entries: entriesOf(4, 4) },
    { ...append, entries: entriesOf(3, 4, 3) },
    { ...append, entries: entriesOf(3, 5) },
    { ...append, entries: entriesOf(3, 0) },
    {
      kind: 'vote-request',
      ...envelope,
      preVote: false,
      transfer: false,
      lastIndex: logIndex(9),
      lastTerm: term(4),
    },
    {
      kind: 'snapshot',
      ...envelope,
      index: logIndex(9),
      indexTerm: term(5),
      membership: membershipOf(['a']),
    },
    {
      kind: 'snapshot',
      ...envelope,
      index: logIndex(9),
      indexTerm: term(4),
      membership: { ...membershipOf(['b', 'c']), voters: [b, b] },
    },
  ];
  for (const message of malformed) {
    const node = createLoneNode(contentsWith(['a', 'b', 'c'], [2]));
    const before = node.raft.describe();
    assert.deepEqual(node.receive(message), []);
    assert.equal(node.raft.describe(), before);
    assert.equal(node.member.alarms[0]?.kind, 'malformed-message', JSON.stringify(message));
  }
});

test('alarms of one turn are bounded', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']));
  for (let count = 0; count < 1000; count += 1) {
    node.raft.step({ kind: 'timeout-now', from: a, to: a, term: term(1) });
  }
  assert.equal(node.raft.ready().alarms.length, 16);
});

test('a driver that breaks its contract stops the node', () => {
  const assertBreaksInvariant = (action: (node: LoneNode) => void): void => {
    const node = createLoneNode(contentsWith(['a', 'b', 'c']));
    assert.throws(() => action(node), InvariantError);
  };
  assertBreaksInvariant(({ raft }) => raft.durable(99));
  assertBreaksInvariant(({ raft }) => raft.applied(logIndex(99)));
  assertBreaksInvariant(({ raft }) => raft.compacted(logIndex(1)));
  assertBreaksInvariant(() => createLoneNode(contentsWith(['a']), { electionTicks: 1 }));
  assertBreaksInvariant(() => {
    const contents = contentsWith(['a']);
    createLoneNode({ ...contents, hardState: { ...contents.hardState, commitIndex: logIndex(9) } });
  });
});

test('after a torn write loses the hard state, a node starts in the term of its last entry', () => {
  const contents = contentsWith(['a', 'b', 'c'], [5]);
  const node = createLoneNode({ ...contents, hardState: { ...contents.hardState, term: term(4) } });
  assert.equal(node.raft.softState.term, 5);
  assert.equal(node.member.node.disk.durable.hardState.term, 5, 'the term is persisted');
});
