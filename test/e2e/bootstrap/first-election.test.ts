// The first election of a new cluster.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Cluster } from '#test/harness/cluster.ts';

test('a new cluster has a leader before any election timeout can expire', async (t) => {
  const electionMs = 60_000;
  const startMs = performance.now();
  const cluster = await Cluster.startWith(`raft: { electionMs: ${electionMs} }\n`, [], 2);
  t.after(() => cluster.remove());
  assert.equal((await cluster.waitForLeader()).at, 0);
  assert.ok(performance.now() - startMs < electionMs);
});
