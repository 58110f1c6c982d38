// Concurrent transactions on real nodes: under faults, beside the previous release, and in the
// archive.
import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import Database from 'better-sqlite3';
import { storedEvents } from '#test/db/changes/events.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { requiresCommit } from '#test/e2e/infrastructure/programs.ts';
import { previousRelease, programOfCommit } from '#test/e2e/support/old-release.ts';
import { killPid, startNode } from '#test/e2e/support/run-node.ts';
import { runScript } from '#test/e2e/support/run-script.ts';
import { startPatientCluster } from '#test/e2e/support/token-users.ts';
import { assertReplicasMatch, writerPid } from '#test/e2e/support/writes.ts';
import { Cluster, waitUntilReady } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';
import { History, type Reply, type Send, schema } from '#test/replication/transactions/history.ts';
import { isFullSize } from '#test/support/full-size.ts';

process.umask(0o077);

const retryPauseMs = 20;

/** Rotates over the nodes, and drops every 47th response. */
const unreliableSend = (cluster: Cluster): Send => {
  let count = 0;
  return async (method, path, statements, key) => {
    const number = count++;
    const body = statements === undefined ? '' : JSON.stringify(statements);
    const headers = key === undefined ? {} : { 'idempotency-key': key };
    const response = await cluster
      .request(number % 3, path, { method, body, headers })
      .catch(() => undefined);
    if (response === undefined || response.status >= 500) await sleep(retryPauseMs);
    return number % 47 === 0 ? undefined : (response?.json as Reply | undefined);
  };
};

/** Runs the clients of a history during each of the events, and until they have committed again. */
const checkHistory = async (cluster: Cluster, events: readonly (() => Promise<unknown>)[]) => {
  await cluster.execute(0, schema);
  const history = new History(unreliableSend(cluster));
  const { counts } = history;
  let isRunning = true;
  const clients = Promise.all([1, 2, 3, 4].map((seed) => history.runClient(seed, () => isRunning)));
  const runEvents = async (): Promise<void> => {
    for (const event of [async () => undefined, ...events]) {
      await event();
      const goal = counts.commits + 25;
      await eventually('transactions commit', async () => counts.commits >= goal);
    }
  };
  await Promise.all([
    clients,
    runEvents().finally(() => {
      isRunning = false;
    }),
  ]);
  await history.check((sql) => cluster.query(0, sql));
  await assertReplicasMatch(cluster);
  return counts;
};

test('they are serializable under kills, transfers and lost responses', async (t) => {
  const cluster = await Cluster.start(3);
  t.after(() => cluster.remove());
  const leader = async (): Promise<number> => (await cluster.waitForLeader()).at;
  const faults = [
    async () => cluster.transferTo(((await leader()) + 1) % 3),
    async () => process.kill(await writerPid(cluster, await leader()), 'SIGKILL'),
    async () => {
      const at = await leader();
      await killPid(cluster.file.nodes[at]?.pid ?? assert.fail(), 'SIGKILL');
      await waitUntilReady(cluster, at);
    },
  ];
  const events = Array.from({ length: isFullSize ? 10 : 1 }, () => faults).flat();
  t.diagnostic(JSON.stringify(await checkHistory(cluster, events)));
});

test(
  'a node of the previous release forwards their steps, applies them, and leads them',
  requiresCommit(previousRelease),
  async (t) => {
    const cluster = await Cluster.startWith(
      '',
      ['--no-restart'],
      3,
      programOfCommit(previousRelease),
    );
    t.after(() => cluster.remove());
    for (const [at, { pid, config }] of cluster.file.nodes.slice(0, 2).entries()) {
      await killPid(pid, 'SIGINT');
      startNode(t, config);
      await waitUntilReady(cluster, at);
    }
    await cluster.transferTo(0);
    await checkHistory(cluster, []);
    // There they are ordinary transactions, so each lost response would stop writes for seconds.
    await cluster.transferTo(2);
    const requests = ['BEGIN CONCURRENT', 'UPDATE gone SET n = -1', 'COMMIT'].map((sql) => ({
      type: 'execute',
      stmt: { sql },
    }));
    const text = await cluster.responseText(0, '/v2/pipeline', JSON.stringify({ requests }));
    assert.doesNotMatch(text, /"error"/);
    assert.deepEqual(await cluster.query(0, 'SELECT n FROM gone'), [[-1]]);
  },
);

test('their commits are captured, restored and undone', async (t) => {
  const cwd = temporaryDirectory(t);
  const [store, path] = [join(cwd, 'backups.json'), join(cwd, 'store')];
  mkdirSync(path);
  writeFileSync(store, JSON.stringify({ type: 'directory', path }));
  const settings = `backup.auto: { store: '${store}', interval: 1h }\ncdc: { enabled: true }\n`;
  const cluster = await startPatientCluster(1, settings);
  await using cleanup = new AsyncDisposableStack();
  cleanup.defer(() => cluster.remove());
  const awaitArchive = async (): Promise<void> => {
    const status = async (key: string) =>
      Number((await cluster.request(0, `/status?key=${key}`)).json);
    const index = await status('store.db_applied_index');
    await eventually(
      'it is archived',
      async () => (await status('archive.archived_index')) >= index,
    );
  };
  const post = async (route: string, body = '') =>
    (await cluster.request(0, `/db/transaction${route}`, { body })).json as Reply;
  await cluster.execute(0, ['CREATE TABLE t(id INTEGER PRIMARY KEY, a)']);
  await eventually('there is a backup', () =>
    runScript(cluster, 'stockade backups').catch(() => undefined),
  );
  const ids: (string | undefined)[] = [];
  for (const name of ['first', 'second']) {
    const { id } = await post('?concurrent');
    await post(`/${id}`, JSON.stringify([['INSERT INTO t (a) VALUES (?)', name]]));
    ids.unshift(id);
  }
  const indexes: (number | undefined)[] = [];
  for (const id of ids) indexes.push((await post(`/${id}/commit`)).raft_index);
  await awaitArchive();

  await runScript(
    cluster,
    `stockade restore --store backups.json --before ${indexes[1]} --output before.sqlite
    stockade undo ${indexes[0]} --store backups.json --output undo.sql
    stockade restore undo.sql --force`,
    cwd,
  );
  const restored = new Database(join(cwd, 'before.sqlite'));
  assert.deepEqual(restored.prepare('SELECT * FROM t').raw().all(), [[2, 'second']]);
  restored.close();
  assert.deepEqual(await cluster.query(0, 'SELECT * FROM t'), [[1, 'first']]);
  const directory = cluster.file.nodes[0]?.data ?? assert.fail();
  await cluster.stop();
  const events = storedEvents(directory).map(({ text }) => JSON.parse(text));
  assert.partialDeepStrictEqual(events, [
    { op: 'INSERT', new_row_id: 2 },
    { op: 'INSERT', new_row_id: 1 },
    { op: 'DELETE', old_row_id: 2 },
  ]);
});
