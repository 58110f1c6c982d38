// Expiry of interactive transactions, over the real sequencer and writer.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { cryptoRandom } from '#base/io/random.ts';
import { renderBits } from '#protocol/outcome.ts';
import type { TransactionReply } from '#replication/transactions/replies.ts';
import type { TransactionAction } from '#replication/transactions/step-schema.ts';
import { LeaderTransactions, usersWithReasonsMax } from '#replication/transactions/transactions.ts';
import { executeJson, requestOf, temporaryDirectory, writerIn } from '#test/db/support.ts';
import { openLocalWrites } from '#test/http/local-writes.ts';

test('each step restarts the idle timeout, and its expiry undoes the transaction', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const writer = writerIn(t, temporaryDirectory(t));
  executeJson(writer, ['CREATE TABLE t(a UNIQUE)']);
  const { writes, close } = openLocalWrites(writer, () => undefined);
  t.after(close);
  const transactions = new LeaderTransactions(writes, cryptoRandom, { warn: () => undefined });
  const send = (action: TransactionAction) =>
    new Promise<TransactionReply>((resolve) => {
      transactions.transact({ ...action, user: 'ada', requestId: 'r', deadlineMs: 1000 }, resolve);
    });
  const run = async (id: string, text: string): Promise<string> => {
    const { command } = requestOf(2, [text], { schemaIndex: 1 });
    const render = renderBits.wanted;
    const reply = await send({ kind: 'run', id, revision: 0, command, render, long: false });
    assert.equal(reply.kind, 'ran');
    return Buffer.from(reply.json).toString();
  };

  const first = await send({ kind: 'open' });
  assert.equal(first.kind, 'opened');
  t.mock.timers.tick(first.idleMs - 1);
  assert.match(await run(first.id, 'INSERT INTO t VALUES (1)'), /"rows_affected":1/);
  t.mock.timers.tick(first.idleMs - 1);
  assert.equal(transactions.size, 1);
  t.mock.timers.tick(1);

  const commit = await send({ kind: 'commit', id: first.id, key: '' });
  assert.equal(commit.kind, 'refused');
  assert.deepEqual([commit.code, commit.applied], ['transaction_ended', 'no']);
  assert.match(commit.message, /db\.transactionIdleMs/);

  const second = await send({ kind: 'open' });
  assert.equal(second.kind, 'opened');
  assert.match(await run(second.id, 'INSERT INTO t VALUES (1)'), /"rows_affected":1/);
});

const expiringTransactions = (t: TestContext) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const { writes, close } = openLocalWrites(writerIn(t, temporaryDirectory(t)), () => undefined);
  t.after(close);
  const logged: unknown[][] = [];
  const warn = (...line: unknown[]) => void logged.push(line);
  const transactions = new LeaderTransactions(writes, cryptoRandom, { warn });
  const send = (user: string, action: TransactionAction) =>
    new Promise<TransactionReply>((resolve) => {
      transactions.transact({ ...action, user, requestId: 'r', deadlineMs: 60_000 }, resolve);
    });
  const openAndExpire = async (user: string): Promise<string> => {
    const opened = await send(user, { kind: 'open' });
    assert.equal(opened.kind, 'opened');
    t.mock.timers.tick(opened.idleMs);
    return opened.id;
  };
  return { send, openAndExpire, transactions, logged };
};

test('an expired transaction is logged as it was listed, and a rollback is not', async (t) => {
  const { send, transactions, logged } = expiringTransactions(t);
  const ended = await send('ada', { kind: 'open' });
  assert.equal(ended.kind, 'opened');
  await send('ada', { kind: 'rollback', id: ended.id });

  const { command } = requestOf(1, ["SELECT 'secret'"], { schemaIndex: 0 });
  const shown = { statements: 1, text: 'SELECT ?' };
  const first = { command, render: renderBits.wanted, long: false, shown };
  const opened = await send('ada', { kind: 'open', address: '10.0.0.7', first });
  assert.equal(opened.kind, 'opened');
  const id = transactions.listed[0]?.id;
  t.mock.timers.tick(opened.idleMs);
  assert.deepEqual(transactions.listed, []);
  const facts = { id, user: 'ada', address: '10.0.0.7', requestId: 'r', ...shown };
  const reason = 'it was idle for 30000 ms (db.transactionIdleMs)';
  assert.equal(logged.length, 1);
  assert.partialDeepStrictEqual(logged[0], [{ ...facts, reason }, 'transaction expired']);
  assert.match(JSON.stringify(logged), /"ms":\d/);
  assert.doesNotMatch(JSON.stringify(logged), new RegExp(`secret|${opened.id}`));
});

test("DOS-41 a user learns why its transaction ended, however many another user's did", async (t) => {
  const { send, openAndExpire } = expiringTransactions(t);
  const id = await openAndExpire('ada');
  for (let count = 0; count < 1100; count++) await openAndExpire('bob');
  const reply = await send('ada', { kind: 'inspect', id });
  assert.equal(reply.kind, 'refused');
  assert.match(reply.message, /db\.transactionIdleMs/);
});

test('reasons are kept for a bounded number of users, and a forgotten rollback cannot commit', async (t) => {
  const { send, openAndExpire } = expiringTransactions(t);
  const id = await openAndExpire('ada');
  for (let count = 0; count < usersWithReasonsMax; count++) await openAndExpire(`user-${count}`);
  const reply = await send('ada', { kind: 'commit', id, key: '' });
  assert.equal(reply.kind, 'refused');
  assert.deepEqual([reply.code, reply.applied], ['transaction_ended', 'no']);
  assert.match(reply.message, /no such transaction/);
});
