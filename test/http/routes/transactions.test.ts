// Interactive transactions over HTTP, directly and through a follower. The node's transaction code
// is real and uses an in-process writer.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { type TestContext, test } from 'node:test';
import { credentialsOf, openTls } from '#test/http/raw-client.ts';
import {
  openTestApiServer,
  type SendOptions,
  type TestApiServer,
  type TestResponse,
  testHash,
} from '#test/http/test-api-server.ts';

const user = 'admin';
const json = { 'Content-Type': 'application/json' };

interface TransactionClient extends TestApiServer {
  readonly open: (asUser?: string) => Promise<string>;
  readonly run: (
    id: string,
    body: unknown,
    query?: string,
    asUser?: string,
  ) => Promise<TestResponse>;
  readonly commit: (id: string, options?: SendOptions) => Promise<TestResponse>;
  readonly execute: (...statements: readonly unknown[]) => Promise<TestResponse>;
  readonly rows: (text: string) => Promise<string>;
}

const createClient = (apiServer: TestApiServer): TransactionClient => {
  const { send } = apiServer;
  return {
    ...apiServer,
    open: async (asUser = user) => {
      const response = await send('POST', '/db/transaction', { user: asUser });
      assert.equal(response.status, 200, response.text);
      return (JSON.parse(response.text) as { readonly id: string }).id;
    },
    run: (id, body, query = '', asUser = user) =>
      send('POST', `/db/transaction/${id}${query}`, {
        user: asUser,
        body: JSON.stringify(body),
        headers: json,
      }),
    commit: (id, options = {}) =>
      send('POST', `/db/transaction/${id}/commit`, { user, ...options }),
    execute: (...statements) =>
      send('POST', '/db/execute', { user, body: JSON.stringify(statements), headers: json }),
    rows: async (text) => {
      const path = `/db/query?q=${encodeURIComponent(text)}`;
      return (await send('GET', path, { user })).text.replace(/^.*"values":|\}\]\}$/g, '');
    },
  };
};

const openWithTable = async (context: TestContext): Promise<TransactionClient> => {
  const client = createClient(await openTestApiServer(context));
  await client.execute('CREATE TABLE t(id INTEGER PRIMARY KEY, v UNIQUE)');
  await client.execute("INSERT INTO t(v) VALUES('first')");
  return client;
};

const assertEnded = (response: TestResponse, code: string): void => {
  assert.equal(response.status, 409, response.text);
  assert.match(response.text, new RegExp(`"code":"${code}".*"applied":"no"\\}$`));
};

test('a transaction sees its own writes, and others see them after the commit', async (context) => {
  const { open, run, commit, rows } = await openWithTable(context);
  const id = await open();
  const inserted = await run(id, [['INSERT INTO t(v) VALUES(?)', 'mine']]);
  assert.equal(inserted.text, '{"results":[{"last_insert_id":2,"rows_affected":1}]}');
  const read = await run(id, ['SELECT v FROM t ORDER BY id', 'UPDATE t SET v = v RETURNING id']);
  assert.equal(
    read.text,
    '{"results":[{"columns":["v"],"types":["text"],"values":[["first"],["mine"]]},{"columns":["id"],"types":["integer"],"values":[[1],[2]]}]}',
  );
  assert.equal(await rows('SELECT count(*) FROM t'), '[[1]]');
  const committed = await commit(id);
  assert.deepEqual(
    [committed.status, committed.text],
    [200, '{"state":"committed","raft_index":3}'],
  );
  assert.equal(await rows('SELECT v FROM t'), '[["first"],["mine"]]');
});

test('the committed time and random values are those that the client saw', async (context) => {
  const { open, run, commit, rows } = await openWithTable(context);
  const id = await open();
  const step = "INSERT INTO t(v) VALUES(hex(randomblob(8)) || strftime('%f', 'now')) RETURNING v";
  const first = await run(id, [step]);
  const second = await run(id, ['SELECT 1', step]);
  await commit(id);
  const values = [first, second].map(
    ({ text }) => /"values":\[\[("\w[^\]]*")\]\]\}\]\}$/.exec(text)?.[1],
  );
  assert.equal(await rows('SELECT v FROM t WHERE id > 1'), `[[${values.join('],[')}]]`);
});

test('a rolled-back or uncommitted transaction has no effect', async (context) => {
  const { open, run, commit, rows, send } = await openWithTable(context);
  const id = await open();
  await run(id, ["INSERT INTO t(v) VALUES('gone')"]);
  const response = await send('DELETE', `/db/transaction/${id}`, { user });
  assert.deepEqual([response.status, response.text], [200, '{"state":"rolled_back"}']);
  assertEnded(await run(id, ['SELECT 1']), 'transaction_ended');
  assertEnded(await commit(id), 'transaction_ended');
  assert.equal(await rows('SELECT count(*) FROM t'), '[[1]]');
});

test('another write waits until the transaction has committed', async (context) => {
  const { open, run, commit, execute, rows, backend } = await openWithTable(context);
  const id = await open();
  const before = backend.calls.propose;
  const other = execute("INSERT INTO t(v) VALUES('later')");
  while (backend.calls.propose === before) await rows('SELECT 1');
  await run(id, ["INSERT INTO t(v) VALUES('mine')"]);
  assert.equal((await commit(id)).status, 200);
  assert.equal((await other).status, 200);
  assert.equal(await rows('SELECT v FROM t ORDER BY id'), '[["first"],["mine"],["later"]]');
});

test('a transaction whose client exited while it waited is rolled back at once', async (context) => {
  const server = await openWithTable(context);
  const id = await server.open();
  const accepted = once(server.apiServer.server, 'secureConnection');
  const { socket, closed } = await openTls(context, server);
  const [serverSide] = (await accepted) as [Socket];
  socket.end(`POST /db/transaction HTTP/1.1\r\nHost: localhost\r\n${credentialsOf(user)}\r\n`);
  await once(serverSide, 'end');
  const transact = context.mock.method(server.backend, 'transact');
  await server.commit(id);
  assert.match(await closed, /^HTTP\/1.1 409 .*"transaction_ended"/s);
  assert.equal(transact.mock.calls.at(-1)?.arguments[0].kind, 'rollback');
  assert.equal((await server.commit(await server.open())).status, 200);
});

test('a failed request rolls back only its own changes', async (context) => {
  const { open, run, commit, rows } = await openWithTable(context);
  const id = await open();
  const failed = await run(id, [
    "INSERT INTO t(v) VALUES('second')",
    "INSERT INTO t(v) VALUES('first')",
    'SELECT 1',
  ]);
  assert.equal(
    failed.text,
    '{"results":[{"last_insert_id":2,"rows_affected":1},{"error":"UNIQUE constraint failed: t.v"}]}',
  );
  assert.match((await run(id, ["INSERT INTO t(v) VALUES('third')"])).text, /"last_insert_id":2,/);
  assert.equal((await commit(id)).status, 200);
  assert.equal(await rows('SELECT v FROM t'), '[["first"],["third"]]');
});

test('after OR ROLLBACK no later statement of the transaction runs', async (context) => {
  const { open, run, commit, rows } = await openWithTable(context);
  const id = await open();
  await run(id, ["INSERT INTO t(v) VALUES('second')"]);
  assert.match((await run(id, ["INSERT OR ROLLBACK INTO t(v) VALUES('first')"])).text, /UNIQUE/);
  assertEnded(await run(id, ["INSERT INTO t(v) VALUES('third')"]), 'transaction_ended');
  assertEnded(await commit(id), 'transaction_ended');
  assert.equal(await rows('SELECT v FROM t'), '[["first"]]');
});

test('a repeated commit gets the original response, with and without a key', async (context) => {
  const { open, run, commit, rows } = await openWithTable(context);
  const keyed = { headers: { 'Idempotency-Key': 'k-1' } };
  const plain = await open();
  await run(plain, ["INSERT INTO t(v) VALUES('plain')"]);
  const first = await commit(plain);
  assert.equal((await commit(plain)).text, first.text);
  const withKey = await open();
  await run(withKey, ["INSERT INTO t(v) VALUES('key')"]);
  const second = await commit(withKey, keyed);
  assert.equal(second.status, 200);
  assert.equal((await commit(withKey, keyed)).text, second.text);
  assert.equal((await commit(withKey)).text, second.text);
  const another = await open();
  await run(another, ["INSERT INTO t(v) VALUES('another')"]);
  const reused = await commit(another, keyed);
  assert.equal(reused.status, 422);
  assert.match(reused.text, /"code":"key_reused".*"applied":"no"\}$/);
  assert.equal(await rows('SELECT v FROM t'), '[["first"],["plain"],["key"]]');
});

test('another user can neither use nor end a transaction', async (context) => {
  const password = testHash;
  const authFile = JSON.stringify([
    { username: 'ada', password, perms: ['all'] },
    { username: 'eve', password, perms: ['all'] },
  ]);
  const apiServer = createClient(await openTestApiServer(context, { authFile }));
  const { send, open, run, commit } = apiServer;
  await send('POST', '/db/execute', { user: 'ada', body: '["CREATE TABLE t(v)"]', headers: json });
  const id = await open('ada');
  await run(id, ['INSERT INTO t VALUES(1)'], '', 'ada');
  assertEnded(await run(id, ['SELECT * FROM t'], '', 'eve'), 'transaction_ended');
  // The commit of an unknown id is looked up through the log, so it waits for the writer.
  const foreign = commit(id, { user: 'eve' });
  assertEnded(await send('DELETE', `/db/transaction/${id}`, { user: 'eve' }), 'transaction_ended');
  assert.equal((await commit(id, { user: 'ada' })).status, 200);
  assertEnded(await foreign, 'transaction_ended');
  assertEnded(await commit(id, { user: 'eve' }), 'transaction_ended');
});

test('forbidden statements and malformed ids are refused, and the transaction continues', async (context) => {
  const { open, run, send } = await openWithTable(context);
  const id = await open();
  for (const [statement, code] of [
    ["ATTACH 'x' AS x", 'statement_refused'],
    ['VACUUM', 'statement_refused'],
    ['SELECT * FROM _stockade_meta', 'statement_refused'],
  ] as const) {
    const response = await run(id, [statement]);
    assert.match(response.text, new RegExp(`"code":"${code}".*"applied":"no"`), statement);
  }
  // The pragma is accepted but has no effect.
  await run(id, ['PRAGMA writable_schema = ON']);
  assert.match((await run(id, ['DELETE FROM sqlite_schema'])).text, /"error":/);
  for (const path of ['x', '..', `${id}x`, id.toUpperCase()]) {
    assert.match(
      (await send('POST', `/db/transaction/${path}/commit`, { user })).text,
      /no such|There is no/i,
    );
  }
  assert.match((await run(id, ['SELECT count(*) FROM t'])).text, /\[\[1\]\]/);
});

test('AZ-01 table rules apply inside a transaction', async (context) => {
  const password = testHash;
  const perms = ['transaction', 'query', 'execute'];
  const authFile = JSON.stringify([
    { username: user, password, perms: ['all'] },
    { username: 'clerk', password, perms, tables: { read: ['t', 'log'], write: ['log'] } },
  ]);
  const { open, run, execute } = createClient(await openTestApiServer(context, { authFile }));
  await execute('CREATE TABLE t(v)', 'CREATE TABLE log(v)', 'CREATE TABLE secret(v)');
  const id = await open('clerk');
  const asClerk = (text: string): Promise<TestResponse> => run(id, [text], '', 'clerk');
  assert.equal((await asClerk('INSERT INTO log SELECT count(*) FROM t')).status, 200);
  for (const text of [
    'INSERT INTO t VALUES(1)',
    'SELECT * FROM secret',
    'INSERT INTO log SELECT v FROM secret RETURNING v',
    'DELETE FROM log WHERE v IN (SELECT v FROM secret)',
  ]) {
    const response = await asClerk(text);
    assert.equal(response.status, 403, text);
    assert.match(response.text, /"code":"permission_denied".*"applied":"no"/, text);
  }
});

test('a step with oversized results reports an error, and the transaction continues', async (context) => {
  const { open, run, commit, rows } = await openWithTable(context);
  const id = await open();
  const large = await run(id, [
    "INSERT INTO t(v) VALUES('kept')",
    'SELECT hex(zeroblob(40000000))',
  ]);
  assert.match(large.text, /"last_insert_id":2.*"error":"result too large/);
  assert.equal((await run(id, ['SELECT 1'])).status, 200);
  assert.equal((await commit(id)).status, 200);
  assert.equal(await rows('SELECT count(*) FROM t'), '[[2]]');
});

test('BEGIN and COMMIT as statements fail, and commit nothing', async (context) => {
  const { open, run, rows, send } = await openWithTable(context);
  const id = await open();
  await run(id, ["INSERT INTO t(v) VALUES('gone')"]);
  for (const text of ['BEGIN', 'COMMIT'])
    assert.match((await run(id, [text])).text, /"error"/, text);
  await send('DELETE', `/db/transaction/${id}`, { user });
  assert.equal(await rows('SELECT v FROM t'), '[["first"]]');
});

test('schema changes and savepoints last from step to step', async (context) => {
  const { open, run, commit, rows } = await openWithTable(context);
  const id = await open();
  for (const text of [
    'CREATE TABLE u(a)',
    'INSERT INTO u VALUES(1)',
    'SAVEPOINT s',
    'ALTER TABLE u ADD COLUMN b',
    'INSERT INTO u VALUES(2, 2)',
    'ROLLBACK TO s',
    'INSERT INTO u VALUES(3)',
    'RELEASE s',
  ]) {
    assert.doesNotMatch((await run(id, [text])).text, /"error"/, text);
  }
  assert.match(await rows('SELECT * FROM u'), /no such table/);
  assert.equal((await commit(id)).status, 200);
  assert.equal(await rows('SELECT * FROM u'), '[[1],[3]]');
});

test('a view from an earlier step gives no access to internal tables', async (context) => {
  const { open, run, rows } = await openWithTable(context);
  // Cache an authorization of this text while it is harmless.
  await rows('SELECT * FROM t');
  const id = await open();
  assert.doesNotMatch((await run(id, ['DROP TABLE t'])).text, /"error"/);
  await run(id, ['CREATE VIEW t AS SELECT * FROM _stockade_meta']);
  assert.match((await run(id, ['SELECT * FROM t'])).text, /statement_refused|no such table/);
});

test('a deferred constraint failure is reported at commit, and nothing is applied', async (context) => {
  const client = createClient(await openTestApiServer(context, { foreignKeys: true }));
  const { open, run, commit, execute, rows } = client;
  await execute(
    'CREATE TABLE p(id INTEGER PRIMARY KEY)',
    'CREATE TABLE c(p REFERENCES p(id) DEFERRABLE INITIALLY DEFERRED)',
  );
  const id = await open();
  assert.match((await run(id, ['INSERT INTO c VALUES(7)'])).text, /"rows_affected":1/);
  const response = await commit(id);
  assertEnded(response, 'transaction_ended');
  assert.match(response.text, /FOREIGN KEY constraint failed/);
  assert.equal(
    (await commit(id)).text.replace(/"requestId":"[^"]*"/, ''),
    response.text.replace(/"requestId":"[^"]*"/, ''),
  );
  assert.equal(await rows('SELECT count(*) FROM c'), '[[0]]');
});

test('all result formats work in a transaction', async (context) => {
  const { open, run, commit, execute } = await openWithTable(context);
  await execute('CREATE TABLE bin(b BLOB, id)');
  const id = await open();
  const timed = await run(id, ["INSERT INTO t(v) VALUES('a')", 'SELECT * FROM t'], '?timings');
  assert.match(timed.text, /"rows_affected":1,"time":[\d.e-]+\}.*\],"time":[\d.e-]+\}$/);
  await run(id, ["INSERT INTO bin VALUES(x'ff01', 1)"]);
  const forms = await run(id, ['SELECT b, id FROM bin'], '?associative&blob_array');
  assert.match(forms.text, /"rows":\[\{"b":\[255,1\],"id":1\}\]/);
  assert.match((await run(id, ['SELECT 1'], '?pretty')).text, /^\{\n/);
  assert.equal((await commit(id)).status, 200);
});

test('a follower forwards every step to the leader and relays its errors', async (context) => {
  const leader = await openWithTable(context);
  const follower = createClient(await openTestApiServer(context));
  follower.backend.viewOverrides = { role: 'follower' };
  follower.backend.leaderApiServer = leader.apiServer.serveForwarded;
  const { open, run, commit, backend } = follower;
  const id = await open();
  assert.match((await run(id, ['INSERT INTO t(v) VALUES(1) RETURNING v'])).text, /\[\[1\]\]/);
  const committed = await commit(id);
  assert.match(committed.text, /^\{"state":"committed","raft_index":3\}$/);
  assert.equal((await commit(id)).text, committed.text);
  assertEnded(await run(id, ['SELECT 1']), 'transaction_ended');
  assert.equal(leader.backend.calls.transact, 5);
  assert.equal(backend.calls.transact, 0);
});
