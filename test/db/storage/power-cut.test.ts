// Opens copies of a real database in which any sector written since the last sync may be lost.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { systemFiles } from '#base/io/file-system.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import type { Writer } from '#db/writer/writer.ts';
import { commandEntry, temporaryDirectory, writerIn } from '#test/db/support.ts';
import {
  appliedIn,
  assertEachOnce,
  chainIn,
  countedEntries,
  inspectDatabase,
} from '#test/db/writer/counted-log.ts';
import {
  afterPowerCut,
  createRandom,
  directoryWith,
  type Files,
  filesOf,
  walHeaderBytes,
  watchedFiles,
} from './power-cut-files.ts';

/** Recovers, applies the rest of the log, and checks the result. */
const assertRecovers = (
  t: TestContext,
  files: Files,
  expected: { readonly durable: number; readonly through: number; readonly chain: string },
): number => {
  const directory = directoryWith(t, files);
  const writer = writerIn(t, directory);
  const { appliedIndex } = writer.state;
  assert.ok(
    appliedIndex >= expected.durable && appliedIndex <= expected.through,
    `${appliedIndex} after a cut, ${expected.durable} was reported durable`,
  );
  const before = inspectDatabase(directory);
  if (appliedIndex > 0) assertEachOnce(before, appliedIndex);
  before.close();
  if (appliedIndex < expected.through) {
    writer.apply(countedEntries(appliedIndex + 1, expected.through));
  }
  const database = inspectDatabase(directory);
  assertEachOnce(database, expected.through);
  assert.equal(chainIn(database), expected.chain);
  database.close();
  writer.close();
  return appliedIndex;
};

const chainOf = (directory: string): string => {
  const database = inspectDatabase(directory);
  const chain = chainIn(database);
  database.close();
  return chain;
};

test('after a power cut the database is a prefix that holds at least what durableIndex reported', (t) => {
  const directory = temporaryDirectory(t);
  let synced: Buffer = Buffer.alloc(0);
  const files = watchedFiles(
    () => currentDatabaseFiles(directory, systemFiles).writeAheadLog,
    () => {
      synced = filesOf(directory).writeAheadLog;
    },
  );
  const writer = writerIn(t, directory, { files });
  const draw = createRandom(7);
  const losses: number[] = [];
  let durable = 0;
  for (let round = 0; round < 40; round++) {
    const { appliedIndex } = writer.state;
    const through = appliedIndex + 1 + draw(40);
    writer.apply(countedEntries(appliedIndex + 1, through));
    const current = filesOf(directory);
    const survivingFiles = {
      database: current.database,
      writeAheadLog: afterPowerCut(synced, current.writeAheadLog, draw),
    };
    // Before the first sync the head of the WAL and the tables themselves may be gone.
    if (durable > 0) {
      const chain = chainOf(directory);
      losses.push(through - assertRecovers(t, survivingFiles, { durable, through, chain }));
    }
    if (draw(3) === 0 || durable === 0) durable = writer.durableIndex();
  }
  assert.ok(new Set(losses).size > 10, 'the power failures lose varying amounts');
  t.diagnostic(`entries lost in the cuts: ${losses.join(' ')}`);
});

/** Grows the WAL enough for `maintain` to checkpoint it. */
const fillWriteAheadLog = (writer: Writer): void => {
  const { appliedIndex } = writer.state;
  const text = 'INSERT INTO filling VALUES(zeroblob(3400000))';
  writer.apply([commandEntry(appliedIndex + 1, [text, 'DELETE FROM filling'], { schemaIndex: 1 })]);
};

test('a power failure during or after a checkpoint loses nothing durable', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  const draw = createRandom(11);
  writer.apply([commandEntry(1, ['CREATE TABLE filling(data)', 'CREATE TABLE t(a)'])]);
  fillWriteAheadLog(writer);
  const insert = (from: number): void => {
    const entries = Array.from({ length: 50 }, (_, at) =>
      commandEntry(from + at, [['INSERT INTO t VALUES(?)', BigInt(from + at)]], { schemaIndex: 1 }),
    );
    writer.apply(entries);
  };
  insert(3);
  // SQLite syncs the WAL before a checkpoint, and the database before the WAL is reused.
  const before = filesOf(directory);
  writer.maintain();
  const after = filesOf(directory);
  insert(53);
  const reused = filesOf(directory);
  assert.ok(after.database.length > before.database.length, 'it was checkpointed');
  assert.notDeepEqual(
    reused.writeAheadLog.subarray(0, walHeaderBytes),
    before.writeAheadLog.subarray(0, walHeaderBytes),
    'the WAL restarted',
  );
  const check = (files: Files, durableIndex: number): number => {
    const crashDirectory = directoryWith(t, files);
    writerIn(t, crashDirectory).close();
    const database = inspectDatabase(crashDirectory);
    const applied = appliedIn(database);
    assert.equal(database.pragma('integrity_check', { simple: true }), 'ok');
    assert.equal(database.prepare('SELECT count(*) FROM t').pluck().get(), applied - 2);
    database.close();
    assert.ok(applied >= durableIndex, `${applied} after a cut, ${durableIndex} was durable`);
    return applied;
  };
  for (let cut = 0; cut < 6; cut++) {
    const partialCheckpoint = afterPowerCut(before.database, after.database, draw);
    assert.equal(
      check({ database: partialCheckpoint, writeAheadLog: before.writeAheadLog }, 52),
      52,
    );
    const tail = afterPowerCut(after.writeAheadLog, reused.writeAheadLog, draw);
    check({ database: after.database, writeAheadLog: tail }, 52);
  }
});
