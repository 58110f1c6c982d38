// How a diverged or damaged leader steps down.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ticksUntilLeaderStops } from '#consistency/limits.ts';
import { DivergencePolicy, type DivergencePolicyOptions } from '#consistency/policy.ts';
import { createLeadership } from '#test/cluster/membership/support.ts';

/** The policy of leader n1. The logs of voters n2 to n4 are successively longer. */
const createLeader = ({ stalled = '', quarantined = '', down = '', behind = '' } = {}) => {
  const { leadership, raft, events } = createLeadership({ stalled, down, behind });
  const options = {
    self: 'n1',
    raft,
    leadership,
    comparison: { isQuarantined: (name: string) => name === quarantined },
    quarantine: { begin: () => events.push('quarantine') },
    alarms: { raise: (name: string) => events.push(name), clear: () => undefined },
  };
  return { policy: new DivergencePolicy(options as unknown as DivergencePolicyOptions), events };
};

const transferTarget = (successors: readonly string[], conditions = {}): string | undefined => {
  const { policy, events } = createLeader(conditions);
  policy.transferLeadership(successors);
  return events[0];
};

test('leadership goes to the candidate with the longest log', () => {
  assert.equal(transferTarget(['n2', 'n3', 'n4']), 'n4');
  assert.equal(transferTarget(['n1', 'n2', 'n3']), 'n3');
  assert.equal(transferTarget(['n1']), undefined);
});

test('quarantined, unreachable and stalled candidates are skipped', () => {
  for (const reason of ['stalled', 'quarantined', 'down']) {
    assert.equal(transferTarget(['n3', 'n4'], { [reason]: 'n4' }), 'n3', reason);
    assert.equal(transferTarget(['n4'], { [reason]: 'n4' }), undefined, reason);
  }
});

test('a diverged leader transfers leadership before it enters quarantine', () => {
  const { policy, events } = createLeader();
  policy.handleResult('content', { kind: 'leader-differs', nodes: ['n2', 'n3'] }, 7);
  policy.tick({ kind: 'agree' }, 7);
  assert.deepEqual([events, policy.isDivergedLeader], [['content_differs', 'n3'], true]);
  policy.tickAsFollower();
  assert.deepEqual(events.slice(2), ['quarantine']);
});

test('a diverged leader without a successor still enters quarantine', () => {
  const { policy, events } = createLeader({ down: 'n2' });
  policy.handleResult('content', { kind: 'leader-differs', nodes: ['n2'] }, 7);
  for (let ticks = 1; ticks < ticksUntilLeaderStops; ticks++) policy.tick({ kind: 'agree' }, 7);
  assert.deepEqual(events, ['content_differs']);
  policy.tick({ kind: 'agree' }, 7);
  assert.deepEqual(events, ['content_differs', 'quarantine']);
});

test('without a majority there is an alarm but no quarantine', () => {
  const { policy, events } = createLeader();
  policy.handleResult('content', { kind: 'no-majority', nodes: ['n2', 'n3'] }, 7);
  for (let ticks = 0; ticks <= ticksUntilLeaderStops; ticks++) policy.tick({ kind: 'agree' }, 7);
  policy.tickAsFollower();
  assert.deepEqual(events, ['content_differs']);
});

test('a damaged leader steps down once, and only if another voter can lead', () => {
  const transferTargets = (conditions: Parameters<typeof createLeader>[0]): readonly string[] => {
    const { policy, events } = createLeader(conditions);
    policy.stepDownIfPossible(['n1', 'n2', 'n3'], 'n2', 7);
    policy.tick({ kind: 'agree' }, 7);
    policy.tickAsFollower();
    return events;
  };
  assert.deepEqual(transferTargets({}), ['n3', 'quarantine']);
  for (const conditions of [{ down: 'n3' }, { behind: 'n3' }, { quarantined: 'n2' }]) {
    assert.deepEqual(transferTargets(conditions), [], JSON.stringify(conditions));
  }
});
