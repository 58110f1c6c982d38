// 1.5 lets a DROP TABLE cascade where later releases refuse it. Its entries replay as they ran.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SingleNode } from '#test/e2e/backup/single-node.ts';
import { restoreRows, storeKinds } from '#test/e2e/backup/stores.ts';
import { requiresCommit } from '#test/e2e/infrastructure/programs.ts';
import {
  programOfCommit,
  releaseWithCascadingDrop,
  releaseWithoutBulkSteps,
} from '#test/e2e/support/old-release.ts';
import { killPid, startNode } from '#test/e2e/support/run-node.ts';
import { assertReplicasMatch } from '#test/e2e/support/writes.ts';
import { Cluster, keysOff, steadyElectionMs, waitUntilReady } from '#test/harness/cluster.ts';

process.umask(0o077);

const needsRelease = requiresCommit(releaseWithCascadingDrop);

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

test('a node that missed such a DROP applies it after the upgrade', needsRelease, async (t) => {
  const old = programOfCommit(releaseWithCascadingDrop);
  const cluster = await Cluster.startFromNothing(3, ['--no-restart'], old);
  t.after(() => cluster.remove());
  const [behind, ...others] = cluster.file.nodes;
  await killPid(behind?.pid ?? assert.fail(), 'SIGINT');
  await cluster.waitForLeader(1);
  for (const sql of [schema, drop]) await cluster.execute(1, [sql]);
  await Promise.all(others.map(({ pid }) => killPid(pid, 'SIGINT')));

  for (const { config } of cluster.file.nodes) startNode(t, config);
  for (const at of [0, 1, 2]) await waitUntilReady(cluster, at);
  for (const at of [0, 1, 2])
    assert.deepEqual(await cluster.queryReplica(at, 'SELECT a FROM t'), [['other']]);
});

test(
  'beside 1.6, the leader decides whether ON UPDATE actions run',
  requiresCommit(releaseWithoutBulkSteps),
  async (t) => {
    const cluster = await Cluster.withoutNodes(
      2,
      `${keysOff}raft: { electionMs: ${steadyElectionMs} }\n`,
    );
    t.after(() => cluster.remove());
    cluster.node(0).start();
    cluster.node(1).startWith({ program: programOfCommit(releaseWithoutBulkSteps) });
    await waitUntilReady(cluster, 0, 1);
    await cluster.execute(0, [
      `CREATE TABLE p(id PRIMARY KEY, up UNIQUE REFERENCES p ON DELETE SET NULL);
      CREATE TABLE q(k TEXT UNIQUE);
      CREATE TABLE c(p REFERENCES p(up) ON UPDATE CASCADE, q REFERENCES q(k) ON UPDATE SET NULL);
      INSERT INTO p VALUES (1, NULL), (2, 1); INSERT INTO q VALUES ('1'); INSERT INTO c VALUES (1, '1')`,
    ]);
    const changes = ['ALTER TABLE q ALTER COLUMN k TO k INTEGER UNIQUE', 'DROP TABLE p'];
    for (const [leader, row] of [
      [0, [1, '1']],
      [1, [null, null]],
    ] as const) {
      await cluster.transferTo(leader);
      await cluster.tryExecute(leader, ['PRAGMA foreign_keys=ON', ...changes]);
      for (const at of [0, 1])
        assert.deepEqual(await cluster.queryReplica(at, 'SELECT * FROM c'), [row]);
    }
    await assertReplicasMatch(cluster);
  },
);
