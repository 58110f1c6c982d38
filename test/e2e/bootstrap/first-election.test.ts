// The first election of a new cluster.
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { systemFiles } from '#base/io/file-system.ts';
import { seedsFileName } from '#config/data-directory/identity-file.ts';
import { readMemberList } from '#config/data-directory/node-files.ts';
import { bootstrapOptions } from '#test/harness/bootstrap.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { prepareUp } from '#test/harness/up.ts';

test('a new cluster has a leader before any election timeout can expire', async (t) => {
  const electionMs = 60_000;
  const startMs = performance.now();
  const cluster = await Cluster.startWith(`raft: { electionMs: ${electionMs} }\n`, [], 2);
  t.after(() => cluster.remove());
  assert.equal((await cluster.waitForLeader()).at, 0);
  assert.ok(performance.now() - startMs < electionMs);
});

test('a node that finds its cluster also trusts the voter that is down just then', async (t) => {
  const nodes = new Cluster(await prepareUp(3));
  t.after(() => nodes.remove());
  const { data } = nodes.node(2);
  rmSync(join(data, seedsFileName));
  nodes.node(0).start();
  const late = nodes.node(2).start(...bootstrapOptions(nodes));
  await late.waitForOutput(/the cluster exists, and this node is a member/);
  const seeds = readMemberList(data, seedsFileName, systemFiles)?.map(({ name }) => name);
  assert.deepEqual(seeds, ['n1', 'n2']);
});
