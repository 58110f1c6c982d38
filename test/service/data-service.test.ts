// Routing and forwarding of requests at each consistency level.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import type { ApiServerOptions } from '#http/api-server.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import {
  jsonOf,
  openTestApiServer,
  type TestApiServer,
  testUsers,
} from '#test/http/test-api-server.ts';

const leader = { name: 'n2', apiUrl: 'https://127.0.0.1:4003', peerAddress: '127.0.0.1:4004' };
const user = 'admin';
const selectOne = '/db/query?q=SELECT+1';
const oneResult = '{"results":[{"columns":["1"],"types":["integer"],"values":[[1]]}]}';

/** A slow clock, so that a request waits half a minute for a leader. */
const slowClock = { nowMs: (): number => performance.now() / 10 };

/** A follower, and the API server of its leader, which has users of its own. */
const openFollowerAndLeader = async (
  context: TestContext,
  leaderUsers: readonly object[] = testUsers,
  apiServer: Partial<ApiServerOptions> = {},
): Promise<{ readonly follower: TestApiServer; readonly leading: TestApiServer }> => {
  const follower = await openTestApiServer(context, { apiServer });
  const leaderServer = await openTestApiServer(context, {
    authFile: JSON.stringify(leaderUsers),
    apiServer: { peerAddress: leader.peerAddress },
  });
  follower.backend.viewOverrides = { role: 'follower', leader, leaderContactMs: 15 };
  follower.backend.leaderApiServer = leaderServer.apiServer.serveForwarded;
  return { follower, leading: leaderServer };
};

const codeOf = (text: string): string => (JSON.parse(text) as { code: string }).code;

test('a write sent to a follower runs on the leader, which the response names', async (context) => {
  const { follower, leading: leaderServer } = await openFollowerAndLeader(context);
  const write = await follower.send('POST', '/db/execute?raft_index', {
    user,
    body: '["CREATE TABLE t(a)",["INSERT INTO t VALUES(?)",9007199254740993]]',
  });
  assert.equal(
    write.text,
    '{"results":[{},{"last_insert_id":1,"rows_affected":1}],"raft_index":1}',
  );
  assert.equal(write.headers['x-rqlite-served-by'], leader.peerAddress);
  const read = await follower.send('GET', '/db/query?pretty&q=SELECT+a+FROM+t', { user });
  assert.match(read.text, /9007199254740993/);
  assert.equal(read.headers['x-rqlite-served-by'], leader.peerAddress);
  assert.equal(follower.backend.calls.propose + follower.backend.calls.read, 0);
  assert.equal(leaderServer.backend.calls.propose, 1);
});

test('a write with an unordered LIMIT succeeds with a warning, also when forwarded', async (context) => {
  const { follower, leading: leaderServer } = await openFollowerAndLeader(context);
  const unordered = 'INSERT INTO t SELECT a FROM t LIMIT 1';
  await leaderServer.send('POST', '/db/execute', {
    user,
    body: '["CREATE TABLE t(a)","INSERT INTO t VALUES(1)"]',
  });
  for (const apiServer of [leaderServer, follower]) {
    for (const path of ['/db/execute', '/db/request']) {
      const warned = await apiServer.send('POST', path, {
        user,
        body: JSON.stringify([unordered]),
      });
      assert.equal(warned.status, 200, warned.text);
      assert.match(warned.text, /"rows_affected":1/);
      assert.match(String(warned.headers['x-stockade-warning']), /^limit_unordered: /);
    }
    const ordered = await apiServer.send('POST', '/db/execute', {
      user,
      body: '["INSERT INTO t SELECT a FROM t ORDER BY rowid LIMIT 1"]',
    });
    assert.equal(ordered.headers['x-stockade-warning'], undefined);
    const read = await apiServer.send('GET', '/db/query?q=SELECT+a+FROM+t+LIMIT+1', { user });
    assert.equal(read.headers['x-stockade-warning'], undefined);
  }
});

test('AZ-05 FRM-11 the leader authorizes a forwarded user with its own auth file', async (context) => {
  const restrictedUsers = testUsers.map((entry) =>
    entry.username === 'reader-writer' ? { ...entry, perms: ['query'] } : entry,
  );
  const { follower, leading: leaderServer } = await openFollowerAndLeader(context, restrictedUsers);
  const options = { user: 'reader-writer', body: '["CREATE TABLE t(a)"]' };
  for (const path of ['/db/execute', '/db/request']) {
    const response = await follower.send('POST', path, options);
    assert.equal(response.status, 403);
    assert.deepEqual(codeOf(response.text), 'permission_denied');
    const { requestId, applied } = jsonOf(response) as { requestId: string; applied: string };
    assert.equal(requestId, response.headers['x-request-id']);
    assert.equal(applied, 'no');
  }
  assert.equal(leaderServer.backend.calls.propose, 0);
  const read = await follower.send('GET', selectOne, { user: 'reader-writer' });
  assert.equal(read.text, oneResult);
});

test('AZ-05 a forwarded user that is unknown to the leader is denied', async (context) => {
  const { follower } = await openFollowerAndLeader(
    context,
    testUsers.filter(({ username }) => username !== 'reader-writer'),
  );
  const response = await follower.send('GET', selectOne, { user: 'reader-writer' });
  assert.equal(response.status, 403);
});

test('a forwarded request that reaches a non-leader is not forwarded again', async (context) => {
  const { follower, leading: leaderServer } = await openFollowerAndLeader(context);
  leaderServer.backend.viewOverrides = { role: 'follower', leader };
  const response = await follower.send('POST', '/db/execute', {
    user,
    body: '["CREATE TABLE t(a)"]',
  });
  assert.equal(response.status, 503);
  assert.equal(codeOf(response.text), 'not_leader');
  assert.equal(leaderServer.backend.calls.forward, 0);
});

test('a malformed forwarded request gets an error reply', async (context) => {
  const { leading: leaderServer } = await openFollowerAndLeader(context);
  for (const bytes of [Buffer.alloc(0), Buffer.from('nonsense'), Buffer.alloc(100, 0xff)]) {
    const reply = await leaderServer.apiServer.serveForwarded(bytes);
    assert.match(Buffer.from(reply).toString('latin1'), /"code":"bad_request"/);
  }
});

test('with redirect a follower names the leader’s URL and does nothing', async (context) => {
  const { follower } = await openFollowerAndLeader(context);
  const response = await follower.send('POST', '/db/execute?redirect&timings&q=%20', {
    user,
    body: '["CREATE TABLE t(a)"]',
  });
  assert.equal(response.status, 301);
  assert.equal(
    response.headers.location,
    'https://127.0.0.1:4003/db/execute?redirect&timings&q=%20',
  );
  assert.equal(response.text, '');
  assert.equal(follower.backend.calls.forward, 0);
});

test('without a leader, level none reads locally, and weak, linearizable and strong fail', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  backend.viewOverrides = { role: 'follower', leader: undefined };
  assert.equal((await send('GET', `${selectOne}&level=none`, { user })).text, oneResult);
  for (const level of ['weak', 'linearizable', 'strong']) {
    const response = await send('GET', `${selectOne}&level=${level}&timeout=10ms`, { user });
    assert.equal(response.status, 503, level);
    assert.equal(codeOf(response.text), 'no_leader');
  }
  const write = await send('POST', '/db/execute?timeout=10ms', { user, body: '["SELECT 1"]' });
  assert.equal((jsonOf(write) as { applied: string }).applied, 'no');
});

test('a request that finds no leader waits for the next one', async (context) => {
  const { send, backend } = await openTestApiServer(context, { apiServer: slowClock });
  backend.viewOverrides = { role: 'follower', leader: undefined };
  const response = send('GET', selectOne, { user });
  await send('GET', '/readyz');
  backend.viewOverrides = {};
  assert.equal((await response).text, oneResult);
});

test('a write goes on to the next leader, however long two others kept it waiting', async (context) => {
  let nowMs = 0;
  const { send, backend } = await openTestApiServer(context, { apiServer: { nowMs: () => nowMs } });
  const { propose } = backend;
  backend.propose = async (proposal) => {
    if (nowMs === 80_000) return propose(proposal);
    nowMs += 40_000;
    return { kind: 'refused', code: 'not_leader', message: 'it stepped down', applied: 'no' };
  };
  const { text } = await send('POST', '/db/execute', { user, body: '["CREATE TABLE t(a)"]' });
  assert.equal(text, '{"results":[{}]}');
});

const transferRefusal: BackendRefusal = {
  kind: 'refused',
  code: 'no_leader',
  message: 'leadership is being transferred; try again',
  applied: 'no',
};

test('a write during a leadership transfer is executed by the new leader', async (context) => {
  const { follower: resigning, leading: leaderServer } = await openFollowerAndLeader(
    context,
    testUsers,
    slowClock,
  );
  await leaderServer.send('POST', '/db/execute', { user, body: '["CREATE TABLE t(a)"]' });
  const followerView = resigning.backend.viewOverrides;
  resigning.backend.viewOverrides = {};
  resigning.backend.refuseProposals = transferRefusal;
  const options = { user, body: '["CREATE TABLE t(a)"]' };
  const response = resigning.send('POST', '/db/execute', options);
  while (resigning.backend.calls.propose < 2) await new Promise(setImmediate);
  resigning.backend.viewOverrides = followerView;
  assert.match((await response).text, /table t already exists/, 'the other node knows the table');
});

test('reads and writes refused during a leadership transfer are forwarded again', async (context) => {
  const { follower, leading: leaderServer } = await openFollowerAndLeader(
    context,
    testUsers,
    slowClock,
  );
  const options = { user, body: '["CREATE TABLE t(a)"]' };
  leaderServer.backend.refuseProposals = transferRefusal;
  const response = follower.send('POST', '/db/execute', options);
  while (leaderServer.backend.calls.propose < 2) await new Promise(setImmediate);
  leaderServer.backend.refuseProposals = undefined;
  assert.equal((await response).text, '{"results":[{}]}');
  leaderServer.backend.refusal = { ...transferRefusal, code: 'not_leader' };
  leaderServer.backend.onRefusal = () => {
    leaderServer.backend.refusal = undefined;
  };
  const read = await follower.send('GET', `${selectOne}&level=linearizable`, { user });
  assert.equal(read.text, oneResult);
});

test('a write with an unknown outcome is never retried', async (context) => {
  const { follower, leading: leaderServer } = await openFollowerAndLeader(context);
  leaderServer.backend.refuseProposals = {
    ...transferRefusal,
    code: 'leadership_lost',
    applied: 'unknown',
  };
  const response = await follower.send('POST', '/db/execute', {
    user,
    body: '["CREATE TABLE t(a)"]',
  });
  assert.equal(response.status, 503);
  assert.equal((jsonOf(response) as { applied: string }).applied, 'unknown');
  assert.equal(leaderServer.backend.calls.propose, 1);
});

test('linearizable confirms leadership first, and strong appends an entry', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  await send('POST', '/db/execute', { user, body: '["CREATE TABLE t(a)"]' });
  const linearizable = await send('GET', `${selectOne}&level=linearizable&raft_index`, { user });
  assert.equal(linearizable.text, oneResult);
  const strong = await send('GET', `${selectOne}&level=strong&raft_index`, { user });
  assert.equal(strong.text, oneResult.replace(/}$/, ',"raft_index":1}'));
  assert.equal(backend.calls.readIndex, 2);
  assert.equal(backend.calls.propose, 1);
});

test('auto is weak at a voter and none at a read replica, on both endpoints', async (context) => {
  const { follower } = await openFollowerAndLeader(context);
  const { backend, send } = follower;
  await send('GET', `${selectOne}&level=auto`, { user });
  assert.equal(backend.calls.forward, 1);
  backend.viewOverrides = { ...backend.viewOverrides, voter: false };
  assert.equal((await send('GET', `${selectOne}&level=auto`, { user })).text, oneResult);
  const options = { user, body: '["SELECT 1"]' };
  assert.equal((await send('POST', '/db/request?level=auto', options)).text, oneResult);
  assert.equal(backend.calls.forward, 1);
});

test('a read-only request creates no entry, and one with a write does at any level', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  await send('POST', '/db/request?level=none', { user, body: '["SELECT 1","SELECT 2"]' });
  assert.deepEqual([backend.calls.propose, backend.calls.read], [0, 1]);
  await send('POST', '/db/request?level=none', { user, body: '["SELECT 1","CREATE TABLE t(a)"]' });
  assert.deepEqual([backend.calls.propose, backend.calls.read], [1, 1]);
});

test("a read that times out returns rqlite's error for each statement", async (context) => {
  const { send, backend } = await openTestApiServer(context);
  backend.readsTimeOut = true;
  const options = { user, body: '["SELECT 1","SELECT 2"]' };
  assert.equal(
    (await send('POST', '/db/query?associative', options)).text,
    '{"results":[{"rows":[],"error":"query timeout"},{"rows":[],"error":"query timeout"}]}',
  );
});

test('one unauthorized statement fails the whole request, and nothing runs', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  const response = await send('POST', '/db/execute', {
    user,
    body: '["CREATE TABLE t(a)","ATTACH \'x\' AS y"]',
  });
  assert.equal(response.status, 400);
  const body = jsonOf(response) as { code: string; applied: string };
  assert.equal(body.code, 'statement_refused');
  assert.equal(body.applied, 'no');
  assert.equal(backend.calls.propose, 0);
});

test('a statement that cannot be prepared gets an error result, and the others run', async (context) => {
  const { send } = await openTestApiServer(context);
  const body = '["CREATE TABLE t(a)","INSERT INTO nope VALUES(1)","INSERT INTO t VALUES(1)"]';
  const response = await send('POST', '/db/execute', { user, body });
  assert.equal(
    response.text,
    '{"results":[{},{"error":"no such table: nope"},{"last_insert_id":1,"rows_affected":1}]}',
  );
});

test('known texts are authorized once, and again when the schema has changed', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  await send('POST', '/db/execute', { user, body: '["CREATE TABLE t(a)"]' });
  const insert = { user, body: '[["INSERT INTO t VALUES(?)",1]]' };
  const before = backend.calls.authorize;
  for (let count = 0; count < 3; count++) await send('POST', '/db/execute', insert);
  assert.equal(backend.calls.authorize, before + 1);
  await send('POST', '/db/execute', { user, body: '["CREATE TABLE u(a)"]' });
  await send('POST', '/db/execute', insert);
  assert.equal(backend.calls.authorize, before + 3);
});

test('a write is authorized again if the schema changes before it is applied', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  await send('POST', '/db/execute', { user, body: '["CREATE TABLE t(a)"]' });
  const insert = { user, body: '[["INSERT INTO t VALUES(?)",1]]' };
  await send('POST', '/db/execute', insert);
  // DDL through another API server leaves this one's cache out of date.
  backend.viewOverrides = { schemaIndex: 1 };
  await send('POST', '/db/execute', { user, body: '["CREATE TABLE u(a)"]' });
  const response = await send('POST', '/db/execute', insert);
  assert.equal(response.text, '{"results":[{"last_insert_id":2,"rows_affected":1}]}');
});

test('a schema that never stops changing ends in 409 with nothing applied', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  await send('POST', '/db/execute', { user, body: '["CREATE TABLE t(a)"]' });
  backend.changesSchemaBeforeWrites = true;
  const before = backend.calls.propose;
  const response = await send('POST', '/db/execute?timeout=0', {
    user,
    body: '["INSERT INTO t VALUES(1)"]',
  });
  assert.equal(response.status, 409);
  const body = jsonOf(response) as { code: string; applied: string };
  assert.deepEqual([body.code, body.applied], ['schema_changed', 'no']);
  assert.equal(backend.calls.propose - before, 4);
  backend.changesSchemaBeforeWrites = false;
  const count = await send('GET', '/db/query?q=SELECT+count(*)+FROM+t', { user });
  assert.match(count.text, /"values":\[\[0\]\]/);
});

test('a refusal by the node keeps its code and `applied`', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  const cases: readonly (readonly [BackendRefusal['code'], BackendRefusal['applied'], number])[] = [
    ['queue_full', 'no', 429],
    ['leadership_lost', 'unknown', 503],
    ['timeout', 'unknown', 504],
    ['disk_full', 'no', 507],
    ['shutting_down', 'no', 503],
  ];
  await send('POST', '/db/execute', { user, body: '["SELECT 1"]' });
  for (const [code, applied, status] of cases) {
    backend.refusal = { kind: 'refused', code, message: 'refused by the test', applied };
    const response = await send('POST', '/db/execute', { user, body: '["SELECT 1"]' });
    assert.equal(response.status, status, code);
    const body = jsonOf(response) as { code: string; applied: string };
    assert.deepEqual([body.code, body.applied], [code, applied]);
  }
});

test('a write that reaches a leader that just resigned is sent to its successor', async (context) => {
  const { follower, leading: leaderServer } = await openFollowerAndLeader(
    context,
    testUsers,
    slowClock,
  );
  const followerView = follower.backend.viewOverrides;
  follower.backend.viewOverrides = {};
  await follower.send('POST', '/db/execute', { user, body: '["SELECT 1"]' });
  follower.backend.refusal = {
    kind: 'refused',
    code: 'not_leader',
    message: 'no longer',
    applied: 'no',
  };
  follower.backend.onRefusal = () => {
    follower.backend.refusal = undefined;
    follower.backend.viewOverrides = followerView;
  };
  const response = await follower.send('POST', '/db/execute', { user, body: '["SELECT 1"]' });
  assert.equal(response.status, 200);
  assert.equal(leaderServer.backend.calls.propose, 1);
});

test('an applied write without a result returns success with an error, even when forwarded', async (context) => {
  const { follower, leading: leaderServer } = await openFollowerAndLeader(context);
  await leaderServer.send('POST', '/db/execute', { user, body: '["SELECT 1"]' });
  leaderServer.backend.refusal = {
    kind: 'refused',
    code: 'result_lost',
    message: 'refused by the test',
    applied: 'yes',
  };
  for (const { send } of [leaderServer, follower]) {
    const response = await send('POST', '/db/execute', { user, body: '["SELECT 1"]' });
    assert.equal(response.status, 200);
    assert.equal(response.headers['x-rqlite-served-by'], undefined);
    const { requestId: _id, ...others } = jsonOf(response) as Record<string, unknown>;
    assert.deepEqual(others, {
      results: [],
      error: 'refused by the test',
      code: 'result_lost',
      applied: 'yes',
    });
  }
});

test('a quarantined node serves no reads but still forwards', async (context) => {
  const { follower } = await openFollowerAndLeader(context);
  await follower.send('POST', '/db/execute', { user, body: '["CREATE TABLE t(a)"]' });
  follower.backend.viewOverrides = { ...follower.backend.viewOverrides, quarantined: true };
  const refusal = await follower.send('GET', `${selectOne}&level=none`, { user });
  assert.equal(refusal.status, 503);
  assert.equal(codeOf(refusal.text), 'replica_differs');
  assert.equal((await follower.send('GET', selectOne, { user })).text, oneResult);
  assert.equal(follower.backend.calls.read, 0);
  // A leader that has no successor yet.
  follower.backend.viewOverrides = { quarantined: true };
  for (const level of ['weak', 'linearizable', 'strong', 'none']) {
    const response = await follower.send('GET', `${selectOne}&level=${level}`, { user });
    assert.equal(codeOf(response.text), 'replica_differs', level);
  }
  const backup = await follower.send('GET', '/db/backup?noleader', { user });
  assert.equal(codeOf(backup.text), 'replica_differs');
});

test('concurrent schema changes all succeed', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  const { propose } = backend;
  // Each round waits for all unfinished requests, so all but one of them are stale.
  const round: (() => void)[] = [];
  let unfinished = 6;
  backend.propose = (proposal) =>
    new Promise((resolve) => {
      if (round.push(() => resolve(propose(proposal))) < unfinished) return;
      unfinished -= 1;
      for (const resume of round.splice(0)) resume();
    });
  const responses = await Promise.all(
    Array.from({ length: unfinished }, (_, at) =>
      send('POST', '/db/execute', { user, body: `["CREATE TABLE t${at}(a)"]` }),
    ),
  );
  for (const { text } of responses) assert.equal(text, '{"results":[{}]}');
});

test('a follower waits as long as the leader may take, unless timeout is set', async (context) => {
  const { follower } = await openFollowerAndLeader(context);
  const forward = context.mock.method(follower.backend, 'forward');
  for (const path of ['/db/execute', '/db/request', '/db/query']) {
    for (const query of ['', '?timeout=5m'])
      await follower.send('POST', path + query, { user, body: '["SELECT 1"]' });
  }
  await follower.send('POST', '/v1/execute', { user, body: '{"stmt":{"sql":"SELECT 1"}}' });
  const minutes = forward.mock.calls.map((call) => Math.ceil(call.arguments[0].timeoutMs / 60_000));
  assert.deepEqual(minutes, [120, 5, 120, 5, 120, 5, 120]);
});
