// Writer restarts. A database replacement must be detected even if the writer dies before reporting
// it.
import assert from 'node:assert/strict';
import { cpSync, mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { systemFiles } from '#base/io/file-system.ts';
import { createLogger } from '#base/telemetry/logger.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { WriterSupervisor } from '#db/workers/writer/writer-supervisor.ts';
import { encodeMaintenance } from '#protocol/maintenance-codec.ts';
import { encodeProposal } from '#protocol/proposal.ts';
import { requestOf, seedOf, temporaryDirectory, writerIn } from '#test/db/support.ts';
import { until } from '#test/replication/transport/nodes.ts';

test('a restart counts as an installation only if the generation changed', async (t) => {
  const start = {
    directory: temporaryDirectory(t),
    cluster: 'c',
    foreignKeys: false,
    changeBytes: 0,
  };
  const log = createLogger('fatal', 'json', { node: 'n', part: 'test' });
  const { supervisor, writer } = await WriterSupervisor.open(start, log);
  t.after(() => supervisor.stop(0));
  const installCounts: number[] = [];
  supervisor.attach({
    onReady: () => installCounts.push(supervisor.installCount),
    onLost: () => undefined,
    onFatal: assert.fail,
  });
  const data = encodeProposal({
    timeMs: 1,
    clusterTimeMs: 0,
    seed: seedOf(1),
    command: encodeMaintenance('vacuum'),
  });
  await writer.calls.apply([{ index: 1, term: 1, kind: 'command', data, render: 0 }]);
  for (const writers of [2, 3]) {
    process.kill(supervisor.pid, 'SIGKILL');
    await until('a new writer is running', () => installCounts.length === writers);
  }
  assert.deepEqual(installCounts, [0, 1, 1]);
});

test('a deliberately killed writer is always replaced without backoff', async (t) => {
  const start = {
    directory: temporaryDirectory(t),
    cluster: 'c',
    foreignKeys: false,
    changeBytes: 0,
  };
  const log = createLogger('fatal', 'json', { node: 'n', part: 'test' });
  const { supervisor } = await WriterSupervisor.open(start, log);
  // With mocked timers, any backoff would last forever.
  t.mock.timers.enable({ apis: ['setTimeout'] });
  await new Promise<void>((resolve) => {
    supervisor.attach({
      onReady: (writer) => (supervisor.restarts < 3 ? writer.abandon() : resolve()),
      onLost: () => undefined,
      onFatal: assert.fail,
    });
  });
  t.mock.timers.reset();
  await supervisor.stop(0);
});

test('EXT-03 a writer that a request crashed is replaced without backoff', async (t) => {
  const start = {
    directory: temporaryDirectory(t),
    cluster: 'c',
    foreignKeys: false,
    changeBytes: 0,
  };
  const log = createLogger('fatal', 'json', { node: 'n', part: 'test' });
  const { supervisor } = await WriterSupervisor.open(start, log);
  t.after(() => supervisor.stop(0));
  const request = requestOf(1, [
    'CREATE VIRTUAL TABLE v USING vec0(e float[2], label text)',
    "INSERT INTO v(e, label) VALUES ('[1,1]', 'longer than twelve bytes')",
    "SELECT rowid FROM v WHERE e MATCH '[1,1]' AND k = 1 AND label >= NULL",
  ]);
  const losses: string[] = [];
  // With mocked timers, any backoff would last forever.
  t.mock.timers.enable({ apis: ['setTimeout'] });
  await new Promise<void>((resolve, reject) => {
    supervisor.attach({
      onReady: (writer) => {
        if (losses.length === 3) return resolve();
        const batch = { term: 1, firstIndex: 1, requests: [request] };
        writer.calls.execute(batch).then(reject, () => undefined);
      },
      onLost: ({ killed, failure }) => {
        if (!killed) reject(new Error('the crash counts as a fault of the machine'));
        losses.push(failure?.message ?? '');
      },
      onFatal: assert.fail,
    });
  });
  t.mock.timers.reset();
  for (const message of losses) assert.match(message, /the statement crashed its process/);
});

test('replacing a damaged database clears its disk error', async (t) => {
  const directory = temporaryDirectory(t);
  writerIn(t, directory).close();
  const { database } = currentDatabaseFiles(directory, systemFiles);
  const start = { directory, cluster: 'c', foreignKeys: false, changeBytes: 0 };
  const intact = join(directory, 'db', 'i0t0');
  mkdirSync(intact, { mode: 0o700 });
  cpSync(dirname(database), intact, { recursive: true });
  const log = createLogger('silent', 'json', { node: 'n', part: 'test' });
  const { supervisor } = await WriterSupervisor.open(start, log);
  t.after(() => supervisor.stop(0));
  for (const path of [`${database}-wal`, database]) writeFileSync(path, 'no database'.repeat(999));
  process.kill(supervisor.pid, 'SIGKILL');
  await until('no writer can start', () => supervisor.diskError !== undefined);
  assert.equal(supervisor.diskError?.details.condition, 'damage');
  supervisor.retire();
  await supervisor.install('i0t0');
  assert.equal(supervisor.diskError, undefined);
});

test('a stop does not wait for a request that is still running', async (t) => {
  const start = { directory: temporaryDirectory(t), cluster: 'c', changeBytes: 0 };
  const log = createLogger('fatal', 'json', { node: 'n', part: 'test' });
  const { supervisor, writer } = await WriterSupervisor.open(start, log);
  t.after(() => writer.kill());
  const endless =
    'WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x FROM c) SELECT max(x) FROM c';
  const requests = [requestOf(1, [endless])];
  const ended = assert.rejects(writer.calls.execute({ term: 1, firstIndex: 1, requests }));
  await until('it is running', () => supervisor.usage().ticket !== 0);
  await supervisor.stop(3_600_000);
  await ended;
});
