// `dbstat` shows the pages of the tables that a user may read, and of no others.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { openTestApiServer, testUsers } from '#test/http/test-api-server.ts';

const open = async (context: TestContext) => {
  const [admin] = testUsers;
  const clerk = {
    ...admin,
    username: 'clerk',
    perms: ['query'],
    tables: { read: ['Note', "it's", 'sqlite_sequence'] },
  };
  const { send } = await openTestApiServer(context, { authFile: JSON.stringify([admin, clerk]) });
  const post = async (path: string, user: string, ...texts: string[]) => {
    const { text } = await send('POST', path, { user, body: JSON.stringify(texts) });
    const { results, error } = JSON.parse(text) as {
      results?: { values?: unknown[][]; error?: string }[];
      error?: string;
    };
    return error ?? results?.at(-1)?.error ?? results?.at(-1)?.values?.join(' ') ?? '';
  };
  const schema = `CREATE TABLE note(id INTEGER PRIMARY KEY AUTOINCREMENT, v); CREATE INDEX by_v ON note(v);
    CREATE TABLE secret(v); INSERT INTO secret VALUES (zeroblob(10000));
    CREATE TRIGGER secret AFTER DELETE ON note BEGIN SELECT 1; END`;
  assert.equal(await post('/db/execute', 'admin', schema), '');
  return { post, query: (user: string, sql: string) => post('/db/query', user, sql) };
};

test('dbstat has the sizes of the tables that the user may read, in each of its forms', async (context) => {
  const { post, query } = await open(context);
  const sizes = 'SELECT name, sum(pgsize) FROM dbstat GROUP BY 1';
  const all = 'by_v,4096 note,4096 secret,12288 sqlite_schema,4096 sqlite_sequence,4096';
  assert.equal(await query('admin', sizes), all);
  assert.equal(await query('clerk', sizes), 'by_v,4096 note,4096');
  assert.equal(await post('/db/request', 'admin', 'DELETE FROM note', sizes), all);
  for (const sql of [
    "SELECT pgsize FROM dbstat WHERE aggregate = TRUE AND name = 'secret'",
    "SELECT pgsize FROM dbstat('main', 1) WHERE name = 'secret'",
    "SELECT sum(dbstat.pgsize) FROM main.dbstat WHERE dbstat.name = 'secret'",
    "SELECT sum(d.pgsize) FROM (SELECT 'secret' AS name) s, DBSTAT('main') d WHERE d.name = s.name",
    'WITH c AS (SELECT * FROM "dbstat") SELECT count(*) * 4096 FROM c WHERE name = \'secret\'',
  ]) {
    assert.equal(await query('admin', sql), '12288', sql);
    assert.match(await query('clerk', sql), /^0?$/, sql);
  }
  const joined =
    "SELECT count(*) FROM sqlite_schema s JOIN dbstat USING (name) WHERE s.type = 'index'";
  assert.equal(await query('admin', joined), '1');
});

test('SQL-17 no condition or common table reveals the pages of other tables', async (context) => {
  const { query } = await open(context);
  const failing = 'abs(-9223372036854775807 - (ncell >= 0))';
  for (const [user, condition] of [
    ['clerk', "name = 'secret'"],
    ['admin', "name GLOB '_stock*'"],
  ] as const) {
    assert.equal(
      await query(user, `SELECT 1 FROM dbstat WHERE iif(${condition}, ${failing}, 0)`),
      '',
    );
  }
  const forged = `WITH sqlite_schema(name, tbl_name, rootpage) AS (VALUES ('secret', 'note', 2))
    SELECT group_concat(name ORDER BY name) FROM dbstat`;
  assert.equal(await query('clerk', forged), 'by_v,note');
});
