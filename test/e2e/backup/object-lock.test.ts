// The settings, the policy and the commands of
// docs/guides/backups.md#backups-that-a-node-cannot-delete, with a real S3 server that enforces
// Object Lock.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { requireWritable } from '#backup/sharing/try-store.ts';
import { readObject, writeObject } from '#backup/store/backup-store.ts';
import { readStoreSettings, withStore } from '#backup/store/open-store.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { openEngine } from '#db/sqlite/connection.ts';
import { administrator, startSeaweed } from '#test/e2e/infrastructure/encrypted-store.ts';
import { requires } from '#test/e2e/infrastructure/programs.ts';
import { stockade } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';
import { sectionOf } from '#test/support/manual.ts';
import { SingleNode } from './single-node.ts';
import { restoreRows } from './stores.ts';

process.umask(0o077);

const guide = sectionOf('docs/guides/backups.md', 'Backups that a node cannot delete');
const [lock, lifecycle, policy] = [...guide.matchAll(/```json\n(.*?)```/gs)].map(([, text = '']) =>
  JSON.parse(text),
);
const commandsOf = (program: string): readonly string[][] =>
  [...guide.matchAll(new RegExp(`^ +${program} (.*)`, 'gm'))].map(([, line = '']) =>
    line.split(' '),
  );

const bucket = { Bucket: 'my-backups' };
const nodeKeys = { accessKeyId: 'node', secretAccessKey: 'node-secret' };
const identityOf = ({ accessKeyId, secretAccessKey }: typeof nodeKeys) => ({
  name: accessKeyId,
  credentials: [{ accessKey: accessKeyId, secretKey: secretAccessKey }],
});
const access = {
  identities: [{ ...identityOf(administrator), actions: ['Admin'] }, identityOf(nodeKeys)],
};
const [statement] = policy.Statement;
/** At AWS, `s3:PutObject` includes them. */
const multipartActions = [
  's3:CreateMultipartUpload',
  's3:UploadPart',
  's3:CompleteMultipartUpload',
];
/** The node's identity has no rights of its own, and gets those of the guide from the bucket. */
const bucketPolicy = JSON.stringify({
  ...policy,
  Statement: [{ ...statement, Principal: '*', Action: [...statement.Action, ...multipartActions] }],
});

test(
  'BAK-10: backups in a locked bucket survive a compromised node',
  requires('weed', 'rclone'),
  async (t) => {
    const { directory, endpoint, connect } = await startSeaweed(
      t,
      { ...bucket, ObjectLockEnabledForBucket: true },
      access,
    );
    const [admin, attacker] = [connect(administrator), connect(nodeKeys)];
    await admin.putObjectLockConfiguration({ ...bucket, ObjectLockConfiguration: lock });
    await admin.putBucketLifecycleConfiguration({ ...bucket, LifecycleConfiguration: lifecycle });
    await admin.putBucketPolicy({ ...bucket, Policy: bucketPolicy });
    const storeFile = join(directory, 'store.json');
    const location = {
      endpoint,
      insecure: true,
      pathStyle: true,
      bucket: bucket.Bucket,
      prefix: 'production',
    };
    writeFileSync(storeFile, JSON.stringify({ type: 's3', ...location, ...nodeKeys }));
    const settings = readStoreSettings(storeFile, systemFiles);
    await withStore(settings, requireWritable);

    const node = await SingleNode.prepare(t);
    await node.start({ storeFile });
    await node.untilArchived();
    await node.execute("CREATE TABLE t AS SELECT 'kept' AS a");
    await node.untilArchived();
    await withStore(settings, async (store) => {
      const inParts = randomBytes(9 * 1024 * 1024);
      await writeObject(store, 'large', inParts);
      assert.ok(inParts.equals(await readObject(store, 'large', inParts.length)));
      await store.remove('large');
    });
    // Versions have their time in whole seconds.
    const safeMs = Math.ceil(Date.now() / 1000) * 1000;
    await eventually('a later second has begun', async () => Date.now() > safeMs + 1000);

    await node.execute("INSERT INTO t VALUES('forged')");
    await node.untilArchived();
    assert.deepEqual((await node.status()).alarms, []);
    await node.stop();
    await withStore(settings, async (store) => {
      for (const { name } of await store.list()) {
        await writeObject(store, name, Buffer.from('ransom'));
        await store.remove(name);
      }
    });
    const denied = { name: 'AccessDenied' };
    const { Versions: versions = assert.fail() } = await admin.listObjectVersions(bucket);
    for (const { Key, VersionId } of versions) {
      for (const client of [attacker, admin]) {
        await assert.rejects(client.deleteObject({ ...bucket, Key, VersionId }), denied, Key);
      }
    }
    await assert.rejects(
      attacker.putObjectLockConfiguration({ ...bucket, ObjectLockConfiguration: lock }),
      denied,
    );
    await assert.rejects(attacker.deleteBucketLifecycle(bucket), denied);
    assert.equal((await restoreRows(t, storeFile)).code, 1);

    const env = {
      PATH: process.env['PATH'],
      HOME: directory,
      RCLONE_CONFIG_S3_TYPE: 's3',
      RCLONE_CONFIG_S3_PROVIDER: 'Other',
      RCLONE_CONFIG_S3_ENDPOINT: endpoint,
      RCLONE_CONFIG_S3_ACCESS_KEY_ID: administrator.accessKeyId,
      RCLONE_CONFIG_S3_SECRET_ACCESS_KEY: administrator.secretAccessKey,
    };
    for (const words of commandsOf('rclone')) {
      const args = words.map((word) => (word === 'TIME' ? new Date(safeMs).toISOString() : word));
      await promisify(execFile)('rclone', args, { cwd: directory, env });
    }
    for (const args of commandsOf('stockade')) {
      const { code, stderr } = await stockade(args, directory);
      assert.equal(code, 0, stderr);
    }
    using restored = openEngine(join(directory, 'before.sqlite'), { readonly: true });
    assert.equal(restored.value('SELECT group_concat(a) FROM t'), 'kept');
  },
);
