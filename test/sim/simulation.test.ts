// A short simulator run.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { nodeId } from '#raft/types.ts';
import { isFullSize } from '#test/support/full-size.ts';
import { commitSeed } from './commit-seed.ts';
import type { ChooseFaults } from './leadership-check.ts';
import { runSeed } from './simulation.ts';
import type { FaultKind } from './slow-faults.ts';
import { type Counts, createCounts } from './world.ts';

/** Seeds derived from the commit hash, so that each commit explores new runs. */
const commitSeedCount = 100;
/** The first of them run with slow faults too, which takes longer. */
const commitSlowSeedCount = 25;

/** Fixed seeds. Use sim-main.ts to run more. */
const seedCount = 500;
const formatSeedCount = 100;
const slowSeedCount = 100;
const steps = 3000;

const runWorkloads = (seed: number): Counts[] =>
  (['raft', 'sequencer'] as const).map((workload) => {
    const { failure, counts } = runSeed({ seed, workload, steps, trace: false });
    const flag = workload === 'sequencer' ? '--sequencer ' : '';
    assert.equal(failure, undefined, `replay: npm run sim -- ${flag}--seeds 1 --from ${seed}`);
    return counts;
  });

const slowRun = { workload: 'sequencer', steps, trace: false, hasSlowFaults: true } as const;

const runWithSlowFaults = (seed: number): Counts => {
  const { failure, counts } = runSeed({ ...slowRun, seed });
  assert.equal(failure, undefined, `replay: npm run sim -- --slow --seeds 1 --from ${seed}`);
  return counts;
};

const runWithFaults = (seed: number, chooseFaults: ChooseFaults): void => {
  const { failure } = runSeed({ ...slowRun, seed, chooseFaults });
  assert.equal(failure, undefined, `seed ${seed}: ${failure}`);
};

const onLeader =
  (kind: FaultKind): ChooseFaults =>
  (voters, node) => {
    assert.ok(voters.length >= 3, 'writes must resume only if the others are a quorum');
    return [{ node, kind }];
  };

test(`the cluster stays safe and recovers for ${seedCount} fixed seeds`, () => {
  const totals = createCounts();
  const names = Object.keys(totals) as (keyof typeof totals)[];
  for (let seed = 1; seed <= seedCount; seed += 1) {
    for (const counts of runWorkloads(seed)) {
      for (const name of names) totals[name] += counts[name];
    }
  }
  for (let seed = 1; seed <= formatSeedCount; seed += 1) {
    const run = { seed, workload: 'raft', steps, trace: false, switchesFormat: true } as const;
    const { failure, counts } = runSeed(run);
    assert.equal(failure, undefined, `replay: npm run sim -- --upgrade --seeds 1 --from ${seed}`);
    for (const name of names) totals[name] += counts[name];
  }
  for (let seed = 1; seed <= slowSeedCount; seed += 1) {
    const counts = runWithSlowFaults(seed);
    for (const name of names) totals[name] += counts[name];
  }
  for (const name of names) assert.ok(totals[name] > 0, `some seed has ${name}`);
});

test('a cluster that begins with a snapshot stays safe and recovers', () => {
  const variants = [
    ['--upgrade', { workload: 'raft', switchesFormat: true }],
    ['--sequencer', { workload: 'sequencer' }],
  ] as const;
  for (let seed = 1; seed <= (isFullSize ? 300 : 10); seed += 1) {
    for (const [flag, variant] of variants) {
      const run = { ...variant, seed, steps, trace: false, beginsWithSnapshot: true };
      const replay = `replay: npm run sim -- ${flag} --snapshot --seeds 1 --from ${seed}`;
      assert.equal(runSeed(run).failure, undefined, replay);
    }
  }
});

test(`the cluster stays safe and recovers for ${commitSeedCount} seeds derived from the commit`, (t) => {
  const first = commitSeed();
  t.diagnostic(`seeds from ${first}`);
  for (let seed = first; seed < first + commitSeedCount; seed += 1) runWorkloads(seed);
  for (let seed = first; seed < first + commitSlowSeedCount; seed += 1) runWithSlowFaults(seed);
});

test('a strong read on a removed leader gets a response', () => {
  runWorkloads(328_521_514);
});

test('a follower with a rolled-back disk is not flooded with appends', () => {
  runWorkloads(3_248_920_022);
});

test('a node that missed its removal is not elected by new disks under old names', () => {
  runWorkloads(1_731_268_603);
});

test('a blocked node gets a snapshot from a leader whose disk was once rolled back', () => {
  runWorkloads(1_731_269_111);
});

test('writes resume if the writer of the leader is slow while its log is fast', () => {
  for (const seed of [1_731_268_812, 1_731_269_153, 1_731_269_404])
    runWithFaults(seed, onLeader('a slow writer'));
});

test('writes resume if the successor of a leader with hung links has a slow writer', () => {
  for (const seed of [30, 86, 168]) {
    runWithFaults(seed, (_voters, node) => [
      { node, kind: 'hung links' },
      { node: nodeId('n2'), kind: 'a slow writer' },
    ]);
  }
});

test('a batch of many writes crosses slow links in time', () => {
  runWithFaults(1_698_874_092, onLeader('slow links'));
});

test('an impaired leader does not hand back every minute to a node that fails when it leads', () => {
  runWithFaults(976_656_202, () => [
    { node: nodeId('n1'), kind: 'syncs of 250 ms' },
    { node: nodeId('n2'), kind: 'an API that its clients crash' },
    { node: nodeId('n3'), kind: 'a fast clock' },
  ]);
});

test('a leader that stepped down lets others campaign while its successor cannot write', () => {
  for (const seed of [415_564_666, 596_757_431]) runWithSlowFaults(seed);
});

test('an election ends although its votes take longer to sync than its timeout', () => {
  for (const seed of [5019, 7180]) runWithSlowFaults(seed);
});

test('a leader of two voters stays if its log hangs along with another fault', () => {
  const seed = 1_042_506_011;
  runWithSlowFaults(seed);
  for (const kind of ['a wish not to lead', 'a failing API'] as const) {
    runWithFaults(seed, (voters, node) => {
      assert.equal(voters.length, 2);
      return [
        { node, kind },
        { node, kind: 'a hung log' },
      ];
    });
  }
});

test('a slow leader gives way once a node that gave up counts as a voter again', () => {
  runWithSlowFaults(596_757_177);
});

test('the same seed gives the same run', () => {
  const [first, second] = [1, 2].map(() =>
    runSeed({ seed: 77, workload: 'sequencer', steps, trace: true }),
  );
  assert.deepEqual(first, second);
  assert.notDeepEqual(
    runSeed({ seed: 78, workload: 'sequencer', steps, trace: true }).timeline,
    first?.timeline,
  );
});

test('without store ID checks, replacing a disk with an empty one breaks the cluster', (t) => {
  for (let seed = 1; seed <= 500; seed += 1) {
    const { failure } = runSeed({
      seed,
      workload: 'raft',
      steps,
      trace: false,
      acceptsAnyStoreId: true,
    });
    if (failure === undefined) continue;
    t.diagnostic(`seed ${seed}: ${failure}`);
    return;
  }
  assert.fail('the store id of a disk makes no difference');
});
