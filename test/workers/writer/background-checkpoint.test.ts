// Large WAL checkpoints run in a background thread while the writer continues.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { renameSync, statSync } from 'node:fs';
import { type TestContext, test } from 'node:test';
import Database from 'better-sqlite3';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import type { BackgroundCheckpointer } from '#db/storage/write-ahead-log.ts';
import type { WriterOptions } from '#db/writer/open-writer.ts';
import { threadIdleMs } from '#io/start-thread.ts';
import {
  capturing,
  effects,
  executed,
  queried,
  readerIn,
  temporaryDirectory,
  writerIn,
} from '#test/db/support.ts';
import { backgroundCheckpointer } from '#workers/writer/background-checkpoint.ts';

const mib = 2 ** 20;
const large = `INSERT INTO t VALUES(zeroblob(${8 * mib}))`;

/** A writer with the real thread, and a clock that always allows another attempt. */
const opened = (t: TestContext, options: Partial<WriterOptions> = {}) => {
  const directory = temporaryDirectory(t);
  const seen = { rounds: 0, settle: (): void => undefined };
  const checkpointer: WriterOptions['checkpointer'] = (paths): BackgroundCheckpointer => {
    const real = backgroundCheckpointer(paths);
    seen.settle = () => real.settle();
    const begin = (): void => {
      seen.rounds += 1;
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
  executed(writer, ['CREATE TABLE t(a)']);
  return {
    directory,
    paths: currentDatabaseFiles(directory, effects.files),
    writer,
    maintain,
    seen,
  };
};

test('a large WAL is checkpointed concurrently with writes, and the writer finishes the rest', (t) => {
  const { directory, paths, writer, maintain, seen } = opened(t);
  executed(writer, [large]);
  assert.equal(maintain(), false);
  for (let row = 0; row < 50; row++) executed(writer, ['INSERT INTO t VALUES(1)']);
  assert.equal(writer.durableIndex(), writer.state.appliedIndex);
  seen.settle();
  assert.ok(statSync(paths.database).size > 8 * mib);
  maintain();
  assert.ok(statSync(paths.writeAheadLog).size < mib);
  assert.equal(seen.rounds, 1);
  assert.match(queried(readerIn(t, directory), ['SELECT count(*) FROM t']), /\[\[51\]\]/);
});

test('the thread is not used for a small WAL or with change capture', (t) => {
  const small = opened(t);
  executed(small.writer, ['INSERT INTO t VALUES(zeroblob(1500000))']);
  const captured = opened(t, { changes: capturing });
  executed(captured.writer, [large]);
  assert.deepEqual([small.maintain(), captured.maintain()], [true, true]);
  assert.deepEqual([small.seen.rounds, captured.seen.rounds], [0, 0]);
});

test('writes that outpace the thread wait after its third round', (t) => {
  const { paths, writer, maintain, seen } = opened(t);
  const reader = new Database(paths.database, { readonly: true });
  t.after(() => reader.close());
  const done = [1, 2, 3, 4].map(() => {
    // Simulates a second write during the round: the reader keeps the round from finishing the WAL.
    executed(writer, [large]);
    reader.exec('BEGIN; SELECT count(*) FROM t');
    executed(writer, [large]);
    const isOwn = maintain();
    seen.settle();
    reader.exec('ROLLBACK');
    return isOwn;
  });
  assert.deepEqual(done, [false, false, false, true]);
});

test('the writer never checkpoints a backlog caused by a reader itself', (t) => {
  const { paths, writer, maintain, seen } = opened(t);
  const reader = new Database(paths.database, { readonly: true });
  t.after(() => reader.close());
  reader.exec('BEGIN; SELECT count(*) FROM t');
  executed(writer, [large]);
  for (let round = 0; round < 10; round++) {
    assert.equal(maintain(), false);
    seen.settle();
  }
  assert.ok(statSync(paths.database).size < mib);
  reader.exec('ROLLBACK');
  assert.equal(maintain(), false);
  seen.settle();
  assert.ok(statSync(paths.database).size > 8 * mib);
  assert.equal(maintain(), true);
});

test('a failed round stops the writer', (t) => {
  const { paths, writer, maintain, seen } = opened(t);
  executed(writer, [large]);
  renameSync(paths.database, `${paths.database}.away`);
  maintain();
  seen.settle();
  renameSync(`${paths.database}.away`, paths.database);
  assert.throws(() => writer.durableIndex(), { code: 'storage_failed', message: /checkpointed/ });
});

test("rounds preserve the writer's locks, and closing waits for a running round", async (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] });
  // Threads of earlier tests are announced asynchronously.
  await new Promise(setImmediate);
  const { paths, writer, maintain, seen } = opened(t);
  executed(writer, [large]);
  maintain();
  seen.settle();
  const [thread] = await once(process, 'worker');
  t.mock.timers.tick(threadIdleMs);
  await once(thread, 'exit');
  // Without the writer's lock, this connection would be the last and would delete the WAL.
  const visit = `const d = new (require('node:sqlite').DatabaseSync)(process.argv[1]);
    d.exec('SELECT 1 FROM t'); d.close()`;
  execFileSync(process.execPath, ['--no-warnings', '-e', visit, paths.database]);
  assert.ok(statSync(paths.writeAheadLog).size > 0);
  executed(writer, [large]);
  maintain();
  writer.close();
  assert.equal(statSync(paths.writeAheadLog, { throwIfNoEntry: false }), undefined);
  assert.ok(statSync(paths.database).size > 16 * mib);
});

test('after a round the writer still waits for fast reads', (t) => {
  const { paths, writer, maintain, seen } = opened(t);
  const reader = new Database(paths.database, { readonly: true });
  t.after(() => reader.close());
  executed(writer, [large]);
  reader.exec('BEGIN; SELECT count(*) FROM t');
  maintain();
  seen.settle();
  const exec = t.mock.method(Database.prototype, 'exec');
  assert.equal(maintain(), true);
  assert.equal(exec.mock.calls[0]?.arguments[0], 'PRAGMA busy_timeout = 5');
});
