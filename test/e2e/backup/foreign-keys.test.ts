// A new cluster enforces foreign keys, and no way from a backup into one changes that unasked.
import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryDirectory } from '#test/db/support.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { initFirst, prepareEmptyCluster } from '#test/harness/join.ts';
import { eventually } from '#test/harness/wait.ts';
import { untilArchived } from './stores.ts';

process.umask(0o077);

const [on, off] = ['--db.foreignKeys=true', '--db.foreignKeys=false'];

const run = (cluster: Cluster, ...args: readonly string[]) =>
  cluster.command([...args, '--data', cluster.node(0).directory]).expectExit();

/** As the writer, a reader, the shell and the status see it. */
const assertKeys = async (cluster: Cluster, areOn: boolean): Promise<void> => {
  const { text } = await cluster.tryExecute(0, ['INSERT INTO child VALUES (7)']);
  assert.match(text, areOn ? /FOREIGN KEY/ : /"rows_affected":1/);
  assert.deepEqual(await cluster.query(0, 'PRAGMA foreign_keys'), [[Number(areOn)]]);
  const { stdout } = await run(cluster, 'shell', 'PRAGMA foreign_keys');
  assert.equal(stdout, `${Number(areOn)}\n`);
  assert.equal((await cluster.request(0, '/status?key=store.sqlite3.foreign_keys')).json, areOn);
};

test('a backup of a cluster with the default settings', async (t) => {
  const directory = temporaryDirectory(t);
  const [store, storeFile] = [join(directory, 'store'), join(directory, 'store.json')];
  mkdirSync(store);
  writeFileSync(join(store, 'stockade-store'), '');
  writeFileSync(storeFile, JSON.stringify({ type: 'directory', path: store }));
  const rebuild = [`store=${storeFile}`, 'interval=1h', 'rebuild=true'].map(
    (setting) => `--backup.auto.${setting}`,
  );
  const initialize = async () => {
    const cluster = await prepareEmptyCluster();
    t.after(() => cluster.remove());
    return { cluster, node: await initFirst(cluster) };
  };
  const lost = await initialize();
  await lost.node.serve();
  await lost.cluster.execute(0, [
    'CREATE TABLE p(id PRIMARY KEY); CREATE TABLE child(p REFERENCES p ON DELETE CASCADE)',
    'INSERT INTO p VALUES (1), (2); INSERT INTO child VALUES (1), (2); DELETE FROM p WHERE id = 1',
  ]);
  assert.doesNotMatch(readFileSync(lost.node.config, 'utf8'), /foreignKeys/);
  await run(lost.cluster, 'shell', 'DELETE FROM p');
  assert.deepEqual(await lost.cluster.query(0, 'SELECT count(*) FROM child'), [[0]]);
  await assertKeys(lost.cluster, true);
  const saved = join(directory, 'saved.sqlite');
  await run(lost.cluster, 'backup', saved);
  // The first backup then has the tables.
  await lost.node.stop();
  await lost.node.serve(...rebuild);
  const statusOf = async () => JSON.parse((await lost.cluster.request(0, '/status')).text);
  await eventually('a backup is stored', async () => (await statusOf()).backups.last_stored);
  await untilArchived(statusOf);
  await lost.node.stop();
  const stored = join(store, readdirSync(store).find((name) => name.endsWith('.sqlite.gz')) ?? '');

  await t.test('passes its record on to a cluster without the setting', async () => {
    const sources = [[`--restore.auto.store=${storeFile}`], [`--restore.auto.file=${stored}`]];
    for (const settings of [...sources, rebuild]) {
      const { cluster, node } = await initialize();
      await node.serve(...settings);
      await assertKeys(cluster, true);
      if (settings !== rebuild)
        assert.doesNotMatch((await run(cluster, 'restore', stored, '--force')).stderr, /warning/);
      await node.stop();
    }
  });

  const withOrphan = join(directory, 'orphan.sqlite');
  await t.test('creates a cluster without keys if that is chosen, which keeps that', async () => {
    const { cluster, node } = await initialize();
    await node.serve(off, `--restore.auto.store=${storeFile}`);
    await node.stop();
    await node.serve();
    for (const source of [['--store', storeFile], [stored]]) {
      const { stderr } = await run(cluster, 'restore', ...source, '--force');
      assert.match(stderr, /with foreign keys on, but this cluster has them off.*is loaded/s);
    }
    await assertKeys(cluster, false);
    await run(cluster, 'backup', withOrphan);
    await node.stop();
  });

  await t.test('creates no cluster if it has no record, until the setting is chosen', async () => {
    const { cluster, node } = await initialize();
    const settings = [`--restore.auto.file=${saved}`, '--restore.auto.onFailure=continue'];
    const { stderr } = await node.start(...settings).expectExit(78);
    assert.match(stderr, /saved.sqlite does not record.*Set db.foreignKeys to true or false/s);
    await node.serve(on, ...settings);
    await assertKeys(cluster, true);

    const restored = await run(cluster, 'restore', withOrphan, '--force');
    assert.match(restored.stderr, /warning: the data has orphans.*: 1 in child\./);
    await assertKeys(cluster, true);
  });
});
