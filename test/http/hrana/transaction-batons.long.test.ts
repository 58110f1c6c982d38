// The baton of a transaction carries its stream's state, so a client can keep, read and change it.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { type CarriedTransaction, formatBaton, parseBaton } from '#http/hrana/batons.ts';
import { refused } from '#protocol/write-request.ts';
import { openTestApiServer, testUsers } from '../test-api-server.ts';
import { batch, codesOf, execute, HranaClient } from './client.ts';

const insert = (id: number): string => `INSERT INTO t VALUES (${id})`;
const ids = 'SELECT group_concat(id ORDER BY id) FROM t';
const store = (id: number, sql: string) => ({ type: 'store_sql', sql_id: id, sql });
const runStored = (id: number) => ({ type: 'execute', stmt: { sql_id: id } });
const lost = { ...refused('unreachable', 'lost'), applied: 'unknown' } as const;

/** `reader-writer` may use transactions here, but only on one table. */
const rules = { perms: ['query', 'execute', 'transaction'], tables: { read: ['t'], write: ['t'] } };
const authFile = JSON.stringify(
  testUsers.map((user) => (user.username === 'reader-writer' ? { ...user, ...rules } : user)),
);

const open = async (context: TestContext) => {
  const leader = await openTestApiServer(context, { authFile });
  const follower = await openTestApiServer(context, { authFile });
  follower.backend.viewOverrides = { role: 'follower' };
  follower.backend.leaderApiServer = leader.apiServer.serveForwarded;
  const db = new HranaClient([follower, leader]);
  await db.run('CREATE TABLE t(id)', 'CREATE TABLE secret(id)');
  /** Returns the codes of the results, or that of the whole request. */
  const sendWith = async (baton: string | null, requests: readonly object[], user = 'admin') => {
    const body = JSON.stringify({ baton, requests });
    const { text } = await follower.send('POST', '/v3/pipeline', { user, body });
    const { code, results } = JSON.parse(text);
    return String(code ?? codesOf(results).join(' '));
  };
  return { leader, follower, db, sendWith };
};

const isCarried = ({ baton }: HranaClient): boolean =>
  parseBaton(baton ?? '').transaction !== undefined;

const forge = (baton: string | null, fields: Partial<CarriedTransaction>): string => {
  const transaction = parseBaton(baton ?? '').transaction ?? assert.fail();
  return formatBaton({ transaction: { ...transaction, ...fields } });
};

/** Every way in which a request can first meet the leader, or leave its transaction. */
const attempts: readonly (readonly object[])[] = [
  [],
  [{ type: 'get_autocommit' }],
  [{ type: 'close' }],
  [{ type: 'describe', sql: ids }],
  [{ type: 'sequence', sql: `${insert(9)}; COMMIT` }],
  [execute(ids)],
  [execute('COMMIT'), execute(insert(9))],
  [execute('ROLLBACK'), execute(insert(9))],
  [execute("ATTACH 'x' AS x"), execute('ROLLBACK'), batch([insert(9)])],
];

test("a used baton, or another user's, runs nothing during its transaction or after it", async (context) => {
  const { db, sendWith } = await open(context);
  const used: (string | null)[] = [];
  const assertExpired = async (batons: typeof used, user?: string) => {
    for (const baton of batons) {
      for (const requests of attempts)
        assert.equal(
          await sendWith(baton, requests, user),
          'STREAM_EXPIRED',
          JSON.stringify(requests),
        );
    }
  };
  await db.run('BEGIN');
  // A request uses its baton up even if it runs nothing.
  for (const request of [execute(insert(1)), store(1, ids), execute("ATTACH 'x' AS x")]) {
    assert.ok(isCarried(db));
    used.unshift(db.baton);
    await db.send(request);
  }
  await assertExpired(used);
  await assertExpired([db.baton], 'reader-writer');
  const last = db.baton;
  assert.equal(await db.run('COMMIT', 'BEGIN', insert(2)), 'ok ok ok');
  await assertExpired([last]);
  assert.equal(await db.run('COMMIT'), 'ok');
  assert.equal(await db.value(ids), '1,2');
});

test('of concurrent requests with one baton, one runs', async (context) => {
  const { db, sendWith } = await open(context);
  await db.run('BEGIN');
  const requests = [execute(insert(1)), execute('COMMIT')];
  const codes = await Promise.all([1, 2, 3].map(() => sendWith(db.baton, requests)));
  assert.deepEqual(codes.toSorted(), ['STREAM_EXPIRED', 'STREAM_EXPIRED', 'ok ok']);
  db.baton = null;
  assert.equal(await db.value(ids), '1');
});

test('a forged baton gains nothing that its user could not send as SQL', async (context) => {
  const { follower, db, sendWith } = await open(context);
  const forger = new HranaClient([follower], 'reader-writer');
  await forger.run('BEGIN', insert(1));
  const forgeries: readonly Partial<CarriedTransaction>[] = [
    { token: '' },
    { token: crypto.randomUUID() },
    { token: 'a'.repeat(37) },
    { id: `1-${'0'.repeat(32)}` },
    { id: `n1.1.${'a'.repeat(22)}` },
    { id: '' },
    { totalBefore: '(SELECT id FROM secret)' },
    { counters: { rowid: '1)--', changes: '0', total: '0' } },
    { pragmas: ['foreign_keys', 'writable_schema'] },
    { pragmas: [] },
    { stored: [{ id: 1, sql: ' '.repeat(9000) }] },
  ];
  for (const baton of ['transaction:', ...forgeries.map((fields) => forge(forger.baton, fields))])
    assert.equal(await sendWith(baton, [execute('COMMIT')], 'reader-writer'), 'STREAM_EXPIRED');
  forger.baton = forge(forger.baton, { stored: [{ id: 1, sql: 'INSERT INTO secret VALUES (1)' }] });
  assert.deepEqual(codesOf(await forger.send(runStored(1), execute('COMMIT'))), [
    'SQLITE_AUTH',
    'ok',
  ]);
  assert.equal(await db.value('SELECT count(*) FROM secret'), '0');
});

test('a COMMIT that was lost on its way is repeated, but not with a used baton', async (context) => {
  const { follower, db, sendWith } = await open(context);
  const { forward } = follower.backend;
  const commitWithLoss = (baton: string | null) => {
    follower.backend.forward = async () => {
      follower.backend.forward = forward;
      return lost;
    };
    return sendWith(baton, [execute('COMMIT')]);
  };
  await db.run('BEGIN');
  const used = db.baton;
  await db.run(insert(1));
  assert.equal(await commitWithLoss(used), 'STREAM_EXPIRED');
  assert.equal(await db.run(insert(2)), 'ok');
  assert.equal(await commitWithLoss(db.baton), 'ok');
});

test('the next leader reports the outcome of a COMMIT whose response was lost', async (context) => {
  const { leader, follower, db, sendWith } = await open(context);
  await db.run('BEGIN', insert(1));
  const { forward } = follower.backend;
  follower.backend.forward = async (request) => {
    follower.backend.forward = forward;
    await forward(request);
    leader.backend.forgetTransactions();
    return lost;
  };
  assert.equal(await sendWith(db.baton, [execute('COMMIT')]), 'ok');
  assert.equal(await sendWith(db.baton, [execute('COMMIT')]), 'STREAM_EXPIRED');
});

test('the leader keeps a large state', async (context) => {
  const { leader, sendWith } = await open(context);
  const db = new HranaClient([leader]);
  await db.send(execute('BEGIN'), store(1, insert(1)));
  for (const [request, expected] of [
    [store(2, ' '.repeat(9000)), false],
    [runStored(1), false],
    [{ type: 'close_sql', sql_id: 2 }, true],
    [runStored(1), true],
  ] as const) {
    const used = db.baton;
    assert.deepEqual(codesOf(await db.send(request)), ['ok']);
    assert.equal(isCarried(db), expected);
    assert.equal(await sendWith(used, [execute('COMMIT')]), 'STREAM_EXPIRED');
  }
  assert.equal(await db.run('COMMIT'), 'ok');
  assert.equal(await db.value(ids), '1,1');
});
