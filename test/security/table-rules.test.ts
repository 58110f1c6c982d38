// Per-user table rules against every form of statement, through the API server and real SQLite.

import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { codesOf, execute, HranaClient } from '#test/http/hrana/client.ts';
import { openTestApiServer, type TestApiServer, testUsers } from '#test/http/test-api-server.ts';

const { password } = testUsers[0] ?? assert.fail();
const perms = ['query', 'execute', 'transaction'];
const users = [
  ...testUsers,
  {
    username: 'clerk',
    password,
    perms,
    tables: {
      read: ['orders', 'Notes', 'open_view', 'search', 'joining'],
      write: ['orders', 'plain'],
    },
  },
  { username: 'blind', password, perms, tables: {} },
  { username: 'everything', password, perms, tables: { read: ['*'], write: ['*'] } },
];

const schema = [
  'CREATE TABLE orders (id INTEGER PRIMARY KEY, a, b)',
  'CREATE TABLE notes (n)',
  'CREATE TABLE plain (p)',
  'CREATE TABLE secret (k INTEGER PRIMARY KEY, v)',
  'CREATE VIEW open_view AS SELECT v FROM secret',
  'CREATE VIEW fine AS SELECT n FROM notes',
  'CREATE TABLE trapped (t)',
  'CREATE VIEW joining AS SELECT p FROM (SELECT NULL p) FULL JOIN plain USING (p)',
  "CREATE VIEW listed AS SELECT value FROM (SELECT 1 value) JOIN json_each('[1]') USING (value)",
  'CREATE VIRTUAL TABLE hidden USING fts5(v)',
  "CREATE VIEW constant AS SELECT 'the secret' AS v",
  'CREATE TRIGGER trap AFTER INSERT ON trapped BEGIN INSERT INTO secret (v) VALUES (new.t); END',
  'CREATE VIRTUAL TABLE search USING fts5(x)',
  "INSERT INTO secret VALUES (1, 'the secret')",
  "INSERT INTO orders VALUES (1, 'a', 'b')",
];

const setUp = async (context: TestContext): Promise<TestApiServer> => {
  const apiServer = await openTestApiServer(context, { authFile: JSON.stringify(users) });
  const response = await apiServer.send('POST', '/db/execute', {
    user: 'admin',
    body: JSON.stringify(schema),
  });
  assert.doesNotMatch(response.text, /error/);
  return apiServer;
};

/** Statements that the clerk may not run, because they access the secret or an unlisted table. */
const forbidden = [
  'SELECT * FROM secret',
  'SELECT count(*) FROM secret',
  'SELECT 1 FROM main."SECRET" LIMIT 0',
  'SELECT rowid FROM secret',
  'SELECT v FROM open_view',
  'SELECT count(*) FROM open_view',
  'SELECT n FROM fine',
  'SELECT a FROM orders WHERE EXISTS (SELECT 1 FROM secret)',
  'SELECT (SELECT v FROM secret) FROM orders',
  'SELECT a FROM orders ORDER BY (SELECT v FROM secret)',
  'SELECT a FROM orders UNION SELECT v FROM secret',
  'SELECT a FROM orders NATURAL JOIN secret',
  'SELECT sum(a) OVER (ORDER BY (SELECT v FROM secret)) FROM orders',
  'WITH orders AS (SELECT v FROM secret) SELECT v FROM orders',
  'WITH RECURSIVE r (x) AS (SELECT v FROM secret UNION SELECT x FROM r) SELECT count(*) FROM r',
  'VALUES ((SELECT v FROM secret))',
  'EXPLAIN SELECT v FROM secret',
  'EXPLAIN QUERY PLAN SELECT v FROM secret',
  'EXPLAIN QUERY PLAN DELETE FROM secret',
  "SELECT * FROM pragma_table_info('secret')",
  "SELECT count(*) FROM pragma_table_info('secret')",
  'PRAGMA table_info(secret)',
  'PRAGMA main.table_info(secret)',
  'PRAGMA foreign_key_check',
  'SELECT sql FROM sqlite_schema',
  'SELECT count(*) FROM sqlite_master',
  'SELECT * FROM search_content',
  'SELECT p FROM plain',
  'SELECT 1; SELECT v FROM secret',
  'SELECT * FROM (SELECT NULL k, NULL v) NATURAL FULL JOIN secret',
  ...['secret', 'hidden', 'constant'].map(
    (table) => `SELECT v FROM (SELECT NULL v) FULL JOIN ${table} USING (v)`,
  ),
  'SELECT sql FROM (SELECT NULL sql) FULL JOIN sqlite_schema USING (sql)',
  "SELECT name FROM (SELECT NULL name) FULL JOIN pragma_table_info('secret') USING (name)",
  "SELECT rtreecheck('secret')",
  'EXPLAIN SELECT v FROM (SELECT NULL v) FULL JOIN constant USING (v)',
  'EXPLAIN QUERY PLAN SELECT v FROM (SELECT NULL v) FULL JOIN secret USING (v)',
  'SELECT * FROM listed',
];
const forbiddenWrites = [
  "INSERT INTO secret (v) VALUES ('x')",
  "REPLACE INTO secret VALUES (1, 'x')",
  'DELETE FROM secret',
  'UPDATE secret SET v = 1',
  'INSERT INTO orders (a) SELECT v FROM secret',
  'INSERT INTO orders (a) VALUES ((SELECT v FROM secret))',
  'UPDATE orders SET a = (SELECT v FROM secret)',
  'UPDATE orders SET a = secret.v FROM secret',
  'DELETE FROM orders WHERE a IN (SELECT v FROM secret)',
  'INSERT INTO orders (id) VALUES (1) ON CONFLICT (id) DO UPDATE SET a = (SELECT v FROM secret)',
  'INSERT INTO orders (a) VALUES (1) RETURNING (SELECT v FROM secret)',
  'WITH s AS (SELECT v FROM secret) INSERT INTO orders (a) SELECT v FROM s',
  "INSERT INTO trapped VALUES ('x')",
  'INSERT INTO plain VALUES (1) RETURNING p',
  'UPDATE plain SET p = p + 1',
  'DELETE FROM plain WHERE p = 1',
  "INSERT INTO notes VALUES ('x')",
  "INSERT INTO search (x) VALUES ('x')",
  'CREATE TABLE mine (a)',
  'CREATE TRIGGER t AFTER INSERT ON orders BEGIN DELETE FROM secret; END',
  'CREATE VIEW w AS SELECT v FROM secret',
  'CREATE INDEX i ON orders (a)',
  'CREATE VIRTUAL TABLE f USING fts5(v, content=secret)',
  'ALTER TABLE orders ADD COLUMN c',
  'DROP TABLE orders',
  'ANALYZE',
  'INSERT INTO plain SELECT json(p) FROM joining',
  'INSERT INTO plain SELECT * FROM trapped',
  'INSERT INTO plain SELECT json(p) FROM (SELECT 1 p) FULL JOIN plain USING (p)',
  'REINDEX',
  'CREATE TABLE c AS SELECT * FROM secret',
];

test("AZ-01 no query can read a table outside the user's rules", async (context) => {
  const { send, backend } = await setUp(context);
  const readsBefore = backend.calls.read;
  for (const text of forbidden) {
    for (const user of ['clerk', 'blind']) {
      const body = JSON.stringify([text]);
      const response = await send('POST', '/db/query', { user, body });
      assert.equal(response.status, 403, `${user}: ${text}: ${response.text}`);
      assert.match(response.text, /"code":"permission_denied"/);
      const unified = await send('POST', '/db/request', { user, body });
      assert.equal(unified.status, 403, `${user}, unified: ${text}`);
    }
  }
  assert.equal(backend.calls.read, readsBefore, 'nothing was run');
});

test("AZ-01 no write can access a table outside the user's rules", async (context) => {
  const { send, backend } = await setUp(context);
  const before = backend.calls.propose;
  for (const text of [...forbiddenWrites, 'SELECT v FROM secret']) {
    for (const user of ['clerk', 'blind']) {
      for (const path of ['/db/execute', '/db/request', '/db/execute?queue&wait']) {
        const response = await send('POST', path, { user, body: JSON.stringify([text]) });
        assert.equal(response.status, 403, `${user} ${path}: ${text}: ${response.text}`);
      }
    }
  }
  assert.equal(backend.calls.propose, before, 'nothing was proposed');
});

test('listed tables can be read and written, and subquery aliases do not count as tables', async (context) => {
  const { send } = await setUp(context);
  for (const [path, text] of [
    ['/db/query', 'SELECT * FROM orders'],
    ['/db/query', 'SELECT * FROM "ORDERS", notes'],
    ['/db/query', 'WITH x AS (SELECT 1) SELECT count(*) FROM x'],
    [
      '/db/query',
      'WITH RECURSIVE r (x) AS (SELECT 1 UNION SELECT x + 1 FROM r WHERE x < 3) SELECT count(*) FROM r',
    ],
    ['/db/query', "SELECT value FROM json_each('[1]')"],
    ['/db/query', "SELECT x FROM search WHERE search MATCH 'x'"],
    ['/db/execute', 'INSERT INTO orders (a) VALUES (1) RETURNING id'],
    ['/db/execute', 'UPDATE orders SET b = 2 WHERE a = 1'],
    ['/db/execute', 'INSERT INTO plain VALUES (1)'],
    ['/db/execute', 'DELETE FROM plain'],
    ['/db/execute?queue&wait', 'INSERT INTO plain VALUES (2)'],
    ['/db/request', 'SELECT * FROM orders'],
  ] as const) {
    const response = await send('POST', path, { user: 'clerk', body: JSON.stringify([text]) });
    assert.equal(response.status, 200, `${text}: ${response.text}`);
    assert.doesNotMatch(response.text, /error/, text);
  }
});

test('table rules apply to cached authorizations', async (context) => {
  const { send, backend } = await setUp(context);
  const body = '["SELECT v FROM secret"]';
  const statusFor = (user: string): Promise<number> =>
    send('POST', '/db/query', { user, body }).then(({ status }) => status);
  assert.equal(await statusFor('admin'), 200);
  assert.equal(await statusFor('clerk'), 403);
  assert.equal(await statusFor('everything'), 200);
  const authorizationsBefore = backend.calls.authorize;
  assert.equal(await statusFor('clerk'), 403);
  assert.equal(await statusFor('everything'), 200);
  assert.equal(backend.calls.authorize, authorizationsBefore, 'the authorization was cached');
});

test('AZ-04 rules tightened by a reload apply to the next request, even for cached texts', async (context) => {
  const { send, auth, writeAuthFile } = await setUp(context);
  const options = { user: 'clerk', body: '["SELECT a FROM orders"]' };
  assert.equal((await send('POST', '/db/query', options)).status, 200);
  writeAuthFile(
    JSON.stringify(
      users.map((user) => (user.username === 'clerk' ? { ...user, tables: {} } : user)),
    ),
  );
  auth.reload();
  assert.equal((await send('POST', '/db/query', options)).status, 403);
});

test('rows are withheld if the schema changed after authorization', async (context) => {
  const { send, backend } = await setUp(context);
  const options = { user: 'clerk', body: '["SELECT a FROM orders"]' };
  // The node's view lags, while the readers see a newer schema on every read.
  const { schemaIndex } = backend.view;
  backend.mapReadSchemaIndex = (index) => index + 1;
  const response = await send('POST', '/db/query?timeout=0', options);
  assert.equal(response.status, 409);
  assert.match(response.text, /"code":"schema_changed"/);
  assert.equal((await send('POST', '/db/query', { ...options, user: 'admin' })).status, 200);
  backend.mapReadSchemaIndex = undefined;
  assert.equal(backend.view.schemaIndex, schemaIndex);
});

test('AZ-01 a statement that the authorizer cannot prepare or attribute is not run', async (context) => {
  const { send } = await setUp(context);
  for (const text of [
    "SELECT 1 FROM main.'_stockade_meta'; SELECT * FROM secret",
    "SELECT * FROM main.'_stockade_meta'",
    "SELECT file FROM (SELECT NULL file) FULL JOIN main.'pragma_database_list' USING (file)",
    "SELECT name FROM (SELECT NULL name) FULL JOIN main.'dbstat' USING (name)",
  ]) {
    for (const user of ['clerk', 'admin']) {
      for (const path of ['/db/query', '/db/query?level=none', '/db/request']) {
        const response = await send('POST', path, { user, body: JSON.stringify([text]) });
        assert.match(response.text, /no such table|statement_refused/, `${user} ${path}: ${text}`);
      }
    }
  }
});

test('AZ-01 table rules hold for every kind of Hrana request', async (context) => {
  const server = await setUp(context);
  const before = server.backend.view.appliedIndex;
  const clerk = new HranaClient([server], 'clerk');
  for (const text of [...forbidden, ...forbiddenWrites]) await clerk.assertRefused(text);
  // migrate() must not continue with foreign keys on.
  const steps = ['PRAGMA foreign_keys=off', 'DELETE FROM orders'].map((sql) => ({ stmt: { sql } }));
  const results = await clerk.send(
    { type: 'batch', batch: { steps } },
    execute('PRAGMA foreign_keys=off'),
  );
  assert.deepEqual(codesOf(results), ['SQLITE_AUTH', 'SQLITE_AUTH']);
  assert.equal(server.backend.view.appliedIndex, before);
  assert.equal(await clerk.value('SELECT a FROM orders'), 'a');
  assert.ok(server.audited.some(({ event, user }) => event === 'denied' && user === 'clerk'));
});
