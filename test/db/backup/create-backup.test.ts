// A backup is a plain SQLite file with only the users' data.
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { test } from 'node:test';
import Database from 'better-sqlite3';
import { CodedError, describeFailure } from '#base/errors.ts';
import { systemFiles } from '#base/io/file-system.ts';
import type { UnlinkedFile } from '#base/io/large-file.ts';
import { verifyBackupFile } from '#db/backup/backup-state.ts';
import { compactCopy } from '#db/backup/compact-copy.ts';
import { createBackup } from '#db/backup/create-backup.ts';
import { hashContent } from '#db/reader/content-hash.ts';
import { openEngine } from '#db/sqlite/connection.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { effects, execute, executeJson, temporaryDirectory, writerIn } from '#test/db/support.ts';
import { assertSameContent, secretStoreId, writerWithEverything } from './support.ts';

const bytesOf = (backup: UnlinkedFile): Buffer => {
  const bytes = Buffer.alloc(backup.bytes);
  assert.equal(backup.read(bytes, 0), backup.bytes);
  backup.close();
  return bytes;
};

for (const vacuum of [false, true]) {
  test(`a backup ${vacuum ? 'with' : 'without'} vacuum is a plain SQLite file without internal tables`, async (t) => {
    const directory = temporaryDirectory(t);
    const writer = writerWithEverything(t, directory);
    executeJson(writer, ['CREATE TABLE gone AS SELECT zeroblob(500000) AS b']);
    executeJson(writer, ['DROP TABLE gone'], { key: 'key-that-stays-here' });
    const bytes = bytesOf(await createBackup({ dataDirectory: directory, ...effects }, vacuum));
    assert.deepEqual(readdirSync(join(directory, 'backups')), []);
    assert.equal(bytes.includes(secretStoreId), false);
    assert.equal(bytes.includes('key-that-stays-here'), false);
    // When SQLite splits a page of the schema, old definitions can remain in its unused space.
    if (vacuum) assert.equal(bytes.includes('_stockade_'), false);
    const path = join(temporaryDirectory(t), 'backup.sqlite');
    writeFileSync(path, bytes);
    const database = new Database(path, { readonly: true });
    t.after(() => database.close());
    assertSameContent(directory, database);
    assert.equal(database.pragma('journal_mode', { simple: true }), 'delete');
    const free = Number(database.pragma('freelist_count', { simple: true }));
    if (vacuum) assert.equal(free, 0);
    else assert.ok(free > 100);
  });
}

test('a backup holds whole commands and excludes concurrent writes', async (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerWithEverything(t, directory);
  executeJson(writer, ['CREATE TABLE both(a)']);
  for (let at = 0; at < 20; at++)
    executeJson(writer, ['INSERT INTO both VALUES(zeroblob(400000))']);
  let isDone = false;
  const pendingBackup = createBackup({ dataDirectory: directory, ...effects }, false).finally(
    () => {
      isDone = true;
    },
  );
  let concurrentRows = 0;
  while (!isDone) {
    const pair = ['INSERT INTO both VALUES(1)', 'INSERT INTO both VALUES(1)'];
    execute(writer, pair, { transaction: true });
    concurrentRows += 2;
    await new Promise(setImmediate);
  }
  const path = join(temporaryDirectory(t), 'backup.sqlite');
  writeFileSync(path, bytesOf(await pendingBackup));
  const database = new Database(path, { readonly: true });
  t.after(() => database.close());
  const rows = Number(database.prepare('SELECT count(*) FROM both').pluck().get()) - 20;
  assert.ok(rows < concurrentRows && rows % 2 === 0, `${rows} of ${concurrentRows}`);
});

test('no backup starts without enough disk space', async (t) => {
  const directory = temporaryDirectory(t);
  writerWithEverything(t, directory);
  const { bsize, blocks } = statfsSync(directory);
  const files = { ...systemFiles, space: () => ({ freeBytes: 1000, totalBytes: bsize * blocks }) };
  await assert.rejects(
    createBackup({ dataDirectory: directory, ...effects, files }, true),
    (error) =>
      error instanceof CodedError &&
      error.code === 'disk_full' &&
      describeFailure(error).includes('--no-vacuum'),
  );
  assert.deepEqual(readdirSync(join(directory, 'backups')), []);
});

test('a corrupt page fails the backup, with or without virtual columns', async (t) => {
  for (const columns of ['a', 'a, b AS (hex(a))']) {
    const dataDirectory = temporaryDirectory(t);
    const writer = writerIn(t, dataDirectory);
    executeJson(writer, [`CREATE TABLE t(${columns})`, "INSERT INTO t VALUES ('the mark')"]);
    writer.close();
    (await createBackup({ dataDirectory, ...effects }, false)).close();
    const path = currentDatabaseFiles(dataDirectory, systemFiles).database;
    const bytes = readFileSync(path);
    const page = bytes.indexOf('the mark') & ~4095;
    writeFileSync(path, bytes.fill(0xff, page, page + 4096));
    for (const vacuum of [false, true]) {
      await assert.rejects(
        createBackup({ dataDirectory, ...effects }, vacuum),
        /of this node is damaged/,
      );
    }
  }
});

test('a compact copy preserves orphaned AUTOINCREMENT counters', (t) => {
  const directory = temporaryDirectory(t);
  const open = (name: string) => {
    const engine = openEngine(join(directory, name), { readonly: false, busyTimeoutMs: 0 });
    t.after(() => engine.close());
    return engine;
  };
  writeFileSync(join(directory, 'whole'), '');
  const original = open('whole');
  original.execute(`CREATE TABLE a(id INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO a VALUES (1);
    INSERT INTO sqlite_sequence VALUES ('later', 9007199254740993); DROP TABLE a`);
  compactCopy(original, join(directory, 'compact'));
  assert.equal(hashContent(open('compact')).digest, hashContent(original).digest);
});

test('a virtual column is preserved and does not hide a corrupt freelist', async (t) => {
  const dataDirectory = temporaryDirectory(t);
  const writer = writerIn(t, dataDirectory);
  executeJson(writer, [
    "CREATE TABLE t(a, b TEXT NOT NULL AS (hex(a) || 'it''s'))",
    'INSERT INTO t VALUES (1), (zeroblob(50000)); DELETE FROM t WHERE a <> 1',
  ]);
  writer.close();
  const backup = await createBackup({ dataDirectory, ...effects }, false);
  assert.ok(bytesOf(backup).includes("AS (hex(a) || 'it''s')"));
  const path = currentDatabaseFiles(dataDirectory, systemFiles).database;
  const bytes = readFileSync(path);
  // Points the first freelist leaf at the row's page.
  const trunk = (bytes.readUInt32BE(32) - 1) * 4096;
  const engine = openEngine(path, { readonly: true, busyTimeoutMs: 0 });
  const root = Number(engine.value("SELECT rootpage FROM sqlite_schema WHERE name = 't'"));
  engine.close();
  bytes.writeUInt32BE(root, trunk + 8);
  writeFileSync(path, bytes);
  await assert.rejects(createBackup({ dataDirectory, ...effects }, false), /2nd reference/);
});

test('the check of a fetched backup computes no virtual column, and changes no byte', (t) => {
  const path = join(temporaryDirectory(t), 'fetched');
  const database = new DatabaseSync(path);
  database.exec(`CREATE TABLE u AS WITH RECURSIVE c(n) AS
      (SELECT 1 UNION ALL SELECT n + 1 FROM c LIMIT 99999) SELECT 100000000 AS n FROM c;
    ALTER TABLE u ADD b INTEGER AS (length(hex(zeroblob(n))))`);
  database.close();
  const bytes = readFileSync(path);
  assert.equal(verifyBackupFile(path, true).rows, 99_999);
  assert.deepEqual(readFileSync(path), bytes);
});
