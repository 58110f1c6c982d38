// A rolling upgrade under load from the previous release, which runs on its own Node.js.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { requiresCommit } from '#test/e2e/infrastructure/programs.ts';
import { previousRelease, programOfCommit } from '#test/e2e/support/old-release.ts';
import { RecordedLoad } from '#test/e2e/support/recorded-load.ts';
import { killPid, startNode } from '#test/e2e/support/run-node.ts';
import { assertReplicasMatch, compactLog } from '#test/e2e/support/writes.ts';
import { Cluster, waitUntilReady } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { transferLeadership } from '#test/harness/node.ts';
import { eventually } from '#test/harness/wait.ts';

const needsRelease = requiresCommit(previousRelease);

/** The old members apply the entries of a purge, and confirm it. */
const requirePurge = (data: string) =>
  eventually('a purge ends without an election', async () => {
    await transferLeadership(data, 'n1');
    return (await stockade(['purge', '--force', '--data', data])).code === 0;
  });

test('a rolling upgrade under load loses no acknowledged write', needsRelease, async (t) => {
  const old = programOfCommit(previousRelease);
  const cluster = await Cluster.startFromNothing(3, ['--no-restart'], old);
  t.after(() => cluster.remove());
  const load = await RecordedLoad.start(cluster, 1);
  t.after(() => load.stop());

  const { nodes } = cluster.file;
  for (const [at, { name, pid, config, data }] of nodes.entries()) {
    await load.waitForProgress(`${name} is old`, 20);
    await killPid(pid, 'SIGINT');
    await load.waitForProgress(`${name} is down`, 20);
    startNode(t, config);
    await waitUntilReady(cluster, at);
    // The new node follows and leads. The next one then leads too, and stops as the leader.
    for (const leader of nodes.slice(at, at + 2)) {
      await load.waitForProgress(`${name} is new`, 20);
      await transferLeadership(data, leader.name);
      if (at === 0 && leader.name === name) await requirePurge(data);
    }
  }
  await load.waitForProgress('all nodes are new', 20);
  await load.verify();
  t.diagnostic(JSON.stringify(load.counts));
  await assertReplicasMatch(cluster);

  const store = join(cluster.directory, 'backups.json');
  const verified = await stockade(['backups', 'verify', '--store', store]);
  assert.equal(verified.code, 0, verified.stderr);
  const listed = await stockade(['backups', '--store', store]);
  assert.equal(listed.stderr, '', 'the store shows no fork and no loss');
});

test('snapshots pass between the two releases in both directions', needsRelease, async (t) => {
  const old = programOfCommit(previousRelease);
  const cluster = await Cluster.startFromNothing(3, ['--no-restart'], old);
  t.after(() => cluster.remove());
  const { nodes } = cluster.file;
  const nodeAt = (at: number) => nodes[at] ?? assert.fail();
  const sendSnapshot = async (from: number, to: number, program?: string): Promise<void> => {
    await killPid(nodeAt(to).pid, 'SIGINT');
    await cluster.execute(from, [`CREATE TABLE t${to} AS SELECT randomblob(3e6)`]);
    await transferLeadership(nodeAt(from).data, nodeAt(from).name);
    for (const at of nodes.keys()) if (at !== to) await compactLog(cluster, at);
    let log = '';
    startNode(t, nodeAt(to).config, 'pipe', program).stderr?.on('data', (text) => {
      log += String(text);
    });
    await eventually('the snapshot is installed', async () => log.includes('snapshot installed'));
    await waitUntilReady(cluster, to);
  };
  await sendSnapshot(1, 0);
  await sendSnapshot(0, 2, old);
  await assertReplicasMatch(cluster);
});
