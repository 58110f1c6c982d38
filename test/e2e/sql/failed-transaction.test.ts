// 1.7 continues after a failure between a request's BEGIN and COMMIT, and later releases do not.
// Its entries replay as they ran.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SingleNode } from '#test/e2e/backup/single-node.ts';
import { restoreRows, storeKinds } from '#test/e2e/backup/stores.ts';
import { requiresCommit } from '#test/e2e/infrastructure/programs.ts';
import { programOfCommit, releaseThatContinues } from '#test/e2e/support/old-release.ts';
import { assertReplicasMatch } from '#test/e2e/support/writes.ts';
import { Cluster, steadyElectionMs, waitUntilReady } from '#test/harness/cluster.ts';

process.umask(0o077);

const failures = [
  'INSERT INTO t VALUES (NULL)',
  'INSERT OR ROLLBACK INTO t VALUES (NULL)',
  'INSERT INTO missing VALUES (1)',
  "SELECT json('{')",
];

/** The statements of a request that inserts 1, 2 and 3, and fails in the transaction of the 2. */
const around = (failure: string, table: string): readonly string[] => {
  const insert = (a: number): string => `INSERT INTO t VALUES (${a})`;
  const rest = ['SELECT 1', 'COMMIT', '-- a comment', `CREATE TABLE ${table}(a)`, insert(3)];
  return [insert(1), 'BEGIN', insert(2), failure, ...rest];
};

test('a failed transaction ends its request on every replica', async (t) => {
  const cluster = await Cluster.withoutNodes(2, `raft: { electionMs: ${steadyElectionMs} }\n`);
  t.after(() => cluster.remove());
  for (const at of [0, 1]) cluster.node(at).start();
  await waitUntilReady(cluster, 0, 1);
  await cluster.execute(0, ['CREATE TABLE t(a NOT NULL)']);
  for (const [at, failure] of failures.entries()) {
    await cluster.execute(0, ['DELETE FROM t']);
    await cluster.request(at % 2, '/db/execute', {
      headers: { 'Idempotency-Key': `key-${at}` },
      body: JSON.stringify(around(failure, `u${at}`)),
    });
    for (const node of [0, 1])
      assert.deepEqual(await cluster.queryReplica(node, 'SELECT a FROM t'), [[1]], failure);
  }
  await assertReplicasMatch(cluster);
});

test(
  'an archive of 1.7 whose transactions continued restores to the same rows',
  requiresCommit(releaseThatContinues),
  async (t) => {
    const node = await SingleNode.prepare(t);
    const storeFile = await storeKinds[0].create(t);
    await node.start({ storeFile, program: programOfCommit(releaseThatContinues) });
    await node.untilArchived();
    await node.execute('CREATE TABLE t(a NOT NULL)');
    for (const [at, failure] of failures.entries()) await node.send(around(failure, `u${at}`));
    await node.untilArchived();
    const text = await node.execute('SELECT a FROM t', '/db/query');
    const rows = JSON.parse(text).results[0].values.flat();
    assert.ok(rows.includes(2), 'a transaction has continued');
    assert.deepEqual((await restoreRows(t, storeFile)).rows, rows);
  },
);
