// When the writer checkpoints and syncs its WAL.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import Database from 'better-sqlite3';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { openWriter } from '#db/writer/open-writer.ts';
import { effects, executeJson, temporaryDirectory, writerIn } from '#test/db/support.ts';

const databaseIn = (directory: string): string =>
  currentDatabaseFiles(directory, effects.files).database;

test('only a large WAL is checkpointed between batches', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  const databaseBytes = (): number => statSync(databaseIn(directory)).size;
  const before = databaseBytes();
  executeJson(writer, ['CREATE TABLE t(a)']);
  writer.maintain();
  assert.equal(databaseBytes(), before);
  executeJson(writer, ['INSERT INTO t VALUES(zeroblob(40000000))']);
  writer.maintain();
  assert.ok(databaseBytes() > 40_000_000);
});

test('a checkpointed WAL restarts, so later batches need no checkpoint', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executeJson(writer, ['CREATE TABLE t(a)', 'INSERT INTO t VALUES(zeroblob(40000000))']);
  writer.maintain();
  executeJson(writer, ['INSERT INTO t VALUES(1)']);
  const log = `${databaseIn(directory)}-wal`;
  assert.ok(statSync(log).size < 32 * 1024 * 1024);
  const { mtimeMs } = statSync(databaseIn(directory));
  for (let count = 0; count < 100; count++) {
    executeJson(writer, ['INSERT INTO t VALUES(2)']);
    writer.maintain();
  }
  assert.equal(statSync(databaseIn(directory)).mtimeMs, mtimeMs);
});

test('a blocked checkpoint is retried when the reader ends, without another write', (t) => {
  const directory = temporaryDirectory(t);
  let nowMs = 0;
  const writer = writerIn(t, directory, { clock: { ...effects.clock, monotonicMs: () => nowMs } });
  executeJson(writer, ['CREATE TABLE t(a)']);
  const reader = new Database(databaseIn(directory), { readonly: true });
  t.after(() => reader.close());
  reader.exec('BEGIN; SELECT count(*) FROM t');
  executeJson(writer, ['INSERT INTO t VALUES(zeroblob(8000000))']);
  writer.maintain();
  reader.exec('ROLLBACK');
  assert.equal(writer.maintain(), false, 'not after every batch');
  assert.ok(statSync(databaseIn(directory)).size < 8_000_000);
  nowMs += 50;
  assert.equal(writer.maintain(), true);
  nowMs += 50;
  assert.equal(writer.maintain(), false, 'it is done');
  assert.ok(statSync(`${databaseIn(directory)}-wal`).size < 1024 * 1024);
});

test('the WAL stays bounded when every batch exceeds the threshold', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executeJson(writer, ['CREATE TABLE t(a)']);
  for (let batch = 0; batch < 5; batch++) {
    executeJson(writer, ['INSERT INTO t VALUES(zeroblob(4400000))']);
    const { state } = writer;
    assert.equal(writer.maintain(), true);
    assert.ok(statSync(`${databaseIn(directory)}-wal`).size < 1024 * 1024);
    assert.deepEqual(writer.state, state);
  }
});

test('changes of the first batch after a checkpoint are captured after a crash', (t) => {
  const directory = temporaryDirectory(t);
  const changes = { retainedBytes: 1e8, onProblem: assert.ifError };
  const writer = openWriter({ dataDirectory: directory, ...effects, changes });
  executeJson(writer, ['CREATE TABLE t(a)']);
  while (!writer.maintain()) executeJson(writer, ['INSERT INTO t VALUES(zeroblob(500000))']);
  // The crash leaves the batch in the database but not in the change store.
  const crashDirectory = temporaryDirectory(t);
  const copy = (name: string): unknown =>
    execFileSync('cp', ['-a', join(directory, name), crashDirectory]);
  copy('changes');
  executeJson(writer, ['INSERT INTO t VALUES(1)']);
  copy('db');
  const { appliedIndex } = writer.state;
  writer.close();
  execFileSync('cp', [
    '-a',
    join(crashDirectory, 'changes'),
    join(crashDirectory, 'db'),
    directory,
  ]);
  const { captured } = writerIn(t, directory, { changes });
  assert.deepEqual([captured?.gaps, captured?.storedIndex], [0, appliedIndex]);
});

test('a batch that took more than a second is synced before the response', (t) => {
  const time = { nowMs: 0, stepMs: 0 };
  let syncs = 0;
  const open: typeof effects.files.open = (path, access) => {
    const file = effects.files.open(path, access);
    if (path.endsWith('-wal')) t.mock.method(file, 'syncData', () => (syncs += 1));
    return file;
  };
  const writer = writerIn(t, temporaryDirectory(t), {
    clock: { ...effects.clock, monotonicMs: () => (time.nowMs += time.stepMs) },
    files: { ...effects.files, open },
  });
  syncs = 0;
  executeJson(writer, ['CREATE TABLE t(a)']);
  assert.equal(syncs, 0);
  time.stepMs = 1001;
  executeJson(writer, ['INSERT INTO t VALUES(1)']);
  assert.equal(syncs, 1);
});
