// When a writer writes its write-ahead log back, on real SQLite.
import assert from 'node:assert/strict';
import { statSync } from 'node:fs';
import { test } from 'node:test';
import Database from 'better-sqlite3';
import { currentDatabaseFiles } from '#db/database-files.ts';
import { effects, executed, temporaryFolder, writerIn } from './support.ts';

const databaseIn = (folder: string): string => currentDatabaseFiles(folder, effects.files).database;

test('a large WAL is written back between batches, a small one is left', (t) => {
  const folder = temporaryFolder(t);
  const writer = writerIn(t, folder);
  const pages = (): number => statSync(databaseIn(folder)).size;
  const before = pages();
  executed(writer, ['CREATE TABLE t(a)']);
  writer.maintain();
  assert.equal(pages(), before);
  executed(writer, ['INSERT INTO t VALUES(zeroblob(40000000))']);
  writer.maintain();
  assert.ok(pages() > 40_000_000);
});

test('a WAL that was written back begins anew, and the batches behind it cost no checkpoint', (t) => {
  const folder = temporaryFolder(t);
  const writer = writerIn(t, folder);
  executed(writer, ['CREATE TABLE t(a)', 'INSERT INTO t VALUES(zeroblob(40000000))']);
  writer.maintain();
  executed(writer, ['INSERT INTO t VALUES(1)']);
  const log = `${databaseIn(folder)}-wal`;
  assert.ok(statSync(log).size < 32 * 1024 * 1024);
  const { mtimeMs } = statSync(databaseIn(folder));
  for (let count = 0; count < 100; count++) {
    executed(writer, ['INSERT INTO t VALUES(2)']);
    writer.maintain();
  }
  assert.equal(statSync(databaseIn(folder)).mtimeMs, mtimeMs);
});

test('a WAL that a reader held up is written back when that is gone, without another write', (t) => {
  const folder = temporaryFolder(t);
  let nowMs = 0;
  const writer = writerIn(t, folder, { clock: { ...effects.clock, monotonicMs: () => nowMs } });
  executed(writer, ['CREATE TABLE t(a)']);
  const reader = new Database(databaseIn(folder), { readonly: true });
  t.after(() => reader.close());
  reader.exec('BEGIN; SELECT count(*) FROM t');
  executed(writer, ['INSERT INTO t VALUES(zeroblob(8000000))']);
  writer.maintain();
  reader.exec('ROLLBACK');
  assert.equal(writer.maintain(), false, 'not behind every batch');
  assert.ok(statSync(databaseIn(folder)).size < 8_000_000);
  nowMs += 50;
  assert.equal(writer.maintain(), true);
  nowMs += 50;
  assert.equal(writer.maintain(), false, 'it is done');
  // Who begins now reads the database's file alone, and is in nobody's way.
  reader.exec('BEGIN; SELECT count(*) FROM t');
  executed(writer, ['INSERT INTO t VALUES(1)']);
  assert.ok(statSync(`${databaseIn(folder)}-wal`).size < 4 * 1024 * 1024);
});
