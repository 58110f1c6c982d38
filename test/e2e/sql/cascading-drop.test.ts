// 1.5 lets a DROP TABLE cascade where later releases refuse it. Its entries replay as they ran.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SingleNode } from '#test/e2e/backup/single-node.ts';
import { restoreRows, storeKinds } from '#test/e2e/backup/stores.ts';
import { requiresCommit } from '#test/e2e/infrastructure/programs.ts';
import { programOfCommit, releaseWithCascadingDrop } from '#test/e2e/support/old-release.ts';
import { killPid, startNode } from '#test/e2e/support/run-node.ts';
import { Cluster, steadyElectionMs, waitUntilReady } from '#test/harness/cluster.ts';

process.umask(0o077);

const needsRelease = requiresCommit(releaseWithCascadingDrop);

// The response depends on which release leads.
const settings = `raft: { electionMs: ${steadyElectionMs} }\n`;
const schema = `CREATE TABLE p(id PRIMARY KEY); CREATE TABLE t(a, p REFERENCES p ON DELETE CASCADE);
  INSERT INTO p VALUES (1); INSERT INTO t VALUES ('child', 1), ('other', NULL)`;
const drop = 'PRAGMA foreign_keys=ON; DROP TABLE p';

test(
  'an archive of 1.5 with a cascading DROP restores to the same rows',
  needsRelease,
  async (t) => {
    const node = await SingleNode.prepare(t);
    const storeFile = await storeKinds[0].create(t);
    await node.start({ storeFile, program: programOfCommit(releaseWithCascadingDrop) });
    await node.untilArchived();
    await node.execute(schema);
    await node.execute(drop);
    await node.untilArchived();
    assert.deepEqual((await restoreRows(t, storeFile)).rows, ['other']);
  },
);

test('a cluster with 1.5 stays identical, whichever release leads', needsRelease, async (t) => {
  const old = programOfCommit(releaseWithCascadingDrop);
  const cluster = await Cluster.startWith(settings, ['--no-restart'], 3, old);
  t.after(() => cluster.remove());
  const [upgraded, notUpgraded] = [0, 1];
  const { pid, config } = cluster.file.nodes[upgraded] ?? assert.fail();
  await killPid(pid, 'SIGINT');
  startNode(t, config);
  await waitUntilReady(cluster, upgraded);
  await cluster.execute(notUpgraded, [schema]);

  const sendDrop = async (at: number): Promise<string> =>
    (await cluster.request(at, '/db/execute', { body: JSON.stringify([drop]) })).text;
  const assertRows = async (...expected: readonly string[]): Promise<void> => {
    for (const at of [0, 1, 2])
      assert.deepEqual((await cluster.queryReplica(at, 'SELECT a FROM t')).flat(), expected);
  };

  await cluster.transferTo(upgraded);
  assert.match(await sendDrop(notUpgraded), /cannot drop the table p/);
  await assertRows('child', 'other');

  await cluster.transferTo(notUpgraded);
  assert.match(await sendDrop(upgraded), /dropping the table p would delete/);
  assert.doesNotMatch(await sendDrop(notUpgraded), /error/);
  await assertRows('other');
});
