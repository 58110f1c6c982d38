// Encrypted backups to a real S3 server (SeaweedFS), checked with the real `age` program.
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { test } from 'node:test';
import { gunzipSync } from 'node:zlib';
import { CreateBucketCommand, S3Client } from '@aws-sdk/client-s3';
import { completeBackups, readManifest } from '#backup/store/catalog.ts';
import { openStore, readStoreSettings } from '#backup/store/open-store.ts';
import { systemFiles } from '#io/file-system.ts';
import {
  Cluster,
  eventually,
  freePortBase,
  removeDirectory,
  stockade,
} from '#test/e2e/support/cluster.ts';
import { killAndWait } from '#test/e2e/support/run-node.ts';
import { requires } from './programs.ts';

const credentials = { accessKeyId: 'stockade', secretAccessKey: 'test-secret' };

const spawnSeaweed = (directory: string, port: number) => {
  const ports = ['s3', 'master', 'volume', 'filer'].flatMap((service, at) => [
    `-${service}.port=${port + 10 * at}`,
    `-${service}.port.grpc=${port + 10 * at + 1}`,
  ]);
  const options = [
    '-ip=127.0.0.1',
    '-ip.bind=127.0.0.1',
    '-master.volumeSizeLimitMB=16',
    '-volume.max=32',
    '-master.telemetry=false',
    '-s3.port.iceberg=0',
  ];
  return spawn(
    'weed',
    [`-logdir=${directory}`, 'server', '-s3', `-dir=${directory}`, ...options, ...ports],
    {
      cwd: directory,
      stdio: 'ignore',
      env: {
        PATH: process.env['PATH'],
        AWS_ACCESS_KEY_ID: credentials.accessKeyId,
        AWS_SECRET_ACCESS_KEY: credentials.secretAccessKey,
      },
    },
  );
};

test('encrypted backups in S3', requires('age', 'weed'), async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-s3-'));
  const port = await freePortBase(4);
  const seaweed = spawnSeaweed(directory, port);
  t.after(() => killAndWait(seaweed, 'SIGKILL').then(() => removeDirectory(directory)));
  const endpoint = `http://127.0.0.1:${port}`;
  const s3 = new S3Client({
    endpoint,
    region: 'us-east-1',
    forcePathStyle: true,
    credentials: { ...credentials },
  });
  t.after(() => s3.destroy());
  await eventually('the bucket is created', () => {
    assert.equal(seaweed.exitCode, null);
    return s3.send(new CreateBucketCommand({ Bucket: 'backups' })).catch(() => false);
  });

  const key = join(directory, 'backup.key');
  const wrongKey = join(directory, 'wrong.key');
  for (const path of [key, wrongKey]) execFileSync('age-keygen', ['-o', path], { stdio: 'ignore' });
  const recipients = [execFileSync('age-keygen', ['-y', key], { encoding: 'utf8' }).trim()];
  const storeFile = join(directory, 'store.json');
  const settings = { type: 's3', endpoint, insecure: true, pathStyle: true, bucket: 'backups' };
  writeFileSync(storeFile, JSON.stringify({ ...settings, ...credentials, recipients }), {
    mode: 0o600,
  });
  const store = await openStore(readStoreSettings(storeFile, systemFiles), systemFiles, t.signal);
  t.after(() => store.close());

  const source = await Cluster.startWith(
    `backup:\n  auto:\n    store: '${storeFile}'\n    interval: 3s\n`,
    [],
    1,
  );
  t.after(() => source.remove());
  // The random blob makes the object longer than one of age's 64 KiB chunks.
  await source.execute(0, ["CREATE TABLE t AS SELECT 'red kite' AS bird, randomblob(300000) AS b"]);
  const name = await eventually('a backup has the row', async () => {
    const [newest] = completeBackups(await store.list());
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

  await t.test('the age program decrypts the object', () => {
    assert.match(name, /\.sqlite\.gz\.age$/);
    const database = gunzipSync(execFileSync('age', ['-d', '-i', key], { input: object }));
    assert.match(database.toString('latin1'), /^SQLite format 3.*red kite/s);
  });

  await t.test('backups verify checks it, and it restores a new cluster', async () => {
    const verified = await stockade(['backups', 'verify', '--store', storeFile, '--identity', key]);
    assert.match(verified.stdout, /is intact: 1 rows/, verified.stderr);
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
    await store.put(name, {
      bytes: truncated.length,
      read: (into, position) => truncated.copy(into, 0, position),
    });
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
