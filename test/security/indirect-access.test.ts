// Tables that a statement reaches without naming them, and statements that stop all writes.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { cryptoRandom } from '#base/io/random.ts';
import { newToken } from '#security/auth/credentials.ts';
import { batch, codesOf, HranaClient } from '#test/http/hrana/client.ts';
import { openTestApiServer, testUsers } from '#test/http/test-api-server.ts';

const { password } = testUsers[0] ?? assert.fail();
const perms = ['query', 'execute', 'transaction'];

const open = async (
  context: TestContext,
  rulesByUser: Readonly<Record<string, object>>,
  schema: string,
  foreignKeys = false,
) => {
  const users = Object.entries(rulesByUser).map(([username, rules]) => ({
    username,
    password,
    perms,
    ...rules,
  }));
  const authFile = JSON.stringify([...testUsers, ...users]);
  const server = await openTestApiServer(context, { authFile, foreignKeys });
  const post = async (user: string, path: string, ...statements: readonly string[]) =>
    (await server.send('POST', path, { user, body: JSON.stringify(statements) })).text;
  assert.doesNotMatch(await post('admin', '/db/execute', schema), /error/);
  return { server, post, authFile };
};

const family = `CREATE TABLE parent(id INTEGER PRIMARY KEY, name UNIQUE);
  CREATE TABLE child(id INTEGER PRIMARY KEY REFERENCES parent ON DELETE CASCADE ON UPDATE CASCADE);
  CREATE TABLE grandchild(id REFERENCES child ON DELETE SET NULL ON UPDATE SET NULL);
  CREATE TABLE log(v); CREATE TABLE secret(v);
  CREATE TRIGGER orphaned AFTER UPDATE OF id ON grandchild BEGIN
    INSERT INTO log SELECT v FROM (SELECT NULL v) FULL JOIN secret USING (v); END;
  CREATE TABLE front(v); CREATE TRIGGER behind AFTER INSERT ON front BEGIN DELETE FROM parent; END;
  INSERT INTO parent VALUES (1, 'a'); INSERT INTO child VALUES (1); INSERT INTO grandchild VALUES (1)`;

const reached = ['parent', 'front', 'child', 'grandchild', 'log', 'secret'];
const without = (table: string) => ({
  tables: {
    read: reached.filter((name) => name !== table),
    write: reached.filter((name) => name !== table),
  },
});

for (const foreignKeys of [false, true]) {
  test(`AZ-09 table rules follow foreign key actions to their end (db.foreignKeys: ${foreignKeys})`, async (context) => {
    const lacking = reached.slice(2);
    const users = {
      ...Object.fromEntries(lacking.map((table) => [table, without(table)])),
      whole: without(''),
    };
    const { server, post } = await open(context, users, family, foreignKeys);
    for (const user of lacking) {
      const db = new HranaClient([server], user);
      const denial = new RegExp(`do not let it \\w+ the table ${user}`);
      for (const sql of [
        'DELETE FROM parent',
        'UPDATE parent SET id = 2',
        "REPLACE INTO parent VALUES (2, 'a')",
        'INSERT INTO front VALUES (1)',
      ]) {
        await db.assertRefused(sql);
        if (foreignKeys) assert.match(await post(user, '/db/execute', sql), denial, sql);
      }
      assert.equal(await db.run("UPDATE parent SET name = 'a'"), 'ok');
    }
    const whole = new HranaClient([server], 'whole');
    assert.equal(await whole.value('SELECT count(id) FROM grandchild'), '1');
    assert.equal(await whole.run('DELETE FROM parent'), 'ok');
    assert.equal(await whole.value('SELECT count(id) FROM grandchild'), '0');
  });
}

test('AZ-09 a step is authorized with the foreign key setting of its transaction', async (context) => {
  const { server, post } = await open(context, { app: without('child') }, family);
  const step = { user: 'app', requestId: 'r', deadlineMs: 30_000 };
  const opened = await server.backend.transact({ kind: 'open', foreignKeys: true, ...step });
  assert.ok(opened.kind === 'opened');
  assert.match(
    await post('app', `/db/transaction/${opened.id}`, 'DELETE FROM parent'),
    /write the table child/,
  );
});

test('a subquery in a FULL JOIN needs no table rule, but what it reads does', async (context) => {
  const { post } = await open(context, { app: without('secret') }, family);
  for (const sql of [
    'SELECT v FROM (SELECT v FROM front) FULL JOIN log USING (v)',
    'SELECT v FROM (SELECT v FROM front) AS f NATURAL FULL JOIN log',
    'WITH f AS (SELECT v FROM front) SELECT v FROM f FULL JOIN log USING (v)',
    'SELECT v FROM front AS f FULL JOIN log USING (v)',
  ]) {
    assert.doesNotMatch(await post('app', '/db/query', sql), /error/, sql);
    for (const table of ['SECRET', "(SELECT name AS v FROM pragma_table_info('secret'))"]) {
      const denied = sql.replace('front', table);
      assert.match(await post('app', '/db/query', denied), /permission_denied/, denied);
    }
  }
});

test('checking a foreign key needs no rights on the other table', async (context) => {
  const schema = `CREATE TABLE parent(id INTEGER PRIMARY KEY); CREATE TABLE child(id REFERENCES parent);
    INSERT INTO parent VALUES (1), (2)`;
  const users = {
    child: { tables: { write: ['child'] } },
    parent: { tables: { read: ['parent'], write: ['parent'] } },
  };
  const { server } = await open(context, users, schema);
  const child = new HranaClient([server], 'child');
  assert.equal(
    await child.run('INSERT INTO child VALUES (1)', 'INSERT INTO child VALUES (9)'),
    'ok SQLITE_CONSTRAINT',
  );
  assert.equal(
    await new HranaClient([server], 'parent').run('DELETE FROM parent WHERE id = 2'),
    'ok',
  );
});

test('AZ-09 a pragma of the stream counts when its statements are authorized', async (context) => {
  const schema = `CREATE TABLE t(id PRIMARY KEY); CREATE TABLE log(v); INSERT INTO t VALUES (1);
    CREATE TRIGGER gone AFTER DELETE ON t BEGIN INSERT INTO log VALUES (1); END`;
  const { server } = await open(context, { app: { tables: { write: ['t'] } } }, schema);
  const db = new HranaClient([server], 'app');
  const replace = 'REPLACE INTO t VALUES (1)';
  assert.equal(
    await db.run(replace, 'PRAGMA recursive_triggers = ON', replace, 'BEGIN', replace, 'COMMIT'),
    'ok ok SQLITE_AUTH ok SQLITE_AUTH ok',
  );
});

test("LEAK-07 ANALYZE keeps no samples of Stockade's own tables", async (context) => {
  const { server, post } = await open(context, {}, 'CREATE TABLE t(v PRIMARY KEY)');
  const headers = { 'Idempotency-Key': 'a-private-key' };
  await server.send('POST', '/db/execute', {
    user: 'admin',
    headers,
    body: '["INSERT INTO t VALUES (1)"]',
  });
  await post('admin', '/db/execute', 'ANALYZE');
  const tables = 'SELECT tbl FROM sqlite_stat4 UNION SELECT tbl FROM sqlite_stat1';
  assert.match(await post('only-query', '/db/query', tables), /"values":\[\["t"\]\]/);
});

test('LEAK-07 a table that is derived from others needs the right to read those', async (context) => {
  const schema = `CREATE TABLE secret(id INTEGER PRIMARY KEY AUTOINCREMENT, v UNIQUE);
    CREATE VIRTUAL TABLE search USING fts5(v); CREATE VIRTUAL TABLE words USING fts5vocab(search, row);
    CREATE VIRTUAL TABLE outer_search USING fts5(v, content=secret);
    CREATE VIRTUAL TABLE boxes USING rtree(id, x, y); INSERT INTO secret(v) VALUES ('x'); ANALYZE`;
  const derived = [
    'sqlite_stat1',
    'sqlite_stat4',
    'sqlite_sequence',
    'words',
    'search_content',
    'outer_search_data',
    'boxes_node',
  ];
  const users = {
    some: { tables: { read: [...derived, 'outer_search'] } },
    every: { tables: { read: ['*'] } },
  };
  const { post } = await open(context, users, schema);
  for (const table of derived) {
    const sql = `SELECT * FROM ${table}`;
    assert.match(await post('some', '/db/query', sql), /permission_denied/, table);
    assert.doesNotMatch(await post('every', '/db/query', sql), /error/, table);
  }
});

test('DOS-42 VACUUM needs its permission, also from a token, in a queue and through a follower', async (context) => {
  const { id, token, digest } = newToken(cryptoRandom);
  const tokens = [{ id, sha256: digest, expires: '2999-01-01T00:00:00Z', perms }];
  const users = { app: {}, dba: { perms: ['all'], tokens } };
  const { server: leader, authFile } = await open(context, users, 'CREATE TABLE t(v)');
  const follower = await openTestApiServer(context, { authFile });
  follower.backend.viewOverrides = { role: 'follower' };
  follower.backend.leaderApiServer = leader.apiServer.serveForwarded;
  const body = '["SELECT 1; VACUUM"]';
  for (const server of [leader, follower]) {
    for (const path of ['/db/execute', '/db/request', '/db/execute?queue&wait']) {
      for (const login of [{ user: 'app' }, { headers: { Authorization: `Bearer ${token}` } }]) {
        assert.match(
          (await server.send('POST', path, { ...login, body })).text,
          /lacks the permission vacuum/,
        );
      }
      assert.doesNotMatch((await server.send('POST', path, { user: 'dba', body })).text, /error/);
    }
    assert.equal(await new HranaClient([server], 'app').run('VACUUM'), 'SQLITE_AUTH');
  }
});

test('DOS-42 a user with the table rule * writes rows in every table, but cannot change the schema', async (context) => {
  const { server } = await open(
    context,
    { app: { tables: { read: ['*'], write: ['*'] } } },
    family,
  );
  const db = new HranaClient([server], 'app');
  assert.deepEqual(
    codesOf(await db.send(batch(['DELETE FROM parent', 'SELECT * FROM sqlite_schema']))),
    ['ok'],
  );
  for (const sql of [
    'CREATE TABLE u AS SELECT 1',
    'DROP TABLE log',
    'VACUUM',
    'ANALYZE',
    'REINDEX',
  ])
    assert.equal(await db.run(sql), 'SQLITE_AUTH', sql);
});
