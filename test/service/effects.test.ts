// On every route, nothing succeeds without its effect, and nothing fails with one.
import assert from 'node:assert/strict';
import { after, type TestContext, test } from 'node:test';
import { batch, beginWith, codesOf, execute, HranaClient } from '#test/http/hrana/client.ts';
import { openTestApiServer, type TestApiServer } from '#test/http/test-api-server.ts';

const scope = { after } as unknown as TestContext;
const server = await openTestApiServer(scope);
const lenient = await openTestApiServer(scope, { apiServer: { rqliteHabits: true } });

const postTo = async (to: TestApiServer, path: string, ...statements: readonly string[]) => {
  const body = statements.length === 0 ? '' : JSON.stringify(statements);
  return (await to.send('POST', path, { user: 'admin', body })).text;
};
const post = (path: string, ...statements: readonly string[]) =>
  postTo(server, path, ...statements);
const run = async (...statements: readonly string[]): Promise<void> =>
  assert.doesNotMatch(await post('/db/execute', ...statements), /"error"/, statements.join());
const value = async (sql: string): Promise<unknown> =>
  JSON.parse(await post('/db/query', sql)).results[0].values[0][0];
const begin = async (): Promise<string> =>
  `/db/transaction/${JSON.parse(await post('/db/transaction')).id}`;

const close = { type: 'close' };
const stream = (): HranaClient => new HranaClient([server]);
/** The codes of requests on a stream of their own, without that of `close`. */
const once = async (...requests: readonly object[]): Promise<string> =>
  codesOf(await stream().send(...requests, close))
    .slice(0, -1)
    .join(' ');
const sequence = (sql: string): object => ({ type: 'sequence', sql });

const writePaths = ['/db/execute', '/db/request?transaction', '/db/execute?queue&wait'];

await run('CREATE TABLE purchase(id INTEGER PRIMARY KEY)', 'CREATE TABLE line(purchase, n)');
const purchase = 'INSERT INTO purchase DEFAULT VALUES';
const line = 'INSERT INTO line VALUES (last_insert_rowid(), changes())';
const noChange = 'UPDATE purchase SET id = id WHERE 0';

test('/db refuses a counter that no earlier statement of the request has set', async () => {
  await run(purchase);
  for (const path of writePaths) {
    assert.match(await post(path, line), /needs an earlier INSERT.*statement_refused/, path);
    assert.match(await post(path, noChange, line, purchase), /needs an earlier INSERT/, path);
  }
  for (const sql of [
    'SELECT "Changes" /* a call */ ( )',
    'WITH c AS (SELECT last_insert_rowid()) SELECT * FROM c',
    'CREATE TABLE copy AS SELECT changes()',
    'CREATE TRIGGER t AFTER DELETE ON line BEGIN SELECT 1; DELETE FROM line; END; SELECT changes()',
  ])
    assert.match(await post('/db/request', sql), /needs an earlier/, sql);
  assert.match(await post('/db/query', 'SELECT changes()'), /needs an earlier write/);
  assert.match(await postTo(lenient, '/db/query', 'SELECT changes()'), /needs an earlier write/);
  assert.equal(await value('SELECT count(*) FROM line'), 0);

  await run(`WITH n AS (SELECT 40) INSERT INTO purchase SELECT * FROM n; ${line}`);
  assert.equal(await value("SELECT purchase || ',' || n FROM line"), '40,1');
  assert.match(await post('/db/request', noChange, 'SELECT changes()'), /"values":\[\[0\]\]/);
  await run(
    "SELECT 'changes()' AS changes -- last_insert_rowid()",
    'CREATE TABLE seen(a DEFAULT (last_insert_rowid()))',
    'CREATE TRIGGER note AFTER DELETE ON seen BEGIN SELECT 1; SELECT changes(); END',
  );
});

test('a queued write does not get the counters of the one before it', async () => {
  const path = '/db/execute?queue&wait';
  const [first, second] = await Promise.all([post(path, purchase), post(path, line)]);
  assert.doesNotMatch(first, /error/);
  assert.match(second, /needs an earlier INSERT/);
});

test('a transaction has the counters of its earlier steps, and goes on after a refusal', async () => {
  await run('DELETE FROM line');
  const path = await begin();
  assert.match(await post(path, line), /needs an earlier INSERT/);
  assert.match(await post(path, 'SELECT changes()'), /needs an earlier write/);
  await post(path, 'INSERT INTO purchase VALUES (50)');
  await post(path, line);
  await post(`${path}/commit`);
  assert.equal(await value('SELECT group_concat(purchase) FROM line'), '50');
});

test('a stream has the counters of its earlier statements, and refuses others', async () => {
  await run('DELETE FROM line');
  for (const request of [execute(line), batch([line]), sequence(line), beginWith(line)])
    assert.equal(await once(request), 'SQLITE_AUTH');
  const db = stream();
  assert.equal(await db.run('SELECT changes()', noChange, line), 'SQLITE_AUTH ok SQLITE_AUTH');
  assert.equal(await db.value('SELECT changes()'), '0');
  assert.equal(await db.run('BEGIN'), 'ok');
  const steps = [noChange, noChange, line].map((sql) => ({ stmt: { sql } }));
  const [bulk] = await db.send({ type: 'batch', batch: { steps } });
  const codes = bulk?.response?.result?.step_errors?.map((error) => error?.code);
  assert.deepEqual(codes, [undefined, undefined, 'SQLITE_AUTH']);
  assert.equal(await db.run('INSERT INTO purchase VALUES (60)', 'COMMIT', line), 'ok ok ok');
  assert.equal(await value('SELECT group_concat(purchase) FROM line'), '60');
  await db.send(sequence(`${noChange}; ${noChange}`));
  assert.equal(await db.value('SELECT "last_insert_rowid"()'), '1');

  const ignoring = stream();
  await ignoring.run('INSERT OR IGNORE INTO purchase VALUES (60)');
  assert.equal(await ignoring.value('SELECT last_insert_rowid()'), '0');
});

const trigger = 'CREATE TEMP TRIGGER counted AFTER INSERT ON purchase BEGIN DELETE FROM line; END';
const temporaries = [trigger, 'CREATE TABLE IF NOT EXISTS "temp".scratch(a)'];
const changes = [
  'PRAGMA recursive_triggers = ON',
  'PRAGMA legacy_alter_table(1)',
  'PRAGMA defer_foreign_keys = yes',
  'PRAGMA reverse_unordered_selects = 1',
];
const harmless = [
  'PRAGMA recursive_triggers = OFF',
  'PRAGMA cache_size = -2000',
  'PRAGMA journal_mode = WAL',
];

test('/db refuses a pragma or TEMP object that nothing uses, unless compat.rqlite is on', async () => {
  await postTo(lenient, '/db/execute', 'CREATE TABLE purchase(id); CREATE TABLE line(n)');
  // This also gives the cache a chance to hide the refusal.
  await run('PRAGMA reverse_unordered_selects = 1', 'SELECT 1');
  for (const sql of [...temporaries, ...changes, 'PRAGMA foreign_keys = ON']) {
    for (const path of writePaths)
      assert.match(await post(path, sql), /compat\.rqlite.*statement_refused/, `${path} ${sql}`);
    assert.doesNotMatch(await postTo(lenient, '/db/execute', sql), /"error"/, sql);
  }
  for (const statements of [
    ['BEGIN', trigger, 'COMMIT'],
    [noChange, trigger],
    ['PRAGMA recursive_triggers = ON; PRAGMA busy_timeout = 5'],
  ])
    assert.match(await post('/db/execute', ...statements), /no effect/, statements.join());
  for (const sql of [...harmless, 'PRAGMA foreign_keys = OFF']) await run(sql);
  await run('PRAGMA foreign_keys = OFF', noChange, 'PRAGMA foreign_keys = ON');
  await run('PRAGMA recursive_triggers = ON', trigger, purchase);
  assert.equal(await value('SELECT count(*) FROM line'), 0);

  const path = await begin();
  for (const sql of [trigger, 'PRAGMA recursive_triggers = ON'])
    assert.doesNotMatch(await post(path, sql), /"error"/);
  await post(`${path}/commit`);
});

test('a stream refuses an unused pragma only as it closes, and a lone TEMP object always', async () => {
  for (const sql of [...temporaries, ...changes])
    for (const request of [execute(sql), batch([sql]), sequence(sql)])
      assert.equal(await once(request), 'SQLITE_AUTH', JSON.stringify(request));
  for (const sql of [...harmless, 'PRAGMA foreign_keys = ON'])
    assert.equal(await once(execute(sql)), 'ok', sql);
  const recursive = execute('PRAGMA recursive_triggers = ON');
  assert.equal(await once(recursive, execute('PRAGMA cache_size = 9')), 'SQLITE_AUTH ok');
  assert.equal(await once(recursive, execute(noChange)), 'ok ok');
  const db = stream();
  assert.equal(await db.run('PRAGMA recursive_triggers = ON', trigger), 'ok SQLITE_AUTH');
  assert.equal(await db.value('PRAGMA recursive_triggers'), '1');
  assert.equal(await db.run('BEGIN', trigger, 'ROLLBACK'), 'ok ok ok');
});

test('a write whose rows cannot be returned is rolled back', async () => {
  await run('CREATE TABLE outbox(a)', 'INSERT INTO outbox VALUES (1)');
  const large = 'zeroblob(20000000)';
  const drain = `DELETE FROM outbox RETURNING ${large}`;
  const tooLarge = /rolled back.*result_too_large/;
  for (const path of writePaths) assert.match(await post(path, drain), tooLarge, path);
  const readAndDrain = [`SELECT ${large}`, 'DELETE FROM outbox'];
  assert.match(await post('/db/request?transaction', ...readAndDrain), tooLarge);
  assert.match(await post('/db/request', 'BEGIN', ...readAndDrain, 'COMMIT'), tooLarge);
  const path = await begin();
  assert.match(await post(path, drain), tooLarge);
  assert.match(await post(`${path}/commit`), /transaction_ended/);
  for (const request of [execute(drain), batch([drain]), batch(readAndDrain)])
    assert.equal(await once(request), 'RESPONSE_TOO_LARGE');
  assert.match(await stream().run('BEGIN', drain, 'COMMIT'), /^ok (TRANSACTION_TOO_LARGE) \1$/);
  assert.equal(await value('SELECT count(*) FROM outbox'), 1);
});

test('a default may call an unknown function, and only an INSERT that needs it fails', async () => {
  await run('CREATE TABLE flow(id DEFAULT (gen_random_uuid()), name)');
  await run("INSERT INTO flow VALUES ('a', 1)", 'UPDATE flow SET name = 2 RETURNING *');
  for (const path of writePaths)
    assert.match(await post(path, 'INSERT INTO flow(name) VALUES (3)'), /unknown function/);
  const alter = 'ALTER TABLE flow ALTER COLUMN name TO name DEFAULT (uuid())';
  assert.equal(await stream().run(alter, 'CREATE INDEX by_id ON flow(id)'), 'ok ok');
  assert.equal(await value('SELECT group_concat(id || name) FROM flow'), 'a2');
  for (const call of ["load_extension('a')", 'sqlite_version()', 'sqlite_rename_test()'])
    assert.match(await post('/db/execute', `CREATE TABLE bad(a DEFAULT (${call}))`), /refused/);
});
