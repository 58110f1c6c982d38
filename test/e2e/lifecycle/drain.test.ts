// Planned changes of leader, and the steps of a stop. The limits are longer than a test may wait.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { Agent, request } from 'node:https';
import { text as textOf } from 'node:stream/consumers';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { withLocalNode } from '#cli/cluster/admin-client.ts';
import { Cluster, steadyElectionMs, waitUntilReady } from '#test/harness/cluster.ts';
import { sendRequest } from '#test/harness/request.ts';
import { eventually } from '#test/harness/wait.ts';

const settings = `node.drainMs: 600000
node.stopNoticeMs: 0
db.writeTimeoutMs: 600000
db.transactionIdleMs: 600000
raft.electionMs: ${steadyElectionMs}
`;
const endless = `INSERT INTO t WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x FROM c)
  SELECT count(*) FROM c`;

test('planned changes of leader', async (t) => {
  const cluster = await Cluster.withoutNodes(3, settings);
  t.after(() => cluster.remove());
  for (const [at, blockMs] of [120_000, 120_000, 300].entries()) {
    appendFileSync(cluster.node(at).config, `db.transactionBlockMs: ${blockMs}\n`);
    cluster.node(at).start();
  }
  await waitUntilReady(cluster, 0, 1, 2);
  await cluster.execute(0, ['CREATE TABLE t (a)']);
  const send = (at: number, path: string, sql?: string) =>
    cluster.request(at, path, { method: 'POST', ...(sql && { body: JSON.stringify([sql]) }) });
  const succeed = async (at: number, path: string, sql?: string) => {
    const { status, text, json } = await send(at, path, sql);
    assert.ok(status < 300 && !text.includes('"error"'), text);
    return json;
  };
  const begin = async (at: number, kind = '') =>
    `/db/transaction/${((await succeed(at, `/db/transaction${kind}`)) as { id: string }).id}`;
  const readiness = async () =>
    (await cluster.request(1, '/readyz').catch(() => undefined))?.status;
  const waitForRequests = (at: number, count: number) =>
    eventually('the requests are with the leader', async () => {
      return (
        (await cluster.request(at, '/queries')).text.split(/waiting|proposed|executing/).length >
        count
      );
    });

  await t.test('a transaction that is idle or runs endless SQL ends at the limit', async () => {
    for (const sql of ['INSERT INTO t VALUES (0)', endless]) {
      await cluster.node(2).makeLeader();
      const transaction = await begin(2);
      const step = send(2, transaction, sql);
      await (sql === endless ? waitForRequests(2, 1) : step);
      await withLocalNode(cluster.node(0).data, (node) => node.transfer('n1'));
      await step;
      assert.match((await send(0, `${transaction}/commit`)).text, /transaction_ended/);
    }
  });

  await t.test('the open transaction commits, and waiting ones go to the next leader', async () => {
    const transaction = await begin(0);
    assert.equal((await cluster.request(0, '/leader', { body: '{"id":"n2"}' })).status, 200);
    const waiting = [
      succeed(2, '/db/execute', 'INSERT INTO t VALUES (2)'),
      begin(0).then(async (next) => {
        assert.equal(await cluster.leader(), 1);
        await succeed(0, `${next}/commit`);
      }),
    ];
    await waitForRequests(0, 2);
    await succeed(0, transaction, 'INSERT INTO t VALUES (1)');
    await succeed(0, `${transaction}/commit`);
    await Promise.all(waiting);
    assert.deepEqual(await cluster.query(0, 'SELECT a FROM t'), [[1], [2]]);
  });

  await t.test(
    'a stopping leader is not ready, and lets both kinds of transaction end',
    async () => {
      const [transaction, snapshot] = [await begin(0), await begin(0, '/read-only')];
      const stopped = cluster.node(1).stop('SIGTERM');
      await eventually('it is not ready', async () => (await readiness()) === 503);
      await succeed(1, transaction, 'INSERT INTO t VALUES (3)');
      await succeed(2, `${transaction}/commit`);
      await eventually('its port is closed', async () => (await readiness()) === undefined);
      assert.deepEqual(await cluster.query(0, 'SELECT count(*) FROM t'), [[3]]);
      assert.match((await send(0, snapshot, 'SELECT count(*) FROM t')).text, /\[\[2\]\]/);
      await succeed(2, `${snapshot}/commit`);
      await stopped;
    },
  );

  await t.test('a node that is elected during its notice waits for the transaction', async () => {
    const { config } = cluster.node(1);
    writeFileSync(config, readFileSync(config, 'utf8').replace('NoticeMs: 0', 'NoticeMs: 1000'));
    await cluster.node(1).restart();
    // This leaves an idle connection, so the drain lasts until `disconnect`.
    await waitUntilReady(cluster, 1);
    const stopped = cluster.node(1).stop('SIGTERM');
    await withLocalNode(cluster.node(0).data, (node) => node.transfer('n2'));
    const transaction = await begin(0);
    cluster.disconnect();
    await eventually('its port is closed', async () => (await readiness()) === undefined);
    cluster.disconnect();
    for (let step = 0; step < 100; step++) await succeed(0, transaction, 'DELETE FROM t');
    await succeed(0, `${transaction}/commit`);
    await stopped;
  });

  await t.test('a stopping leader whose transfer fails tries again before it drains', async () => {
    await cluster.node(1).restart();
    await waitUntilReady(cluster, 1);
    await cluster.node(1).makeLeader();
    // The transaction delays the transfer until its target is gone. The snapshot holds the drain.
    const [transaction, snapshot] = [await begin(0), await begin(0, '/read-only')];
    assert.equal((await cluster.request(1, '/leader', { body: '{"id":"n3"}' })).status, 200);
    const stopped = cluster.node(1).stop('SIGTERM');
    await eventually('it is not ready', async () => (await readiness()) === 503);
    await cluster.node(2).stop('SIGKILL');
    await succeed(0, `${transaction}/commit`);
    await eventually('its port is closed', async () => (await readiness()) === undefined);
    await eventually('the remaining voter leads', async () => (await cluster.leader(0)) === 0);
    await succeed(0, `${snapshot}/commit`);
    cluster.disconnect();
    await stopped;
    await cluster.node(2).restart();
    await waitUntilReady(cluster, 2);
  });

  await t.test('a request that begins late in the drain has the whole time too', async () => {
    const { config, url } = cluster.node(1);
    writeFileSync(
      config,
      readFileSync(config, 'utf8').replace('drainMs: 600000', 'drainMs: 10000'),
    );
    await cluster.node(1).restart();
    await waitUntilReady(cluster, 1);
    const agent = new Agent({ ca: readFileSync(cluster.file.ca), keepAlive: true });
    const port = Number(new URL(url).port);
    const user = { name: 'admin', password: cluster.password };
    await Promise.all([1, 2].map(() => sendRequest(agent, port, '/status', { user })));
    const stopped = cluster.node(1).stop('SIGTERM');
    await eventually('its port is closed', async () => (await readiness()) === undefined);

    // The pauses are the subject: the request lasts from 4 s to 12 s of a drain of 10 s.
    await sleep(4000);
    const late = request(`${url}/db/execute`, {
      method: 'POST',
      agent,
      auth: `admin:${cluster.password}`,
      headers: { expect: '100-continue', 'content-type': 'application/json' },
    });
    const finish = async (): Promise<void> => {
      await once(late, 'continue');
      await once(Object.values(agent.freeSockets)[0]?.[0] ?? assert.fail(), 'close');
      await sleep(1750);
      late.end('["INSERT INTO t VALUES (4)"]');
    };
    const [[response]] = await Promise.all([once(late, 'response'), finish()]);
    assert.match(await textOf(response), /"rows_affected":1/);
    await stopped;
  });

  await t.test(
    'Ctrl-C does not wait for idle connections, nor SIGTERM without clients',
    async () => {
      await cluster.node(0).stop('SIGINT');
      cluster.disconnect();
      await cluster.node(2).stop('SIGTERM');
    },
  );
});
