// BEGIN and the statement after it share one call to the leader, with the results of two.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { eventually } from '#test/harness/wait.ts';
import { openTestApiServer, testUsers } from '../test-api-server.ts';
import { beginWith, codesOf, execute, HranaClient } from './client.ts';

const ids = 'SELECT group_concat(id ORDER BY id) FROM t';

const usersWith = (write: readonly string[]): string => {
  const rules = { perms: ['query', 'execute', 'transaction'], tables: { read: ['t'], write } };
  return JSON.stringify(
    testUsers.map((user) => (user.username === 'reader-writer' ? { ...user, ...rules } : user)),
  );
};

const open = async (context: TestContext) => {
  const leader = await openTestApiServer(context, { authFile: usersWith(['t']) });
  const db = new HranaClient([leader]);
  await db.run('CREATE TABLE t(id UNIQUE)', 'CREATE TABLE secret(id)', 'INSERT INTO t VALUES (1)');
  return { leader, db };
};

test('the results are the same with a leader that ignores the statement, as 1.2 does', async (context) => {
  const { leader } = await open(context);
  const follower = await openTestApiServer(context);
  follower.backend.viewOverrides = { role: 'follower' };
  follower.backend.leaderApiServer = leader.apiServer.serveForwarded;
  const { forward, calls } = follower.backend;
  const toOldLeader: typeof forward = (request) =>
    forward(
      request.kind === 'transaction-open' ? { ...request, texts: [], statements: [] } : request,
    );
  const run = async (request: object, via: typeof forward) => {
    follower.backend.forward = via;
    calls.forward = 0;
    const counters = execute(`SELECT (${ids}), last_insert_rowid(), changes(), total_changes()`);
    const replace = execute('REPLACE INTO t(rowid, id) VALUES (1, 1)');
    const requests = [replace, request, counters, { type: 'close' }];
    return { results: await new HranaClient([follower]).send(...requests), count: calls.forward };
  };
  for (const [request, code, savedCalls] of [
    [beginWith('INSERT INTO t VALUES (2) RETURNING id'), 'ok', 1],
    [beginWith('SELECT changes(), total_changes()'), 'ok', 1],
    [beginWith(ids, 'ok', { want_rows: false }), 'ok', 1],
    [beginWith('DROP TABLE t'), 'ok', 1],
    [beginWith('SELECT * FROM missing'), 'SQLITE_ERROR', 1],
    [beginWith('INSERT OR ROLLBACK INTO t VALUES (1)'), 'SQLITE_CONSTRAINT', 1],
    [beginWith('VACUUM'), 'SQLITE_AUTH', 0],
    [beginWith('DELETE FROM t', 'error'), 'ok', 0],
    [beginWith(`SELECT length('${'é'.repeat(5000)}') AS n`), 'ok', 0],
  ] as const) {
    const together = await run(request, forward);
    const apart = await run(request, toOldLeader);
    assert.deepEqual(together.results, apart.results);
    assert.deepEqual(
      [codesOf(together.results)[1], apart.count - together.count],
      [code, savedCalls],
    );
  }
});

test('a statement that waits with its BEGIN does not outlast its schema or its rights', async (context) => {
  const { leader, db } = await open(context);
  const { calls } = leader.backend;
  const waiter = new HranaClient([leader], 'reader-writer');
  const insertDuring = async (change: () => Promise<unknown> | undefined) => {
    await db.run('BEGIN');
    const before = calls.transact;
    const waiting = waiter.send(beginWith('INSERT INTO t VALUES (2)'), execute('COMMIT'));
    await eventually('it waits for the writer', async () => calls.transact > before);
    await change();
    return codesOf(await waiting)[0];
  };
  const trigger = 'CREATE TRIGGER copy AFTER INSERT ON t BEGIN INSERT INTO secret VALUES (1); END';
  assert.equal(await insertDuring(() => db.run(trigger, 'COMMIT')), 'SQLITE_AUTH');
  await db.run('DROP TRIGGER copy');
  const restrict = (): undefined => {
    leader.writeAuthFile(usersWith([]));
    leader.auth.reload();
  };
  assert.equal(await insertDuring(restrict), 'SQLITE_AUTH');
  assert.equal(await db.run('COMMIT'), 'ok');
  assert.equal(await db.value(ids), '1');
});
