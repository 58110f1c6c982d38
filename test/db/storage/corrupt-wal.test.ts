// A write-ahead log that is damaged between a crash and the next start.
import assert from 'node:assert/strict';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { openEngine } from '#db/sqlite/connection.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { effects, executed, temporaryDirectory, writerIn } from '#test/db/support.ts';

process.umask(0o077);

test('a corrupt checkpointed frame prevents startup; a later one ends the WAL', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  for (const name of 'abcd') executed(writer, [`CREATE TABLE ${name} AS SELECT 1`]);
  const logOf = (of: string): string => currentDatabaseFiles(of, effects.files).writeAheadLog;
  const { database } = currentDatabaseFiles(directory, effects.files);
  const open = () => openEngine(database, { readonly: false, busyTimeoutMs: 0 });
  const [reading, engine] = [open(), open()];
  reading.execute('BEGIN; SELECT * FROM a');
  const written = readFileSync(logOf(directory)).length;
  executed(writer, ['INSERT INTO a VALUES (2)']);
  engine.execute('PRAGMA wal_checkpoint(PASSIVE)');
  const startedWith = (damage: (log: Buffer) => Buffer): number => {
    const copy = temporaryDirectory(t);
    cpSync(directory, copy, { recursive: true });
    writeFileSync(logOf(copy), damage(readFileSync(logOf(copy))));
    return writerIn(t, copy).state.appliedIndex;
  };
  const flipped = (at: number) => (log: Buffer) => log.fill(log.readUInt8(at) ^ 1, at, at + 1);
  assert.equal(
    startedWith((log) => log),
    5,
  );
  assert.equal(startedWith(flipped(written + 100)), 4);
  for (const damage of [
    flipped(9),
    flipped(17),
    flipped(42),
    flipped(written - 1),
    (log: Buffer) => log.subarray(0, written - 1),
  ]) {
    assert.throws(() => startedWith(damage), /checkpointed frame is corrupt \(SQLITE_CORRUPT\)/);
  }
  reading.close();
  engine.close();
});
