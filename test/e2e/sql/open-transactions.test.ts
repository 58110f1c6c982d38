// Finds and ends the transaction that holds the writer, with `stockade queries` and `kill`.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { ClusterOverview } from '#base/json/cluster-overview.ts';
import { requiresCommit } from '#test/e2e/infrastructure/programs.ts';
import { previousRelease, programOfCommit } from '#test/e2e/support/old-release.ts';
import { killPid, startNode } from '#test/e2e/support/run-node.ts';
import { endless, newUser, setUsers } from '#test/e2e/support/token-users.ts';
import { Cluster, steadyElectionMs, waitUntilReady } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';

// Only `kill` may end a transaction: no time limit, and no election.
const settings = `raft: { electionMs: ${steadyElectionMs} }
compat: { plaintextPasswords: true }
db: { writeTimeoutMs: 600000, transactionBlockMs: 120000, transactionIdleMs: 600000 }
`;

const pipeline = async (cluster: Cluster, at: number, baton: unknown, ...texts: string[]) => {
  const requests = texts.map((sql) => ({ type: 'execute', stmt: { sql } }));
  const body = JSON.stringify({ baton, requests });
  const { text, json } = await cluster.request(at, '/v2/pipeline', { body });
  return { text, baton: (json as { baton: unknown }).baton };
};

const forget = (cluster: Cluster, at: number) =>
  pipeline(cluster, at, null, 'BEGIN', 'SELECT 1', `insert into "t" ("a") values ('secret')`);

const waitForState = (cluster: Cluster, at: number, wanted: string) =>
  eventually(`a request is ${wanted}`, async () => {
    const { json } = await cluster.request(at, '/queries?cluster');
    return (json as ClusterOverview).queries.find(({ state }) => state === wanted);
  });

test('an open transaction', async (t) => {
  const cluster = await Cluster.startWith(settings, [], 1);
  t.after(() => cluster.remove());
  await cluster.execute(0, ['CREATE TABLE t(a)']);
  const run = (...args: string[]) => stockade([...args, '--data', cluster.directory]);

  await t.test('is listed while idle, before the writes that wait, and can be killed', async () => {
    const { baton } = await forget(cluster, 0);
    const waiting = pipeline(cluster, 0, null, `insert into "t" values ('waits')`);
    const { id } = await waitForState(cluster, 0, 'idle in transaction');
    await waitForState(cluster, 0, 'waiting');
    const [, first = '', second = ''] = (await run('queries')).stdout.split('\n');
    assert.match(
      first,
      /^tx-\w+ +n1 +admin +127\.0\.0\.1 +idle in transaction +[\d.]+ +2 +insert into "t" \("a"\) values \(\?\)$/,
    );
    assert.match(second, / waiting +[\d.]+ +1 +insert into "t" values \(\?\)$/);

    const watcher = newUser('watcher', { perms: ['status'] });
    await setUsers(cluster, [watcher.entry]);
    const asWatcher = { user: undefined, headers: { authorization: watcher.bearer } };
    assert.match((await cluster.request(0, '/queries', asWatcher)).text, /idle in transaction/);
    const denied = await cluster.request(0, `/queries/${id}`, { ...asWatcher, method: 'DELETE' });
    assert.equal(denied.status, 403);
    assert.notEqual(
      (await cluster.request(0, `/db/transaction/${id}/commit`, { body: '' })).status,
      200,
    );

    assert.equal((await run('kill', id)).code, 0);
    assert.doesNotMatch((await waiting).text, /"error"/);
    assert.match((await pipeline(cluster, 0, baton, 'COMMIT')).text, /permission kill ended it/);
    assert.deepEqual(await cluster.query(0, 'SELECT a FROM t'), [['waits']]);
    const audit = join(cluster.file.nodes[0]?.data ?? '', 'audit', 'audit.log');
    assert.match(readFileSync(audit, 'utf8'), new RegExp(`"administration".*/queries/${id}`));

    const next = await forget(cluster, 0);
    assert.match((await run('kill', id)).stderr, /No request with this id/);
    assert.doesNotMatch((await pipeline(cluster, 0, next.baton, 'ROLLBACK')).text, /"error"/);
  });

  await t.test('can be killed during a step', async () => {
    const { json } = await cluster.request(0, '/db/transaction', { body: '' });
    const path = `/db/transaction/${(json as { id: string }).id}`;
    assert.equal((await waitForState(cluster, 0, 'idle in transaction')).text, 'BEGIN');
    const step = cluster.request(0, path, { body: JSON.stringify([endless]) });
    const { id, text } = await waitForState(cluster, 0, 'in transaction');
    assert.match(text, /^WITH RECURSIVE/);
    assert.equal((await cluster.request(0, `/queries/${id}`, { method: 'DELETE' })).status, 200);
    assert.match((await step).text, /"code":"killed"/);
    await cluster.execute(0, ['DELETE FROM t']);
  });
});

test(
  'a follower of either release lists and kills it',
  requiresCommit(previousRelease),
  async (t) => {
    const old = programOfCommit(previousRelease);
    const cluster = await Cluster.startWith(settings, ['--no-restart'], 3, old);
    t.after(() => cluster.remove());
    for (const [at, { pid, config }] of cluster.file.nodes.slice(0, 2).entries()) {
      await killPid(pid, 'SIGINT');
      startNode(t, config);
      await waitUntilReady(cluster, at);
    }
    await cluster.transferTo(0);
    await cluster.execute(0, ['CREATE TABLE t(a)']);
    for (const at of [1, 2]) {
      const { baton } = await forget(cluster, at);
      const { id, node, address, text } = await waitForState(cluster, at, 'idle in transaction');
      assert.deepEqual(
        [node, address, text],
        ['n1', '127.0.0.1', 'insert into "t" ("a") values (?)'],
      );
      const killed = await cluster.request(at, `/queries/${id}?cluster`, { method: 'DELETE' });
      assert.equal(killed.status, 200, killed.text);
      assert.match((await pipeline(cluster, at, baton, 'COMMIT')).text, /permission kill ended it/);
    }
    assert.deepEqual(await cluster.query(0, 'SELECT a FROM t'), []);
  },
);
