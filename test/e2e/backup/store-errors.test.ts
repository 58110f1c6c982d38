// A node and the commands meet expired credentials, throttling and broken downloads.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { S3Server } from '#test/backup/store/s3-server.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { eventually } from '#test/harness/wait.ts';
import { SingleNode } from './single-node.ts';
import { restoreRows } from './stores.ts';

process.umask(0o077);

test('a store with passing faults', async (t) => {
  const server = await S3Server.start(t, { plain: true });
  const directory = temporaryDirectory(t);
  const [storeFile, profile] = [join(directory, 'store.json'), join(directory, 'credentials')];
  const settings = server.settings({ insecure: true });
  const { accessKeyId: _id, secretAccessKey, ...keyless } = settings;
  const issueKey = (id: string): void => {
    server.otherKeyIds.add(id);
    writeFileSync(
      profile,
      `[default]\naws_access_key_id=${id}\naws_secret_access_key=${String(secretAccessKey)}\n`,
    );
  };
  issueKey('FIRST');
  writeFileSync(storeFile, JSON.stringify(keyless));
  const node = await SingleNode.prepare(t);
  const running = await node.start({
    storeFile,
    environment: { AWS_SHARED_CREDENTIALS_FILE: profile },
  });
  await node.untilArchived();

  await t.test('a node reads its credentials again after a refusal, without an alarm', async () => {
    issueKey('SECOND');
    server.fault = ({ accessKeyId }) =>
      accessKeyId === 'FIRST' ? { status: 400, code: 'ExpiredToken' } : undefined;
    await node.execute("CREATE TABLE t AS SELECT 'kept' AS a");
    await node.untilArchived();
    assert.doesNotMatch(running.stderr, /ExpiredToken/);
  });

  await t.test('an idle node reads them again on SIGHUP', async () => {
    issueKey('THIRD');
    running.kill('SIGHUP');
    await eventually('the archive uses the new key', async () =>
      server.seen.some(({ accessKeyId, url }) => accessKeyId === 'THIRD' && url.includes('claim')),
    );
  });

  await node.stop();
  writeFileSync(storeFile, JSON.stringify(settings));
  /** Throttles more requests than the SDK repeats, and breaks the first download of each object. */
  const injectFaults = (): void => {
    let throttledLeft = 5;
    const broken = new Set<string>();
    server.fault = ({ method, url }) => {
      if (throttledLeft-- > 0) return { status: 503, code: 'SlowDown' };
      if (method !== 'GET' || !url.includes('.gz') || broken.has(url)) return undefined;
      broken.add(url);
      return 'cut';
    };
  };
  const waits = /waiting for the store.*SlowDown.*waiting for the store.*interrupted/s;

  await t.test('a restore waits, and says so', async () => {
    injectFaults();
    const { rows, stderr } = await restoreRows(t, storeFile);
    assert.deepEqual(rows, ['kept'], stderr);
    assert.match(stderr, waits);
  });

  await t.test('so does a rebuild', async (step) => {
    injectFaults();
    const rebuilt = await SingleNode.prepare(step);
    const { stderr } = await rebuilt.start({ storeFile, flags: ['--backup.auto.rebuild=true'] });
    assert.match(stderr, waits);
    assert.match(await rebuilt.execute('SELECT a FROM t', '/db/query'), /kept/);
  });
});
