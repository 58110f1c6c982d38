// What a diverged or damaged leader does, and which voters may succeed it.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DivergencePolicy, type DivergencePolicyOptions } from '#cluster/consistency/policy.ts';
import { createLeadership } from '#test/cluster/leadership/support.ts';

/** The policy of leader n1, whose voters are n2 to n4. */
const createLeader = ({ quarantined = '', unfit = [] as readonly string[] } = {}) => {
  const { ranking, events } = createLeadership({ unfit });
  const options = {
    self: 'n1',
    ranking,
    comparison: { isQuarantined: (name: string) => name === quarantined },
    quarantine: { begin: () => events.push('quarantine') },
    witnesses: { recordFinding: () => undefined },
    alarms: { raise: (name: string) => events.push(name), clear: () => undefined },
  };
  return { policy: new DivergencePolicy(options as unknown as DivergencePolicyOptions), events };
};

const successorsOf = (policy: DivergencePolicy): readonly string[] =>
  ['n2', 'n3', 'n4'].filter((name) => policy.mayLead(name));

test('a diverged leader enters quarantine, and may be succeeded only by the majority', () => {
  const { policy, events } = createLeader();
  assert.deepEqual(successorsOf(policy), ['n2', 'n3', 'n4']);
  policy.handleResult('content', { kind: 'leader-differs', nodes: ['n2', 'n3'] }, 7);
  assert.deepEqual(events, ['content_differs', 'quarantine']);
  assert.deepEqual(successorsOf(policy), ['n2', 'n3']);
  policy.tickAsFollower();
  assert.deepEqual(successorsOf(policy), ['n2', 'n3', 'n4']);
});

test('without a majority there is an alarm but no quarantine', () => {
  const { policy, events } = createLeader();
  policy.handleResult('content', { kind: 'no-majority', nodes: ['n2', 'n3'] }, 7);
  for (let ticks = 0; ticks < 20; ticks++) policy.tick({ kind: 'agree' }, 7);
  policy.tickAsFollower();
  assert.deepEqual(events, ['content_differs']);
});

test('a damaged leader enters quarantine only if another voter can lead', () => {
  const damaged = (conditions: Parameters<typeof createLeader>[0]): readonly string[] => {
    const { policy, events } = createLeader(conditions);
    policy.onLeaderDamaged(['n1', 'n2', 'n3', 'n4'], 'n2', 7);
    return [...events, ...successorsOf(policy)];
  };
  assert.deepEqual(damaged({}), ['quarantine', 'n3', 'n4']);
  for (const conditions of [{ unfit: ['n3', 'n4'] }, { quarantined: 'n2' }]) {
    assert.deepEqual(damaged(conditions), ['n2', 'n3', 'n4'], JSON.stringify(conditions));
  }
});
