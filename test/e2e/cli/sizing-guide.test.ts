// Runs the loops of docs/guides/sizing.md.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { withNumbers } from '#test/backup/undo/support.ts';
import { runScript } from '#test/e2e/support/run-script.ts';
import { startPatientCluster } from '#test/e2e/support/token-users.ts';

const guide = readFileSync(new URL('../../../docs/guides/sizing.md', import.meta.url), 'utf8');
const [deleteLoop = '', backfillLoop = ''] = Array.from(
  guide.matchAll(/^```sh\n(.*?)^```/gms),
  ([, script]) => script,
);

test('by the guide, rows are deleted and backfilled in steps', async (t) => {
  const cluster = await startPatientCluster(1);
  t.after(() => cluster.remove());
  await cluster.execute(0, [
    'CREATE TABLE visit (id INTEGER PRIMARY KEY, created TEXT, email TEXT)',
    `${withNumbers(3000)} INSERT INTO visit (created, email)
      SELECT iif(i % 2, '2024-12-31', '2025-01-01'), i || '@example.com' FROM n`,
    /`(ALTER TABLE .+?)`/.exec(guide)?.[1] ?? assert.fail('the guide adds no column'),
  ]);
  assert.equal(await runScript(cluster, deleteLoop), 'deleted 1000 rows\ndeleted 500 rows\n');
  await runScript(cluster, backfillLoop);
  const count = 'stockade shell "SELECT created, domain, count(*) FROM visit GROUP BY 1, 2"';
  assert.equal(await runScript(cluster, count), '2025-01-01|example.com|1500\n');
});
