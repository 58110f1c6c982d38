// Periodic VACUUM and ANALYZE run at the same log index on all nodes.
import assert from 'node:assert/strict';
import { basename, dirname } from 'node:path';
import { test } from 'node:test';
import { systemFiles } from '#base/io/file-system.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { assertReplicasMatch } from '#test/e2e/support/writes.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';

/** The filled database has about 800,000 bytes. */
const compactBytes = 200_000;

/** The index of the VACUUM that created the current database, or 0. */
const vacuumedAt = (data: string): number => {
  const { database } = currentDatabaseFiles(data, systemFiles);
  return Number(/v(\d+)t\d+/.exec(basename(dirname(database)))?.[1] ?? 0);
};

const metricValue = (text: string, name: string): number =>
  Number(new RegExp(`^${name} (\\S+)$`, 'm').exec(text)?.[1] ?? Number.NaN);

test('three nodes run VACUUM and ANALYZE at the same entries and stay identical', async (t) => {
  // Only the first node, which is made the leader, is configured for maintenance. The others learn
  // of it from the log.
  const maintained = 'db:\n  autoVacuum: 3s\n  autoOptimize: 3s\n';
  const cluster = await Cluster.startEdited((text, at) => text + (at === 0 ? maintained : ''));
  t.after(() => cluster.remove());
  await cluster.execute(0, ['CREATE TABLE t(a, b)', 'CREATE INDEX t_a ON t(a)']);
  // Send literal data: on a stalled machine, generating it in SQL could exceed the time limit.
  const rows = Array.from({ length: 200 }, (_, at) => [
    'INSERT INTO t VALUES(?, ?)',
    at,
    'x'.repeat(4000),
  ]);
  await cluster.execute(0, rows, '?transaction');
  assert.deepEqual(await cluster.query(0, 'SELECT count(*) FROM t'), [[200]]);
  const deleted = await cluster.execute(0, ['DELETE FROM t WHERE a > 3'], '?raft_index');
  const { raft_index: deleteIndex } = deleted as { readonly raft_index: number };
  assert.deepEqual(await cluster.query(0, 'SELECT count(*) FROM t'), [[4]]);
  const metrics = async (at: number): Promise<string> =>
    (await cluster.request(at, '/metrics')).text;
  for (const [at, { data }] of cluster.file.nodes.entries()) {
    await eventually(`node ${at} is compact and has statistics`, async () => {
      await cluster.transferTo(0);
      const path = '/db/query?level=none&q=SELECT+count(*)+FROM+sqlite_stat1';
      const { text: stats } = await cluster.request(at, path);
      return vacuumedAt(data) > deleteIndex && /"values":\[\[[1-9]/.test(stats);
    });
    await eventually(`node ${at} reports the maintenance`, async () => {
      const text = await metrics(at);
      const dates = ['vacuum', 'optimize'].map((kind) =>
        metricValue(text, `stockade_maintenance_last_timestamp_seconds\\{kind="${kind}"\\}`),
      );
      const isCompact = metricValue(text, 'stockade_database_bytes') < compactBytes;
      return isCompact && dates.every((date) => date > 1.7e9);
    });
  }
  const text = await metrics(0);
  const durationMetric = 'stockade_maintenance_last_duration_seconds\\{kind="vacuum"\\}';
  assert.ok(metricValue(text, durationMetric) >= 0);
  await cluster.execute(0, ["INSERT INTO t VALUES(1, 'behind')"]);
  await assertReplicasMatch(cluster);
});
