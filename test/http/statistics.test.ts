// The writer may plan otherwise than who judged: by the statistics of an ANALYZE of one row SQLite
// scans what it would look up by its key, however the table grows; parameters and the writer's own
// functions change plans too. Such a join is not small.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import type { BackendProposal } from '#http/backend.ts';
import { openTestFront } from './test-front.ts';

const join =
  'INSERT INTO o SELECT a.x FROM t a, t b, t c WHERE a.id = b.x AND b.id = c.x AND c.id = 5';
const fill = `INSERT INTO t SELECT value, value FROM json_each('[${Array.from({ length: 300 }, (_, at) => at + 2).join()}]')`;

const opened = async (context: TestContext) => {
  const { send, backend } = await openTestFront(context);
  const { propose } = backend;
  let last: BackendProposal | undefined;
  backend.propose = (proposal, done) => {
    last = proposal;
    propose(proposal, done);
  };
  const sent = async (path: string, ...statements: readonly unknown[]): Promise<string> =>
    (await send('POST', path, { user: 'admin', body: JSON.stringify(statements) })).text;
  const isTried = async (...statements: readonly unknown[]): Promise<boolean | undefined> => {
    assert.doesNotMatch(await sent('/db/execute', ...statements), /error/);
    return last?.rehearse;
  };
  await isTried('CREATE TABLE t (id INTEGER PRIMARY KEY, x)', 'CREATE TABLE o (a)');
  return { sent, isTried, backend };
};

test('a write is judged anew behind each ANALYZE, by its statistics, also behind DDL', async (context) => {
  const { isTried } = await opened(context);
  const behindDdl = ['DROP TABLE IF EXISTS nope', join];
  assert.equal(await isTried(...behindDdl), false);
  // The first one makes a table, which SQLite notices; the second does not.
  await isTried('ANALYZE');
  await isTried('INSERT INTO t VALUES (1, 1)');
  assert.equal(await isTried(join), false);
  await isTried('ANALYZE main -- all of it');
  await isTried(fill);
  assert.equal(await isTried(join), true);
  assert.equal(await isTried(...behindDdl), true);
  assert.equal(await isTried('DROP TABLE IF EXISTS nope', 'INSERT INTO o VALUES (1)'), false);
});

test('an ANALYZE that was refused beside others is taken alone, with one result', async (context) => {
  const { sent } = await opened(context);
  assert.match(await sent('/db/execute', 'ANALYZE', 'SELECT 1'), /statement_refused/);
  assert.equal(await sent('/db/execute', 'ANALYZE'), '{"results":[{}]}');
  assert.equal(await sent('/db/request?transaction', 'ANALYZE t'), '{"results":[{}]}');
  assert.match(await sent('/db/execute', 'ANALYZE nope'), /no such table: nope/);
});

test('CURRENT_DATE is no constant to the writer, and so none to who judges', async (context) => {
  const { isTried } = await opened(context);
  await isTried(fill, 'CREATE TABLE made (at DEFAULT CURRENT_TIMESTAMP, x)');
  const pairs = (day: string): string => `INSERT INTO o SELECT x
    FROM (SELECT DISTINCT a.id x, b.id y FROM t a, t b) WHERE x = ${day} AND y = ${day}`;
  for (const before of [[], ['DROP TABLE IF EXISTS nope']]) {
    assert.equal(await isTried(...before, pairs('date()')), false);
    assert.equal(await isTried(...before, pairs('CURRENT_DATE')), true);
    assert.equal(await isTried(...before, 'INSERT INTO made (x) VALUES (1)'), false);
  }
});

test('a join whose plan may follow from its parameters is tried out, and nothing simpler', async (context) => {
  for (const makesLook of ['ANALYZE', 'CREATE INDEX p ON t (x) WHERE x = 7']) {
    const { isTried } = await opened(context);
    const byKeys = 'INSERT INTO o SELECT 1 FROM t a, t b WHERE a.id = 1 AND b.id = a.x AND b.x';
    const correlated = 'UPDATE t SET x = (SELECT x FROM t u WHERE u.id = t.x) WHERE id = ?';
    assert.equal(await isTried([`${byKeys} = ?`, 7]), false);
    assert.equal(await isTried([`${byKeys} GLOB ?`, '7*']), true);
    assert.equal(await isTried('DROP TABLE IF EXISTS nope', [`${byKeys} = ?`, 7]), true);
    await isTried(makesLook);
    assert.equal(await isTried([`${byKeys} = ?`, 7]), true);
    assert.equal(await isTried([correlated, 7]), true);
    assert.equal(await isTried(`${byKeys} = 7`), false);
    assert.equal(await isTried(['UPDATE t SET x = ? WHERE id = 1', 7]), false);
    const looksUp = 'INSERT INTO t VALUES ((SELECT x FROM t WHERE id = ?), (SELECT 1))';
    assert.equal(await isTried([looksUp, 7]), false);
  }
});

test('so is one that looks up the terms of an OR, or calls GLOB by a name in quotes', async (context) => {
  const { isTried } = await opened(context);
  await isTried('CREATE TABLE k (u UNIQUE, v UNIQUE, x)');
  const join = 'INSERT INTO o SELECT 1 FROM k, t WHERE t.id = k.x AND';
  assert.equal(await isTried([`${join} (u = 1 OR v = 2) AND k.x GLOB ?`, '7*']), true);
  assert.equal(await isTried([`${join} u = 1 AND "glob"(?, k.x)`, '7*']), true);
  assert.equal(await isTried([`${join} (u = 1 OR v = 2) AND k.x = ?`, 7]), false);
  assert.equal(await isTried(['DELETE FROM k WHERE (u = 1 OR v = 2) AND x GLOB ?', '7*']), false);
});

test('no verdict outlives its database', async (context) => {
  const { sent, backend } = await opened(context);
  const judged = async (): Promise<number> => {
    const before = backend.calls.judge;
    await sent('/db/execute', 'INSERT INTO o VALUES (1)');
    return backend.calls.judge - before;
  };
  assert.deepEqual([await judged(), await judged()], [1, 0]);
  backend.assumed = { generation: 1 };
  assert.deepEqual([await judged(), await judged()], [1, 0]);
});
