// Each kind of reply keeps its meaning when it is forwarded to or from the previous release.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { requiresCommit } from '#test/e2e/infrastructure/programs.ts';
import { previousRelease, programOfCommit } from '#test/e2e/support/old-release.ts';
import { killPid, startNode } from '#test/e2e/support/run-node.ts';
import { Cluster, keysOff, waitUntilReady } from '#test/harness/cluster.ts';
import { execute, type StreamResult } from '#test/http/hrana/client.ts';

process.umask(0o077);

const beginWith = (sql: string): object => ({
  type: 'batch',
  batch: { steps: [{ stmt: { sql: 'BEGIN' } }, { stmt: { sql } }] },
});
const duplicate = 'INSERT OR ROLLBACK INTO parent VALUES (1)';

/** Each request goes in a pipeline of its own. Its result must match the pattern. */
const streamCases: readonly (readonly [object, RegExp])[] = [
  [beginWith("INSERT INTO child VALUES (1) RETURNING 'first'"), /"value":"first"/],
  [{ type: 'describe', sql: 'SELECT id FROM child' }, /"cols":\[\{"name":"id"/],
  [{ type: 'describe', sql: 'SELECT id FROM absent' }, /no such table/],
  [execute('COMMIT'), /"type":"ok"/],
  [beginWith(duplicate), /SQLITE_CONSTRAINT/],
  [execute('SELECT 1'), /TRANSACTION_CLOSED/],
  [execute('BEGIN'), /"type":"ok"/],
  [execute(duplicate), /SQLITE_CONSTRAINT/],
  [execute('SELECT 1'), /TRANSACTION_CLOSED/],
  [beginWith('INSERT INTO child VALUES (2)'), /"affected_row_count":1/],
  [execute('COMMIT'), /SQLITE_CONSTRAINT_FOREIGNKEY/],
  [execute('ROLLBACK'), /"type":"ok"/],
  [{ type: 'store_sql', sql_id: 1, sql: "SELECT 'kept'" }, /"type":"ok"/],
  [execute('BEGIN READONLY'), /"type":"ok"/],
  [{ type: 'execute', stmt: { sql_id: 1 } }, /"value":"kept"/],
  [execute('COMMIT'), /"type":"ok"/],
];

const checkStream = async (cluster: Cluster, at: number): Promise<void> => {
  let baton: string | null = null;
  for (const [request, expected] of streamCases) {
    const body = JSON.stringify({ baton, requests: [request] });
    const { status, text, json } = await cluster.request(at, '/v3/pipeline', { body });
    assert.equal(status, 200, text);
    const response = json as { baton: string | null; results: StreamResult[] };
    baton = response.baton;
    assert.match(JSON.stringify(response.results), expected, `${body} at ${at}: ${text}`);
  }
};

const checkRoutes = async (cluster: Cluster, at: number): Promise<void> => {
  const send = async (path: string, expected: RegExp, method = 'POST', body = '') => {
    const { text } = await cluster.request(at, `/db/transaction${path}`, { method, body });
    assert.match(text, expected);
    return `/${expected.exec(text)?.[1]}`;
  };
  const opened = /^\{"id":"(.+)","idle_ms":\d+,"total_ms":\d+,"block_ms":\d+\}$/;
  const id = await send('', opened);
  await send(id, /"rows_affected":1/, 'POST', '["INSERT INTO child VALUES (1)"]');
  await send(`${id}/commit`, /^\{"state":"committed","raft_index":\d+\}$/);
  await send(await send('', opened), /^\{"state":"rolled_back"\}$/, 'DELETE');
  const readOnly = await send('/read-only', /^\{"id":"(.+)","idle_ms":\d+,"total_ms":\d+\}$/);
  await send(`${readOnly}/commit`, /^\{"state":"committed"\}$/);
};

test(
  'transactions and streams work through every node, whichever release leads',
  requiresCommit(previousRelease),
  async (t) => {
    // An election would end a transaction.
    const cluster = await Cluster.startSteady(['--no-restart'], keysOff);
    t.after(() => cluster.remove());
    await cluster.transferTo(0);
    await cluster.execute(0, [
      'CREATE TABLE parent(id INTEGER PRIMARY KEY)',
      'CREATE TABLE child(id REFERENCES parent DEFERRABLE INITIALLY DEFERRED)',
      'INSERT INTO parent VALUES (1)',
    ]);
    const { pid, config } = cluster.file.nodes[2] ?? assert.fail();
    await killPid(pid, 'SIGINT');
    startNode(t, config, 'ignore', programOfCommit(previousRelease));
    await waitUntilReady(cluster, 2);
    for (const leader of [0, 2]) {
      await cluster.transferTo(leader);
      for (const at of cluster.indexes) {
        await checkStream(cluster, at);
        await checkRoutes(cluster, at);
      }
    }
  },
);
