// Real writer processes are killed between COMMIT and the response, orphaned, or started twice.
// Every entry must still be applied exactly once.
import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { type TestContext, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { CodedError } from '#base/errors.ts';
import { createLogger } from '#base/telemetry/logger.ts';
import { WriterProcess } from '#db/workers/writer/writer-process.ts';
import { commandEntry, temporaryDirectory, writerIn } from '#test/db/support.ts';
import { testProgramOptions } from '#test/support/programs.ts';
import {
  appliedIn,
  assertEachOnce,
  chainIn,
  countedEntries,
  inspectDatabase,
} from './counted-log.ts';

const log = createLogger('fatal', 'json', { node: 'n', part: 'writer' });

const startWriter = (
  t: TestContext,
  directory: string,
  onLost: () => void = () => undefined,
): Promise<WriterProcess> => {
  const start = {
    directory,
    cluster: 'c',
    foreignKeys: false,
    changeBytes: 0,
    generation: undefined,
  };
  const started = WriterProcess.start(start, log, { onLost });
  void started.then(
    (writer) => t.after(() => writer.kill()),
    () => undefined,
  );
  return started;
};

/** A killed writer, or an orphan, may hold the directory a little longer than its pipe. */
const startWhenUnlocked = async (
  t: TestContext,
  directory: string,
  onLost?: () => void,
): Promise<WriterProcess> => {
  for (;;) {
    const writer = await startWriter(t, directory, onLost).catch((error: unknown) => {
      assert.ok(
        error instanceof CodedError && error.code === 'data_directory_in_use',
        String(error),
      );
      return undefined;
    });
    if (writer !== undefined) return writer;
  }
};

/** The outcome chain of an undisturbed writer. */
const undisturbedChain = (t: TestContext, through: number): string => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  for (let from = 1; from <= through; from += 100) {
    writer.apply(countedEntries(from, Math.min(through, from + 99)));
  }
  const database = inspectDatabase(directory);
  const chain = chainIn(database);
  database.close();
  return chain;
};

/** STOCKADE_WRITER_KILLS sets the number of kills. */
const kills = Number(process.env['STOCKADE_WRITER_KILLS'] ?? '25');
const framesPerRound = 6;
const entriesPerFrame = 20;

test('repeated kills between COMMIT and the response apply each entry exactly once', async (t) => {
  const directory = temporaryDirectory(t);
  const first = await startWriter(t, directory);
  await first.stop(5000);
  const database = inspectDatabase(directory);
  t.after(() => database.close());
  for (let round = 0; round < kills; round++) {
    const { promise: lost, resolve: onLost } = Promise.withResolvers<void>();
    const writer = await startWhenUnlocked(t, directory, onLost);
    const { appliedIndex } = writer.started;
    assert.equal(appliedIndex, appliedIn(database));
    for (let frame = 0; frame < framesPerRound; frame++) {
      const from = appliedIndex + 1 + frame * entriesPerFrame;
      writer.notify.apply(countedEntries(from, from + entriesPerFrame - 1));
    }
    // Send the frames. This process reads no response until the kill.
    await new Promise(setImmediate);
    const target = appliedIndex + 1 + ((round * 37) % (framesPerRound * entriesPerFrame));
    while (appliedIn(database) < target) process.hrtime();
    process.kill(writer.pid, 'SIGKILL');
    await lost;
  }
  const last = await startWhenUnlocked(t, directory);
  const through = last.started.appliedIndex + 9;
  const finished = last.calls.apply(countedEntries(last.started.appliedIndex + 1, through));
  assert.ok((await finished) !== undefined);
  assertEachOnce(database, through);
  assert.equal(chainIn(database), undisturbedChain(t, through));
});

test('entries sent together with an endless one get their response before it starts', async (t) => {
  const directory = temporaryDirectory(t);
  const writer = await startWriter(t, directory);
  const endless =
    'WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT count(*) FROM c';
  const poison = commandEntry(2, [`INSERT INTO counted(entry) ${endless}`], { schemaIndex: 1 });
  // Both leave in one write, as from a node that sends what is committed in one turn.
  const responded = writer.calls.apply(countedEntries(1, 1));
  writer.notify.apply([poison]);
  assert.ok((await responded) !== undefined);
});

interface CountingNode {
  readonly process: ChildProcess;
  readonly first: number;
}

const nodeProgram = fileURLToPath(new URL('./counting-node-main.ts', import.meta.url));

/** A node that has sent all frames to its writer; undefined if it could not start. */
const startNode = async (
  t: TestContext,
  directory: string,
  option = '',
): Promise<CountingNode | undefined> => {
  const child = spawn(process.execPath, [...testProgramOptions, nodeProgram, directory, option], {
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  t.after(() => child.kill('SIGKILL'));
  const exited = once(child, 'exit').then(() => undefined);
  const line = await Promise.race([once(child.stdout, 'data'), exited]);
  if (line === undefined) return undefined;
  const { pid, first } = JSON.parse(String(line[0])) as { pid: number; first: number };
  t.after(() => {
    try {
      process.kill(pid, 'SIGKILL');
    } catch {
      // It has exited, as it should.
    }
  });
  return { process: child, first };
};

test('the writer of a killed node exits by itself and leaves every entry exactly once', async (t) => {
  const directory = temporaryDirectory(t);
  for (let round = 0; round < 4; round++) {
    const node = await startNode(t, directory);
    assert.ok(node !== undefined);
    node.process.kill('SIGKILL');
    // Like a restarted node, whose orphan may still be running.
    const writer = await startWhenUnlocked(t, directory);
    await writer.stop(5000);
  }
  const writer = await startWriter(t, directory);
  const { appliedIndex } = writer.started;
  await writer.stop(5000);
  assert.ok(appliedIndex > 0);
  const database = inspectDatabase(directory);
  t.after(() => database.close());
  assertEachOnce(database, appliedIndex);
});

test('a paused writer holds its lock until its node dies, and nothing is applied twice', async (t) => {
  const directory = temporaryDirectory(t);
  const node = await startNode(t, directory, 'stop-writer');
  assert.ok(node !== undefined);
  await assert.rejects(
    startWriter(t, directory),
    (error) => error instanceof CodedError && error.code === 'data_directory_in_use',
  );
  assert.equal(await startNode(t, directory), undefined);
  // The writer is never resumed, so only `killIfOrphaned` can release the lock.
  node.process.kill('SIGKILL');
  const writer = await startWhenUnlocked(t, directory);
  const { appliedIndex } = writer.started;
  const through = appliedIndex + 100;
  await writer.calls.apply(countedEntries(appliedIndex + 1, through));
  const database = inspectDatabase(directory);
  t.after(() => database.close());
  assertEachOnce(database, through);
  assert.equal(chainIn(database), undisturbedChain(t, through));
});

test('a second server on one directory is refused until the first is killed', async (t) => {
  const directory = temporaryDirectory(t);
  const first = await startWriter(t, directory);
  await assert.rejects(
    startWriter(t, directory),
    (error) =>
      error instanceof CodedError &&
      error.code === 'data_directory_in_use' &&
      error.details.hint !== '',
  );
  const batch = await first.calls.apply(countedEntries(1, 10));
  assert.ok(batch !== undefined);
  await first.kill();
  const second = await startWriter(t, directory);
  assert.equal(second.started.appliedIndex, 10);
});
