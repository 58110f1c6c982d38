// Large WAL checkpoints run in a background thread while the writer continues.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { renameSync, statSync } from 'node:fs';
import { type TestContext, test } from 'node:test';
import Database from 'better-sqlite3';
import { threadIdleMs } from '#base/io/start-thread.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import type { BackgroundCheckpointer } from '#db/storage/write-ahead-log.ts';
import { createBackgroundCheckpointer } from '#db/workers/writer/background-checkpoint.ts';
import type { WriterOptions } from '#db/writer/open-writer.ts';
import {
  captureSettings,
  effects,
  executeJson,
  queryJson,
  readerIn,
  temporaryDirectory,
  writerIn,
} from '#test/db/support.ts';

const mib = 2 ** 20;
const large = `INSERT INTO t VALUES(zeroblob(${8 * mib}))`;

/** A writer with the real thread, and a clock that always allows another attempt. */
const setUp = (t: TestContext, options: Partial<WriterOptions> = {}) => {
  const directory = temporaryDirectory(t);
  const spy = { rounds: 0, settle: (): void => undefined };
  const checkpointer: WriterOptions['checkpointer'] = (paths): BackgroundCheckpointer => {
    const real = createBackgroundCheckpointer(paths);
    spy.settle = () => real.settle();
    const begin = (): void => {
      spy.rounds += 1;
      real.begin();
    };
    return { ...real, begin };
  };
  let nowMs = 0;
  const clock = { ...effects.clock, monotonicMs: () => nowMs };
  const writer = writerIn(t, directory, { checkpointer, clock, ...options });
  const maintain = (): boolean => {
    nowMs += 50;
    return writer.maintain();
  };
  executeJson(writer, ['CREATE TABLE t(a)']);
  return {
    directory,
    paths: currentDatabaseFiles(directory, effects.files),
    writer,
    maintain,
    spy,
  };
};

test('a large WAL is checkpointed concurrently with writes, and the writer finishes the rest', (t) => {
  const { directory, paths, writer, maintain, spy } = setUp(t);
  executeJson(writer, [large]);
  assert.equal(maintain(), false);
  for (let row = 0; row < 50; row++) executeJson(writer, ['INSERT INTO t VALUES(1)']);
  assert.equal(writer.durableIndex(), writer.state.appliedIndex);
  spy.settle();
  assert.ok(statSync(paths.database).size > 8 * mib);
  maintain();
  assert.ok(statSync(paths.writeAheadLog).size < mib);
  assert.equal(spy.rounds, 1);
  assert.match(queryJson(readerIn(t, directory), ['SELECT count(*) FROM t']), /\[\[51\]\]/);
});

test('the thread is not used for a small WAL or with change capture', (t) => {
  const small = setUp(t);
  executeJson(small.writer, ['INSERT INTO t VALUES(zeroblob(1500000))']);
  const captured = setUp(t, { changes: captureSettings });
  executeJson(captured.writer, [large]);
  assert.deepEqual([small.maintain(), captured.maintain()], [true, true]);
  assert.deepEqual([small.spy.rounds, captured.spy.rounds], [0, 0]);
});

test('writes that outpace the thread wait after its third round', (t) => {
  const { paths, writer, maintain, spy } = setUp(t);
  const reader = new Database(paths.database, { readonly: true });
  t.after(() => reader.close());
  const results = [1, 2, 3, 4].map(() => {
    // Simulates a second write during the round: the reader keeps the round from finishing the WAL.
    executeJson(writer, [large]);
    reader.exec('BEGIN; SELECT count(*) FROM t');
    executeJson(writer, [large]);
    const ranInWriter = maintain();
    spy.settle();
    reader.exec('ROLLBACK');
    return ranInWriter;
  });
  assert.deepEqual(results, [false, false, false, true]);
});

test('the writer never checkpoints a backlog caused by a reader itself', (t) => {
  const { paths, writer, maintain, spy } = setUp(t);
  const reader = new Database(paths.database, { readonly: true });
  t.after(() => reader.close());
  reader.exec('BEGIN; SELECT count(*) FROM t');
  executeJson(writer, [large]);
  for (let round = 0; round < 10; round++) {
    assert.equal(maintain(), false);
    spy.settle();
  }
  assert.ok(statSync(paths.database).size < mib);
  reader.exec('ROLLBACK');
  assert.equal(maintain(), false);
  spy.settle();
  assert.ok(statSync(paths.database).size > 8 * mib);
  assert.equal(maintain(), true);
});

test('a failed round stops the writer', (t) => {
  const { paths, writer, maintain, spy } = setUp(t);
  executeJson(writer, [large]);
  renameSync(paths.database, `${paths.database}.away`);
  maintain();
  spy.settle();
  renameSync(`${paths.database}.away`, paths.database);
  assert.throws(() => writer.durableIndex(), { code: 'storage_failed', message: /checkpointed/ });
});

test("rounds preserve the writer's locks, and closing waits for a running round", async (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] });
  // Threads of earlier tests are announced asynchronously.
  await new Promise(setImmediate);
  const { paths, writer, maintain, spy } = setUp(t);
  executeJson(writer, [large]);
  maintain();
  spy.settle();
  const [thread] = await once(process, 'worker');
  t.mock.timers.tick(threadIdleMs);
  await once(thread, 'exit');
  // Without the writer's lock, this connection would be the last and would delete the WAL.
  const script = `const d = new (require('node:sqlite').DatabaseSync)(process.argv[1]);
    d.exec('SELECT 1 FROM t'); d.close()`;
  execFileSync(process.execPath, ['--no-warnings', '-e', script, paths.database]);
  assert.ok(statSync(paths.writeAheadLog).size > 0);
  executeJson(writer, [large]);
  maintain();
  writer.close();
  assert.equal(statSync(paths.writeAheadLog, { throwIfNoEntry: false }), undefined);
  assert.ok(statSync(paths.database).size > 16 * mib);
});

test('after a round the writer still waits for fast reads', (t) => {
  const { paths, writer, maintain, spy } = setUp(t);
  const reader = new Database(paths.database, { readonly: true });
  t.after(() => reader.close());
  executeJson(writer, [large]);
  reader.exec('BEGIN; SELECT count(*) FROM t');
  maintain();
  spy.settle();
  const exec = t.mock.method(Database.prototype, 'exec');
  assert.equal(maintain(), true);
  assert.equal(exec.mock.calls[0]?.arguments[0], 'PRAGMA busy_timeout = 5');
});
