// A write-ahead log that is damaged between a crash and the next start.
import assert from 'node:assert/strict';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { openEngine } from '#db/sqlite/connection.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { effects, executeJson, temporaryDirectory, writerIn } from '#test/db/support.ts';

process.umask(0o077);

test('a corrupt checkpointed frame prevents startup; a later one ends the WAL', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  for (const name of 'abcd') executeJson(writer, [`CREATE TABLE ${name} AS SELECT 1`]);
  const walPathOf = (dataDirectory: string): string =>
    currentDatabaseFiles(dataDirectory, effects.files).writeAheadLog;
  const { database } = currentDatabaseFiles(directory, effects.files);
  const open = () => openEngine(database, { readonly: false, busyTimeoutMs: 0 });
  const [reader, engine] = [open(), open()];
  reader.execute('BEGIN; SELECT * FROM a');
  const checkpointedBytes = readFileSync(walPathOf(directory)).length;
  executeJson(writer, ['INSERT INTO a VALUES (2)']);
  engine.execute('PRAGMA wal_checkpoint(PASSIVE)');
  const appliedIndexAfter = (damage: (wal: Buffer) => Buffer): number => {
    const copy = temporaryDirectory(t);
    cpSync(directory, copy, { recursive: true });
    writeFileSync(walPathOf(copy), damage(readFileSync(walPathOf(copy))));
    return writerIn(t, copy).state.appliedIndex;
  };
  const flipBit = (at: number) => (wal: Buffer) => wal.fill(wal.readUInt8(at) ^ 1, at, at + 1);
  assert.equal(
    appliedIndexAfter((wal) => wal),
    5,
  );
  assert.equal(appliedIndexAfter(flipBit(checkpointedBytes + 100)), 4);
  for (const damage of [
    flipBit(9),
    flipBit(17),
    flipBit(42),
    flipBit(checkpointedBytes - 1),
    (wal: Buffer) => wal.subarray(0, checkpointedBytes - 1),
  ]) {
    assert.throws(
      () => appliedIndexAfter(damage),
      /checkpointed frame is corrupt \(SQLITE_CORRUPT\)/,
    );
  }
  reader.close();
  engine.close();
});
