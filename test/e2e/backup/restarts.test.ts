// What the store keeps and loses when a single node starts again.
import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import type { Manifest } from '#backup/store/object-names.ts';
import { dayMs } from '#test/backup/support.ts';
import { stockade } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';
import { SingleNode } from './single-node.ts';
import { restoreRows, storeKinds } from './stores.ts';

process.umask(0o077);

const forkAlarm = /"alarm":"archive_forked"/;

test('a node that returns from a disk snapshot pages, and the newer writes stay', async (t) => {
  const node = await SingleNode.prepare(t);
  const storeFile = await storeKinds[0].create(t);
  await node.start({ storeFile });
  await node.execute("CREATE TABLE t AS SELECT 'old' AS a");
  await node.untilArchived();
  await node.stop();
  const directory = node.copy();
  const restarted = await node.start({ storeFile });
  await node.execute("INSERT INTO t VALUES('new')");
  await node.untilArchived();
  await node.stop();
  assert.doesNotMatch(restarted.stderr, forkAlarm);

  const returned = await node.start({ storeFile, directory });
  await returned.waitForOutput(forkAlarm);
  await node.untilArchived();
  assert.match((await restoreRows(t, storeFile)).stderr, /more than one history/);

  // The steps of "Resolving a fork" in docs/guides/restoring.md.
  const passwordFile = join(dirname(directory), 'admin.password');
  const other = ['--store', storeFile, '--timeline', '1', '--force'];
  for (const command of [
    ['restore', ...other, '--server', directory, '--user=admin', '--password-file', passwordFile],
    ['backups', 'discard', ...other],
  ]) {
    const { code, stderr } = await stockade(command);
    assert.equal(code, 0, stderr);
    await node.untilArchived();
  }
  await eventually('no alarm remains', async () => (await node.status()).alarms.length === 0);
  assert.deepEqual((await restoreRows(t, storeFile)).rows, ['old', 'new']);
});

test('the time that a node was idle still counts after it is killed', async (t) => {
  const node = await SingleNode.prepare(t);
  const storeFile = await storeKinds[0].create(t);
  const store = join(dirname(storeFile), 'store');
  /** Returns the cluster time of the write, from the manifest of the next backup. */
  const writeAndBackUp = async (sql: string): Promise<number> => {
    await node.execute(sql);
    const index = (await node.status()).store.raft.applied_index;
    const name = await eventually('the write is in a backup', async () =>
      readdirSync(store).find((one) => one.endsWith(`-${index}.sqlite.gz.json`)),
    );
    return (JSON.parse(readFileSync(join(store, name), 'utf8')) as Manifest).clusterTimeMs;
  };
  const start = (keepFor: string) =>
    node.start({ storeFile, interval: '1s', flags: [`--backup.auto.keepFor=${keepFor}`] });
  const first = await start('2s');
  const writeMs = await writeAndBackUp('CREATE TABLE t(a)');
  const path = join(node.directory, 'data', 'cluster-time');
  const saved = await eventually('the time since the write is saved', async () => {
    const bytes = existsSync(path) ? readFileSync(path) : Buffer.alloc(0);
    const isSaved = bytes.length > 0 && bytes.readDoubleLE(0) === writeMs;
    return isSaved && bytes.readDoubleLE(8) > writeMs && bytes;
  });
  await first.stop('SIGKILL');

  // As if it had been idle for a day, which no slow start can explain.
  for (const at of [8, 24]) saved.writeDoubleLE(writeMs + dayMs, at);
  writeFileSync(path, saved);
  const second = await start('1s');
  await second.waitForOutput(/lower than the store has recorded/);
  assert.ok((await writeAndBackUp('CREATE TABLE u(a)')) > writeMs + dayMs);
});
