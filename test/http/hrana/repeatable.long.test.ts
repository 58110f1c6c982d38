// Whatever becomes of an attempt at /v3/repeatable, a repeat neither doubles nor misreports it.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import Database from 'better-sqlite3';
import {
  idempotencyKeysPerUserMax,
  payloadBytesMax,
  repeatableResultBytesMax,
} from '#base/limits.ts';
import { refused } from '#protocol/write-request.ts';
import { eventually } from '#test/harness/wait.ts';
import { openTestApiServer, type TestApiServer, testUsers } from '../test-api-server.ts';
import { batch, beginWith, codesOf, execute, HranaClient } from './client.ts';
import {
  Call,
  fetchMark,
  markRequired,
  outcomeUnknown,
  type Post,
  transactionClosed,
} from './repeatable-client.ts';

const insert = 'INSERT INTO t(v) VALUES (hex(randomblob(300))) RETURNING *';
const sequence = (sql: string) => ({ type: 'sequence', sql });
const lost = { ...refused('unreachable', 'lost'), applied: 'unknown' } as const;
const otherHistory = 'fedcba9876543210';

const postTo =
  (server: TestApiServer, user = 'admin'): Post =>
  (body, headers) =>
    server.send('POST', '/v3/repeatable', { user, body, headers });

const open = async (context: TestContext) => {
  const leader = await openTestApiServer(context);
  const follower = await openTestApiServer(context);
  follower.backend.viewOverrides = { role: 'follower' };
  follower.backend.leaderApiServer = leader.apiServer.serveForwarded;
  const db = new HranaClient([leader]);
  await db.run('CREATE TABLE t(id INTEGER PRIMARY KEY, v)');
  const [atLeader, atFollower] = [postTo(leader), postTo(follower)];
  const mark = await fetchMark(atLeader);
  const count = async () => Number(await db.value('SELECT count(*) FROM t'));
  /** Returns the baton of a transaction that has inserted a row. */
  const begin = async (...before: readonly object[]) => {
    const requests = [...before, execute('BEGIN'), execute(insert)];
    const { codes, baton } = await new Call(requests, { staysOpen: true }).first(atFollower);
    assert.match(codes, /^ok( ok)+$/);
    return baton;
  };
  /** Makes the user's next key evict its oldest, and sends that many. */
  const evictKeys = async (keyCount: number) => {
    const database = new Database(join(leader.backend.directory, 'db/00000001/state.sqlite'));
    database.exec(`UPDATE _stockade_request_totals SET requests = ${idempotencyKeysPerUserMax}`);
    database.close();
    for (let left = keyCount; left > 0; left--) {
      const filler = new Call([execute('DELETE FROM t WHERE 0')], {
        mark: await fetchMark(atLeader),
      });
      assert.equal((await filler.first(atLeader)).codes, 'ok ok');
    }
  };
  return { leader, db, atLeader, atFollower, mark, count, begin, evictKeys };
};

test('every kind of write is applied once, and a repeat at another node gets its results', async (context) => {
  const { db, atLeader, atFollower, mark, count } = await open(context);
  const keysOff = execute('PRAGMA foreign_keys=OFF');
  const pipelines = [
    [1, execute(insert)],
    [2, execute(insert), execute(insert)],
    [2, batch([insert, 'SELECT count(*) FROM t', insert])],
    [2000, batch(Array(2000).fill('INSERT INTO t(v) VALUES (1)'))],
    [1, keysOff, execute('PRAGMA recursive_triggers=ON'), batch([insert])],
    [2, sequence(`BEGIN; ${insert}; ${insert}; COMMIT`)],
    [2, sequence(`${insert}; PRAGMA foreign_keys=OFF; ${insert}`)],
    [2, batch([insert, 'SAVEPOINT s', insert, 'ROLLBACK TO s', insert])],
    [1, batch(['SAVEPOINT s', insert, 'RELEASE s'])],
    [0, batch(['SAVEPOINT s', 'SELECT 1'])],
    [0, batch(['SAVEPOINT s', 'SELECT 1'], 'BEGIN TRANSACTION READONLY')],
    [1, sequence(`BEGIN; ${insert}; PRAGMA foreign_keys=OFF; SELECT 1; COMMIT`)],
    [2, sequence(`BEGIN; ${insert}; END; PRAGMA foreign_keys=OFF; BEGIN; ${insert}; END`)],
    [1, sequence(`BEGIN; COMMIT; PRAGMA foreign_keys=OFF; ${insert}`)],
    [0, sequence('BEGIN; SELECT 1; COMMIT')],
    [0, execute('CREATE TABLE other(a)')],
    [0, execute('ALTER TABLE other RENAME a TO b')],
    [0, batch(['SELECT count(*) FROM sqlite_schema', 'DROP TABLE IF EXISTS other'])],
  ] as const;
  for (const [rows, ...requests] of pipelines) {
    const before = await count();
    const call = new Call(requests, { mark });
    const { codes, results } = await call.first(atFollower);
    assert.match(codes, /^ok( ok)+$/);
    assert.deepEqual((await call.repeat(atLeader)).results, results);
    assert.deepEqual((await call.repeat(atFollower)).results, results);
    assert.deepEqual((await call.first(atLeader)).results, results, "a proxy's duplicate");
    assert.equal(await count(), before + rows);
  }

  const failing = new Call([execute('INSERT INTO t(id) VALUES (1)')], { mark });
  assert.equal((await failing.first(atLeader)).codes, 'SQLITE_CONSTRAINT ok');
  await db.run('DELETE FROM t');
  assert.equal((await failing.repeat(atLeader)).codes, 'SQLITE_CONSTRAINT ok');
  assert.equal(await count(), 0);
});

test('a write or BEGIN that waits for the writer until its deadline never runs', async (context) => {
  const { leader, atLeader, atFollower, mark, count, begin } = await open(context);
  leader.backend.startClock();
  const applied = new Call([execute(insert)], { mark });
  assert.equal((await applied.first(atLeader)).codes, 'ok ok');
  const baton = await begin();
  const deadline = { 'stockade-timeout-ms': '150' };
  const calls = [
    new Call([execute(insert)], { mark }),
    new Call([batch([insert])], { mark }),
    new Call([sequence(`${insert}; ${insert}`)], { mark }),
    new Call([execute('BEGIN'), execute(insert)], { staysOpen: true }),
    new Call([beginWith(insert)], { staysOpen: true }),
  ];
  const answers = [atLeader, atFollower].flatMap((post) =>
    calls.map((call) => call.first(post, deadline)),
  );
  for (const { codes } of await Promise.all(answers)) assert.equal(codes, 'SQLITE_BUSY no final');
  assert.equal((await new Call([execute('COMMIT')], { baton }).first(atLeader)).codes, 'ok ok');
  assert.equal((await applied.repeat(atLeader)).codes, 'ok ok', 'the queue is empty after this');
  assert.equal(await count(), 2);
});

test('a pipeline whose second write misses the deadline does not claim that nothing was applied', async (context) => {
  const { leader, atLeader, mark, count, begin } = await open(context);
  const { propose } = leader.backend;
  leader.backend.startClock();
  leader.backend.propose = async (proposal) => {
    leader.backend.propose = propose;
    const reply = await propose({ ...proposal, startWithinMs: undefined });
    await begin();
    return reply;
  };
  const call = new Call([execute(insert), execute(insert)], { mark });
  const { codes } = await call.first(atLeader, { 'stockade-timeout-ms': '150' });
  assert.deepEqual([codes, await count()], ['SQLITE_BUSY unknown final', 1]);
});

test('a later attempt at a BEGIN ends an earlier one, open or queued, and never the reverse', async (context) => {
  const { leader, atLeader, atFollower, count, begin } = await open(context);
  const numbered = (number: number) => ({ 'stockade-attempt': String(number) });
  const commit = async (baton: string | null) =>
    (await new Call([execute('COMMIT')], { baton }).first(atLeader)).codes;
  const ended = 'TRANSACTION_ENDED no retry';
  for (const requests of [[execute('BEGIN'), execute(insert)], [beginWith(insert)]]) {
    const before = await count();
    const call = new Call(requests, { staysOpen: true });
    const lost = await call.first(atFollower, numbered(1));
    const repeated = await call.first(atFollower, numbered(3));
    assert.equal((await call.first(atLeader, numbered(2))).codes, ended);
    assert.deepEqual(
      [await commit(lost.baton), await commit(repeated.baton)],
      ['TRANSACTION_CLOSED ok', 'ok ok'],
    );
    assert.equal((await call.first(atLeader, numbered(1))).codes, ended);

    const holder = await begin();
    const waiter = new Call(requests, { staysOpen: true });
    const { transact: calls } = leader.backend.calls;
    const queued = waiter.first(atFollower, numbered(1));
    await eventually('it is queued', async () => leader.backend.calls.transact > calls);
    const next = waiter.first(atLeader, numbered(2));
    assert.equal((await queued).codes, ended);
    assert.deepEqual([await commit(holder), await commit((await next).baton)], ['ok ok', 'ok ok']);
    assert.equal(await count(), before + 3);
  }
});

test("an attempt at a BEGIN does not end another user's with the same key", async (context) => {
  const { leader, atLeader } = await open(context);
  leader.writeAuthFile(JSON.stringify([...testUsers, { ...testUsers[0], username: 'second' }]));
  leader.auth.reload();
  leader.backend.startClock();
  const call = new Call([beginWith(insert)], { staysOpen: true });
  const { baton } = await call.first(atLeader, { 'stockade-attempt': '1' });
  const headers = { 'stockade-attempt': '2', 'stockade-timeout-ms': '150' };
  assert.equal((await call.first(postTo(leader, 'second'), headers)).codes, 'SQLITE_BUSY no final');
  assert.equal((await new Call([execute('COMMIT')], { baton }).first(atLeader)).codes, 'ok ok');
});

test('a BEGIN that ends with its stream withdraws an earlier attempt, and is otherwise refused', async (context) => {
  const { atLeader } = await open(context);
  const call = new Call([beginWith(insert)], { staysOpen: true });
  const key = { 'idempotency-key': 'withdrawn' };
  const { baton } = await call.first(atLeader, { ...key, 'stockade-attempt': '1' });
  const send = (timeoutMs: string) =>
    new Call([execute('BEGIN')]).first(atLeader, {
      ...key,
      'stockade-attempt': '2',
      'stockade-timeout-ms': timeoutMs,
    });
  assert.equal((await send('5000')).codes, 'SQLITE_AUTH ok');
  await send('1');
  const { codes } = await new Call([execute('COMMIT')], { baton }).first(atLeader);
  assert.equal(codes, 'TRANSACTION_CLOSED ok');
});

test('a transaction beyond a limit of its own gets a code that invites no retry', async (context) => {
  const { db } = await open(context);
  const large = execute('INSERT INTO t(v) VALUES (?)', {
    args: [{ type: 'text', value: 'x'.repeat(payloadBytesMax / 3) }],
  });
  await db.run('BEGIN');
  const results = [...(await db.send(large)), ...(await db.send(large)), ...(await db.send(large))];
  assert.deepEqual(codesOf(results), ['ok', 'ok', 'TRANSACTION_TOO_LARGE']);
  assert.match(results[2]?.error?.message ?? '', /smaller transactions.*15728640 bytes/);
  assert.equal(await db.run('COMMIT', 'ROLLBACK'), 'TRANSACTION_TOO_LARGE ok');
  assert.equal(await db.value('SELECT count(*) FROM t'), '0');
});

test('an error has the extended code of SQLite, also when it is repeated', async (context) => {
  const { db, atLeader, atFollower, mark } = await open(context);
  await db.run(`CREATE TABLE c(u UNIQUE, n NOT NULL CHECK (n), now REFERENCES t,
    later REFERENCES t DEFERRABLE INITIALLY DEFERRED)`);
  await db.run('INSERT INTO c(u, n) VALUES (1, 1)');
  for (const [values, extendedCode] of [
    ['1, 1, NULL, NULL', 'SQLITE_CONSTRAINT_UNIQUE'],
    ['2, NULL, NULL, NULL', 'SQLITE_CONSTRAINT_NOTNULL'],
    ['2, 0, NULL, NULL', 'SQLITE_CONSTRAINT_CHECK'],
    ['2, 1, 7, NULL', 'SQLITE_CONSTRAINT_FOREIGNKEY'],
    ['2, 1, NULL, 7', 'SQLITE_CONSTRAINT_FOREIGNKEY'],
    ['missing', undefined],
  ]) {
    const statement = execute(`INSERT INTO c VALUES (${values})`);
    const call = new Call([statement], { mark });
    const results = [
      ...(await call.first(atLeader)).results,
      ...(await call.repeat(atFollower)).results,
      ...(await db.send(execute('BEGIN'), statement, execute('COMMIT'))),
    ];
    await db.run('ROLLBACK');
    const codes = results.flatMap(({ error }) =>
      error ? [[error.code, error.extended_code]] : [],
    );
    const expected = [extendedCode ? 'SQLITE_CONSTRAINT' : 'SQLITE_ERROR', extendedCode];
    assert.deepEqual(codes, [expected, expected, expected]);
  }
});

test("one user never gets another's result", async (context) => {
  const { leader, atLeader, mark, count, begin } = await open(context);
  const call = new Call([execute(insert)], { mark });
  const { results } = await call.first(atLeader);
  const other = await call.repeat(postTo(leader, 'reader-writer'));
  assert.equal(other.codes, 'ok ok');
  assert.notDeepEqual(other.results, results);

  const users = [...testUsers, { ...testUsers[0], username: 'second' }];
  leader.writeAuthFile(JSON.stringify(users));
  leader.auth.reload();
  const commit = new Call([execute('COMMIT')], { baton: await begin() });
  assert.equal((await commit.first(atLeader)).codes, 'ok ok');
  assert.equal((await commit.repeat(postTo(leader, 'second'))).codes, transactionClosed);
  assert.equal(await count(), 3);
});

test('a result that is too long to keep is reported as applied', async (context) => {
  const { atLeader, atFollower, mark, count } = await open(context);
  const long = `INSERT INTO t(v) VALUES (hex(randomblob(${repeatableResultBytesMax}))) RETURNING v`;
  for (const [request, expected] of [
    [execute(long), 'RESULT_LOST ok'],
    [batch([long]), 'RESULT_LOST ok'],
    [sequence(long), 'ok ok'],
  ] as const) {
    const call = new Call([request], { mark });
    assert.equal((await call.first(atLeader)).codes, 'ok ok');
    const { codes, results } = await call.repeat(atFollower);
    assert.equal(codes, expected);
    // The steps of a batch: COMMIT has a result, and ROLLBACK has none.
    const [, , commit = {}, rollback = null] = results[0]?.response?.result?.step_results ?? [];
    assert.ok(commit !== null && rollback === null);
  }
  assert.equal(await count(), 3);
});

test('without a mark, nothing that could commit runs, and the response brings one', async (context) => {
  const { atLeader, mark, count } = await open(context);
  assert.equal((await new Call([execute('SELECT 1')]).first(atLeader)).codes, 'ok ok');
  for (const request of [
    execute(insert),
    batch(['SAVEPOINT s', insert]),
    sequence(`BEGIN; ${insert}; COMMIT`),
  ]) {
    const answer = await new Call([request]).first(atLeader);
    assert.deepEqual([answer.codes, answer.mark], [markRequired, mark]);
  }
  assert.equal(await count(), 0);
});

test('after an eviction, neither a repeat nor a first attempt that hung runs again', async (context) => {
  const { atLeader, atFollower, mark, count, begin, evictKeys } = await open(context);
  const call = new Call([execute(insert)], { mark });
  await call.first(atLeader);
  const commit = new Call([execute('COMMIT')], { baton: await begin() });
  await commit.first(atLeader);
  await evictKeys(2);
  assert.equal((await call.repeat(atFollower)).codes, outcomeUnknown);
  assert.equal((await call.first(atFollower)).codes, markRequired);
  assert.equal((await commit.repeat(atFollower)).codes, outcomeUnknown);
  assert.equal((await new Call([execute('SELECT 1')], { mark }).repeat(atLeader)).codes, 'ok ok');
  assert.equal(await count(), 2);
});

test('a mark or baton of another history, or beyond the log, proves nothing', async (context) => {
  const { leader, atLeader, mark, count, begin } = await open(context);
  const future = new Call([execute(insert)], { mark: `${mark}zz` });
  assert.equal((await future.repeat(atLeader)).codes, outcomeUnknown);
  const baton = await begin();
  await new Call([], { baton }).first(atLeader);
  leader.backend.forgetTransactions();
  leader.backend.viewOverrides = { history: otherHistory };
  const call = new Call([execute(insert)], { mark });
  assert.equal((await call.first(atLeader)).codes, markRequired);
  assert.equal((await call.repeat(atLeader)).codes, outcomeUnknown);
  const commit = new Call([execute('COMMIT')], { baton });
  assert.equal((await commit.repeat(atLeader)).codes, outcomeUnknown);
  assert.equal(await count(), 0);
});

test('a failure that another attempt may not meet fails the pipeline, and stops it', async (context) => {
  const { leader, atLeader, atFollower, mark, count } = await open(context);
  const twoWrites = new Call([execute(insert), execute(insert)], { mark });
  leader.backend.refuseProposals = refused('queue_full', 'full');
  assert.equal((await twoWrites.first(atFollower)).codes, 'QUEUE_FULL no retry');
  leader.backend.refuseProposals = undefined;
  leader.backend.lostOutcomes.push(lost);
  assert.equal((await twoWrites.first(atFollower)).codes, 'UNREACHABLE unknown retry');
  assert.equal(await count(), 1);

  const { propose } = leader.backend;
  leader.backend.propose = (proposal) => {
    leader.backend.propose = propose;
    const reply = propose(proposal);
    leader.backend.refuseProposals = refused('queue_full', 'full');
    return reply;
  };
  assert.equal((await twoWrites.repeat(atLeader)).codes, 'QUEUE_FULL unknown retry');
  leader.backend.refuseProposals = undefined;
  assert.equal((await twoWrites.repeat(atLeader)).codes, 'ok ok ok');
  assert.equal(await count(), 2);

  leader.backend.refusal = refused('not_ready', 'starting');
  for (const sql of ['SELECT 1', 'BEGIN', 'BEGIN TRANSACTION READONLY']) {
    const call = new Call([execute(sql)], { staysOpen: true });
    assert.equal((await call.first(atFollower)).codes, 'NOT_READY no retry', sql);
  }
});

test('a large result that is lost midway breaks the connection, without a fault', async (context) => {
  const { leader, atLeader } = await open(context);
  leader.backend.readMore = async () => refused('transaction_ended', 'the snapshot has ended');
  const rows = 'SELECT zeroblob(1000) FROM json_each(?)';
  const args = [{ type: 'text', value: JSON.stringify(Array(5000).fill(0)) }];
  await assert.rejects(new Call([execute(rows, { args })]).first(atLeader), { code: 'ECONNRESET' });
  assert.deepEqual(leader.faults, []);
});

test('a repeat that is refused, or that fails before its write, is not reported as unapplied', async (context) => {
  const { leader, atLeader, mark } = await open(context);
  const asUser = postTo(leader, 'reader-writer');
  const calls = [[execute(insert)], [sequence(`PRAGMA foreign_keys=OFF; ${insert}`)]].map(
    (requests) => new Call(requests, { mark }),
  );
  for (const call of calls) assert.equal((await call.first(asUser)).codes, 'ok ok');
  const tables = { read: ['other'], write: ['other'] };
  const users = testUsers.map((user) =>
    user.username === 'reader-writer' ? { ...user, tables } : user,
  );
  leader.writeAuthFile(JSON.stringify(users));
  leader.auth.reload();
  for (const call of calls) {
    assert.equal((await call.repeat(asUser)).codes, outcomeUnknown);
    assert.equal((await call.first(asUser)).codes, 'SQLITE_AUTH ok');
    assert.equal((await call.repeat(postTo(leader, 'removed'))).codes, 'UNAUTHORIZED no final');
  }

  const script = new Call([sequence('SELECT * FROM t; DROP TABLE t')], { mark });
  assert.equal((await script.first(atLeader)).codes, 'ok ok');
  assert.equal((await script.repeat(atLeader)).codes, outcomeUnknown);
  const read = new Call([execute('SELECT * FROM t')], { mark });
  assert.equal((await read.repeat(atLeader)).codes, 'SQLITE_ERROR ok');
});

test('a repeated COMMIT reports its outcome, also if the state was too large for a baton', async (context) => {
  const { leader, atLeader, atFollower, count, begin } = await open(context);
  for (const stored of [[], [{ type: 'store_sql', sql_id: 1, sql: ' '.repeat(9000) }]]) {
    const before = await count();
    const commitOf = async () => new Call([execute('COMMIT')], { baton: await begin(...stored) });

    const answerLost = await commitOf();
    const { transact } = leader.backend;
    leader.backend.transact = async (step) => {
      const reply = await transact(step);
      return step.kind === 'commit' ? lost : reply;
    };
    assert.equal((await answerLost.first(atFollower)).codes, 'UNREACHABLE unknown retry');
    leader.backend.transact = transact;
    assert.equal((await answerLost.repeat(atLeader)).codes, 'ok ok');
    assert.equal((await answerLost.first(atLeader)).codes, 'ok ok', "a proxy's duplicate");
    leader.backend.forgetTransactions();
    assert.equal((await answerLost.repeat(atFollower)).codes, 'ok ok');

    const neverArrived = await commitOf();
    assert.equal((await neverArrived.repeat(atFollower)).codes, 'ok ok');

    const baton = await begin(...stored);
    await new Call([execute('ROLLBACK')], { baton }).first(atLeader);
    leader.backend.forgetTransactions();
    const rolledBack = new Call([execute('COMMIT')], { baton });
    assert.equal((await rolledBack.first(atFollower)).codes, transactionClosed);
    assert.equal((await rolledBack.repeat(atFollower)).codes, transactionClosed);
    const rollback = new Call([execute('ROLLBACK')], { baton });
    assert.equal((await rollback.first(atFollower)).codes, 'ok ok');
    assert.equal((await rollback.repeat(atFollower)).codes, 'ok ok');
    assert.equal(await count(), before + 2);
  }
});

test('a step can commit nothing, so its repeat truly says that nothing was committed', async (context) => {
  const { db, atLeader, atFollower, mark, count, begin } = await open(context);
  for (const [requests, expected] of [
    [[execute(insert)], 'ok'],
    [[execute('COMMIT')], 'SQLITE_AUTH'],
    [[sequence(`${insert}; COMMIT`)], 'SQLITE_AUTH'],
    [[execute('ROLLBACK'), execute(insert)], 'ok TRANSACTION_CLOSED'],
  ] as const) {
    const baton = await begin();
    const step = new Call(requests, { mark, baton, staysOpen: true });
    assert.equal((await step.first(atFollower)).codes, expected);
    assert.equal((await step.repeat(atLeader)).codes, transactionClosed);
    // It has to wait for the writer, which the repeat has freed.
    assert.equal(await db.run('DELETE FROM t WHERE 0'), 'ok');
  }

  const baton = await begin();
  await new Call([execute(insert)], { baton, staysOpen: true }).first(atLeader);
  const withUsedBaton = new Call([execute('COMMIT')], { baton });
  assert.equal((await withUsedBaton.first(atLeader)).codes, transactionClosed);
  assert.equal(await count(), 0);
});

test('a transaction that can be neither keyed nor looked up is never applied twice', async (context) => {
  const { atLeader, mark, count, begin } = await open(context);
  const whole = new Call([execute('BEGIN'), execute(insert), execute('COMMIT')], { mark });
  assert.equal((await whole.first(atLeader)).codes, 'ok ok SQLITE_AUTH ok');
  assert.equal((await whole.repeat(atLeader)).codes, 'ok ok SQLITE_AUTH ok');
  const withStep = new Call([execute(insert), execute('COMMIT')], { baton: await begin() });
  assert.equal((await withStep.first(atLeader)).codes, 'ok ok ok');
  assert.equal((await withStep.repeat(atLeader)).codes, outcomeUnknown);
  assert.equal((await withStep.first(atLeader)).codes, outcomeUnknown, "a proxy's duplicate");
  assert.equal(await count(), 2);
});

test('a foreign baton is refused', async (context) => {
  const { atLeader, mark, count } = await open(context);
  const foreign = new Call([execute(insert)], { mark, baton: 'initial' });
  assert.equal((await foreign.first(atLeader)).codes, 'BAD_REQUEST no final');
  assert.equal(await count(), 0);
});

test('a stream that begins from a state has its pragmas and counters, and writes once', async (context) => {
  const { db, atLeader, atFollower, mark, count } = await open(context);
  await db.run('CREATE TABLE child(id REFERENCES t)');
  let state = 'initial';
  for (const sql of [
    'PRAGMA foreign_keys=OFF',
    insert,
    'INSERT INTO child VALUES (last_insert_rowid() + 10)',
  ]) {
    const body = JSON.stringify({ baton: `s~${state}`, requests: [execute(sql)] });
    const headers = { 'idempotency-key': randomUUID(), 'stockade-mark': mark };
    const first = JSON.parse((await atFollower(body, headers)).text);
    const repeat = JSON.parse((await atLeader(body, { ...headers, 'stockade-repeat': '1' })).text);
    assert.equal(first.results[0].type, 'ok');
    assert.deepEqual(repeat, first);
    state = first.state;
  }
  assert.deepEqual([await count(), Number(await db.value('SELECT sum(id) FROM child'))], [1, 11]);

  // A key names state that serves only once, so a repeat could not begin from it.
  for (const baton of ['s~', `s~${randomUUID()}`, `s~initial/${randomUUID()}`]) {
    const body = JSON.stringify({ baton, requests: [execute(insert)] });
    const headers = { 'idempotency-key': randomUUID(), 'stockade-mark': mark };
    assert.match(
      (await atLeader(body, headers)).text,
      /"code":"(?:BAD_REQUEST|bad_request)"/,
      baton,
    );
  }
});
