// A truncated database file is refused, unless an interrupted checkpoint explains it.
import assert from 'node:assert/strict';
import { copyFileSync, renameSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { systemFiles } from '#base/io/file-system.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import {
  executeJson,
  queryJson,
  readerIn,
  temporaryDirectory,
  writerIn,
} from '#test/db/support.ts';

const value = 'x'.repeat(20_000);
const writes = ['CREATE TABLE t(a)', ['INSERT INTO t VALUES(?)', value] as const];
const truncate = (path: string): void => truncateSync(path, statSync(path).size - 2000);
const corruptionError = (message: RegExp) => ({ code: 'storage_failed', message });

test('a file that ends within a page is refused as damaged', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executeJson(writer, writes);
  writer.close();
  truncate(currentDatabaseFiles(directory, systemFiles).database);
  assert.throws(
    () => writerIn(t, directory),
    corruptionError(/ends within page \d+ \(SQLITE_CORRUPT\)/),
  );
});

test('a file whose partial last page is in the WAL opens without loss', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executeJson(writer, writes);
  const { database, writeAheadLog } = currentDatabaseFiles(directory, systemFiles);
  copyFileSync(writeAheadLog, `${writeAheadLog}.kept`);
  writer.close();
  renameSync(`${writeAheadLog}.kept`, writeAheadLog);
  truncate(database);
  writerIn(t, directory).reap();
  assert.ok(queryJson(readerIn(t, directory), ['SELECT a FROM t']).includes(`"${value}"`));
});

test('an empty file from a snapshot or a load is refused', (t) => {
  const directory = temporaryDirectory(t);
  writerIn(t, directory).close();
  renameSync(join(directory, 'db', '00000001'), join(directory, 'db', 'l5t2'));
  writeFileSync(join(directory, 'db', 'CURRENT'), 'l5t2\n');
  truncateSync(join(directory, 'db', 'l5t2', 'state.sqlite'));
  assert.throws(() => writerIn(t, directory), corruptionError(/it is empty/));
});
