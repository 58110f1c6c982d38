// Processes that a node waits for, and that would keep it from the next image, load or checkpoint.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { openLoad } from '#backup/load/open-load.ts';
import { hashedLogBytesMax, lookEveryMs } from '#consistency/bounds.ts';
import { ContentHasher } from '#consistency/content-hasher.ts';
import { uploadsFolder } from '#db/storage/generations.ts';
import { systemFiles } from '#io/file-system.ts';
import { intakeStartMs } from '#snapshot/bounds.ts';
import { type ImageIntakeOptions, ImageIntakeProcess } from '#snapshot/snapshot-intake.ts';
import { temporaryFolder, writerIn } from '#test/db/support.ts';

test('an image whose process does not get ready is given up', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const onFinished = t.mock.fn<ImageIntakeOptions['onFinished']>();
  const options = { folder: temporaryFolder(t), cluster: '', offer: {}, onFinished };
  const intake = new ImageIntakeProcess(options as unknown as ImageIntakeOptions);
  t.mock.timers.tick(intakeStartMs);
  assert.match(JSON.stringify(onFinished.mock.calls[0]?.arguments), /did not start in time/);
  intake.release();
  await intake.ended;
});

test('a load whose process does not answer fails', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const opening = openLoad(temporaryFolder(t));
  t.mock.timers.tick(120_000);
  await assert.rejects(opening, { code: 'storage_failed' });
});

test('a load whose process is killed leaves no upload', async (t) => {
  const folder = temporaryFolder(t);
  const load = await openLoad(folder);
  assert.equal(systemFiles.list(uploadsFolder(folder)).length, 1);
  t.mock.timers.enable({ apis: ['setTimeout'] });
  void load.build().catch(() => undefined);
  t.mock.timers.tick(120_000);
  await load.ended;
  assert.deepEqual(systemFiles.list(uploadsFolder(folder)), []);
});

test('a content check ends where the write-ahead log has outgrown its bound', async (t) => {
  const folder = temporaryFolder(t);
  writerIn(t, folder);
  const status: typeof systemFiles.status = (path) => {
    const found = systemFiles.status(path);
    return found && path.endsWith('-wal') ? { ...found, bytes: hashedLogBytesMax + 1 } : found;
  };
  const hasher = new ContentHasher(folder, { ...systemFiles, status });
  t.after(() => hasher.close());
  assert.equal(await hasher.prepare('01'), true);
  t.mock.timers.enable({ apis: ['setInterval'] });
  hasher.begin(0, () => undefined);
  t.mock.timers.tick(lookEveryMs);
  assert.match((await hasher.collect('01')).reason, /write-ahead log/);
});
