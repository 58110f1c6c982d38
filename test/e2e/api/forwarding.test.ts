// Requests that a follower forwards to the leader: from rqlite-js, with extreme results, from a
// client that disconnects, and to an API server that is killed.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { Agent } from 'node:https';
import { text } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { connect } from 'node:tls';
import { DataApiClient } from 'rqlite-js';
import { hasTitle, processTreeOf } from '#test/e2e/support/process-tree.ts';
import { endless } from '#test/e2e/support/token-users.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';
import { rqliteJsChecks } from './rqlite-js-checks.ts';

let cluster: Cluster;

before(async () => {
  // The tests assert that their follower stays one.
  cluster = await Cluster.startSteady();
});
after(() => cluster.remove());

test('rqlite-js connected to a follower', async (t) => {
  const agent = new Agent({ ca: readFileSync(cluster.file.ca), keepAlive: true });
  t.after(() => agent.destroy());
  const leadership = await cluster.waitForLeader();
  const follower = (leadership.at + 1) % cluster.nodeCount;
  const client = new DataApiClient(cluster.file.nodes[follower]?.url ?? '', {
    authentication: { username: 'admin', password: cluster.password },
    httpsAgent: agent,
  });

  for (const [name, check] of Object.entries(rqliteJsChecks))
    await t.test(name, () => check(client));
  assert.deepEqual(await cluster.leadership(follower), leadership, 'the node remained a follower');
});

test('rqlite-js without the right password gets an error, not data', async () => {
  const agent = new Agent({ ca: readFileSync(cluster.file.ca) });
  const client = new DataApiClient(cluster.file.nodes[0]?.url ?? '', {
    authentication: { username: 'admin', password: 'guess' },
    httpsAgent: agent,
    retries: 0,
  });
  await assert.rejects(client.query('SELECT 1'), /401|Unauthorized/);
});

test('an endless read is cancelled when its client disconnects, before its deadline', async () => {
  const leader = (await cluster.waitForLeader()).at;
  const ca = readFileSync(cluster.file.ca);
  const login = Buffer.from(`admin:${cluster.password}`).toString('base64');
  const line = `GET /db/query?db_timeout=10m&timeout=10m&q=${encodeURIComponent(endless)} HTTP/1.1`;
  const killedReaders = async (): Promise<number> => {
    const { text: metrics } = await cluster.request(leader, '/metrics');
    return Number(/^stockade_readers_killed_total (\d+)$/m.exec(metrics)?.[1] ?? 0);
  };
  // Sent to the leader, and forwarded to it.
  for (const at of [leader, (leader + 1) % 3]) {
    const before = await killedReaders();
    const port = Number(new URL(cluster.file.nodes[at]?.url ?? '').port);
    const socket = connect({ host: '127.0.0.1', port, ca });
    socket.write(`${line}\r\nHost: 127.0.0.1\r\nAuthorization: Basic ${login}\r\n\r\n`);
    await eventually('the read is running', async () =>
      (await cluster.request(leader, '/queries')).text.includes('"reading"'),
    );
    assert.match(await text(socket.end()), /connection was closed.*"code":"killed"/);
    await eventually('its reader is killed', async () => (await killedReaders()) === before + 1);
    assert.deepEqual(await cluster.query(at, 'SELECT 1'), [[1]]);
  }
});

test('maximum-size results, thousands of long errors and a partial character all get a response', async () => {
  const { at: leader } = await cluster.waitForLeader();
  const follower = (leader + 1) % 3;
  const send = async (at: number, path: string, statements: readonly unknown[]) =>
    (await cluster.request(at, `/db/${path}`, { body: JSON.stringify(statements) })).text.slice(
      0,
      400,
    );
  await cluster.execute(leader, [
    'CREATE TABLE t (a); CREATE TABLE never (a)',
    `CREATE TRIGGER g BEFORE INSERT ON never BEGIN SELECT RAISE(ABORT, '${'<'.repeat(1000)}'); END`,
  ]);
  const loneSurrogate = [['INSERT INTO t VALUES (?)', '\ud83d']];
  assert.match(await send(follower, 'execute?queue&wait', loneSurrogate), /bad_request/);
  assert.match(await send(follower, 'execute', loneSurrogate), /bad_request/);
  assert.doesNotMatch((await cluster.request(follower, '/queries')).text, /forwarded/);
  const longest = ['SELECT hex(zeroblob(8388570)) a'];
  assert.match(await send(follower, 'query', longest), /result_too_large/);
  const failing = Array.from({ length: 3000 }, () => 'INSERT INTO never VALUES (1)');
  assert.match(await send(leader, 'execute', failing), /^{"results":\[{"error":"\\u003c/);
});

// This test is last, because it kills a process.
test('a forwarded write reports either a lost result or that it was not applied', async () => {
  const { at } = await cluster.waitForLeader();
  const follower = (at + 1) % 3;
  await cluster.execute(follower, ['CREATE TABLE single (a)']);
  const insert = () =>
    cluster.request(follower, '/db/execute?timeout=150s', {
      body: '["INSERT INTO single VALUES (1)"]',
    });
  const processTree = processTreeOf(cluster.file.nodes[at]?.pid ?? -1);
  const apiServers = processTree.filter((pid) => hasTitle(pid, 'stockade-api-server'));
  for (const pid of apiServers) process.kill(pid, 'SIGSTOP');
  const inFlight = insert();
  await eventually('the write is forwarded', async () =>
    (await cluster.request(follower, '/queries')).text.includes('forwarded'),
  );
  // Calls are ordered, so this response proves that the leader has dispatched the write.
  await cluster.request(follower, '/nodes?timeout=60s');
  for (const pid of apiServers) process.kill(pid, 'SIGKILL');
  assert.match((await inFlight).text, /reply was lost.*"applied":"unknown"/);
  await eventually('a new API server accepts a write', async () => {
    const { status, text } = await insert();
    assert.doesNotMatch(text, /in time|timed out waiting for the reply/);
    return status === 200;
  });
  assert.deepEqual(await cluster.query(follower, 'SELECT count(*) FROM single'), [[1]]);
});
