// Statement statistics, from the measurements of a real reader and writer to the response.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { StatementList } from '#base/json/statement-statistics.ts';
import {
  idleInTransaction,
  listedStatementsMax,
  otherStatements,
  StatementStatistics,
  statisticsBytesMax,
  userStatisticsBytesMax,
} from '#base/telemetry/statement-statistics.ts';
import { explainOf, scannedTables } from '#console/sql/plan.ts';
import { CostMeter } from '#protocol/statement-cost.ts';
import { StatementRecorder } from '#service/statement-recorder.ts';
import { jsonOf, openTestApiServer, type TestApiServer } from '#test/http/test-api-server.ts';

const post = async ({ send }: TestApiServer, path: string, body: unknown, user = 'admin') => {
  const response = await send('POST', path, { user, body: JSON.stringify(body) });
  assert.equal(response.status, 200, response.text);
  return response;
};

const list = async ({ send }: TestApiServer) =>
  (jsonOf(await send('GET', '/statements', { user: 'only-status' })) as StatementList).statements;

/** Calls, errors, rows and whether the writer was held, by user and text. */
const countsOf = async (server: TestApiServer) =>
  Object.fromEntries(
    (await list(server)).map(({ user, text, calls, errors, rows, writer_ms: writerMs }) => [
      `${user}: ${text}`,
      [calls, errors, rows, writerMs > 0],
    ]),
  );

const pipelineOf = (...stmts: readonly object[]) => ({
  requests: [...stmts.map((stmt) => ({ type: 'execute', stmt })), { type: 'close' }],
});

test('each statement of a request is counted for its user, until an admin resets', async (t) => {
  const server = await openTestApiServer(t);
  await post(server, '/db/execute', ['CREATE TABLE t(a UNIQUE)']);
  await post(server, '/db/execute', [
    'INSERT INTO t VALUES (1), (2), (3)',
    'INSERT INTO t VALUES (4);',
    'INSERT INTO t VALUES (4)',
    'UPDATE t SET a = a + 10 WHERE a > 2',
  ]);
  await post(server, '/db/query', ['SELECT a FROM t WHERE a IN (2, 13, 14)', 'SELECT b FROM t']);
  await post(server, '/db/query', [['SELECT a FROM t WHERE a IN (?)', 2]]);
  await post(server, '/db/query', ['SELECT a FROM t WHERE a IN (5, 6)'], 'only-query');
  await post(
    server,
    '/v2/pipeline',
    pipelineOf({ sql: 'DELETE FROM t RETURNING a' }, { sql: 'SELECT 7' }),
  );
  assert.deepEqual(await countsOf(server), {
    'admin: CREATE TABLE t(a UNIQUE)': [1, 0, 0, true],
    'admin: INSERT INTO t VALUES (?)': [3, 1, 4, true],
    'admin: UPDATE t SET a = a + ? WHERE a > ?': [1, 0, 2, true],
    'admin: SELECT a FROM t WHERE a IN (?)': [2, 0, 4, false],
    'admin: SELECT b FROM t': [1, 1, 0, false],
    'only-query: SELECT a FROM t WHERE a IN (?)': [1, 0, 0, false],
    'admin: DELETE FROM t RETURNING a': [1, 0, 4, true],
    'admin: SELECT ?': [1, 0, 1, false],
  });
  const reset = await server.send('DELETE', '/statements', { user: 'only-admin' });
  assert.deepEqual(jsonOf(reset), { unanswered: [] });
  assert.deepEqual(await list(server), []);
  assert.ok(
    server.audited.some(
      ({ event, action }) => event === 'administration' && action === 'DELETE /statements',
    ),
  );
});

test('a result of many chunks is one call, and a read that times out is an error', async (t) => {
  const server = await openTestApiServer(t);
  await post(server, '/db/query', [
    'WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 3000) SELECT hex(zeroblob(500)) FROM n',
  ]);
  assert.ok(server.backend.calls.readMore > 0);
  server.backend.readsTimeOut = true;
  await post(server, '/db/query', ['SELECT 1']);
  const { 'admin: SELECT ?': timedOut, ...others } = await countsOf(server);
  assert.deepEqual(timedOut, [1, 1, 0, false]);
  assert.deepEqual(Object.values(others), [[1, 0, 3000, false]]);
});

test('the steps of a transaction and the pauses between them hold the writer', async (t) => {
  const server = await openTestApiServer(t);
  await post(server, '/db/execute', ['CREATE TABLE t(a)']);
  const steps = ['BEGIN IMMEDIATE', 'INSERT INTO t VALUES (1)', 'SELECT a FROM t', 'COMMIT'];
  let baton: unknown = null;
  for (const sql of steps) {
    const requests = [{ type: 'execute', stmt: { sql } }];
    const response = await post(server, '/v2/pipeline', { baton, requests });
    ({ baton } = jsonOf(response) as { baton: unknown });
  }
  const counts = await countsOf(server);
  assert.deepEqual(counts['admin: INSERT INTO t VALUES (?)'], [1, 0, 1, true]);
  assert.deepEqual(counts['admin: SELECT a FROM t'], [1, 0, 1, true]);
  assert.deepEqual(counts[`admin: ${idleInTransaction}`], [1, 0, 0, true]);
});

test('no literal is kept, whether the statement succeeds or fails', async (t) => {
  const server = await openTestApiServer(t, { apiServer: { doubleQuotedStrings: true } });
  const texts = [
    `CREATE TABLE t(a DEFAULT "secret", b DEFAULT 'secret')`,
    `INSERT INTO t VALUES ("secret", x'5ec4e7') /* secret */`,
    `UPDATE t SET a = "secret" WHERE b = 54321 -- secret`,
    `SELECT 'secret', 54321.5, "secret" FROM t LIMIT 54321`,
    `DELETE FROM t; SELECT * FROM 'secret'`,
    `DELETE FROM t; SELECT "secret" "secret" "secret"`,
    `SELECT "secret" FROM missing`,
    `SELECT 'secret`,
    `INSERT INTO t VALUES ('O'secret', 'D'Arcy')`,
    `INSERT INTO t VALUES ('James' secret', 'secret')`,
    `SELECT '${'secret '.repeat(2000)}'`,
  ];
  for (const text of texts)
    await server.send('POST', '/db/request', { user: 'admin', body: JSON.stringify([text]) });
  await post(server, '/v2/pipeline', pipelineOf({ sql: 'SELECT a FROM t WHERE a = "secret"' }));
  const statements = await list(server);
  assert.ok(statements.length >= 7);
  assert.doesNotMatch(statements.map(({ text }) => text).join('\n'), /secret|54321|5ec4e7/);
});

const cost = (totalMs: number) => ({ calls: 1, errors: 0, rows: 0, totalMs, longestMs: totalMs });
const callsOf = (statistics: StatementStatistics): number =>
  statistics.list().reduce((sum, { calls }) => sum + calls, 0);

test("ever-different statements displace only their user's cheapest, and still count", () => {
  const statistics = new StatementStatistics();
  statistics.add('app', 'SELECT cheap', cost(1.5), 0);
  statistics.add('flood', 'SELECT costly', cost(1000), 0);
  for (let at = 0; at < 5000; at++) statistics.add('flood', `${at}`.padEnd(4000), cost(2), 0);
  assert.ok(statistics.bytes <= userStatisticsBytesMax + 1000);
  const texts = statistics.list().map(({ text }) => text);
  assert.deepEqual(texts.slice(0, 2), [otherStatements, 'SELECT costly']);
  assert.equal(callsOf(statistics), 5002);
  for (let at = 0; at < 20_000; at++)
    statistics.add(`user${at % 1500}`, `${at}`.padEnd(1000), cost(1), 0);
  assert.ok(statistics.bytes <= statisticsBytesMax);
  assert.ok(statistics.list().length <= listedStatementsMax + 1);
  assert.equal(callsOf(statistics), 25_002);
  statistics.add('app', 'SELECT cheap', cost(1e6), 0);
  assert.equal(statistics.list()[0]?.calls, 2);
});

test('what an ORM varies between calls does not split a statement', () => {
  const repeat = (item: (at: number) => string, separator: string, counts = [1, 2, 3, 900]) =>
    counts.map((length) => Array.from({ length }, (_, at) => item(at)).join(separator));
  const row = (at: number) => `(null, ${at % 2 ? 'null' : '?'}, (unixepoch()))`;
  const parameters = [...repeat((at) => `?${at + 1}`, ', '), ...repeat((at) => `:p${at}`, ',')];
  /** A statement, the forms of its part `%`, and the one form that is kept. */
  const cases: readonly (readonly [string, readonly string[], string])[] = [
    ['insert into t values % returning id', repeat(row, ', '), '(?, ?, (unixepoch()))'],
    ['INSERT INTO t VALUES %', repeat(() => "(-1,'a')", ',', [5000, 9000]), '(?,?)…'],
    ['SELECT a IN (%) AND b', [...parameters, 'NULL, -1'], '?'],
    ['SELECT (a, b) IN (%)', repeat(() => '(?, ?)', ', '), '(?, ?)'],
    ['DELETE FROM t WHERE %', repeat(() => '(a = ? AND b)', ' OR '), '(a = ? AND b)'],
    ['INSERT INTO t %', repeat(() => 'SELECT ? AS a', ' UNION ALL '), 'SELECT ? AS a'],
    ['UPDATE t SET a = CASE % END', repeat(() => 'WHEN ? THEN ?', ' '), 'WHEN ? THEN ?'],
    ['RELEASE SAVEPOINT%', [' "s1_x1"', ' sp2;'], ''],
    ['SELECT "a:b" FROM t WHERE a IS NULL OR b IN (%, c)', ['1'], '?'],
  ];
  for (const [statement, forms, kept] of cases) {
    const recorder = new StatementRecorder(false);
    for (const form of forms) {
      const texts = [statement.replace('%', form)];
      const sql = { texts, analyzedTexts: texts, statements: [], hasPrepareError: false };
      recorder.record('app', { ...sql, access: 'read' }, 'reader', [{ ...cost(1), text: 0 }]);
    }
    const texts = recorder.statistics.list().map(({ text }) => text);
    assert.deepEqual(texts, [statement.replace('%', kept)]);
  }
});

test('of a request with many huge texts, only the costliest few are tokenized', () => {
  const texts = Array.from({ length: 1000 }, (_text, at) => `SELECT c${at}${', a'.repeat(5000)}`);
  let clockMs = 0;
  const meter = new CostMeter(() => clockMs);
  for (const at of texts.keys()) {
    meter.start(at);
    clockMs += at === 200 ? 5000 : 1;
  }
  meter.pause();
  const recorder = new StatementRecorder(false);
  const sql = { texts, analyzedTexts: texts, statements: [], hasPrepareError: false };
  recorder.record('app', { ...sql, access: 'read' }, 'reader', meter.costs);
  const listed = recorder.statistics.list();
  assert.match(listed[0]?.text ?? '', /^SELECT c200, a.*…$/);
  assert.equal(listed.length, 5);
  assert.equal(callsOf(recorder.statistics), 1000);
});

test('a plan needs only query, runs nothing, and names scanned tables', async (t) => {
  const server = await openTestApiServer(t);
  await post(server, '/db/execute', [
    'CREATE TABLE Big(a, b)',
    'CREATE TABLE small(id INTEGER PRIMARY KEY)',
  ]);
  const scansOf = async (text: string) => {
    const { sql, parameters } = explainOf(text) ?? assert.fail(text);
    const args = Array.from({ length: parameters }, () => ({ type: 'null' }));
    const response = await post(server, '/v2/pipeline', pipelineOf({ sql, args }), 'only-query');
    assert.doesNotMatch(response.text, /"error"/);
    const { rows } = JSON.parse(response.text).results[0].response.result;
    return scannedTables(
      text,
      rows.map((row: { value: string }[]) => row[3]?.value),
    );
  };
  assert.deepEqual(await scansOf('UPDATE Big SET a = :a WHERE b = ?2'), ['big']);
  assert.deepEqual(await scansOf('SELECT x.a FROM "Big" AS x JOIN small s ON s.id = x.b'), ['big']);
  assert.deepEqual(await scansOf('SELECT a, b FROM Big b WHERE a = ?'), ['big']);
  assert.deepEqual(await scansOf('SELECT * FROM small WHERE id = ?'), []);
  for (const text of ['SELECT ?; DROP TABLE small', 'PRAGMA optimize', otherStatements])
    assert.equal(explainOf(text), undefined);
});
