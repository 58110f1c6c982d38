// Limits that are settings take effect, and their errors name the setting.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import type { Cluster } from '#test/harness/cluster.ts';
import { prepareEmptyCluster, runFirst } from '#test/harness/join.ts';
import { retryUntilReady } from '#test/harness/retry.ts';
import { eventually } from '#test/harness/wait.ts';

let cluster: Cluster;

before(async () => {
  cluster = await prepareEmptyCluster();
  await runFirst(
    cluster,
    `--db.readMemoryBytes=${2 ** 28}`,
    `--db.readTempBytes=${2 ** 26}`,
    `--db.writeMemoryBytes=${160 * 2 ** 20}`,
    `--http.limits.bodyBytes=${12 * 2 ** 20}`,
    '--db.maxRows=2',
    '--db.transactionIdleMs=60000',
    '--db.transactionTotalMs=50',
  );
});
after(() => cluster.remove());

const seriesCte = (count: number): string =>
  `WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c LIMIT ${count})`;

test('db.readTempBytes', async () => {
  const sql = `${seriesCte(1500)}, d AS MATERIALIZED (SELECT randomblob(100000) AS b FROM c)
    SELECT max(length(b)) FROM d`;
  assert.match((await cluster.tryQuery(0, sql, 'linearizable')).text, /db\.readTempBytes/);
});

test('db.readMemoryBytes', async () => {
  const sql = `${seriesCte(-1)} SELECT length(group_concat(iif(x < 300, hex(zeroblob(500000)), NULL))) FROM c`;
  assert.match((await cluster.tryQuery(0, sql, 'linearizable')).text, /db\.readMemoryBytes/);
});

test('db.transactionTotalMs', async () => {
  const { text } = await retryUntilReady(() => cluster.request(0, '/db/transaction', { body: '' }));
  assert.match(text, /"idle_ms":60000,"total_ms":50,/);
  const { id } = JSON.parse(text) as { id: string };
  await eventually('the transaction expires', async () => {
    const step = await cluster.request(0, `/db/transaction/${id}`, { body: '["SELECT 1"]' });
    return step.text.includes('db.transactionTotalMs');
  });
});

test('INSERT ... SELECT handles more data than db.writeMemoryBytes', async () => {
  // SQLite collects all rows before it inserts the first. Ignoring most keeps the test cheap.
  const body = JSON.stringify([
    'CREATE TABLE copy(id INTEGER PRIMARY KEY, b)',
    `INSERT OR IGNORE INTO copy ${seriesCte(1700)} SELECT x % 2, zeroblob(100000) FROM c`,
  ]);
  const { text } = await retryUntilReady(() => cluster.request(0, '/db/execute', { body }));
  assert.match(text, /"rows_affected":2\}/);
});

test('db.maxRows applies to RETURNING', async () => {
  const body = '["CREATE TABLE r(a)", "INSERT INTO r VALUES (1), (2), (3) RETURNING a"]';
  const { text } = await retryUntilReady(() => cluster.request(0, '/db/execute', { body }));
  assert.match(text, /at most 2 rows \(db\.maxRows\).*rolled back/);
});

test('http.limits.bodyBytes raises the number of statements', async () => {
  const send = (count: number) =>
    retryUntilReady(() =>
      cluster.request(0, '/db/execute', { body: JSON.stringify(new Array(count).fill('')) }),
    );
  assert.equal((await send(100_001)).text, '{"results":[]}');
  assert.match((await send(150_001)).text, /more than 150000 .*http\.limits\.bodyBytes/);
});
