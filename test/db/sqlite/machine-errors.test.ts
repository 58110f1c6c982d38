// Machine errors never become the result of a command.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import type { CodedError } from '#base/errors.ts';
import { codeCacheEnvironment } from '#base/io/code-cache.ts';
import { spawnChild } from '#base/ipc/child.ts';
import { createLogger } from '#base/telemetry/logger.ts';
import { isMachineError } from '#db/sqlite/machine-errors.ts';
import { WriterProcess } from '#db/workers/writer/writer-process.ts';
import { commandEntry, executeJson, temporaryDirectory, writerIn } from '#test/db/support.ts';

test('the extended result code separates machine errors from statement errors', () => {
  const machine = [
    'SQLITE_FULL',
    'SQLITE_IOERR',
    'SQLITE_IOERR_WRITE',
    'SQLITE_NOMEM',
    'SQLITE_CORRUPT',
    'SQLITE_BUSY',
    'SQLITE_BUSY_SNAPSHOT',
    'SQLITE_LOCKED',
    'SQLITE_CANTOPEN',
    'SQLITE_CANTOPEN_ISDIR',
    'SQLITE_PROTOCOL',
    'SQLITE_INTERRUPT',
    'SQLITE_READONLY_DBMOVED',
    'SQLITE_NOTADB',
  ];
  const statement = [
    'SQLITE_ERROR',
    'SQLITE_CONSTRAINT_UNIQUE',
    'SQLITE_CONSTRAINT_FOREIGNKEY',
    'SQLITE_TOOBIG',
    'SQLITE_MISMATCH',
    'SQLITE_CORRUPT_VTAB',
    'SQLITE_CORRUPT_INDEX',
    'SQLITE_ERROR_RETRY',
  ];
  for (const code of machine) assert.equal(isMachineError(code), true, code);
  for (const code of statement) assert.equal(isMachineError(code), false, code);
});

test('a disk error stops the writer after the last entry that fits', (t) => {
  const directory = temporaryDirectory(t);
  const first = writerIn(t, directory);
  executeJson(first, ['CREATE TABLE t(a)']);
  first.close();
  // A file size limit stands in for a full disk.
  const program = join(import.meta.dirname, 'fill-disk-main.ts');
  const shell = 'trap \'\' XFSZ; ulimit -f 400; exec "$0" "$@"';
  const limited = spawnSync('sh', ['-c', shell, process.execPath, program, directory], {
    encoding: 'utf8',
    env: codeCacheEnvironment(program),
  });
  assert.equal(limited.stderr, '');
  const report: unknown = JSON.parse(limited.stdout);
  assert.ok(
    typeof report === 'object' && report !== null && 'applied' in report && 'code' in report,
  );
  assert.ok(report.code === 'storage_failed' || report.code === 'disk_full', limited.stdout);
  const applied = Number(report.applied);
  // The entries of the failed batch that fit are applied individually.
  assert.ok(applied > 1 && applied % 10 !== 1, limited.stdout);
  const writer = writerIn(t, directory);
  assert.equal(writer.state.appliedIndex, applied);
  assert.match(
    executeJson(writer, ['SELECT count(*) FROM t'], { render: 17 }),
    new RegExp(`\\[\\[${applied - 1}\\]\\]`),
  );
});

test('after a disk error the writer reports the entry and the cause, even with more entries queued', async (t) => {
  const directory = temporaryDirectory(t);
  const child = spawnChild({
    file: fileURLToPath(import.meta.resolve('#db/workers/writer/writer-main.ts')),
    execArguments: [],
    title: 'stockade-writer',
    takesHandle: false,
    shellLimits: "trap '' XFSZ; ulimit -f 400",
  });
  const log = createLogger('silent', 'json', { node: 'n', part: 'writer' });
  const { promise: lost, resolve: onLost } = Promise.withResolvers<CodedError | undefined>();
  const start = {
    directory,
    cluster: 'c',
    foreignKeys: false,
    changeBytes: 0,
    generation: undefined,
  };
  const writer = await WriterProcess.start(start, log, { onLost }, child);
  t.after(() => writer.kill());
  writer.notify.apply([commandEntry(1, ['CREATE TABLE t(a)'])]);
  for (let index = 2; index < 400; index++) {
    const text = 'INSERT INTO t VALUES(randomblob(3000))';
    writer.notify.apply([commandEntry(index, [text], { schemaIndex: 1 })]);
  }
  assert.match(String(await lost), /entry \d+ cannot be applied on this machine: .*\(SQLITE_/);
});
