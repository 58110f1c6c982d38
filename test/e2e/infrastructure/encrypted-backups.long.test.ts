// Encrypted backups to a real S3 server (SeaweedFS), checked with the real `age` program.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { test } from 'node:test';
import { gunzipSync } from 'node:zlib';
import { writeObject } from '#backup/store/backup-store.ts';
import { readCatalog } from '#backup/store/catalog.ts';
import { readManifest } from '#backup/store/object-names.ts';
import { killAndWait } from '#test/e2e/support/run-node.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';
import { startEncryptedStore } from './encrypted-store.ts';
import { requires } from './programs.ts';

test('encrypted backups in S3', requires('age', 'weed'), async (t) => {
  const { seaweed, directory, store, storeFile, key, wrongKey } = await startEncryptedStore(t);
  const source = await Cluster.startWith(
    `backup:\n  auto:\n    store: '${storeFile}'\n    interval: 3s\n`,
    [],
    1,
  );
  t.after(() => source.remove());
  // The random blob makes the object longer than one of age's 64 KiB chunks.
  await source.execute(0, ["CREATE TABLE t AS SELECT 'red kite' AS bird, randomblob(300000) AS b"]);
  const name = await eventually('a backup has the row', async () => {
    const newest = (await readCatalog(store)).backups.at(-1);
    return newest !== undefined && (await readManifest(store, newest.name)).rows > 0 && newest.name;
  });
  await source.stop();
  const object = await buffer(store.get(name));

  const target = await Cluster.start(1);
  t.after(() => target.remove());
  const restore = (...args: string[]) =>
    stockade(['restore', '--force', '--server', target.directory, ...args]);
  const birds = () => target.query(0, 'SELECT bird FROM t');
  const assertRefused = async (message: RegExp, ...args: string[]): Promise<void> => {
    const { code, stderr } = await restore(...args);
    assert.notEqual(code, 0);
    assert.match(stderr, message);
    assert.deepEqual(await birds(), [['heron']]);
  };

  await t.test('the age program decrypts the objects', async () => {
    assert.match(name, /\.sqlite\.gz\.age$/);
    const database = gunzipSync(execFileSync('age', ['-d', '-i', key], { input: object }));
    assert.match(database.toString('latin1'), /^SQLite format 3.*red kite/s);
    const { segments } = await readCatalog(store);
    const input = await Promise.all(segments.map((segment) => buffer(store.get(segment.name))));
    const texts = input.map((one) =>
      gunzipSync(execFileSync('age', ['-d', '-i', key], { input: one })),
    );
    assert.match(texts.join(), /CREATE TABLE t AS/);
  });

  await t.test('backups verify checks it, and it restores a new cluster', async () => {
    const verified = await stockade(['backups', 'verify', '--store', storeFile, '--identity', key]);
    assert.match(verified.stdout, /is intact, up to entry \d+, .*: 1 rows/, verified.stderr);
    const { code, stderr } = await restore('--store', storeFile, '--identity', key);
    assert.equal(code, 0, stderr);
    assert.deepEqual(await birds(), [['red kite']]);
    await target.execute(0, ["UPDATE t SET bird = 'heron'"]);
  });

  await t.test('a missing or wrong key changes nothing', async () => {
    await assertRefused(/is encrypted.*--identity/s, '--store', storeFile);
    await assertRefused(/for another key/, '--store', storeFile, '--identity', wrongKey);
  });

  await t.test('a truncated object or file changes nothing', async () => {
    const truncated = object.subarray(0, 200_000);
    await writeObject(store, name, truncated);
    await assertRefused(/has 200000 bytes/, '--store', storeFile, '--identity', key);
    writeFileSync(join(directory, name), truncated);
    await assertRefused(/cannot be decrypted/, join(directory, name), '--identity', key);
  });

  await t.test('an unreachable store changes nothing', async () => {
    await killAndWait(seaweed, 'SIGKILL');
    await assertRefused(/ECONNREFUSED/, '--store', storeFile, '--identity', key);
  });

  await t.test('a downloaded object restores with its key only', async () => {
    writeFileSync(join(directory, name), object);
    await assertRefused(/is encrypted/, join(directory, name));
    const { code, stderr } = await restore(join(directory, name), '--identity', key);
    assert.equal(code, 0, stderr);
    assert.deepEqual(await birds(), [['red kite']]);
  });
});
