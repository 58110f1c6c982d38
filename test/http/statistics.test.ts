// By the statistics of an ANALYZE of one row SQLite scans what it would look up by its key, however
// the table grows: a join that was judged small before, or without them, is not small.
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
  const sent = async (path: string, ...statements: readonly string[]): Promise<string> =>
    (await send('POST', path, { user: 'admin', body: JSON.stringify(statements) })).text;
  const isTried = async (...statements: readonly string[]): Promise<boolean | undefined> => {
    assert.doesNotMatch(await sent('/db/execute', ...statements), /error/);
    return last?.rehearse;
  };
  await isTried('CREATE TABLE t (id INTEGER PRIMARY KEY, x)', 'CREATE TABLE o (a)');
  return { sent, isTried };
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
