// After a failed sync the kernel marks unwritten pages as clean, so the next sync succeeds without
// writing them. These tests track page by page what a power failure would then leave.
import assert from 'node:assert/strict';
import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import Database from 'better-sqlite3';
import { type FileSystem, systemFiles } from '#base/io/file-system.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { executeJson, temporaryDirectory, writerIn } from '#test/db/support.ts';
import { assertEachOnce, countedEntries, inspectDatabase } from '#test/db/writer/counted-log.ts';
import { directoryWith, filesOf } from './power-cut-files.ts';

const pageBytes = 4096;

/** Models the disk under a WAL whose syncs may fail. */
class FailingDisk {
  directory: string;
  fails = false;
  /** What a power cut would leave. */
  durable: Buffer = Buffer.alloc(0);
  /** Content that a failed sync left unwritten but marked as clean. */
  #unwritten: Buffer = Buffer.alloc(0);
  /** Pages rewritten since the failure. */
  readonly #rewrittenPages = new Set<number>();

  constructor(directory: string) {
    this.directory = directory;
  }

  readonly files: FileSystem = {
    ...systemFiles,
    open: (path, access) => {
      const file = systemFiles.open(path, access);
      if (path !== currentDatabaseFiles(this.directory, systemFiles).writeAheadLog) return file;
      return {
        ...file,
        write: (parts, position) => {
          file.write(parts, position);
          const end = parts.reduce((sum, part) => sum + part.length, position);
          const first = Math.floor(position / pageBytes);
          for (let page = first; page * pageBytes < end; page++) this.#rewrittenPages.add(page);
        },
        syncData: () => this.#sync(),
      };
    },
  };

  #sync(): void {
    const content = filesOf(this.directory).writeAheadLog;
    if (this.fails) {
      this.#unwritten = content;
      this.#rewrittenPages.clear();
      throw Object.assign(new Error('EIO: i/o error, fdatasync'), { code: 'EIO' });
    }
    const durable = Buffer.alloc(content.length);
    this.durable.copy(durable);
    for (let at = 0; at < content.length; at += pageBytes) {
      const page = content.subarray(at, at + pageBytes);
      const isUnwritten = page.equals(this.#unwritten.subarray(at, at + pageBytes));
      if (!isUnwritten || this.#rewrittenPages.has(at / pageBytes)) page.copy(durable, at);
    }
    this.durable = durable;
  }
}

test('the durable index is correct after a failed sync in the previous writer', (t) => {
  const disk = new FailingDisk(temporaryDirectory(t));
  const first = writerIn(t, disk.directory, { files: disk.files });
  first.apply(countedEntries(1, 20));
  assert.equal(first.durableIndex(), 20);
  first.apply(countedEntries(21, 60));
  disk.fails = true;
  assert.throws(() => first.durableIndex(), { code: 'EIO' });
  disk.fails = false;

  // The first writer dies without closing its files.
  disk.directory = directoryWith(t, filesOf(disk.directory));
  const second = writerIn(t, disk.directory, { files: disk.files });
  second.apply(countedEntries(61, 70));
  const durable = second.durableIndex();
  assert.equal(durable, 70);

  const { database } = filesOf(disk.directory);
  const crashDirectory = directoryWith(t, { database, writeAheadLog: disk.durable });
  const recoveredIndex = writerIn(t, crashDirectory).state.appliedIndex;
  assert.ok(
    recoveredIndex >= durable,
    `${recoveredIndex} after a power cut, ${durable} was reported as durable`,
  );
  const content = inspectDatabase(crashDirectory);
  assertEachOnce(content, recoveredIndex);
  content.close();
});

test('the next writer repeats a partial checkpoint', (t) => {
  const directory = temporaryDirectory(t);
  const first = writerIn(t, directory);
  const { database } = currentDatabaseFiles(directory, systemFiles);
  executeJson(first, ['CREATE TABLE t(a)', 'INSERT INTO t VALUES(randomblob(1500000))']);
  // It ends the checkpoint early, and keeps the index of the log alive beyond the writer.
  const reader = new Database(database, { readonly: true });
  t.after(() => reader.close());
  reader.exec('BEGIN; SELECT count(*) FROM t');
  executeJson(first, ['INSERT INTO t VALUES(1)']);
  first.maintain();
  reader.exec('ROLLBACK');
  first.close();
  // The pages after a failed sync, once the kernel has evicted its copies.
  assert.ok(statSync(database).size > 1_000_000);
  writeFileSync(database, readFileSync(database).fill(0, 200 * pageBytes, 210 * pageBytes));
  assert.equal(writerIn(t, directory).maintain(), true);
  assert.equal(reader.pragma('integrity_check(1)', { simple: true }), 'ok');
});

test('the next writer does not rely on a WAL page that a failed sync lost', (t) => {
  const directory = temporaryDirectory(t);
  const first = writerIn(t, directory);
  const { database, writeAheadLog } = currentDatabaseFiles(directory, systemFiles);
  executeJson(first, ['CREATE TABLE t(a)']);
  const reader = new Database(database, { readonly: true });
  t.after(() => reader.close());
  reader.exec('SELECT count(*) FROM t');
  const lostAt = statSync(writeAheadLog).size + 5 * pageBytes;
  executeJson(first, ['INSERT INTO t VALUES(randomblob(100000))']);
  first.close();
  writeFileSync(writeAheadLog, readFileSync(writeAheadLog).fill(0, lostAt, lostAt + pageBytes));
  assert.equal(writerIn(t, directory).durableIndex(), 1, 'the rest comes from the Raft log again');
  assert.equal(reader.pragma('integrity_check(1)', { simple: true }), 'ok');
});
