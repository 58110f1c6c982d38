// 2.0 keeps a part of a DELETE whose cascade leaves an orphan, and lets last_insert_rowid() name a
// row that was undone. Whichever release leads, the other one reaches the same state.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { requiresCommit } from '#test/e2e/infrastructure/programs.ts';
import { previousRelease, programOfCommit } from '#test/e2e/support/old-release.ts';
import { killPid, startNode } from '#test/e2e/support/run-node.ts';
import { assertReplicasMatch } from '#test/e2e/support/writes.ts';
import { Cluster, waitUntilReady } from '#test/harness/cluster.ts';
import { execute } from '#test/http/hrana/client.ts';

const schema = `CREATE TABLE customer(id INTEGER PRIMARY KEY);
  CREATE TABLE invoice(customer REFERENCES customer ON DELETE CASCADE, paid);
  CREATE TABLE log(a);
  CREATE TRIGGER keep BEFORE DELETE ON invoice WHEN old.paid BEGIN SELECT RAISE(IGNORE); END;
  INSERT INTO customer VALUES (1); INSERT INTO invoice VALUES (1, 0), (1, 1)`;
const remove = 'DELETE FROM customer';
const logChanges = 'INSERT INTO log VALUES (changes())';
const orphanThenRowid = [
  'INSERT INTO invoice VALUES (9, 0)',
  'INSERT INTO log VALUES (last_insert_rowid())',
];
const state = `SELECT (SELECT count(*) FROM customer), (SELECT count(*) FROM invoice),
  (SELECT group_concat(a) FROM log)`;

test(
  'a follower of 2.0 skips what the leader has undone, and the entries of 2.0 apply as they ran',
  requiresCommit(previousRelease),
  async (t) => {
    // An election would change which release executes a request.
    const cluster = await Cluster.startSteady(['--no-restart']);
    t.after(() => cluster.remove());
    await cluster.transferTo(0);
    await cluster.execute(0, [schema]);
    const { pid, config } = cluster.file.nodes[2] ?? assert.fail();
    await killPid(pid, 'SIGINT');
    startNode(t, config, 'ignore', programOfCommit(previousRelease));
    await waitUntilReady(cluster, 2);
    const violate = async (path: string, body: unknown): Promise<void> => {
      const { text } = await cluster.request(0, path, { body: JSON.stringify(body) });
      assert.match(text, /FOREIGN KEY constraint failed/);
    };
    const assertState = async (expected: readonly unknown[]): Promise<void> => {
      await assertReplicasMatch(cluster);
      for (const at of cluster.indexes)
        assert.deepEqual(await cluster.queryReplica(at, state), [expected]);
    };

    await violate('/db/execute', [remove, logChanges]);
    await violate('/db/execute', ['CREATE TABLE other(a)', remove, logChanges]);
    await violate('/db/execute', ['BEGIN', 'INSERT INTO log VALUES (9)', remove, 'COMMIT']);
    const steps = ['BEGIN', 'INSERT INTO log VALUES (7)', remove, logChanges, 'COMMIT'];
    await violate('/v3/pipeline', { requests: steps.map((sql) => execute(sql)) });
    await violate('/db/execute', orphanThenRowid);
    await assertState([1, 2, '0,0,7,0']);

    await cluster.transferTo(2);
    await violate('/db/execute', [remove]);
    await violate('/db/execute', orphanThenRowid);
    await assertState([0, 1, '0,0,7,0,3']);
  },
);
