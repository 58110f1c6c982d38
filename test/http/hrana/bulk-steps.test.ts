// Consecutive statements of a batch share a call to the writer, and otherwise stay separate.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { bulkResultsLengthMax, bulkStepTarget } from '#protocol/bulk-step.ts';
import { decodeCommand } from '#protocol/command-codec.ts';
import { decodeProposal } from '#protocol/proposal.ts';
import { openTestApiServer, testUsers } from '../test-api-server.ts';
import { HranaClient, type StreamResult } from './client.ts';

/** What `@libsql/client` sends for `batch()` in a transaction. */
const chain = (texts: readonly string[]): object => ({
  type: 'batch',
  batch: {
    steps: texts.map((sql, at) => ({
      condition: at === 0 ? null : { type: 'ok', step: at - 1 },
      stmt: { sql },
    })),
  },
});

const outcomesOf = ([batch]: readonly StreamResult[]): readonly string[] => {
  const { step_results: results = [], step_errors: errors } = batch?.response?.result ?? {};
  return results.map((result, at) => errors?.[at]?.code ?? (result === null ? 'skipped' : 'ok'));
};

const insert = (id: number | string): string => `INSERT INTO t VALUES (${id})`;
const ids = 'SELECT group_concat(id) FROM t';

const open = async (context: TestContext) => {
  const tables = { read: ['t'], write: ['t'] };
  const rules = { perms: ['query', 'execute', 'transaction'], tables };
  const users = testUsers.map((one) =>
    one.username === 'reader-writer' ? { ...one, ...rules } : one,
  );
  const leader = await openTestApiServer(context, { authFile: JSON.stringify(users) });
  await new HranaClient([leader]).run('CREATE TABLE t(id UNIQUE)', 'CREATE TABLE secret(id)');
  const db = new HranaClient([leader], 'reader-writer');
  await db.run('BEGIN');
  return { leader, db };
};

test('through a follower, a batch costs one call for hundreds of statements', async (context) => {
  const { leader, db } = await open(context);
  const follower = await openTestApiServer(context);
  follower.backend.viewOverrides = { role: 'follower' };
  follower.backend.leaderApiServer = leader.apiServer.serveForwarded;
  await db.run('ROLLBACK');
  const admin = new HranaClient([follower]);
  await admin.run('BEGIN');
  const before = leader.backend.calls.transact;
  const texts = Array.from({ length: 2 * bulkStepTarget.statements }, (_, at) => insert(at));
  assert.deepEqual(new Set(outcomesOf(await admin.send(chain(texts)))), new Set(['ok']));
  assert.equal(leader.backend.calls.transact - before, 2);
  assert.equal(await admin.run('COMMIT'), 'ok');
  assert.equal(await db.value('SELECT count(*) FROM t'), String(texts.length));
});

test('only the writes that ran are logged and counted', async (context) => {
  const { leader, db } = await open(context);
  const texts = [ids, insert(1), ids, insert(1), 'DELETE FROM t WHERE id = 77'];
  const outcomes = outcomesOf(await db.send(chain(texts)));
  assert.deepEqual(outcomes, ['ok', 'ok', 'ok', 'SQLITE_CONSTRAINT', 'skipped']);
  assert.equal(await db.run('COMMIT'), 'ok');
  const { command } = decodeProposal(leader.backend.lastEntry);
  const steps = decodeCommand(command).interactive?.steps?.map(decodeCommand);
  assert.deepEqual(
    steps?.map(({ texts, statements }) => [texts, statements.length]),
    [[[insert('?')], 2]],
  );
  const counted = leader.apiServer.statistics
    .list()
    .filter(({ text }) => /^(INSERT|DELETE)/.test(text));
  assert.deepEqual(
    counted.map(({ text, calls, errors }) => [text, calls, errors]),
    [[insert('?'), 2, 1]],
  );
});

test('a denied statement gets its own error, after the earlier ones have run', async (context) => {
  const { db } = await open(context);
  const texts = [insert(1), insert(2), insert(3), 'DELETE FROM secret', insert(4)];
  const outcomes = outcomesOf(await db.send(chain(texts)));
  assert.deepEqual(outcomes, ['ok', 'ok', 'ok', 'SQLITE_AUTH', 'skipped']);
  assert.equal(await db.run('COMMIT'), 'ok');
  assert.equal(await db.value(ids), '1,2,3');
});

test('large results end a call early, and rows that cannot be returned end the batch', async (context) => {
  const { db } = await open(context);
  const large = `SELECT zeroblob(${bulkResultsLengthMax})`;
  const tooLarge = 'SELECT zeroblob(13000000)';
  const texts = [large, large, insert(1), large, insert(2), tooLarge, insert(3)];
  const outcomes = outcomesOf(await db.send(chain(texts)));
  assert.deepEqual(outcomes, ['ok', 'ok', 'ok', 'ok', 'ok', 'RESPONSE_TOO_LARGE', 'skipped']);
  assert.equal(await db.value(ids), '1,2');
});
