// 1.7 continues after a failure between a request's BEGIN and COMMIT, and later releases do not.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { requiresCommit } from '#test/e2e/infrastructure/programs.ts';
import { programOfCommit } from '#test/e2e/support/old-release.ts';
import { assertReplicasMatch } from '#test/e2e/support/writes.ts';
import { Cluster, keysOff, steadyElectionMs, waitUntilReady } from '#test/harness/cluster.ts';

process.umask(0o077);

/** The commit of 1.7.0. */
const releaseThatContinues = 'c62c1b8255f9a1457974c240c6607966c1befc38';

const failures = [
  'INSERT INTO t VALUES (NULL)',
  'INSERT OR ROLLBACK INTO t VALUES (NULL)',
  'INSERT INTO missing VALUES (1)',
  "SELECT json('{')",
];

test(
  'beside 1.7, the leader decides whether a failed transaction continues, and the replicas agree',
  requiresCommit(releaseThatContinues),
  async (t) => {
    const cluster = await Cluster.withoutNodes(
      2,
      `${keysOff}raft: { electionMs: ${steadyElectionMs} }\n`,
    );
    t.after(() => cluster.remove());
    cluster.node(0).start();
    cluster.node(1).startWith({ program: programOfCommit(releaseThatContinues) });
    await waitUntilReady(cluster, 0, 1);
    await cluster.execute(0, ['CREATE TABLE t(a NOT NULL)']);
    for (const leader of [0, 1]) {
      await cluster.transferTo(leader);
      for (const [at, failure] of failures.entries()) {
        await cluster.execute(leader, ['DELETE FROM t']);
        const [before, within, after] = [1, 2, 3].map((a) => `INSERT INTO t VALUES (${a})`);
        const rest = [
          'SELECT 1',
          'COMMIT',
          '-- a comment',
          `CREATE TABLE u${leader}${at}(a)`,
          after,
        ];
        await cluster.request(1 - leader, '/db/execute', {
          headers: { 'Idempotency-Key': `${leader}-${at}` },
          body: JSON.stringify([before, 'BEGIN', within, failure, ...rest]),
        });
        const rows = await cluster.queryReplica(leader, 'SELECT a FROM t');
        assert.deepEqual(await cluster.queryReplica(1 - leader, 'SELECT a FROM t'), rows, failure);
        if (leader === 0) assert.deepEqual(rows, [[1]], failure);
      }
    }
    await cluster.execute(1, ['DELETE FROM t']);
    const body = JSON.stringify(['BEGIN', 'INSERT INTO t VALUES (2)', failures[0], 'COMMIT']);
    await cluster.request(0, '/db/execute', { body });
    assert.deepEqual(await cluster.queryReplica(0, 'SELECT a FROM t'), [[2]]);
    await assertReplicasMatch(cluster);
  },
);
