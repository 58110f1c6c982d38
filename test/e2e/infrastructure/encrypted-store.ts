// An encrypted store in a real S3 server (SeaweedFS), with keys from the real `age-keygen`.
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { type CreateBucketRequest, S3 } from '@aws-sdk/client-s3';
import { openStore, readStoreSettings } from '#backup/store/open-store.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { killAndWait } from '#test/e2e/support/run-node.ts';
import { removeDirectory } from '#test/harness/files.ts';
import { freePortBase } from '#test/harness/ports.ts';
import { eventually } from '#test/harness/wait.ts';

export const administrator = { accessKeyId: 'stockade', secretAccessKey: 'test-secret' };

const spawnSeaweed = (directory: string, port: number, access?: object) => {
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
  if (access !== undefined) {
    writeFileSync(join(directory, 'access.json'), JSON.stringify(access));
    options.push('-s3.config=access.json');
  }
  return spawn(
    'weed',
    [`-logdir=${directory}`, 'server', '-s3', `-dir=${directory}`, ...options, ...ports],
    {
      cwd: directory,
      stdio: 'ignore',
      env: {
        PATH: process.env['PATH'],
        AWS_ACCESS_KEY_ID: administrator.accessKeyId,
        AWS_SECRET_ACCESS_KEY: administrator.secretAccessKey,
      },
    },
  );
};

/**
 * Starts the server with one bucket. Everything is removed when the test ends.
 *
 * @param access its identities; by default there is only the administrator
 */
export const startSeaweed = async (
  t: TestContext,
  bucket: CreateBucketRequest,
  access?: object,
) => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-s3-'));
  const port = await freePortBase(4);
  const seaweed = spawnSeaweed(directory, port, access);
  t.after(() => killAndWait(seaweed, 'SIGKILL').then(() => removeDirectory(directory)));
  const endpoint = `http://127.0.0.1:${port}`;
  const connect = (keys: typeof administrator): S3 => {
    const client = new S3({
      endpoint,
      region: 'us-east-1',
      forcePathStyle: true,
      credentials: { ...keys },
    });
    t.after(() => client.destroy());
    return client;
  };
  const s3 = connect(administrator);
  await eventually('the bucket is created', () => {
    assert.equal(seaweed.exitCode, null);
    return s3.createBucket(bucket).catch(() => false);
  });
  return { seaweed, directory, endpoint, connect };
};

export const startEncryptedStore = async (t: TestContext) => {
  const { seaweed, directory, endpoint } = await startSeaweed(t, { Bucket: 'backups' });
  const key = join(directory, 'backup.key');
  const wrongKey = join(directory, 'wrong.key');
  for (const path of [key, wrongKey]) execFileSync('age-keygen', ['-o', path], { stdio: 'ignore' });
  const recipients = [execFileSync('age-keygen', ['-y', key], { encoding: 'utf8' }).trim()];
  const storeFile = join(directory, 'store.json');
  const settings = { type: 's3', endpoint, insecure: true, pathStyle: true, bucket: 'backups' };
  writeFileSync(storeFile, JSON.stringify({ ...settings, ...administrator, recipients }), {
    mode: 0o600,
  });
  const store = await openStore(readStoreSettings(storeFile, systemFiles), systemFiles, t.signal);
  t.after(() => store.close());
  return { seaweed, directory, store, storeFile, key, wrongKey };
};
