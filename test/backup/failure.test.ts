// The error codes of failed backups.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import Database from 'better-sqlite3';
import { toJobError } from '#base/ipc/job.ts';
import { temporaryDirectory } from '#test/db/support.ts';

test('running out of space is disk_full, whether SQLite or a file write reports it', (t) => {
  const database = new Database(join(temporaryDirectory(t), 'full.sqlite'));
  t.after(() => database.close());
  database.exec('CREATE TABLE t(a); PRAGMA max_page_count = 2');
  const fill = (): unknown => database.exec('INSERT INTO t VALUES(zeroblob(100000))');
  assert.throws(fill, (error) => toJobError(error).code === 'disk_full');
  const system = Object.assign(new Error('ENOSPC: no space left on device'), { code: 'ENOSPC' });
  assert.equal(toJobError(system).code, 'disk_full');
  assert.equal(toJobError(new Error('anything else')).code, 'storage_failed');
});
