// Statements on a stream that would seem to succeed without their effect, and errors that would
// claim that nothing was changed.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { refused } from '#protocol/write-request.ts';
import { openTestApiServer } from '../test-api-server.ts';
import { batch, codesOf, execute, HranaClient, type StreamResult } from './client.ts';
import { Call, fetchMark, type Post } from './repeatable-client.ts';

const close = { type: 'close' };
const sequence = (sql: string): object => ({ type: 'sequence', sql });
const keysOff = 'PRAGMA foreign_keys=OFF';

const open = async (t: TestContext) => {
  const server = await openTestApiServer(t, { foreignKeys: true });
  const db = new HranaClient([server]);
  const schema = `CREATE TABLE parent(id INTEGER PRIMARY KEY, code UNIQUE);
    CREATE TABLE child(id REFERENCES parent ON DELETE CASCADE);
    INSERT INTO parent VALUES (1, 'a'); INSERT INTO child VALUES (1)`;
  assert.deepEqual(codesOf(await db.send(sequence(schema), close)), ['ok', 'ok']);
  const post: Post = (body, headers) =>
    server.send('POST', '/v3/repeatable', { user: 'admin', body, headers });
  return { server, db, post };
};

test('a BEGIN whose stream closes at once is refused, and names transaction()', async (t) => {
  const { server, db, post } = await open(t);
  for (const request of [
    execute('BEGIN'),
    execute('/* now */ begin immediate transaction;'),
    execute('BEGIN TRANSACTION READONLY'),
    sequence('BEGIN'),
    sequence('DELETE FROM child; BEGIN; PRAGMA busy_timeout = 1'),
    { type: 'batch', batch: { steps: [{ stmt: { sql: 'BEGIN' } }] } },
  ]) {
    const [result] = await db.send(request, close);
    assert.match(result?.error?.message ?? '', /use transaction\(\)/, JSON.stringify(request));
    const { codes } = await new Call([request], { mark: await fetchMark(post) }).first(post);
    assert.equal(codes, 'SQLITE_AUTH ok');
  }
  const body = JSON.stringify({ stmt: { sql: 'BEGIN' } });
  const { text } = await server.send('POST', '/v1/execute', { user: 'admin', body });
  assert.match(text, /use transaction\(\)/);
  assert.equal(await db.run('BEGIN', 'DELETE FROM child', 'ROLLBACK'), 'ok ok ok');
  assert.equal(await db.value('SELECT count(*) FROM child'), '1');
});

test('foreign_keys=OFF in a transaction is refused where nobody has asked for keys', async (t) => {
  const { server, db } = await open(t);
  server.backend.viewOverrides = { foreignKeys: 'unasked' };
  const inShell = async (...requests: readonly object[]): Promise<string> => {
    const body = JSON.stringify({ requests: [...requests, close] });
    const { text } = await server.send('POST', '/db/pipeline', { user: 'admin', body });
    const { results } = JSON.parse(text) as { results: StreamResult[] };
    return codesOf(results.slice(0, -1)).join(' ');
  };
  const script = ['BEGIN', keysOff, 'DELETE FROM parent', 'COMMIT'];
  const oneByOne = (...texts: readonly string[]) => inShell(...texts.map((sql) => execute(sql)));
  assert.equal(await oneByOne(...script), 'ok SQLITE_AUTH SQLITE_AUTH SQLITE_AUTH');
  assert.equal(await inShell(sequence(script.join(';'))), 'SQLITE_AUTH');
  const inSavepoint = `SAVEPOINT s; ${keysOff}; DELETE FROM parent; RELEASE s`;
  assert.equal(await inShell(sequence(inSavepoint)), 'SQLITE_AUTH');
  assert.equal(await inShell(batch([keysOff, 'DELETE FROM parent'])), 'SQLITE_AUTH');
  assert.equal(await oneByOne(keysOff, ...script), 'ok ok ok ok ok');
  assert.equal(await db.value('SELECT count(*) FROM child'), '1');

  await db.run("INSERT INTO parent VALUES (1, 'a')");
  assert.equal(await oneByOne('PRAGMA foreign_keys=ON', ...script), 'ok ok ok ok ok');
  assert.equal(await db.value('SELECT count(*) FROM child'), '0');
});

test('after a failed INSERT, a stream gives the rowid of a stored row, or refuses', async (t) => {
  const { db } = await open(t);
  const [taken, orphan] = ["INSERT INTO parent VALUES (7, 'a')", 'INSERT INTO child VALUES (9)'];
  const use = 'INSERT INTO child VALUES (last_insert_rowid())';
  assert.equal(await db.run('BEGIN', taken, use), 'ok SQLITE_CONSTRAINT SQLITE_AUTH');
  assert.equal(await db.run('ROLLBACK', "INSERT INTO parent VALUES (5, 'b')"), 'ok ok');
  assert.equal(await db.run('BEGIN', taken), 'ok SQLITE_CONSTRAINT');
  assert.equal(await db.value('SELECT last_insert_rowid()'), '5');
  assert.equal(await db.value('SELECT changes()'), '0');
  assert.equal(await db.run(orphan, use, 'COMMIT'), 'SQLITE_CONSTRAINT SQLITE_AUTH ok');
  assert.equal(await db.run(use), 'ok');
  assert.equal(await db.value('SELECT group_concat(id) FROM child'), '1,5');
});

test('a stream has no rowid after an INSERT that FAIL may have left rows of', async (t) => {
  const { db } = await open(t);
  await db.run(`CREATE TRIGGER stop AFTER INSERT ON child BEGIN SELECT RAISE(FAIL, 'stop'); END`);
  await db.run('CREATE TABLE tag(name UNIQUE ON CONFLICT FAIL)');
  for (const failing of [
    "INSERT INTO tag VALUES ('a'), ('a')",
    "INSERT INTO tag VALUES ('b'), -- and again\n('b')",
    "INSERT INTO tag SELECT 'c' UNION ALL SELECT 'c'",
    "INSERT INTO tag VALUES ('d') UNION ALL VALUES ('d')",
    "INSERT OR FAIL INTO parent(code) VALUES ('b'), ('a')",
    'INSERT INTO child VALUES (1)',
  ]) {
    const texts = ['INSERT INTO parent DEFAULT VALUES', failing, 'SELECT last_insert_rowid()'];
    assert.equal(await db.run(...texts), 'ok SQLITE_CONSTRAINT SQLITE_AUTH');
  }
});

test('once a part of a script is committed, no error says that nothing was changed', async (t) => {
  const { server, db, post } = await open(t);
  const insert = 'INSERT INTO child VALUES (1)';
  const script = sequence(`${insert}; ${keysOff}; ${insert}`);
  const propose = server.backend.propose.bind(server.backend);
  const refuseSecond = (refusal: ReturnType<typeof refused>): void => {
    let count = 0;
    server.backend.propose = (...call) => {
      server.backend.refuseProposals = ++count >= 2 ? refusal : undefined;
      return propose(...call);
    };
  };
  const codes = ['unauthenticated', 'permission_denied', 'result_too_large', 'timeout'] as const;
  for (const code of codes) {
    refuseSecond(refused(code, 'refused by the test'));
    assert.deepEqual(codesOf(await db.send(script, close)), ['OUTCOME_UNKNOWN', 'ok'], code);
  }
  refuseSecond(refused('unauthenticated', 'revoked'));
  const answer = await new Call([script], { mark: await fetchMark(post) }).first(post);
  assert.equal(answer.codes, 'OUTCOME_UNKNOWN ok');
  assert.match(answer.results[0]?.error?.message ?? '', /were committed.*UNAUTHORIZED/);
  server.backend.propose = propose;
  server.backend.refuseProposals = undefined;
  assert.equal(await db.value('SELECT count(*) FROM child'), '6');

  const attach = "ATTACH 'x' AS x";
  for (const [request, expected] of [
    [batch([insert, 'COMMIT', 'BEGIN', attach]), 'OUTCOME_UNKNOWN'],
    [batch([insert, attach]), 'SQLITE_AUTH'],
    [sequence(`${insert}; ${attach}`), 'SQLITE_AUTH'],
    [sequence(`${insert}; ${keysOff}; INSERT INTO parent VALUES (1, 'a')`), 'SQLITE_CONSTRAINT'],
  ] as const) {
    assert.deepEqual(codesOf(await db.send(request, close)), [expected, 'ok']);
  }
  assert.equal(await db.value('SELECT count(*) FROM child'), '8');
});

test('the statistics have no double-quoted value of a statement that failed', async (t) => {
  const { server, db } = await open(t);
  await db.run(
    'INSERT INTO "parent" ("id", "code") SELECT 2, "Lovelace"',
    'SELECT "Lovelace", upper("Lovelace") FROM "parent" ORDER BY "Lovelace"',
    'DELETE FROM parent WHERE "Lovelace" = code OR code IS DISTINCT FROM "Lovelace"',
    'UPDATE parent SET "code" = "parent"."id" RETURNING "Lovelace"',
    'CREATE TABLE named(a DEFAULT "Lovelace")',
  );
  const { text } = await server.send('GET', '/statements', { user: 'only-status' });
  assert.doesNotMatch(text, /Lovelace/);
  assert.ok(text.includes(JSON.stringify('INSERT INTO "parent" ("id", "code") SELECT ?, ?')), text);
});
