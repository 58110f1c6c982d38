// Long writes on three nodes with the default limits, for users with only `query` and `execute`.
// Legitimate writes succeed. Endless ones are stopped before they are logged and do no harm.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { addUsers, assertReplicasMatch, login, writerPid } from '#test/e2e/support/writes.ts';
import { Cluster, steadyElectionMs } from '#test/harness/cluster.ts';
import type { HttpResponse } from '#test/harness/request.ts';
import { eventually } from '#test/harness/wait.ts';

const counter = 'WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c)';
const endless = `INSERT INTO a ${counter} SELECT count(*) FROM c`;

let cluster: Cluster;
let leader = 0;

before(async () => {
  // A test asserts that an endless write causes no election.
  cluster = await Cluster.startWith(
    `raft.electionMs: ${steadyElectionMs}\ndb.transactionBlockMs: 100\n`,
  );
  await cluster.execute(0, ['CREATE TABLE a(v)', 'CREATE TABLE b(g)']);
  await addUsers(cluster, [
    ...['app', 'endless', 'hungry', 'impatient', 'retrying', 'killed', 'deposed'].map(
      (username) => ({
        username,
      }),
    ),
    { username: 'limited', write_timeout_ms: 100 },
  ]);
  leader = (await cluster.waitForLeader()).at;
});

after(() => cluster.remove());

const send = (user: string, text: string, query = '', at = leader): Promise<HttpResponse> =>
  cluster.request(at, `/db/execute${query}`, { user: login(user), body: JSON.stringify([text]) });

/** Retries if the machine is so busy that the wall time limit is reached first. */
const sendWithRetries = (...request: Parameters<typeof send>): Promise<HttpResponse> =>
  eventually('the writer gets enough CPU time', async () => {
    const response = await send(...request);
    return !/"code":"not_ready".*"applied":"no"/.test(response.text) && response;
  });

const assertStopped = ({ status, text }: HttpResponse, reason: RegExp): void => {
  assert.equal(status, 422, text);
  assert.match(text, /"code":"statement_too_expensive".*"applied":"no"/);
  assert.match(text, reason);
};

/** The id of the request that the leader's writer is executing. */
const executingRequestId = async (): Promise<string | undefined> => {
  const { json } = await cluster.request(leader, '/queries');
  const { queries } = json as { queries: readonly { id: string; state: string }[] };
  return queries.find(({ state }) => state === 'executing')?.id;
};

test('an ordinary user deletes a subtree, aggregates, and indexes and drops a million rows', async () => {
  for (const text of [
    'CREATE TABLE directory(id INTEGER PRIMARY KEY, parent INTEGER)',
    'INSERT INTO directory VALUES (1, NULL), (2, 1), (3, 2), (4, 2), (5, NULL)',
    `WITH RECURSIVE below(id) AS (
      SELECT 1 UNION SELECT directory.id FROM directory JOIN below ON directory.parent = below.id)
      DELETE FROM directory WHERE id IN below`,
    "INSERT OR ROLLBACK INTO b VALUES ('x'), ('y'), ('x')",
    'INSERT INTO a SELECT group_concat(DISTINCT g) FROM b',
    'CREATE TABLE reading(id INTEGER PRIMARY KEY, at INTEGER)',
    `INSERT INTO reading(at) ${counter} SELECT x * 7919 % 1000 FROM c LIMIT 1000000`,
    'CREATE INDEX reading_at ON reading(at)',
    'INSERT INTO a SELECT count(*) FROM reading INDEXED BY reading_at WHERE at = 7',
    'DROP TABLE reading',
  ]) {
    assert.doesNotMatch((await sendWithRetries('app', text)).text, /"error"/, text);
  }
  assert.deepEqual(await cluster.query(0, 'SELECT id FROM directory'), [[5]]);
  assert.deepEqual(await cluster.query(0, 'SELECT v FROM a'), [['x,y'], [1000]]);
});

test('PILL-01 an endless write is stopped at its limit without an election, and reads continue', async () => {
  const leadership = await cluster.waitForLeader();
  const stopped = sendWithRetries('endless', endless);
  await eventually('reads succeed while the write runs', async () => {
    const id = await executingRequestId();
    for (const level of ['none', 'weak', 'linearizable']) {
      assert.deepEqual(await cluster.query(leader, 'SELECT count(*) FROM a', level), [[2]]);
    }
    return id !== undefined && id === (await executingRequestId());
  });
  assertStopped(await stopped, /5000 ms \(db\.writeTimeoutMs\)/);
  assert.match((await send('endless', 'INSERT INTO b VALUES (1)')).text, /"rows_affected":1/);
  assert.deepEqual(await cluster.waitForLeader(), leadership);
});

test('a write that takes too much memory is stopped', async () => {
  const large = Array.from({ length: 8 }, (_, at) => `zeroblob(200000000) || (x + ${at})`);
  // The longer time limit of a schema change lets it reach the memory limit first.
  const hungry = `CREATE TABLE x AS ${counter} SELECT count(max(${large.join()})) FROM c`;
  assertStopped(await sendWithRetries('hungry', hungry), /db\.writeMemoryBytes/);
});

test('db_timeout and the limit of a user apply through a follower too', async () => {
  const follower = (leader + 1) % 3;
  assertStopped(
    await send('impatient', endless, '?db_timeout=50ms', follower),
    /50 ms \(db_timeout\)/,
  );
  assertStopped(
    await send('limited', endless, '?db_timeout=1h', follower),
    /100 ms \(write_timeout_ms/,
  );
});

test('a stopped write is not run again at once, unless its values differ', async () => {
  const countTo = (rows: number): Promise<HttpResponse> =>
    sendWithRetries(
      'retrying',
      `INSERT INTO b WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c WHERE x < ${rows})
        SELECT count(*) FROM c`,
      '?db_timeout=200ms',
    );
  assertStopped(await countTo(1e12), /200 ms \(db_timeout\)/);
  assertStopped(await countTo(1e12), /stopped recently/);
  assert.match((await countTo(10)).text, /"rows_affected":1/);
});

test('DELETE /queries/:id ends a write that is executing, and the write queued after it succeeds', async () => {
  const killed = send('killed', `CREATE TABLE x AS ${counter} SELECT count(*) FROM c`);
  const id = await eventually('the write is executing', executingRequestId);
  const next = send('app', 'INSERT INTO b VALUES (2)');
  const response = await cluster.request(leader, `/queries/${id}`, { method: 'DELETE' });
  assert.equal(response.status, 200, response.text);
  assert.match((await killed).text, /"code":"killed".*"applied":"no"/);
  assert.match((await next).text, /"rows_affected":1/);
});

test('a leader that steps down stops the write that it is executing', async () => {
  const { term } = await cluster.waitForLeader();
  const long = send('deposed', `CREATE TABLE x AS ${counter} SELECT count(*) FROM c`, '?redirect');
  await eventually('the write is executing', executingRequestId);
  await eventually('the leader steps down', async () => {
    return (await cluster.request(leader, '/leader?wait', { method: 'POST' })).status === 200;
  });
  const { status, text } = await long;
  assert.ok(status === 301 || text.includes('"applied":"no"'), text);
  leader = (await cluster.waitForLeader(0, term)).at;
  await cluster.execute(leader, ['INSERT INTO b VALUES (3)']);
  await assertReplicasMatch(cluster);
});

test('a follower whose writer does not finish an entry is repaired with a snapshot', async () => {
  const follower = (leader + 1) % 3;
  const stuck = await writerPid(cluster, follower);
  process.kill(stuck, 'SIGSTOP');
  await cluster.execute(leader, ['INSERT INTO b VALUES (4)']);
  await eventually('the follower has the row', async () => {
    const query = encodeURIComponent('SELECT g FROM b WHERE g = 4');
    return (await cluster.request(follower, `/db/query?level=none&q=${query}`)).text.includes(
      '[[4]]',
    );
  });
  assert.notEqual(await writerPid(cluster, follower), stuck);
});

test('afterwards every node restarts cleanly and the replicas match', async () => {
  assert.equal(await cluster.stop(), 0);
  cluster = await Cluster.resume(cluster.directory, cluster.portBase, 3);
  await cluster.execute(0, ['INSERT INTO a VALUES (0)']);
  assert.deepEqual(await cluster.query(0, 'SELECT v FROM a'), [['x,y'], [1000], [0]]);
  await assertReplicasMatch(cluster);
});
