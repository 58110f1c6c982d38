// Locking, quota and concurrent schema changes on a single node.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { childOf } from '#test/e2e/support/process-tree.ts';
import { killPid } from '#test/e2e/support/run-node.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { RunningCommand } from '#test/harness/command.ts';
import { retryUntilReady } from '#test/harness/retry.ts';
import { eventually } from '#test/harness/wait.ts';

test('a single node and its data directory', async (t) => {
  const cluster = await Cluster.startWith('db:\n  quotaBytes: 2000000\n', [], 1);
  t.after(() => cluster.remove());
  const node = cluster.file.nodes[0] ?? assert.fail();
  const write = (...statements: readonly unknown[]) =>
    retryUntilReady(() => cluster.request(0, '/db/execute', { body: JSON.stringify(statements) }));
  const post = (path: string, body: unknown) =>
    cluster.request(0, path, { body: JSON.stringify(body) });
  const alarms = async () => (await cluster.request(0, '/status?key=alarms')).text;

  await t.test('all tables of a migration are usable despite concurrent reads', async () => {
    const tables = Array.from({ length: 40 }, (_, at) => `m${at}`);
    const migration = { isFinished: false };
    const polling = (async () => {
      while (!migration.isFinished)
        await cluster.request(0, '/db/query?level=none&q=SELECT+*+FROM+m39');
    })();
    await write(...tables.map((name) => `CREATE TABLE ${name} (a)`));
    migration.isFinished = true;
    await polling;
    assert.doesNotMatch((await write('INSERT INTO m39 VALUES (1)')).text, /error/);
    assert.deepEqual(await cluster.query(0, 'SELECT * FROM m39'), [[1]]);
  });

  await t.test('DOS-20 above its quota it rejects new data until rows are deleted', async () => {
    const row = ['INSERT INTO m0 VALUES (?)', 'x'.repeat(700_000)];
    for (const _ of [1, 2, 3]) assert.equal((await write(row)).status, 200);
    const refused = await eventually('the write is refused', async () => {
      const response = await write('UPDATE m39 SET a = 1');
      return response.status !== 200 && response;
    });
    assert.equal(refused.status, 507);
    assert.match(refused.text, /db\.quotaBytes.*"code":"disk_full".*"applied":"no"/);
    assert.deepEqual(await cluster.query(0, 'SELECT count(*) FROM m0'), [[3]]);
    assert.match(await alarms(), /quota_exceeded/);
  });

  await t.test('above its quota a transaction can read and delete, but not insert', async () => {
    const { id } = (await post('/db/transaction', {})).json as { id: string };
    const step = async (sql: string) => (await post(`/db/transaction/${id}`, [sql])).status;
    assert.equal(await step('SELECT * FROM m39'), 200);
    assert.equal(await step('INSERT INTO m39 VALUES (2)'), 507);
    assert.equal(await step('DELETE FROM m39 WHERE a = 1'), 200);
    assert.equal((await post(`/db/transaction/${id}/commit`, {})).status, 200);
    assert.deepEqual(await cluster.query(0, 'SELECT * FROM m39'), []);

    assert.equal((await write('DELETE FROM m0 WHERE 0')).status, 200);
    const statements = [
      'BEGIN',
      'SAVEPOINT s',
      'SELECT 1',
      'DELETE FROM m0',
      'RELEASE s',
      'COMMIT',
    ];
    const requests = statements.map((sql) => ({ type: 'execute', stmt: { sql } }));
    assert.doesNotMatch((await post('/v2/pipeline', { requests })).text, /error/);
    await eventually('the alarm is cleared', async () => !/quota_exceeded/.test(await alarms()));
    assert.equal((await write('INSERT INTO m39 VALUES (1)')).status, 200);
  });

  await t.test(
    'the directory stays locked against recover and a second node while the writer is replaced',
    async () => {
      const writer = childOf(node.pid, 'stockade-writer') ?? assert.fail();
      // A paused node starts no new writer, and the dead one holds no lock.
      process.kill(node.pid, 'SIGSTOP');
      const writerExited = killPid(writer, 'SIGKILL');
      try {
        for (const args of [
          ['recover', node.data],
          ['run', '--config', node.config],
        ]) {
          const other = new RunningCommand(args);
          t.after(() => other.kill('SIGKILL'));
          assert.equal(await other.waitForExit(), 5, other.stderr);
          assert.match(other.stderr, /another server holds .*node-lock/);
        }
      } finally {
        process.kill(node.pid, 'SIGCONT');
      }
      await writerExited;
      assert.equal((await write('INSERT INTO m1 VALUES (1)')).status, 200);
    },
  );
});
