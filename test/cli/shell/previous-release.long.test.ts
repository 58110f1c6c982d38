// A node of the previous release lacks the route on which the shell repeats its statements.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { requiresCommit } from '#test/e2e/infrastructure/programs.ts';
import { previousRelease, programOfCommit } from '#test/e2e/support/old-release.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';

const script = `CREATE TABLE t (a); PRAGMA foreign_keys=OFF;
  BEGIN; INSERT INTO t VALUES (1), (2); COMMIT;
  BEGIN; SELECT changes(); DELETE FROM t; ROLLBACK;
  SELECT count(*), last_insert_rowid() FROM t; PRAGMA foreign_keys;`;

test('the shell keeps its state at that node too', requiresCommit(previousRelease), async (t) => {
  const cluster = await Cluster.startFromNothing(1, [], programOfCommit(previousRelease));
  t.after(() => cluster.remove());
  const { stdout, stderr } = await stockade(['shell', script, '--data', cluster.directory]);
  assert.deepEqual([stdout, stderr], ['2\n2|2\n0\n', '']);
});
