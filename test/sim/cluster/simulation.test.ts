// A minute of lives of clusters. Use `npm run sim -- --cluster` to run more.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { commitSeed } from '#test/sim/commit-seed.ts';
import { runCluster } from './simulation.ts';
import { type ClusterCounts, createClusterCounts } from './world.ts';

const fixedSeedCount = 2200;
/** Each commit explores new runs. */
const commitSeedCount = 25;

const run = async (seed: number): Promise<ClusterCounts> => {
  const { failure, counts } = await runCluster(seed);
  assert.equal(failure, undefined, `replay: npm run sim -- --cluster --seeds 1 --from ${seed}`);
  return counts;
};

test(`a cluster keeps its promises for ${fixedSeedCount} fixed seeds`, async () => {
  const missing = new Set(Object.keys(createClusterCounts()));
  for (let seed = 1; seed <= fixedSeedCount; seed += 1) {
    for (const [name, count] of Object.entries(await run(seed)))
      if (count > 0) missing.delete(name);
  }
  assert.deepEqual([...missing], [], 'some seed has each of these');
});

test(`a cluster keeps its promises for ${commitSeedCount} seeds derived from the commit`, async (t) => {
  const first = commitSeed();
  t.diagnostic(`seeds from ${first}`);
  for (let seed = first; seed < first + commitSeedCount; seed += 1) await run(seed);
});

test('a leader with a fault gives way although only its successor reaches a quorum', async () => {
  for (const seed of [311, 663, 746, 877, 1631]) await run(seed);
});

test('a removal does not count on a voter that cannot store entries', async () => {
  await run(1327);
});

test('the same seed gives the same life', async () => {
  const first = await runCluster(77, true);
  assert.notDeepEqual((await runCluster(78, true)).timeline, first.timeline);
  assert.deepEqual(await runCluster(77, true), first);
  assert.deepEqual((await runCluster(77)).counts, first.counts);
});
