// A foreign key that would fail every insert is refused by each way to load, unless it is allowed.
import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileOf } from '#test/db/load/support.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { initFirst, prepareEmptyCluster } from '#test/harness/join.ts';
import { eventually } from '#test/harness/wait.ts';
import { untilArchived } from './stores.ts';

process.umask(0o077);

const brokenSql = 'CREATE TABLE pet(owner REFERENCES "früher"(id));';
const finding = /pet\(owner\) refers to \S+fr.her\S+\(id\), but there is no such table/;

test('a load with a broken foreign key', async (t) => {
  const directory = temporaryDirectory(t);
  const [store, storeFile] = [join(directory, 'store'), join(directory, 'store.json')];
  mkdirSync(store);
  writeFileSync(storeFile, JSON.stringify({ type: 'directory', path: store }));
  const cluster = await prepareEmptyCluster();
  t.after(() => cluster.remove());
  const node = await initFirst(cluster);
  await node.serve();
  const restore = (...args: readonly string[]) =>
    cluster.command(['restore', ...args, '--force', '--data', node.directory]);
  const pets = () => cluster.query(0, "SELECT count(*) FROM sqlite_schema WHERE name = 'pet'");
  const [file, dump] = [fileOf(t, brokenSql), join(directory, 'dump.sql')];
  writeFileSync(dump, `PRAGMA foreign_keys=OFF;\nBEGIN;\n${brokenSql}\nCOMMIT;\n`);

  await t.test('is refused on every route, and names the key and the option', async () => {
    for (const args of [[file], [dump], [dump, '--replace'], [dump, '--in-steps']]) {
      const { stderr } = await restore(...args).expectExit(1);
      assert.match(stderr, finding);
      assert.match(stderr, /Create the parent table.*--allow broken-keys/s);
    }
    for (const path of ['/db/load', '/db/load?plan=copy', '/boot'])
      assert.match(await cluster.responseText(0, path, readFileSync(dump, 'utf8')), finding);
    assert.deepEqual(await pets(), [[0]]);
  });

  await t.test('goes on if it is allowed, and does not fail later scripts', async () => {
    for (const args of [[dump], [dump, '--in-steps'], [file]]) {
      await cluster.execute(0, ['DROP TABLE IF EXISTS pet']);
      await restore(...args, '--allow', 'broken-keys').expectExit();
      assert.deepEqual(await pets(), [[1]]);
    }
    for (const plan of ['write', 'copy']) {
      const response = await cluster.responseText(
        0,
        `/db/load?plan=${plan}`,
        `CREATE TABLE t_${plan}(a)`,
      );
      assert.doesNotMatch(response, /error/);
    }
  });

  await t.test('only warns for a backup from a store', async () => {
    await node.stop();
    await node.serve(`--backup.auto.store=${storeFile}`, '--backup.auto.interval=1h');
    const statusOf = async () => JSON.parse((await cluster.request(0, '/status')).text);
    await eventually('a backup is stored', async () => (await statusOf()).backups.last_stored);
    await untilArchived(statusOf);
    await node.stop();
    const stored = join(store, readdirSync(store).find((one) => one.endsWith('.sqlite.gz')) ?? '');
    const other = await prepareEmptyCluster();
    t.after(() => other.remove());
    const first = await initFirst(other);
    const running = await first.serve(`--restore.auto.store=${storeFile}`);
    assert.match(running.stderr, /pet\(owner\) refers to/);
    for (const source of [['--store', storeFile], [stored]]) {
      const args = ['restore', ...source, '--force', '--data', first.directory];
      assert.match((await other.command(args).expectExit()).stderr, finding);
    }
  });
});
