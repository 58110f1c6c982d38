// The metrics of failed statements, from a real reader and writer through each API.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { StatementList } from '#base/json/statement-statistics.ts';
import { jsonOf, openTestApiServer } from '#test/http/test-api-server.ts';

const pipelineOf = (...texts: readonly string[]) => ({
  requests: [...texts.map((sql) => ({ type: 'execute', stmt: { sql } })), { type: 'close' }],
});

test('a failed statement counts once, with its code', async (t) => {
  const server = await openTestApiServer(t, { apiServer: { doubleQuotedStrings: true } });
  const post = (path: string, body: unknown, user = 'admin') =>
    server.send('POST', path, { user, body: JSON.stringify(body) });
  const samples = () =>
    server.apiServer.samples().filter(({ name }) => name.startsWith('stockade_statement'));
  /** By how much a request raises each counter. */
  const countsOf = async (...request: Parameters<typeof post>) => {
    const before = new Map(samples().map(({ labels, value }) => [labels['code'], value]));
    await post(...request);
    const changes = samples().map(
      ({ labels: { code }, value }) => [code ?? 'all', value - (before.get(code) ?? 0)] as const,
    );
    return Object.fromEntries(changes.filter(([, change]) => change !== 0));
  };
  await post('/db/execute', [
    'CREATE TABLE t(id INTEGER PRIMARY KEY)',
    'CREATE TABLE child(id REFERENCES t DEFERRABLE INITIALLY DEFERRED)',
    'INSERT INTO t VALUES (1)',
  ]);

  const cases = [
    ['INSERT INTO t VALUES (1)', 'SQLITE_CONSTRAINT'],
    [`INSERT INTO t VALUES ('x')`, 'SQLITE_MISMATCH'],
    ['INSERT INTO missing VALUES (1)', 'SQLITE_ERROR'],
    ['SELECT missing FROM t', 'SQLITE_ERROR'],
    [`SELECT json('{')`, 'SQLITE_ERROR'],
    ['SELEC 1', 'SQLITE_ERROR'],
    [`ATTACH 'x' AS x`, 'statement_refused'],
  ] as const;
  for (const [sql, code] of cases) {
    const expected = { all: 1, [code]: 1 };
    assert.deepEqual(await countsOf('/db/request', [sql]), expected, sql);
    assert.deepEqual(await countsOf('/v2/pipeline', pipelineOf(sql)), expected, sql);
    assert.deepEqual(
      await countsOf('/v2/pipeline', pipelineOf('BEGIN', sql, 'ROLLBACK')),
      expected,
      sql,
    );
  }

  const mixed = [[2], [2], ['x']].map((values) => ['INSERT INTO t VALUES (?)', ...values]);
  assert.deepEqual(await countsOf('/db/execute', mixed), {
    all: 3,
    SQLITE_CONSTRAINT: 1,
    SQLITE_MISMATCH: 1,
  });
  assert.deepEqual(await countsOf('/db/execute?queue&wait', [cases[0][0]]), {
    all: 1,
    SQLITE_CONSTRAINT: 1,
  });
  assert.deepEqual(await countsOf('/v2/pipeline', pipelineOf('SELECT 1; SELECT 2')), {
    all: 1,
    bad_request: 1,
  });
  const orphan = 'INSERT INTO child VALUES (9)';
  assert.deepEqual(await countsOf('/v2/pipeline', pipelineOf(orphan)), {
    all: 1,
    SQLITE_CONSTRAINT: 1,
  });
  assert.deepEqual(await countsOf('/v2/pipeline', pipelineOf('BEGIN', orphan, 'COMMIT')), {
    all: 2,
    SQLITE_CONSTRAINT: 1,
  });

  const denied = pipelineOf(`delete from "t" where id = 'secret'`);
  assert.deepEqual(await countsOf('/v2/pipeline', denied, 'only-query'), {
    all: 1,
    permission_denied: 1,
  });
  await post('/v2/pipeline', pipelineOf(`create table "named" ("a" default 'secret')`));
  await post(
    '/v2/pipeline',
    pipelineOf('update "t" set "a" = "x", "b" = "t"."c" where "d" in ("y", "z")'),
  );
  const listed = await server.send('GET', '/statements', { user: 'admin' });
  const lines = (jsonOf(listed) as StatementList).statements.map(
    ({ user, errors, text }) => `${user} ${errors} ${text}`,
  );
  assert.ok(lines.includes('only-query 1 delete from "t" where id = ?'), lines.join('\n'));
  const failed = 'admin 1 update "t" set "a" = ?, ? = "t"."c" where ? in (?)';
  assert.ok(lines.includes(failed), lines.join('\n'));
  assert.ok(lines.includes('admin 0 create table "named" ("a" default ?)'), lines.join('\n'));

  server.backend.readsTimeOut = true;
  assert.deepEqual(await countsOf('/db/query', ['SELECT 1']), { all: 1, timeout: 1 });
  assert.deepEqual(await countsOf('/v2/pipeline', pipelineOf('SELECT 1')), { all: 1, timeout: 1 });
});

test('writes, BEGIN and COMMIT are timed, and reads and steps are not', async (t) => {
  const server = await openTestApiServer(t);
  const texts = [
    'CREATE TABLE t(a)',
    'SELECT 1',
    'BEGIN',
    'DELETE FROM t',
    'DELETE FROM t',
    'COMMIT',
  ];
  for (const requests of [texts.slice(0, 1), texts.slice(1, 2), texts.slice(2)])
    await server.send('POST', '/v2/pipeline', {
      user: 'admin',
      body: JSON.stringify(pipelineOf(...requests)),
    });
  const samples = server.apiServer.samples();
  assert.equal(
    samples.find(({ name }) => name === 'stockade_write_duration_seconds_count')?.value,
    3,
  );
});
