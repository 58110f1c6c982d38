// Unresponsive child processes must not block the next snapshot, load or checkpoint.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { openLoad } from '#backup/load/load-process.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { ContentHasher } from '#cluster/consistency/content-hasher.ts';
import { hashingWalBytesMax, tickMs } from '#cluster/consistency/limits.ts';
import { ReceiveProcess, type ReceiveProcessOptions } from '#cluster/snapshot/snapshot-receiver.ts';
import { uploadsDirectory } from '#db/storage/generations.ts';
import { logIndex } from '#raft/types.ts';
import type { ApplyFeed } from '#replication/apply-feed.ts';
import { temporaryDirectory, writerIn } from '#test/db/support.ts';

/** Simulated time passes so quickly that a child makes no progress for most of it. */
const dayMs = 86_400_000;

test('a snapshot is cancelled if its process does not become ready', async (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] });
  const onFinished = t.mock.fn<ReceiveProcessOptions['onFinished']>();
  const options = { directory: temporaryDirectory(t), cluster: '', offer: {}, onFinished };
  const receiver = new ReceiveProcess(options as unknown as ReceiveProcessOptions);
  t.mock.timers.tick(dayMs);
  assert.match(JSON.stringify(onFinished.mock.calls[0]?.arguments), /hung while it started/);
  receiver.release();
  await receiver.exited;
});

test('a load whose process does not respond fails', async (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] });
  const opening = openLoad(temporaryDirectory(t));
  t.mock.timers.tick(dayMs);
  await assert.rejects(opening, { code: 'statement_too_expensive' });
});

test('a load whose process is killed leaves no upload', async (t) => {
  const directory = temporaryDirectory(t);
  const load = await openLoad(directory);
  assert.equal(systemFiles.list(uploadsDirectory(directory)).length, 1);
  t.mock.timers.enable({ apis: ['setInterval'] });
  void load.build().catch(() => undefined);
  t.mock.timers.tick(dayMs);
  await load.exited;
  assert.deepEqual(systemFiles.list(uploadsDirectory(directory)), []);
});

test('a content check is cancelled when the WAL exceeds its limit', async (t) => {
  const directory = temporaryDirectory(t);
  writerIn(t, directory);
  const status: typeof systemFiles.status = (path) => {
    const found = systemFiles.status(path);
    return found && path.endsWith('-wal') ? { ...found, bytes: hashingWalBytesMax + 1 } : found;
  };
  const pauseAtBarrier = t.mock.fn<ApplyFeed['pauseAtBarrier']>();
  const hasher = new ContentHasher(directory, { ...systemFiles, status }, { pauseAtBarrier });
  t.after(() => hasher.close());
  assert.equal(await hasher.prepare('01'), true);
  t.mock.timers.enable({ apis: ['setInterval'] });
  pauseAtBarrier.mock.calls[0]?.arguments[1](logIndex(0), () => undefined);
  t.mock.timers.tick(tickMs);
  assert.match((await hasher.collect('01')).reason, /write-ahead log/);
});
