// A corrupt page on one replica fails reads and backups there. The node is repaired from a snapshot
// when a content check or a write hits the page.
import assert from 'node:assert/strict';
import { closeSync, openSync, writeSync } from 'node:fs';
import { DatabaseSync } from 'node:sqlite';
import { test } from 'node:test';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { systemFiles } from '#io/file-system.ts';
import { Cluster, eventually, retryDuringElection } from '#test/e2e/support/cluster.ts';
import { killPid, startNode } from '#test/e2e/support/run-node.ts';

/** Overwrites the first page of table `t` on a stopped or idle node. */
const corruptPage = (data: string): void => {
  const path = currentDatabaseFiles(data, systemFiles).database;
  const database = new DatabaseSync(path);
  const root = database.prepare("SELECT rootpage FROM sqlite_schema WHERE name = 't'").get();
  database.exec('PRAGMA wal_checkpoint(TRUNCATE)');
  database.close();
  const file = openSync(path, 'r+');
  writeSync(file, Buffer.alloc(4096, 0xff), 0, 4096, (Number(root?.['rootpage']) - 1) * 4096);
  closeSync(file);
};

test('a replica with a damaged page', async (t) => {
  const cluster = await Cluster.startSteady(['--no-restart']);
  t.after(() => cluster.remove());
  await cluster.execute(0, ['CREATE TABLE t (a)', 'INSERT INTO t VALUES (1)']);
  const { at: leader } = await cluster.waitForLeader();
  const read = async (at: number): Promise<string> =>
    (
      await cluster
        .request(at, '/db/query?level=none&q=SELECT+sum(a)+FROM+t')
        .catch(() => undefined)
    )?.text ?? '';
  const waitForRead = (at: number, pattern: RegExp) =>
    eventually(`node ${at} returns ${pattern}`, async () => pattern.test(await read(at)));
  const restartWithDamage = async (at: number): Promise<number> => {
    const { pid, config, data } = cluster.file.nodes[at] ?? assert.fail();
    await waitForRead(at, /\[\[1\]\]/);
    await killPid(pid, 'SIGTERM');
    corruptPage(data);
    startNode(t, config);
    await waitForRead(at, /malformed \(SQLITE_CORRUPT\).*"storage_failed"/);
    return at;
  };

  await t.test('refuses a backup, and receives a snapshot after a content check', async () => {
    const at = await restartWithDamage((leader + 1) % 3);
    const backup = await cluster.request(at, '/db/backup?noleader');
    assert.match(backup.text, /damaged.*"storage_failed"/);
    await eventually('a content check detects the damage', async () => {
      const { text } = await cluster.request(leader, '/consistency?timeout=25s', {
        method: 'POST',
      });
      return text.includes('followers_differ');
    });
    await waitForRead(at, /\[\[1\]\]/);
  });

  await t.test('receives a snapshot when a write hits the page', async () => {
    const at = await restartWithDamage((leader + 2) % 3);
    const body = JSON.stringify(['INSERT INTO t VALUES (2)']);
    await retryDuringElection(() => cluster.request(leader, '/db/execute', { body }));
    await waitForRead(at, /\[\[3\]\]/);
  });
});

test('a leader too damaged to send a snapshot steps down, and both nodes are repaired', async (t) => {
  const cluster = await Cluster.startSteady(['--no-restart']);
  t.after(() => cluster.remove());
  await cluster.execute(0, ['CREATE TABLE t (a)', 'INSERT INTO t VALUES (1)']);
  const { at: leader } = await cluster.waitForLeader();
  const stoppedNode = cluster.file.nodes[(leader + 1) % 3] ?? assert.fail();
  await killPid(stoppedNode.pid, 'SIGTERM');
  for (const name of 'uvw') await cluster.execute(leader, [`CREATE TABLE ${name} (a)`]);
  await eventually('the leader compacts the entries that the follower lacks', async () => {
    await cluster.request(leader, '/snapshot?trailing_logs=1', { method: 'POST' });
    const { text } = await cluster.request(leader, '/status');
    const indexOf = (name: string) => Number(new RegExp(`"${name}": ?"?(\\d+)`).exec(text)?.[1]);
    return indexOf('last_snapshot_index') >= indexOf('last_log_index') - 1;
  });
  corruptPage(cluster.file.nodes[leader]?.data ?? assert.fail());
  startNode(t, stoppedNode.config);
  const query = '/db/query?level=none&q=SELECT+sum(a),(SELECT+count(*)+FROM+w)+FROM+t';
  const hasAllData = async (at: number): Promise<boolean> =>
    (await cluster.request(at, query).catch(() => undefined))?.text.includes('[[1,0]]') === true;
  await eventually('the follower has caught up', () => hasAllData((leader + 1) % 3));
  assert.notEqual((await cluster.waitForLeader()).at, leader);
  await eventually('the old leader has a snapshot', () => hasAllData(leader));
});

test('a leader that hits a damaged page during a write steps down and is repaired', async (t) => {
  const cluster = await Cluster.startSteady(['--no-restart']);
  t.after(() => cluster.remove());
  await cluster.execute(0, ['CREATE TABLE t (a)', 'INSERT INTO t VALUES (1)']);
  const { at: leader, term } = await cluster.waitForLeader();
  corruptPage(cluster.file.nodes[leader]?.data ?? assert.fail());
  const body = JSON.stringify(['INSERT INTO t VALUES (2)']);
  const { text } = await cluster.request(leader, '/db/execute', { body });
  assert.match(text, /"code":"storage_failed".*"applied":"no"/);
  await cluster.execute((await cluster.waitForLeader(leader, term)).at, [
    'INSERT INTO t VALUES (2)',
  ]);
  await eventually('the old leader has a snapshot', async () => {
    const response = await cluster.request(leader, '/db/query?level=none&q=SELECT+sum(a)+FROM+t');
    return response.text.includes('[[3]]');
  });
});
