// A node and its copy write different rows at the same index and term, and then equal barriers.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { requiresCommit } from '#test/e2e/infrastructure/programs.ts';
import { previousRelease, programOfCommit } from '#test/e2e/support/old-release.ts';
import { stockade } from '#test/harness/command.ts';
import { stockadeProgram } from '#test/support/programs.ts';
import { SingleNode } from './single-node.ts';
import { restoreRows, storeKinds } from './stores.ts';

process.umask(0o077);

const needsRelease = requiresCommit(previousRelease);
const backupAlarm = /"alarm":"(?:archive|backup|store)_/;

const prepare = async (t: TestContext, program: string) => {
  const node = await SingleNode.prepare(t);
  const storeFile = await storeKinds[0].create(t);
  await node.start({ storeFile, program });
  await node.execute("CREATE TABLE t AS SELECT 'shared' AS a");
  await node.untilArchived();
  await node.stop();
  /** Writes without a store, so that the archiver finds the row and the barriers all at once. */
  const insertAndRead = async (row: string, options: Parameters<SingleNode['start']>[0]) => {
    await node.start(options);
    await node.execute(`INSERT INTO t VALUES('${row}')`);
    await node.execute('SELECT a FROM t', '/db/query?level=strong');
    await node.stop();
    await node.start({ ...options, storeFile });
    await node.untilArchived();
    return (await node.status()).store.raft.applied_index;
  };
  return { node, storeFile, insertAndRead };
};

const assertOriginalIsRestored = async (t: TestContext, program: string): Promise<void> => {
  const { node, storeFile, insertAndRead } = await prepare(t, program);
  const copyIndex = await insertAndRead('copy', { directory: node.copy(), program });
  await node.stop();
  assert.equal(await insertAndRead('production', {}), copyIndex);
  await node.execute("INSERT INTO t VALUES('later')");
  await node.untilArchived();
  assert.match((await restoreRows(t, storeFile)).stderr, /more than one history/);
  const { rows } = await restoreRows(t, storeFile, '--timeline=2');
  assert.deepEqual(rows, ['shared', 'production', 'later']);
  assert.deepEqual((await restoreRows(t, storeFile, '--timeline=1')).rows, ['shared', 'copy']);
};

test("BAK-08: a restore does not return a copy's row", (t) =>
  assertOriginalIsRestored(t, stockadeProgram));

test('nor that of a copy which runs the previous release', needsRelease, (t) =>
  assertOriginalIsRestored(t, programOfCommit(previousRelease)),
);

test(
  'an upgrade and its rollback continue the timeline without an alarm',
  needsRelease,
  async (t) => {
    const old = programOfCommit(previousRelease);
    const { node, storeFile, insertAndRead } = await prepare(t, old);
    await insertAndRead('old', { program: old });
    for (const program of [stockadeProgram, old, stockadeProgram]) {
      await node.stop();
      const running = await node.start({ storeFile, program });
      assert.equal(await node.untilArchived(), 1);
      assert.doesNotMatch(running.stderr, backupAlarm);
    }
    const { code, stderr } = await stockade(['backups', 'verify', '--store', storeFile]);
    assert.equal(code, 0, stderr);
  },
);
