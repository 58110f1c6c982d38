// The backup process delivers a complete backup or an error, in small chunks, and leaves no files.
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import Database from 'better-sqlite3';
import { openBackup } from '#backup/backup-process.ts';
import { openLoad } from '#backup/load/load-process.ts';
import { CodedError } from '#base/errors.ts';
import { hijack } from '#test/base/ipc/hijack.ts';
import { childOf } from '#test/e2e/support/process-tree.ts';
import { eventually } from '#test/harness/wait.ts';
import { execute, executeJson, temporaryDirectory, writerIn } from '../support.ts';
import { assertSameContent, writerWithEverything } from './support.ts';

const backupFiles = (directory: string): readonly string[] =>
  readdirSync(join(directory, 'backups'));

test('a file and a dump arrive whole, chunk by chunk, and leave nothing behind', async (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerWithEverything(t, directory);
  // Longer than a chunk, with surrogate pairs at odd offsets.
  const text = `x${'\u{1F980}'.repeat(600_000)}'`;
  executeJson(writer, [['INSERT INTO a(x, n) VALUES(?, zeroblob(3000000))', text]]);
  const chunks: Buffer[] = [];
  const file = await openBackup({
    directory,
    format: 'file',
    vacuum: true,
    tables: [],
    compress: false,
  });
  for await (const chunk of file.chunks) chunks.push(chunk);
  await file.exited;
  assert.ok(chunks.length > 2);
  const path = join(temporaryDirectory(t), 'backup.sqlite');
  writeFileSync(path, Buffer.concat(chunks));
  assert.equal(file.bytes, readFileSync(path).length);
  const copy = new Database(path, { readonly: true });
  t.after(() => copy.close());
  assertSameContent(directory, copy);

  const parts: Buffer[] = [];
  const dump = await openBackup({
    directory,
    format: 'sql',
    vacuum: false,
    tables: [],
    compress: false,
  });
  for await (const chunk of dump.chunks) parts.push(chunk);
  await dump.exited;
  assert.ok(parts.every(({ length }) => length < 1_500_000));
  const loaded = new Database(':memory:');
  t.after(() => loaded.close());
  loaded.exec(Buffer.concat(parts).toString());
  assertSameContent(directory, loaded);
  assert.deepEqual(backupFiles(directory), []);
});

test('an abandoned dump is removed and its process exits', async (t) => {
  const directory = temporaryDirectory(t);
  writerWithEverything(t, directory);
  const dump = await openBackup({
    directory,
    format: 'sql',
    vacuum: false,
    tables: [],
    compress: false,
  });
  assert.equal(backupFiles(directory).length, 1);
  for await (const chunk of dump.chunks) {
    assert.ok(chunk.length > 0);
    break;
  }
  await dump.exited;
  assert.deepEqual(backupFiles(directory), []);
});

test('a missing database or a contentless index gives a coded error', async (t) => {
  const empty = temporaryDirectory(t);
  await assert.rejects(
    openBackup({ directory: empty, format: 'file', vacuum: false, tables: [], compress: false }),
    (error) => error instanceof CodedError && error.code === 'data_directory_foreign',
  );
  const directory = temporaryDirectory(t);
  execute(writerIn(t, directory), ["CREATE VIRTUAL TABLE f USING fts5(x, content='')"]);
  for (const compress of [false, true]) {
    await assert.rejects(
      openBackup({ directory, format: 'sql', vacuum: false, tables: [], compress }),
      (error) => error instanceof CodedError && error.code === 'bad_request',
    );
    assert.deepEqual(backupFiles(directory), []);
  }
});

test('only the copy of the killed process is removed', async (t) => {
  const directory = temporaryDirectory(t);
  writerWithEverything(t, directory);
  const request = { directory, format: 'sql', vacuum: false, tables: [], compress: false } as const;
  const killed = await openBackup(request);
  const [name = ''] = backupFiles(directory);
  const other = await openBackup(request);
  process.kill(killed.pid, 'SIGKILL');
  await killed.exited;
  assert.deepEqual(
    backupFiles(directory).map((remaining) => remaining === name),
    [false],
  );
  other.release();
  await other.exited;
});

test('100,000 rows are dumped in small chunks', async (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executeJson(writer, ['CREATE TABLE t(id INTEGER PRIMARY KEY, a TEXT)']);
  executeJson(writer, [
    `WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c WHERE x < 100000)
      INSERT INTO t SELECT x, 'some text that makes a row of a hundred bytes or so: ' || hex(x) || hex(x) FROM c`,
  ]);
  const dump = await openBackup({
    directory,
    format: 'sql',
    vacuum: false,
    tables: [],
    compress: false,
  });
  let bytes = 0;
  let largest = 0;
  for await (const chunk of dump.chunks) {
    bytes += chunk.length;
    largest = Math.max(largest, chunk.length);
  }
  assert.ok(bytes > 8_000_000, `${bytes} bytes`);
  assert.ok(largest < 500_000, `a chunk of ${largest} bytes`);
});

test('the chunks of a large backup do not pile up in the process that passes them on', async (t) => {
  const directory = temporaryDirectory(t);
  executeJson(writerIn(t, directory), [
    'CREATE TABLE t(a)',
    `WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c WHERE x < 400)
      INSERT INTO t SELECT zeroblob(100000) FROM c`,
  ]);
  const request = { format: 'file', vacuum: false, tables: [], compress: false } as const;
  const backup = await openBackup({ directory, ...request });
  const held: number[] = [];
  for await (const _chunk of backup.chunks) held.push(process.memoryUsage().arrayBuffers);
  const pileBytes = Math.max(
    ...held.map((bytes, at) => bytes - Math.min(...held.slice(0, at + 1))),
  );
  assert.ok(
    held.length > 30 && pileBytes < 20_000_000,
    `${pileBytes} bytes in ${held.length} chunks`,
  );
});

test('IPC-02 no byte beyond the announced size of a backup is passed on', async (t) => {
  const directory = temporaryDirectory(t);
  writerIn(t, directory);
  const forge = hijack(t, 'stockade-backup');
  void forge((message) => ({ ...message, result: 100 }));
  const request = {
    directory,
    format: 'file',
    vacuum: false,
    tables: [],
    compress: false,
  } as const;
  const backup = await openBackup(request);
  assert.equal(backup.bytes, 100);
  const stopped = { code: 'internal', message: /another size than it announced/ };
  await assert.rejects(
    backup.chunks.next().finally(() => backup.release()),
    stopped,
  );
  await backup.exited;
});

test('MEM-01 a download or load whose process is ended is no fault of the server', async (t) => {
  const directory = temporaryDirectory(t);
  writerIn(t, directory);
  const tooExpensive = { code: 'statement_too_expensive' };
  const options = { format: 'file', vacuum: false, tables: [], compress: false } as const;
  for (const [title, opening] of [
    ['stockade-backup', () => openBackup({ directory, ...options })],
    ['stockade-load', () => openLoad(directory)],
  ] as const) {
    const refused = assert.rejects(opening(), tooExpensive);
    process.kill(await eventually('it runs', async () => childOf(process.pid, title)), 'SIGKILL');
    await refused;
  }
});
