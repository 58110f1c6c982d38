// A corrupt page on one replica fails reads and backups there. The node is repaired from a snapshot
// when a content check or a write hits the page.
import assert from 'node:assert/strict';
import { closeSync, openSync, readFileSync, writeFileSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { test } from 'node:test';
import { systemFiles } from '#base/io/file-system.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { killPid, startNode } from '#test/e2e/support/run-node.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { retryDuringElection } from '#test/harness/retry.ts';
import { eventually } from '#test/harness/wait.ts';

/** Overwrites the first page of a table on a stopped or idle node. */
const corruptPage = (data: string, table: string): void => {
  const path = currentDatabaseFiles(data, systemFiles).database;
  const database = new DatabaseSync(path);
  const root = database.prepare('SELECT rootpage FROM sqlite_schema WHERE name = ?').get(table);
  database.exec('PRAGMA wal_checkpoint(TRUNCATE)');
  database.close();
  const file = openSync(path, 'r+');
  writeSync(file, Buffer.alloc(4096, 0xff), 0, 4096, (Number(root?.['rootpage']) - 1) * 4096);
  closeSync(file);
};

/** Lets a stopped node be repaired again within the hour. */
const forgetRepair = (data: string): void => {
  const path = join(data, 'consistency.json');
  writeFileSync(path, JSON.stringify({ ...JSON.parse(readFileSync(path, 'utf8')), repairedMs: 0 }));
};

test('a replica with a damaged page', async (t) => {
  // The steps choose whether the damaged node leads.
  const cluster = await Cluster.startSteady(['--no-restart']);
  t.after(() => cluster.remove());
  const { at: leader } = await cluster.waitForLeader();
  const [first, second] = [(leader + 1) % 3, (leader + 2) % 3];
  const { nodes } = cluster.file;
  const pids = nodes.map(({ pid }) => pid);
  const dataOf = (at: number): string => nodes[at]?.data ?? assert.fail();
  const stop = (at: number) => killPid(pids[at] ?? assert.fail(), 'SIGINT');
  const start = (at: number): void => {
    pids[at] = startNode(t, nodes[at]?.config ?? '').pid ?? assert.fail();
  };
  const createTable = (table: string) =>
    cluster.execute(leader, [`CREATE TABLE ${table} (a)`, `INSERT INTO ${table} VALUES (1)`]);
  const waitForRead = (at: number, table: string, pattern: RegExp) =>
    eventually(`node ${at} returns ${pattern}`, async () => {
      const path = `/db/query?level=none&q=SELECT+sum(a)+FROM+${table}`;
      return pattern.test((await cluster.request(at, path).catch(() => undefined))?.text ?? '');
    });
  /** The check that follows an earlier snapshot would otherwise find the next damage first. */
  const confirmCopies = () =>
    eventually('all nodes are equal', async () => {
      const { text } = await cluster.request(leader, '/consistency', { method: 'POST' });
      // After a failed check, the report is that of the one before.
      if (!text.includes('"content_error":"","running":false')) return false;
      return /"content":.*"result":"agree"/.test(text) && !text.includes('"digest":""');
    });
  const restartWithDamage = async (at: number, table: string): Promise<void> => {
    await createTable(table);
    await waitForRead(at, table, /\[\[1\]\]/);
    await confirmCopies();
    await stop(at);
    corruptPage(dataOf(at), table);
    start(at);
    await waitForRead(at, table, /malformed \(SQLITE_CORRUPT\).*"storage_failed"/);
  };

  await t.test('refuses a backup, and receives a snapshot after a content check', async () => {
    await restartWithDamage(first, 'checked');
    const backup = await cluster.request(first, '/db/backup?noleader');
    assert.match(backup.text, /damaged.*"storage_failed"/);
    await eventually('a content check detects the damage', async () => {
      const { text } = await cluster.request(leader, '/consistency?timeout=25s', {
        method: 'POST',
      });
      return text.includes('followers_differ');
    });
    await waitForRead(first, 'checked', /\[\[1\]\]/);
  });

  await t.test('receives a snapshot when a write hits the page', async () => {
    await restartWithDamage(second, 'written');
    const body = JSON.stringify(['INSERT INTO written VALUES (2)']);
    await retryDuringElection(() => cluster.request(leader, '/db/execute', { body }));
    await waitForRead(second, 'written', /\[\[3\]\]/);
  });

  await t.test(
    'a leader too damaged to send a snapshot steps down, and both nodes are repaired',
    async () => {
      await cluster.transferTo(leader);
      await confirmCopies();
      await createTable('sent');
      await stop(first);
      // The next test damages it again.
      forgetRepair(dataOf(first));
      for (const table of 'uvw') await createTable(table);
      await eventually('the leader compacts the entries that the follower lacks', async () => {
        await cluster.request(leader, '/snapshot?trailing_logs=1', { method: 'POST' });
        const { text } = await cluster.request(leader, '/status');
        const indexOf = (name: string) =>
          Number(new RegExp(`"${name}": ?"?(\\d+)`).exec(text)?.[1]);
        return indexOf('last_snapshot_index') >= indexOf('last_log_index') - 1;
      });
      corruptPage(dataOf(leader), 'sent');
      start(first);
      const waitForAllData = (at: number) => waitForRead(at, 'sent+JOIN+w+USING(a)', /\[\[1\]\]/);
      await waitForAllData(first);
      assert.notEqual((await cluster.waitForLeader(first)).at, leader);
      await waitForAllData(leader);
    },
  );

  await t.test(
    'a leader that hits a damaged page during a write steps down and is repaired',
    async () => {
      const { term } = await cluster.transferTo(first);
      await confirmCopies();
      await createTable('led');
      await waitForRead(first, 'led', /\[\[1\]\]/);
      corruptPage(dataOf(first), 'led');
      const insert = ['INSERT INTO led VALUES (2)'];
      const { text } = await cluster.request(first, '/db/execute', {
        body: JSON.stringify(insert),
      });
      assert.match(text, /"code":"storage_failed".*"applied":"no"/);
      await cluster.execute((await cluster.waitForLeader(first, term)).at, insert);
      await waitForRead(first, 'led', /\[\[3\]\]/);
    },
  );
});
