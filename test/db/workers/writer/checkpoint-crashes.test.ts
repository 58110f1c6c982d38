// Kills the writer, or simulates a power failure, during a background checkpoint. The next writer
// must reach the same content as an uninterrupted one.
//
//   STOCKADE_CHECKPOINT_CRASHES=200    crashes of each kind (default 4)
import assert from 'node:assert/strict';
import { rmSync, statSync } from 'node:fs';
import { type TestContext, test } from 'node:test';
import { createLogger } from '#base/telemetry/logger.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { createBackgroundCheckpointer } from '#db/workers/writer/background-checkpoint.ts';
import { WriterProcess } from '#db/workers/writer/writer-process.ts';
import type { WriterOptions } from '#db/writer/open-writer.ts';
import type { CommittedEntry } from '#db/writer/writer.ts';
import {
  afterPowerCut,
  createRandom,
  directoryWith,
  filesOf,
} from '#test/db/storage/power-cut-files.ts';
import { commandEntry, effects, temporaryDirectory, writerIn } from '#test/db/support.ts';
import { chainIn, inspectDatabase } from '#test/db/writer/counted-log.ts';

const crashes = Number(process.env['STOCKADE_CHECKPOINT_CRASHES'] ?? 4);

/** More entries than the writer would checkpoint itself. */
const backlog = 40;

/** Each entry rewrites 100 KB and increments the row's write count. */
const entryAt = (index: number): CommittedEntry => {
  if (index === 1) return commandEntry(1, ['CREATE TABLE t(id INTEGER PRIMARY KEY, times, data)']);
  const text = `INSERT INTO t VALUES(?, 1, randomblob(100000))
    ON CONFLICT DO UPDATE SET times = times + 1, data = excluded.data`;
  return commandEntry(index, [[text, BigInt(index % 50)]], { schemaIndex: 1 });
};

const entriesAfter = (index: number, count: number): CommittedEntry[] =>
  Array.from({ length: count }, (_, at) => entryAt(index + 1 + at));

const contentOf = (directory: string): unknown => {
  const database = inspectDatabase(directory);
  assert.equal(database.pragma('integrity_check', { simple: true }), 'ok');
  const content = [chainIn(database), database.prepare('SELECT * FROM t').raw().all()];
  database.close();
  return content;
};

/** The expected content after an index. The index must not decrease between calls. */
const createReference = (t: TestContext): ((index: number) => unknown) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  return (index) => {
    const { appliedIndex } = writer.state;
    if (index > appliedIndex) writer.apply(entriesAfter(appliedIndex, index - appliedIndex));
    writer.maintain();
    return contentOf(directory);
  };
};

/** Blocks all checkpoints until the returned function is called. */
const beginRead = (directory: string): (() => void) => {
  const database = inspectDatabase(directory);
  database.exec('BEGIN; SELECT count(*) FROM sqlite_schema');
  return () => database.close();
};

test('killing the writer during a round neither loses nor repeats entries', async (t) => {
  const [directory, expected] = [temporaryDirectory(t), createReference(t)];
  const start = {
    directory,
    cluster: 'c',
    foreignKeys: false,
    changeBytes: 0,
    generation: undefined,
  };
  const log = createLogger('fatal', 'json', { node: 'n', part: 'writer' });
  let acknowledgedIndex = 0;
  for (let crash = 0; crash <= crashes; crash++) {
    const writer = await WriterProcess.start(start, log, { onLost: () => undefined });
    t.after(() => writer.kill());
    const { appliedIndex } = writer.started;
    assert.ok(appliedIndex >= acknowledgedIndex);
    if (crash > 0) assert.deepEqual(contentOf(directory), expected(appliedIndex));
    if (crash === crashes) break;
    // Start with an empty WAL, so that only the thread writes to the database file.
    await writer.calls.reap();
    const endRead = beginRead(directory);
    await writer.calls.apply(entriesAfter(appliedIndex, backlog));
    acknowledgedIndex = appliedIndex + backlog;
    const { database } = currentDatabaseFiles(directory, effects.files);
    const changedNs = (): bigint => statSync(database, { bigint: true }).mtimeNs;
    const before = changedNs();
    for (const entry of entriesAfter(acknowledgedIndex, 5)) writer.notify.apply([entry]);
    await new Promise(setImmediate);
    endRead();
    while (changedNs() === before) process.hrtime();
    await writer.kill();
  }
});

test('a power failure during or after a round loses no durable entry', (t) => {
  const [directory, expected, draw] = [temporaryDirectory(t), createReference(t), createRandom(5)];
  let settle = (): void => undefined;
  const checkpointer: WriterOptions['checkpointer'] = (paths) => {
    const real = createBackgroundCheckpointer(paths);
    settle = () => real.settle();
    return real;
  };
  let nowMs = 0;
  const clock = { ...effects.clock, monotonicMs: () => (nowMs += 50) };
  const writer = writerIn(t, directory, { checkpointer, clock });
  const write = (count: number): void => {
    writer.apply(entriesAfter(writer.state.appliedIndex, count));
  };
  const assertStarts = (files: ReturnType<typeof filesOf>, durable: number): void => {
    const crashedDirectory = directoryWith(t, files);
    const next = writerIn(t, crashedDirectory);
    const [recovered, last] = [next.state.appliedIndex, writer.state.appliedIndex];
    assert.ok(recovered >= durable, `recovered up to ${recovered}, but ${durable} was durable`);
    if (last > recovered) next.apply(entriesAfter(recovered, last - recovered));
    assert.deepEqual(contentOf(crashedDirectory), expected(last));
    next.close();
    rmSync(crashedDirectory, { recursive: true });
  };
  for (let crash = 0; crash < crashes; crash++) {
    write(backlog);
    // Every other round is stopped by a reader, in which case SQLite does not sync the database.
    const endRead = crash % 2 === 0 ? beginRead(directory) : undefined;
    write(1 + draw(5));
    const [durable, before] = [writer.durableIndex(), filesOf(directory)];
    assert.equal(writer.maintain(), false, 'the checkpoint is left to the thread');
    settle();
    const written = filesOf(directory).database;
    assert.ok(!written.equals(before.database));
    assertStarts({ ...before, database: afterPowerCut(before.database, written, draw) }, durable);
    // After a complete round, this write restarts the WAL and overwrites old frames.
    write(1 + draw(5));
    const writeAheadLog = afterPowerCut(
      before.writeAheadLog,
      filesOf(directory).writeAheadLog,
      draw,
    );
    assertStarts({ database: written, writeAheadLog }, durable);
    endRead?.();
    writer.maintain();
  }
});
