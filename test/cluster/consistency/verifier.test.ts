// What an unverified replica makes of the leader's reports.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Comparison } from '#cluster/consistency/comparison.ts';
import { Verifier, type VerifierOptions } from '#cluster/consistency/verifier.ts';
import { nodeId, term } from '#raft/types.ts';

type Nodes = readonly {
  readonly id: string;
  readonly digest: string;
  readonly verified: boolean;
}[];

/** Node `b`, whose content at entry 9 is `x`. It has replayed entry 5 without a digest. */
const replicaIn = (leader: string, nodes: Nodes, { unverifiedIndex = 5 } = {}) => {
  const seen = { checks: 0, alarm: '' };
  const stored: number[] = [];
  const comparison = new Comparison();
  const softState = {
    role: leader === 'b' ? 'leader' : 'follower',
    leader: nodeId(leader),
    term: term(1),
  };
  const verifier = new Verifier({
    self: 'b',
    raft: { softState, membership: { voters: ['a', 'b'] } } as unknown as VerifierOptions['raft'],
    ranking: { canWrite: () => true },
    comparison,
    hasher: { lastContent: { appliedIndex: 9, digest: 'x' } },
    alarms: {
      raise: (_name, text) => {
        seen.alarm = text;
      },
      clear: () => {
        seen.alarm = '';
      },
    },
    check: async () => {
      seen.checks += 1;
      return JSON.stringify({ leader, content: { index: 9, nodes } });
    },
    store: (index) => stored.push(index),
    monotonicMs: () => 0,
  });
  verifier.onOpened(unverifiedIndex);
  const tick = async (ticks = 2): Promise<void> => {
    for (let count = 0; count < ticks; count++) {
      verifier.tick(true);
      await nextTurn();
    }
  };
  return { verifier, comparison, seen, stored, tick };
};

const node = (id: string, digest: string, verified: boolean) => ({ id, digest, verified });

const cases: readonly (readonly [string, Nodes, { verified: boolean; alarm?: RegExp }])[] = [
  ['it matches a verified node', [node('a', 'y', false), node('c', 'x', true)], { verified: true }],
  [
    'it matches only an unverified node',
    [node('a', 'y', true), node('c', 'x', false)],
    { verified: false },
  ],
  [
    'the verified node is down',
    [node('a', 'x', false), node('c', '', true)],
    { verified: false, alarm: /no verified node/ },
  ],
  [
    'all are unverified, and differ',
    [node('a', 'x', false), node('c', 'y', false)],
    { verified: false, alarm: /no verified node/ },
  ],
  [
    'all are unverified, and agree',
    [node('a', 'x', false), node('c', 'x', false)],
    { verified: true, alarm: /all members/ },
  ],
];

for (const [name, nodes, { verified, alarm = /^$/ }] of cases) {
  test(`an unverified follower asks for one check: ${name}`, async () => {
    const { verifier, seen, stored, tick } = replicaIn('a', nodes);
    await tick();
    assert.deepEqual([seen.checks, verifier.isVerified], [1, verified]);
    assert.deepEqual(stored, verified ? [9] : []);
    assert.match(seen.alarm, alarm);
  });
}

test('a match says nothing about later entries', async () => {
  const { verifier, tick } = replicaIn('a', [node('a', 'x', true)], { unverifiedIndex: 10 });
  await tick();
  assert.equal(verifier.isVerified, false);
});

test('a verified database is not checked', async () => {
  const { seen, stored, tick } = replicaIn('a', [node('a', 'y', true)], { unverifiedIndex: 0 });
  await tick();
  assert.deepEqual([seen.checks, stored], [0, []]);
});

test('an unverified leader defers writes, for a while, if a verified voter could lead', async () => {
  const { verifier, comparison, tick } = replicaIn('b', [node('a', '', true)]);
  const note = { appliedIndex: 9, marks: [], quarantined: false };
  comparison.record('a', { ...note, verified: false });
  assert.equal(verifier.defersWrites, false);
  comparison.record('a', { ...note, verified: true });
  await tick(9);
  assert.equal(verifier.defersWrites, true);
  await tick(1);
  assert.equal(verifier.defersWrites, false);
});
