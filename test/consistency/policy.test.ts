// How a diverged or damaged leader steps down.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ticksUntilLeaderStops } from '#consistency/limits.ts';
import { Policy, type PolicyOptions } from '#consistency/policy.ts';
import { logIndex, nodeId } from '#raft/types.ts';

/** The policy of leader n1. The logs of voters n2 to n4 are successively longer. */
const leader = ({ stalled = '', quarantined = '', down = '', behind = '' } = {}) => {
  const done: string[] = [];
  const followers = ['n2', 'n3', 'n4'].map((name, at) => ({
    node: nodeId(name),
    match: logIndex(at + 1),
    isStalled: name === stalled,
    needsSnapshot: name === behind,
  }));
  const options = {
    self: 'n1',
    raft: {
      membership: { voters: ['n1', 'n2', 'n3', 'n4'] },
      followers,
      transferLeadership: (to: string) => done.push(to),
    },
    transport: { isUp: (name: string) => name !== down },
    comparison: { isQuarantined: (name: string) => name === quarantined },
    quarantine: { begin: () => done.push('quarantine') },
    alarms: { raise: (name: string) => done.push(name), clear: () => undefined },
    drain: () => undefined,
  };
  return { policy: new Policy(options as unknown as PolicyOptions), done };
};

const transferTarget = (successors: readonly string[], how = {}): string | undefined => {
  const { policy, done } = leader(how);
  policy.transferLeadership(successors);
  return done[0];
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
  const { policy, done } = leader();
  policy.act('content', { kind: 'leader-differs', nodes: ['n2', 'n3'] }, 7);
  policy.tick({ kind: 'agree' }, 7);
  assert.deepEqual([done, policy.differsItself], [['content_differs', 'n3'], true]);
  policy.tickAsFollower();
  assert.deepEqual(done.slice(2), ['quarantine']);
});

test('a diverged leader without a successor still enters quarantine', () => {
  const { policy, done } = leader({ down: 'n2' });
  policy.act('content', { kind: 'leader-differs', nodes: ['n2'] }, 7);
  for (let ticks = 1; ticks < ticksUntilLeaderStops; ticks++) policy.tick({ kind: 'agree' }, 7);
  assert.deepEqual(done, ['content_differs']);
  policy.tick({ kind: 'agree' }, 7);
  assert.deepEqual(done, ['content_differs', 'quarantine']);
});

test('without a majority there is an alarm but no quarantine', () => {
  const { policy, done } = leader();
  policy.act('content', { kind: 'no-majority', nodes: ['n2', 'n3'] }, 7);
  for (let ticks = 0; ticks <= ticksUntilLeaderStops; ticks++) policy.tick({ kind: 'agree' }, 7);
  policy.tickAsFollower();
  assert.deepEqual(done, ['content_differs']);
});

test('a damaged leader steps down once, and only if another voter can lead', () => {
  const transferTargets = (how: Parameters<typeof leader>[0]): readonly string[] => {
    const { policy, done } = leader(how);
    policy.stepDownIfPossible(['n1', 'n2', 'n3'], 'n2', 7);
    policy.tick({ kind: 'agree' }, 7);
    policy.tickAsFollower();
    return done;
  };
  assert.deepEqual(transferTargets({}), ['n3', 'quarantine']);
  for (const how of [{ down: 'n3' }, { behind: 'n3' }, { quarantined: 'n2' }]) {
    assert.deepEqual(transferTargets(how), [], JSON.stringify(how));
  }
});
