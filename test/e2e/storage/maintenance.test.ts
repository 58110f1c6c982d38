// Periodic VACUUM and ANALYZE run at the same log index on all nodes.
import assert from 'node:assert/strict';
import { appendFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { test } from 'node:test';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { systemFiles } from '#io/file-system.ts';
import { eventually, retryDuringElection, stockade } from '#test/e2e/support/cluster.ts';
import { FormedCluster } from '#test/e2e/support/formed-cluster.ts';

process.umask(0o077);

/** The filled database has about 800,000 bytes. */
const compactBytes = 200_000;

/** The index of the VACUUM that created the current database, or 0. */
const vacuumedAt = (directory: string): number => {
  const { database } = currentDatabaseFiles(join(directory, 'data'), systemFiles);
  return Number(/v(\d+)t\d+/.exec(basename(dirname(database)))?.[1] ?? 0);
};

const metricValue = (text: string, name: string): number =>
  Number(new RegExp(`^${name} (\\S+)$`, 'm').exec(text)?.[1] ?? Number.NaN);

test('three nodes run VACUUM and ANALYZE at the same entries and stay identical', async (t) => {
  const cluster = await FormedCluster.prepare();
  t.after(() => cluster.remove());
  const args = ['init', '--name', 'n1', '--advertise', '127.0.0.1', ...cluster.options(0)];
  assert.equal((await stockade(args)).code, 0);
  const config = join(cluster.data(0), 'node.yaml');
  appendFileSync(config, 'db:\n  autoVacuum: 3s\n  autoOptimize: 3s\n');
  await cluster.start(['run', '--config', config]).waitForOutput(/serving/);
  const { tokens } = await cluster.admit(0, ['n2', 'n3']);
  const joining = [cluster.join(1, tokens[0] ?? ''), cluster.join(2, tokens[1] ?? '')];
  for (const run of joining) await run.waitForOutput(/member/);
  await cluster.execute(0, 'CREATE TABLE t(a, b)', 'CREATE INDEX t_a ON t(a)');
  // Send literal data: on a stalled machine, generating it in SQL could exceed the time limit.
  const rows = Array.from({ length: 200 }, (_, at) => [
    'INSERT INTO t VALUES(?, ?)',
    at,
    'x'.repeat(4000),
  ]);
  await retryDuringElection(() =>
    cluster.request(0, '/db/execute?transaction', JSON.stringify(rows)),
  );
  assert.match(await cluster.query(0, 'SELECT count(*) FROM t'), /200/);
  await eventually('most rows are gone', async () => {
    await cluster.execute(0, 'DELETE FROM t WHERE a > 3');
    return /\[\[4\]\]/.test(await cluster.query(0, 'SELECT count(*) FROM t'));
  });
  const deleteIndex = (await cluster.status(0)).store.raft.commit_index;
  const metrics = async (at: number): Promise<string> =>
    (await cluster.request(at, '/metrics')).text;
  for (const at of [0, 1, 2]) {
    await eventually(`node ${at} is compact and has statistics`, async () => {
      // Only n1 is configured for maintenance, so it must be the leader.
      const { leader } = (await cluster.status(0)).store;
      if (leader.node_id !== 'n1') await stockade(['transfer', 'n1', '--data', cluster.data(0)]);
      const stats = await cluster.query(at, 'SELECT count(*) FROM sqlite_stat1', 'none');
      return vacuumedAt(cluster.data(at)) > deleteIndex && /"values":\[\[[1-9]/.test(stats);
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
  await cluster.execute(0, "INSERT INTO t VALUES(1, 'behind')");
  const digests = await cluster.digests(3);
  assert.equal(new Set(digests).size, 1, JSON.stringify(digests));
});
