// A gap is reported exactly when changes are missing from the stream.
import assert from 'node:assert/strict';
import { cpSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { type FileSystem, systemFiles } from '#base/io/file-system.ts';
import { frameBytesMax } from '#base/limits.ts';
import { changeStorePath } from '#db/changes/change-store.ts';
import { ChangeReader } from '#db/changes/read-changes.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { writeQuarantine } from '#db/storage/quarantine-mark.ts';
import { openWriter } from '#db/writer/open-writer.ts';
import type { CommittedEntry } from '#db/writer/writer.ts';
import { encodeMaintenance } from '#protocol/maintenance-codec.ts';
import { encodeProposal } from '#protocol/proposal.ts';
import { applySteps, convertedBytes, fileOf, stepsOf } from '../load/support.ts';
import {
  captureSettings,
  effects,
  entryTimeMs,
  executeJson,
  seedOf,
  temporaryDirectory,
  writerIn,
} from '../support.ts';
import { storedEvents } from './events.ts';

const table = 'CREATE TABLE t(id INTEGER PRIMARY KEY, a)';

const vacuumEntry = (index: number): CommittedEntry => ({
  index,
  term: 1,
  kind: 'command',
  data: encodeProposal({
    timeMs: entryTimeMs,
    clusterTimeMs: 0,
    seed: seedOf(index),
    command: encodeMaintenance('vacuum'),
  }),
  render: 0,
});

const texts = (directory: string): readonly string[] =>
  storedEvents(directory).map(({ entry, text }) => `${entry} ${text}`);

test('a VACUUM leaves no gap, and later writes are captured', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory, { changes: captureSettings });
  executeJson(writer, [table]);
  executeJson(writer, ['INSERT INTO t VALUES (1, 1), (2, 2)']);
  assert.ok(writer.apply([vacuumEntry(3)]).replaced);
  executeJson(writer, ['UPDATE t SET a = 5 WHERE id = 2']);
  assert.deepEqual(texts(directory).slice(2), [
    '4 {"op":"UPDATE","table":"t","new_row_id":2,"old_row_id":2,"before":{"id":2,"a":2},"after":{"id":2,"a":5}}',
  ]);
});

test('a damaged store is named, and capture resumes once it is removed', (t) => {
  const directory = temporaryDirectory(t);
  const path = changeStorePath(directory);
  const open = () => openWriter({ dataDirectory: directory, ...effects, changes: captureSettings });
  const first = open();
  executeJson(first, [table, 'INSERT INTO t VALUES (1, 1)']);
  first.close();
  const intact = readFileSync(path);
  // The header, and then the schema.
  for (const offset of [0, 100]) {
    writeFileSync(path, Buffer.from(intact).fill(0xff, offset, 4096));
    assert.throws(open, { code: 'storage_failed', message: new RegExp(`^${path} is damaged`) });
  }
  rmSync(dirname(path), { recursive: true });
  const second = open();
  executeJson(second, ['INSERT INTO t VALUES (2, 2)']);
  second.close();
  assert.match(texts(directory).join(), /^2 {"op":"INSERT","table":"t","new_row_id":2/);
});

test('writes made while capture was off become a gap, and capture resumes', (t) => {
  const directory = temporaryDirectory(t);
  const run = (changes: boolean, ...statements: readonly string[]): void => {
    const writer = openWriter({
      dataDirectory: directory,
      ...effects,
      ...(changes ? { changes: captureSettings } : {}),
    });
    for (const statement of statements) executeJson(writer, [statement]);
    writer.close();
  };
  run(false, table);
  run(true, 'INSERT INTO t VALUES (1, 1)');
  run(true, 'INSERT INTO t VALUES (2, 2)');
  run(false, 'DELETE FROM t', 'INSERT INTO t VALUES (3, 3)');
  run(true, 'INSERT INTO t VALUES (4, 4)');
  assert.deepEqual(texts(directory), [
    '2 {"op":"INSERT","table":"t","new_row_id":1,"after":{"id":1,"a":1}}',
    '3 {"op":"INSERT","table":"t","new_row_id":2,"after":{"id":2,"a":2}}',
    '5 {"op":"GAP","from":4,"error":"missed"}',
    '6 {"op":"INSERT","table":"t","new_row_id":4,"after":{"id":4,"a":4}}',
  ]);
});

test('an oversized entry becomes a gap, and the next one is captured', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory, { changes: captureSettings });
  executeJson(writer, [table]);
  executeJson(writer, ['INSERT INTO t VALUES (1, hex(zeroblob(5000000)))']);
  executeJson(writer, ["UPDATE t SET a = 'small'"]);
  executeJson(writer, ['INSERT INTO t VALUES (2, 2)']);
  assert.deepEqual(texts(directory), [
    '2 {"op":"GAP","from":2,"error":"too_large"}',
    '3 {"op":"GAP","from":3,"error":"too_large"}',
    '4 {"op":"INSERT","table":"t","new_row_id":2,"after":{"id":2,"a":2}}',
  ]);
});

test('a full store drops its oldest events and reports the last dropped index', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory, {
    changes: { ...captureSettings, retainedBytes: 100_000 },
  });
  executeJson(writer, [table]);
  for (let at = 1; at <= 30; at++) {
    executeJson(writer, [['INSERT INTO t VALUES (?, ?)', BigInt(at), 'x'.repeat(10_000)]]);
  }
  const reader = ChangeReader.open(directory, systemFiles);
  t.after(() => reader?.close());
  const page = reader?.read({ after: 0, bytesMax: 1_000_000 });
  assert.equal(page?.storedIndex, 31);
  assert.ok(page.droppedIndex >= 20 && page.droppedIndex < 31, String(page.droppedIndex));
  assert.deepEqual(
    page.entries.map(({ index }) => index),
    Array.from({ length: 31 - page.droppedIndex }, (_, at) => (page.droppedIndex ?? 0) + 1 + at),
  );
});

for (const valueBytes of [100, 1100, 2100, 4200]) {
  test(`events of ${valueBytes} bytes take little more than twice the retention at most`, (t) => {
    const directory = temporaryDirectory(t);
    const retainedBytes = 1_000_000;
    const writer = writerIn(t, directory, { changes: { ...captureSettings, retainedBytes } });
    executeJson(writer, [table]);
    const insert = `INSERT INTO t SELECT NULL, printf('%.${valueBytes}c', 'x')
      FROM json_each('[${Array.from({ length: Math.ceil(40_000 / valueBytes) }, () => 0).join()}]')`;
    for (let count = 0; count < 75; count++) executeJson(writer, [insert]);
    writer.close();
    const { size } = statSync(changeStorePath(directory));
    assert.ok(size > 0.5 * retainedBytes && size < 2.2 * retainedBytes, String(size));
  });
}

test('a database file that is loaded is a gap, and writes to it are captured', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory, { changes: captureSettings });
  executeJson(writer, [table]);
  executeJson(writer, ['INSERT INTO t VALUES (1, 1)']);
  const file = fileOf(t, 'CREATE TABLE other(a); INSERT INTO other VALUES (1);');
  applySteps(writer, stepsOf(convertedBytes(t, file)));
  const { appliedIndex } = writer.state;
  executeJson(writer, ['INSERT INTO other VALUES (2)']);
  assert.deepEqual(texts(directory).slice(1), [
    `${appliedIndex} {"op":"GAP","from":${appliedIndex},"error":"missed"}`,
    `${appliedIndex + 1} {"op":"INSERT","table":"other","new_row_id":2,"after":{"a":2}}`,
  ]);
});

test('a database that capture cannot parse stays available, and the problem is reported', (t) => {
  const directory = temporaryDirectory(t);
  const first = openWriter({ dataDirectory: directory, ...effects });
  executeJson(first, [table]);
  first.close();
  // Stockade never creates a UTF-16 database.
  const { database } = currentDatabaseFiles(directory, systemFiles);
  const bytes = readFileSync(database);
  const encodingAt = 56;
  const problems: unknown[] = [];
  const onProblem = (error: unknown): void => {
    problems.push(error);
  };
  const files: FileSystem = {
    ...systemFiles,
    open: (path, access) => {
      const file = systemFiles.open(path, access);
      if (path !== database) return file;
      return {
        ...file,
        read: (into, position) => {
          const read = file.read(into, position);
          if (position === 0 && into.length > encodingAt + 3) into[encodingAt + 3] = 2;
          return read;
        },
      };
    },
  };
  assert.equal(bytes[encodingAt + 3], 1);
  const changes = { retainedBytes: 1_000_000, onProblem };
  const writer = openWriter({ dataDirectory: directory, ...effects, files, changes });
  assert.match(executeJson(writer, ['INSERT INTO t VALUES (1, 1)']), /rows_affected/);
  writer.close();
  assert.ok(problems.length > 0);
});

test('the events of an entry always fit in an IPC frame', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory, { changes: captureSettings });
  executeJson(writer, [table]);
  executeJson(writer, [['INSERT INTO t VALUES (1, ?)', '"'.repeat(1_500_000)]]);
  executeJson(writer, [
    "WITH RECURSIVE n(i) AS (SELECT 2 UNION ALL SELECT i + 1 FROM n WHERE i < 20000) INSERT INTO t SELECT i, '' FROM n",
  ]);
  executeJson(writer, [['INSERT INTO t VALUES (0, ?)', '"'.repeat(1_600_000)]]);
  const page = ChangeReader.open(directory, systemFiles)?.read({
    after: 0,
    bytesMax: 1024 * 1024,
  });
  assert.deepEqual(
    page?.entries.map(({ index }) => index),
    [2],
  );
  assert.ok(Buffer.byteLength(JSON.stringify(page)) < frameBytesMax);
  const rest = ChangeReader.open(directory, systemFiles)?.read({ after: 2, bytesMax: 1024 * 1024 });
  assert.equal(rest?.entries[0]?.events.length, 19_999);
  assert.ok(Buffer.byteLength(JSON.stringify(rest)) < frameBytesMax);
  assert.match(texts(directory).at(-1) ?? '', /too_large/);
});

test('a snapshot discards captured events only if the data had diverged', (t) => {
  for (const hasDiverged of [false, true]) {
    const directory = temporaryDirectory(t);
    const writer = writerIn(t, directory, { changes: captureSettings });
    executeJson(writer, [table, 'INSERT INTO t VALUES (1, 1)']);
    writer.close();
    const old = dirname(currentDatabaseFiles(directory, systemFiles).database);
    mkdirSync(join(old, '..', 'i1t1'), { mode: 0o700 });
    cpSync(old, join(old, '..', 'i1t1'), { recursive: true });
    if (hasDiverged) writeQuarantine(directory, { reason: '', index: 1, sinceMs: 0 }, effects);
    const next = writerIn(t, directory, { changes: captureSettings, generation: 'i1t1' });
    executeJson(next, ['INSERT INTO t VALUES (2, 2)']);
    assert.deepEqual(
      texts(directory).map((text) => /^\d+ \{"op":"\w+/.exec(text)?.[0]),
      [hasDiverged ? '1 {"op":"GAP' : '1 {"op":"INSERT', '2 {"op":"INSERT'],
    );
  }
});
