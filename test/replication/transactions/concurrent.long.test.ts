// Concurrent transactions, step by step, over the real API server, sequencer and writer.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { replayedStepsMax } from '#base/limits.ts';
import { decodeCommand } from '#protocol/command-codec.ts';
import { decodeProposal } from '#protocol/proposal.ts';
import { batch, codesOf, execute, HranaClient } from '#test/http/hrana/client.ts';
import { openTestApiServer } from '#test/http/test-api-server.ts';

const begin = 'BEGIN CONCURRENT';

/** Two streams, of which the second goes through a follower, and one for ordinary writes. */
const open = async (t: TestContext, ...schema: readonly string[]) => {
  const leader = await openTestApiServer(t, { foreignKeys: true });
  const follower = await openTestApiServer(t, { foreignKeys: true });
  follower.backend.viewOverrides = { role: 'follower' };
  follower.backend.leaderApiServer = leader.apiServer.serveForwarded;
  const [a, b, other] = [[leader], [follower], [leader]].map((at) => new HranaClient(at)) as [
    HranaClient,
    HranaClient,
    HranaClient,
  ];
  for (const sql of schema) assert.equal(await other.run(sql), 'ok', sql);
  const post = async (path: string, statements?: unknown) => {
    const body = statements === undefined ? '' : JSON.stringify(statements);
    return JSON.parse((await leader.send('POST', path, { user: 'admin', body })).text);
  };
  const holdsWriter = (): boolean =>
    leader.backend.transactions.listed.some(({ concurrent }) => !concurrent);
  return { leader, a, b, other, post, holdsWriter };
};

const stock = ['CREATE TABLE stock(id INTEGER PRIMARY KEY, n)', 'INSERT INTO stock VALUES (1, 10)'];
const [read, take] = ['SELECT n FROM stock', 'UPDATE stock SET n = n - 1'];

const assertConflict = async (stream: HranaClient, sql: string): Promise<void> => {
  const [{ error } = {}] = await stream.send(execute(sql));
  assert.deepEqual([error?.code, error?.extended_code], ['SQLITE_BUSY', 'SQLITE_BUSY_SNAPSHOT']);
};

test('only what a transaction has seen can conflict', async (t) => {
  const { leader, a, b, other, post } = await open(t, ...stock);

  await t.test(
    'changes that commute both commit, and a write between them does not wait',
    async () => {
      assert.equal(await a.run(begin, take), 'ok ok');
      assert.equal(await b.run(begin, take), 'ok ok');
      assert.equal(await other.run(take), 'ok');
      assert.equal(await other.value(read), '9');
      assert.deepEqual([await b.run('COMMIT'), await a.run('COMMIT')], ['ok', 'ok']);
      assert.equal(await other.value(read), '7');
    },
  );

  await t.test('a read that has changed fails the commit, and nothing is stored', async () => {
    await b.run(begin, read, 'UPDATE stock SET n = 0');
    await other.run(take);
    await assertConflict(b, 'COMMIT');
    assert.equal(await b.run('ROLLBACK'), 'ok');
    assert.equal(await other.value(read), '6');
  });

  await t.test('it fails the next step too, and all statements until ROLLBACK', async () => {
    await a.run(begin, read);
    await other.run(take);
    for (const sql of [read, take, 'COMMIT']) await assertConflict(a, sql);
    assert.equal(await a.run('ROLLBACK'), 'ok');
    assert.equal(await other.value(read), '5');
  });

  await t.test('so does an error that is gone, or a change of schema', async () => {
    assert.equal(await a.run(begin, 'INSERT INTO stock VALUES (1, 0)'), 'ok SQLITE_CONSTRAINT');
    await other.run('UPDATE stock SET id = 2');
    await assertConflict(a, 'COMMIT');
    await a.run('ROLLBACK', begin, take);
    await other.run('CREATE TABLE unrelated(a)');
    await assertConflict(a, take);
    await a.run('ROLLBACK');
  });

  await t.test('one that only reads commits without an entry', async () => {
    const { appliedIndex } = leader.backend.view;
    assert.equal(await a.run(begin, read, read, 'COMMIT'), 'ok ok ok ok');
    assert.equal(leader.backend.view.appliedIndex, appliedIndex);
  });

  await t.test('on /db the code is transaction_conflict, also for a repeated commit', async () => {
    const path = `/db/transaction/${(await post('/db/transaction?concurrent')).id}`;
    for (const sql of [read, take]) assert.ok((await post(`${path}?timings`, [sql])).results);
    await other.run(take);
    for (let count = 0; count < 2; count++)
      assert.partialDeepStrictEqual(await post(`${path}/commit`), {
        code: 'transaction_conflict',
        applied: 'no',
      });
  });

  await t.test('in a batch or a script it is an ordinary BEGIN', async () => {
    const script = { type: 'sequence', sql: `${begin}; ${take}; COMMIT` };
    const results = await a.send(batch([take], begin), script, { type: 'close' });
    assert.deepEqual(codesOf(results), ['ok', 'ok', 'ok']);
    assert.equal(await other.value(read), '2');
  });

  assert.partialDeepStrictEqual(leader.backend.transactions.resultCounts, { conflict: 5, lost: 0 });
});

test('a conflict or a ROLLBACK by SQL spares the other commits of its batch', async (t) => {
  const { leader, other, post } = await open(t, ...stock, 'CREATE TABLE log(id UNIQUE)');
  const log = (id: number, verb = 'INSERT'): string =>
    `${verb} INTO log(rowid, id) VALUES (${id}, ${id})`;
  const ids: string[] = [];
  for (const steps of [[take, log(1)], [log(2), read], [log(1, 'INSERT OR ROLLBACK')], [log(4)]]) {
    const { id } = await post('/db/transaction?concurrent');
    for (const sql of steps) await post(`/db/transaction/${id}`, [sql]);
    ids.push(id);
  }
  const caller = { user: 'admin', requestId: 'r', deadlineMs: 30_000 };
  const replies = await Promise.all(
    [...ids, ...ids].map((id) =>
      leader.backend.transact({ kind: 'commit', id, key: '', ...caller }),
    ),
  );
  const outcomes = replies.map((reply) => (reply.kind === 'refused' ? reply.code : reply.kind));
  const once = ['committed', 'transaction_conflict', 'transaction_conflict', 'committed'];
  assert.deepEqual(outcomes, [...once, ...once]);
  assert.equal(
    await other.value("SELECT group_concat(id) || ' ' || (SELECT n FROM stock) FROM log"),
    '1,4 9',
  );
});

test('a transaction takes the writer for what cannot be replayed, and keeps its promise', async (t) => {
  const { a, other, holdsWriter } = await open(t, ...stock);
  const long = `SELECT '${'x'.repeat(300_000)}' = ''`;
  for (const [at, sql] of [
    'CREATE TEMP TABLE x(a)',
    'PRAGMA defer_foreign_keys = ON',
    long,
  ].entries()) {
    await a.run(begin, take);
    assert.equal(holdsWriter(), false);
    assert.equal(await a.run(sql), 'ok');
    assert.equal(holdsWriter(), true);
    assert.equal(await a.run(take, 'COMMIT'), 'ok ok');
    assert.equal(await other.value(read), String(8 - 2 * at));
  }
  await a.run(begin, read);
  await other.run(take);
  await assertConflict(a, 'CREATE TABLE never(a)');
  assert.equal(holdsWriter(), false);
  await a.run('ROLLBACK', begin);
  await a.send(...Array.from({ length: replayedStepsMax + 1 }, () => execute(take)));
  assert.equal(holdsWriter(), true);
  assert.equal(await a.run('COMMIT'), 'ok');
  assert.equal(await other.value(read), String(2 - replayedStepsMax));
});

test('inserts get reserved rowids', async (t) => {
  const { leader, a, b, other, post } = await open(
    t,
    'CREATE TABLE keyed(a, id INTEGER PRIMARY KEY, g AS (a || id))',
    'CREATE TABLE "Hid den"(rowid, a)',
    'CREATE TABLE texts(id TEXT PRIMARY KEY DEFAULT (hex(randomblob(8))), a)',
    'CREATE TABLE auto(id INTEGER PRIMARY KEY AUTOINCREMENT, a)',
    'CREATE TABLE replacing(id INTEGER PRIMARY KEY ON CONFLICT REPLACE, a)',
    'CREATE TABLE single(id INTEGER PRIMARY KEY CHECK (id = 1), a)',
    'CREATE TABLE watched(id INTEGER PRIMARY KEY, a)',
    "CREATE TRIGGER new_only BEFORE INSERT ON watched WHEN new.id <> -1 BEGIN SELECT RAISE(ABORT, 'no'); END",
  );
  const [nothing, one] = [{ type: 'null' }, { type: 'integer', value: '1' }];

  for (const [table, sql, rows, fields] of [
    ['keyed', 'INSERT INTO keyed (a) VALUES (1), (2) RETURNING id', 2],
    ['keyed', 'insert into "keyed" ("id", "a") values (null, ?)', 1, { args: [one] }],
    ['keyed', 'INSERT INTO main.keyed AS k VALUES (?2, ?1)', 1, { args: [nothing, one] }],
    ['keyed', 'INSERT INTO keyed (a) VALUES (:a)', 1, { named_args: [{ name: ':a', value: one }] }],
    ['keyed', 'INSERT INTO keyed DEFAULT VALUES', 1],
    ['"Hid den"', 'INSERT INTO "hid den" VALUES (NULL, /* ? */ (SELECT max(1, 2)))', 1],
    ['texts', 'INSERT INTO texts (a) VALUES (1)', 1],
    ['auto', 'INSERT INTO auto (a) VALUES (1), (2), (3)', 3],
  ] as const)
    await t.test(`two commit in either order: ${sql}`, async () => {
      await other.run(`DELETE FROM ${table}`);
      for (const stream of [a, b])
        assert.deepEqual(codesOf(await stream.send(execute(begin), execute(sql, fields))), [
          'ok',
          'ok',
        ]);
      const given = [
        await a.value('SELECT last_insert_rowid()'),
        await b.value('SELECT last_insert_rowid()'),
      ];
      assert.deepEqual([await b.run('COMMIT'), await a.run('COMMIT')], ['ok', 'ok']);
      assert.equal(await other.value(`SELECT count(*) FROM ${table}`), String(2 * rows));
      assert.equal(
        await other.value(`SELECT count(*) FROM ${table} WHERE _rowid_ IN (${given.join()})`),
        '2',
      );
    });

  await t.test(
    'the entry has the number as an ordinary parameter, beside named values',
    async () => {
      const path = `/db/transaction/${(await post('/db/transaction?concurrent')).id}`;
      const { results } = await post(path, [
        ['INSERT INTO keyed (a) VALUES (:a || :b)', { b: 'y', a: 'x' }],
      ]);
      await post(`${path}/commit`);
      const { interactive } = decodeCommand(decodeProposal(leader.backend.lastEntry).command);
      assert.partialDeepStrictEqual(decodeCommand(interactive?.steps?.[0] ?? assert.fail()), {
        texts: ['INSERT INTO keyed ("a", "id") VALUES (? || ?, ?)'],
        statements: [{ positional: ['x', 'y', BigInt(results[0].last_insert_id)] }],
      });
    },
  );

  await t.test('a rerun that holds the writer takes no number of another', async () => {
    await a.run(begin, 'INSERT INTO auto (a) VALUES (1)');
    assert.equal(
      await b.run(`${begin} IMMEDIATE`, 'INSERT INTO auto (a) VALUES (2)', 'COMMIT'),
      'ok ok ok',
    );
    assert.equal(await a.run('COMMIT'), 'ok');
  });

  await t.test("a table that checks its key gets SQLite's number", async () => {
    for (const ending of ['ROLLBACK', 'COMMIT'])
      assert.equal(await a.run(begin, 'INSERT INTO single (a) VALUES (1)', ending), 'ok ok ok');
  });

  await t.test('an insert without a reservation comes before the next number', async () => {
    const path = `/db/transaction/${(await post('/db/transaction?concurrent')).id}`;
    const texts = ['INSERT INTO keyed (a) SELECT 1', 'INSERT INTO keyed (a) VALUES (2)'];
    const [first, second] = (await post(path, texts)).results;
    assert.equal(second.last_insert_id, first.last_insert_id + 1);
    assert.equal((await post(`${path}/commit`)).state, 'committed');
  });

  for (const [table, sql] of [
    ['keyed', "INSERT INTO keyed (a) VALUES ('mine')"],
    ['keyed', "REPLACE INTO keyed (a) VALUES ('mine')"],
    ['keyed', "INSERT INTO keyed (a) VALUES ('mine') ON CONFLICT DO UPDATE SET a = 'mine'"],
    ['replacing', "INSERT INTO replacing (a) VALUES ('mine')"],
    ['watched', "INSERT INTO watched (a) VALUES ('mine')"],
  ] as const)
    await t.test(`a number that another row has taken is a conflict: ${sql}`, async () => {
      assert.equal(await a.run(begin, sql), 'ok ok');
      await other.run(`INSERT INTO ${table} (a) VALUES ('theirs')`);
      await assertConflict(a, 'COMMIT');
      await a.run('ROLLBACK');
      assert.equal(await other.value(`SELECT a FROM ${table} ORDER BY id DESC`), 'theirs');
    });

  await t.test(
    'with AUTOINCREMENT it is, even if that row is gone and later numbers follow',
    async () => {
      for (const stream of [a, b]) await stream.run(begin, "INSERT INTO auto (a) VALUES ('mine')");
      await other.run("INSERT INTO auto (a) VALUES ('gone')", "DELETE FROM auto WHERE a = 'gone'");
      assert.equal(await b.run('COMMIT'), 'ok');
      await assertConflict(a, 'COMMIT');
      await a.run('ROLLBACK');
    },
  );
});

test('a step that reaches a full-text index through a cascade and a trigger leaves no trace', async (t) => {
  const { a, b, other } = await open(
    t,
    'CREATE TABLE author(id INTEGER PRIMARY KEY)',
    'CREATE TABLE post(id INTEGER PRIMARY KEY, author REFERENCES author ON DELETE CASCADE)',
    'CREATE VIRTUAL TABLE words USING fts5(body)',
    'CREATE TRIGGER forget AFTER DELETE ON post BEGIN DELETE FROM words WHERE rowid = old.id; END',
    'INSERT INTO author VALUES (1)',
    'INSERT INTO post VALUES (1, 1)',
    "INSERT INTO words VALUES ('old')",
  );
  const matches = "SELECT count(*) FROM words WHERE words MATCH 'old'";
  await a.run(begin, 'DELETE FROM author');
  await b.run(begin);
  assert.deepEqual([await a.value(matches), await b.value(matches)], ['0', '1']);
  await other.run("INSERT INTO words VALUES ('new')");
  assert.equal(await a.run('COMMIT'), 'ok');
  assert.equal(await other.run("INSERT INTO words (words) VALUES ('integrity-check')"), 'ok');
  assert.equal(await other.value(matches), '0');
});

test('DOS-41 a user who opens thousands is refused, and others and its older ones go on', async (t) => {
  const { leader, a } = await open(t, ...stock);
  await a.run(begin, take);
  const openAs = (user: string) =>
    leader.backend.transact({
      kind: 'open',
      concurrency: 'replayed',
      user,
      requestId: 'r',
      deadlineMs: 1,
    });
  const replies = await Promise.all(Array.from({ length: 3000 }, () => openAs('admin')));
  assert.equal(replies.filter(({ kind }) => kind === 'opened').length, 1023);
  assert.partialDeepStrictEqual(replies.at(-1), { code: 'queue_full' });
  assert.equal((await openAs('other')).kind, 'opened');
  const { transactions } = leader.backend;
  assert.ok(transactions.kill(transactions.listed[1]?.id ?? ''));
  // Many transactions that begin and end meanwhile must not evict the baton of an open one.
  for (let count = 0; count < 1100; count++) {
    const opened = await openAs('admin');
    assert.ok(opened.kind === 'opened');
    await leader.backend.transact({
      kind: 'rollback',
      id: opened.id,
      user: 'admin',
      requestId: 'r',
      deadlineMs: 1,
    });
  }
  assert.equal(await a.run(take, 'COMMIT'), 'ok ok');
  transactions.rollBackIf(() => true);
  assert.equal(transactions.size, 0);
});
