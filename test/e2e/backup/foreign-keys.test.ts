// No way from a backup into a cluster changes `db.foreignKeys` without a word.
import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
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

const acceptsOrphan = async (cluster: Cluster): Promise<boolean> => {
  const { text } = await cluster.tryExecute(0, ['INSERT INTO child VALUES (7)']);
  assert.match(text, /FOREIGN KEY|"rows_affected":1/);
  return !text.includes('FOREIGN KEY');
};

test('a backup of a cluster with foreign keys on', async (t) => {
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
  await lost.node.serve(on, ...rebuild);
  await lost.cluster.execute(0, [
    'CREATE TABLE p(id PRIMARY KEY); CREATE TABLE child(p REFERENCES p)',
  ]);
  const saved = join(directory, 'saved.sqlite');
  await run(lost.cluster, 'backup', saved);
  const statusOf = async () => JSON.parse((await lost.cluster.request(0, '/status')).text);
  await eventually(
    'a backup is stored',
    async () => (await statusOf()).backups.last_stored ?? false,
  );
  await untilArchived(statusOf);
  await lost.node.stop();
  const stored = join(store, readdirSync(store).find((name) => name.endsWith('.sqlite.gz')) ?? '');

  await t.test('creates no cluster until the setting is chosen', async () => {
    const { cluster, node } = await initialize();
    const objects = readdirSync(store);
    for (const settings of [
      rebuild,
      [`--restore.auto.store=${storeFile}`, '--restore.auto.onFailure=continue'],
      [`--restore.auto.file=${stored}`, '--restore.auto.onFailure=continue'],
    ]) {
      const { stderr } = await node.start(...settings).expectExit(78);
      assert.match(stderr, /foreign keys on.*Set db.foreignKeys to true on every node/s);
    }
    assert.deepEqual(readdirSync(store), objects);
    await node.serve(on, ...rebuild);
    assert.equal(await acceptsOrphan(cluster), false);
    const { stderr } = await run(cluster, 'restore', stored, '--force');
    assert.doesNotMatch(stderr, /foreign/);
    await node.stop();
  });

  await t.test('creates a cluster without them if that is chosen', async () => {
    const { cluster, node } = await initialize();
    await node.serve(off, `--restore.auto.store=${storeFile}`);
    for (const source of [['--store', storeFile], [stored]]) {
      const { stderr } = await run(cluster, 'restore', ...source, '--force');
      assert.match(stderr, /with foreign keys on, but this cluster has them off.*is loaded/s);
    }
  });

  await t.test('is used as before if it does not record them', async () => {
    const { cluster, node } = await initialize();
    await node.serve(`--restore.auto.file=${saved}`);
    assert.equal(await acceptsOrphan(cluster), true);
  });
});
