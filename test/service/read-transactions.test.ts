// Read-only transactions in both APIs, and the read level of libSQL clients.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { eventually } from '#test/harness/wait.ts';
import { batch, codesOf, execute, HranaClient } from '#test/http/hrana/client.ts';
import { type TestApiServer, testUsers } from '#test/http/test-api-server.ts';
import { openServerPair, rowsSql, write } from './server-pair.ts';

const names = 'SELECT group_concat(name) FROM node';
const beginReadOnly = 'BEGIN TRANSACTION READONLY';

const userWith = (username: string, rules: object) => ({ ...testUsers[0], username, ...rules });
const authFile = JSON.stringify([
  ...testUsers,
  userWith('ruled', { perms: ['query'], tables: { read: ['node', 'v'] } }),
  userWith('local', { libsql_read_level: 'linearizable' }),
  userWith('stale', { libsql_read_level: 'none', libsql_freshness_ms: 1000 }),
]);

const begin = async (server: TestApiServer, user = 'only-query', options = '') => {
  const { text } = await server.send('POST', `/db/transaction/read-only${options}`, { user });
  const path = `/db/transaction/${(JSON.parse(text) as { id: string }).id}`;
  return {
    path,
    /** The first value, or the error. */
    run: async (sql: string, at = server, as = user): Promise<unknown> => {
      const response = await at.send('POST', path, { user: as, body: JSON.stringify([sql]) });
      const { results: [result] = [], code, error } = JSON.parse(response.text);
      return result?.values?.[0][0] ?? result?.error ?? `${code}: ${error}`;
    },
  };
};

test('a read-only transaction keeps its snapshot, needs only query and continues at any node', async (context) => {
  const { leader, follower } = await openServerPair(context);
  const first = await begin(follower);
  await write(leader, "INSERT INTO node VALUES ('later')");
  const second = await begin(leader);
  for (const server of [leader, follower]) {
    assert.equal(await first.run(names, server), 'leader');
    assert.equal(await second.run(names, server), 'leader,later');
    assert.equal(await first.run(rowsSql(3000), server), 1);
    assert.match(String(await first.run('DELETE FROM node', server)), /attempt to change/);
    assert.match(String(await first.run(names, server, 'admin')), /^transaction_ended/);
  }
  assert.equal(leader.backend.calls.transact, 0);
  const user = 'only-query';
  const stolen = await leader.send('DELETE', first.path, { user: 'admin' });
  const committed = await follower.send('POST', `${first.path}/commit`, { user });
  const rolledBack = await follower.send('DELETE', second.path, { user });
  assert.deepEqual(
    [stolen.status, committed.text, rolledBack.text, leader.backend.snapshots],
    [409, '{"state":"committed"}', '{"state":"rolled_back"}', 0],
  );
  assert.match(String(await first.run(names)), /^transaction_ended/);
  assert.equal((await leader.send('POST', '/db/transaction', { user })).status, 403);
});

test('a read-only transaction begins at the level that it asks for', async (context) => {
  const { leader, follower } = await openServerPair(context);
  const local = await begin(follower, 'only-query', '?level=none');
  assert.deepEqual(
    [await local.run(names), await local.run(names, leader)],
    ['follower', 'follower'],
  );
  await begin(follower, 'only-query', '?level=linearizable');
  assert.equal(leader.backend.calls.readIndex, 1);
  follower.backend.leaderSilenceMs = 2000;
  const path = '/db/transaction/read-only?level=none&freshness=1s';
  const { status, text } = await follower.send('POST', path, { user: 'only-query' });
  assert.deepEqual([status, JSON.parse(text).error], [503, 'stale read']);
});

test('AZ-20 statements are authorized for the schema of the snapshot, not for the latest', async (context) => {
  const { leader } = await openServerPair(context, { authFile });
  await write(
    leader,
    `CREATE TABLE secret(s); INSERT INTO secret VALUES ('hidden'); CREATE TABLE gone(g);
    INSERT INTO gone VALUES (7); CREATE VIEW w AS SELECT s FROM secret`,
  );
  const [ruled, free] = [await begin(leader, 'ruled'), await begin(leader)];
  await write(leader, 'DROP VIEW w; CREATE VIEW w AS SELECT name FROM node; DROP TABLE gone');
  assert.equal(await ruled.run(names), 'leader');
  assert.match(String(await ruled.run('SELECT * FROM w')), /^permission_denied/);
  assert.equal(await free.run('SELECT * FROM w'), 'hidden');
  assert.equal(await free.run('SELECT g FROM gone'), 7);
  assert.match(String(await free.run('SELECT * FROM gone, _stockade_meta')), /^statement_refused/);
});

test('READ-04 a read-only transaction that is idle or old is ended, and never sees newer rows', async (context) => {
  const limits = [
    [{ idleMs: 50, totalMs: 600_000 }, /^transaction_ended.*db\.transactionIdleMs/],
    [{ idleMs: 600_000, totalMs: 50 }, /^transaction_ended.*db\.transactionTotalMs/],
  ] as const;
  for (const [transactions, message] of limits) {
    const { leader, follower } = await openServerPair(context, { apiServer: { transactions } });
    const transaction = await begin(follower);
    const db = new HranaClient([follower, leader]);
    assert.equal(await db.run(beginReadOnly), 'ok');
    await eventually('both have ended', async () => leader.backend.snapshots === 0);
    assert.match(String(await transaction.run(names)), message);
    assert.equal(
      await db.run(names, names, 'COMMIT', 'ROLLBACK', names),
      'TRANSACTION_TIMEOUT TRANSACTION_TIMEOUT TRANSACTION_TIMEOUT ok ok',
    );
  }
});

test("libSQL's read transactions wait for no writer, and keep no writer waiting", async (context) => {
  const { leader, follower } = await openServerPair(context);
  const connect = (user: string) => new HranaClient([follower, leader], user);
  const [reader, other, writer] = [connect('only-query'), connect('only-query'), connect('admin')];
  assert.equal(await reader.run(beginReadOnly, names), 'ok ok');
  assert.equal(await writer.run('BEGIN', "INSERT INTO node VALUES ('later')"), 'ok ok');
  assert.equal(await other.run(beginReadOnly), 'ok');
  assert.equal(await writer.run('COMMIT'), 'ok');
  assert.deepEqual([await reader.value(names), await other.value(names)], ['leader', 'leader']);
  assert.equal(
    await reader.run('DELETE FROM node', 'SAVEPOINT s', 'SELECT x', 'RELEASE s', 'BEGIN'),
    'SQLITE_READONLY ok SQLITE_ERROR ok SQLITE_ERROR',
  );
  assert.deepEqual(codesOf(await reader.send({ type: 'describe', sql: names })), ['ok']);
  assert.deepEqual(
    [await reader.value('PRAGMA foreign_keys'), await reader.value(names)],
    ['1', 'leader'],
  );
  assert.equal(await reader.run('COMMIT', 'BEGIN'), 'ok SQLITE_AUTH');
  assert.equal(await reader.value(names), 'leader,later');
  await other.send({ type: 'close' });
  assert.equal(leader.backend.snapshots, 0);
});

test("a user's read level lets a follower serve libSQL's reads, but not its write transactions", async (context) => {
  const { leader, follower } = await openServerPair(context, { authFile });
  const connect = (user: string) => new HranaClient([follower], user);
  const inBatch = async (user: string, mode: string) =>
    /leader|follower/.exec(JSON.stringify(await connect(user).send(batch([names], mode))))?.[0];
  assert.equal(await connect('admin').value(names), 'leader');
  for (const user of ['local', 'stale']) {
    follower.backend.calls.forward = 0;
    follower.backend.calls.readIndex = 0;
    const db = connect(user);
    assert.equal(await db.value(names), 'follower');
    assert.equal(await inBatch(user, beginReadOnly), 'follower');
    await db.send({ type: 'store_sql', sql_id: 1, sql: names }, execute(beginReadOnly));
    assert.equal(await db.value(names), 'follower');
    assert.equal(follower.backend.calls.forward, 0);
    assert.equal(follower.backend.calls.readIndex, user === 'local' ? 3 : 0);
    const elsewhere = new HranaClient([leader], user);
    elsewhere.baton = db.baton;
    assert.equal(await elsewhere.value(names), 'follower');
    assert.equal(await elsewhere.run('COMMIT', 'BEGIN'), 'ok ok');
    db.baton = elsewhere.baton;
    assert.equal(await db.value(names), 'leader');
    assert.equal(await db.run('COMMIT'), 'ok');
    assert.equal(await inBatch(user, 'BEGIN IMMEDIATE'), 'leader');
  }
  const { text } = await follower.send('GET', `/db/query?q=${encodeURI(names)}`, { user: 'stale' });
  assert.match(text, /"leader"/);
  for (const view of [{ dataAgeMs: 2000 }, { leaderContactMs: 2000 }, { quarantined: true }]) {
    follower.backend.viewOverrides = { role: 'follower', ...view };
    assert.equal(await connect('stale').value(names), 'leader', JSON.stringify(view));
  }
});
