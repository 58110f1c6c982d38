// 1.5 lets a DROP TABLE cascade, and 1.6 lets it run ON UPDATE actions, where later releases refuse
// it. Their entries replay as they ran.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SingleNode } from '#test/e2e/backup/single-node.ts';
import { restoreRows, storeKinds } from '#test/e2e/backup/stores.ts';
import { requiresCommit } from '#test/e2e/infrastructure/programs.ts';
import {
  programOfCommit,
  releaseWithCascadingDrop,
  releaseWithUpdateActions,
} from '#test/e2e/support/old-release.ts';
import { killPid, startNode } from '#test/e2e/support/run-node.ts';
import { Cluster, waitUntilReady } from '#test/harness/cluster.ts';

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
  'an archive of 1.6 with ON UPDATE actions restores to the same rows',
  requiresCommit(releaseWithUpdateActions),
  async (t) => {
    const node = await SingleNode.prepare(t);
    const storeFile = await storeKinds[0].create(t);
    await node.start({ storeFile, program: programOfCommit(releaseWithUpdateActions) });
    await node.untilArchived();
    await node.execute(`CREATE TABLE p(id PRIMARY KEY, up UNIQUE REFERENCES p ON DELETE SET NULL);
      CREATE TABLE q(k TEXT UNIQUE);
      CREATE TABLE t(p REFERENCES p(up) ON UPDATE CASCADE, q REFERENCES q(k) ON UPDATE SET NULL,
        a AS (json_array(p, q)));
      INSERT INTO p VALUES (1, NULL), (2, 1); INSERT INTO q VALUES ('1'); INSERT INTO t VALUES (1, '1')`);
    for (const change of ['ALTER TABLE q ALTER COLUMN k TO k INTEGER UNIQUE', 'DROP TABLE p'])
      await node.execute(`PRAGMA foreign_keys=ON; ${change}`);
    await node.untilArchived();
    assert.deepEqual((await restoreRows(t, storeFile)).rows, ['[null,null]']);
  },
);
