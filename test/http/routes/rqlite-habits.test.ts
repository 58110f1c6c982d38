// Mistakes that rqlite lets pass are errors on /db and in the shell, unless compat.rqlite is on.
import assert from 'node:assert/strict';
import { after, type TestContext, test } from 'node:test';
import type { ApiServerOptions } from '#http/api-server.ts';
import { openTestApiServer } from '#test/http/test-api-server.ts';

interface Body {
  readonly results?: readonly { readonly error?: string; readonly values?: unknown[][] }[];
  readonly error?: string;
  readonly id?: string;
}

const open = async (apiServer: Partial<ApiServerOptions>) => {
  const server = await openTestApiServer({ after } as unknown as TestContext, { apiServer });
  const post = async (path: string, body: unknown, headers = {}) => {
    const text = typeof body === 'string' ? body : JSON.stringify(body);
    const response = await server.send('POST', path, { user: 'admin', body: text, headers });
    return { ...response, json: JSON.parse(response.text) as Body };
  };
  const rows = async (sql: string) =>
    (await post('/db/query', [sql])).json.results?.[0]?.values ?? [];
  const run = async (...statements: readonly unknown[]): Promise<void> =>
    assert.doesNotMatch((await post('/db/execute', statements)).text, /"error"/);
  /** Runs one statement on the route of the shell. */
  const shell = async (sql: string): Promise<string> =>
    (await post('/db/pipeline', { requests: [{ type: 'execute', stmt: { sql } }] })).text;
  return { server, post, rows, run, shell };
};

const strict = await open({});
const lenient = await open({ rqliteHabits: true });

/** Forwards to `leader`, and has the other value of the setting, as during an upgrade. */
const followerOf = async (leader: typeof strict) => {
  const follower = await open({ rqliteHabits: leader === strict });
  const { backend } = follower.server;
  const leaderView = {
    name: 'n2',
    apiUrl: 'https://127.0.0.1:4003',
    peerAddress: '127.0.0.1:4004',
  };
  backend.viewOverrides = { role: 'follower', leader: leaderView, leaderContactMs: 15 };
  backend.leaderApiServer = leader.server.apiServer.serveForwarded;
  return follower;
};
const [strictsFollower, lenientsFollower] = [await followerOf(strict), await followerOf(lenient)];

const writePaths = ['/db/execute', '/db/request', '/db/execute?queue&wait'];

const invoices = `DROP TABLE IF EXISTS invoice; CREATE TABLE invoice(status);
  INSERT INTO invoice VALUES ("paid"), (lower("OP") || "en")`;
const misspelt = `DELETE FROM "invoice" WHERE "stauts" <> 'paid'`;
const misspeltError = /no such column: \\"stauts\\".*single-quotes.*compat\.rqlite/;

test('a misspelt column in double quotes is an error, and a value of an INSERT is a string', async () => {
  const { post, rows, run, shell } = strict;
  await run(invoices);
  for (const path of writePaths) assert.match((await post(path, [misspelt])).text, misspeltError);
  assert.match((await post('/db/query', ['SELECT "stauts" FROM invoice'])).text, misspeltError);
  const { id } = (await post('/db/transaction', '')).json;
  assert.match((await post(`/db/transaction/${id}`, [misspelt])).text, misspeltError);
  await post(`/db/transaction/${id}/commit`, '');
  assert.match(await shell(misspelt), misspeltError);
  await shell('INSERT INTO "invoice" ("status") VALUES ("due")');
  await run(['INSERT INTO invoice VALUES ("late"), (?)', 'lost']);
  const statuses = (await rows('SELECT * FROM invoice')).flat();
  assert.deepEqual(statuses, ['paid', 'open', 'due', 'late', 'lost']);
});

test('SQL text that is loaded has double-quoted strings only where a dump needs them', async () => {
  await strict.run(invoices);
  const { text } = await strict.post('/db/load', 'DELETE FROM invoice WHERE status = "open";');
  assert.match(text, /no such column/);
  await strict.post('/db/load', 'INSERT INTO invoice VALUES ("due");');
  assert.deepEqual(await strict.rows('SELECT * FROM invoice'), [['paid'], ['open'], ['due']]);
});

test("with the leader's compat.rqlite, double quotes make a string on /db, but not in the shell", async () => {
  for (const { post } of [lenient, lenientsFollower]) {
    await lenient.run(invoices);
    assert.match(await lenient.shell(misspelt), misspeltError);
    await post('/db/execute', [misspelt]);
    assert.deepEqual(await lenient.rows('SELECT * FROM invoice'), []);
  }
});

test('compat.doubleQuotedStrings wins over compat.rqlite', async () => {
  const { post } = await open({ rqliteHabits: true, doubleQuotedStrings: false });
  assert.match((await post('/db/query', ['SELECT "text"'])).text, /no such column/);
});

const accounts = `DROP TABLE IF EXISTS account;
  CREATE TABLE account(id INTEGER PRIMARY KEY, cents CHECK (cents >= 0));
  INSERT INTO account VALUES (1, 10), (2, 0)`;
const credit = 'UPDATE account SET cents = cents + 50 WHERE id = 2';
const debit = 'UPDATE account SET cents = cents - 50 WHERE id = 1';
const opening = (id: number): string => `INSERT INTO account VALUES (${id}, 0)`;
const balances = async ({ rows }: typeof strict): Promise<string> =>
  (await rows('SELECT id, cents FROM account')).join(' ');

const failedTransactions: Readonly<Record<string, readonly unknown[]>> = {
  'a constraint': ['BEGIN', credit, debit, 'COMMIT'],
  'a missing table': ['BEGIN IMMEDIATE', credit, 'DELETE FROM missing', 'END'],
  'a failed read': ['BEGIN', credit, "SELECT json('{')", 'COMMIT'],
  'a missing parameter': ['BEGIN', credit, ['DELETE FROM account WHERE id = ?'], 'COMMIT'],
  'a conflict that rolls back': ['BEGIN', 'INSERT OR ROLLBACK INTO account VALUES (1, 0)', credit],
  'a failure after SAVEPOINT': ['SAVEPOINT s', credit, debit, 'RELEASE s'],
  'a failure within a text': [`BEGIN; ${credit}; ${debit}`, '-- a comment', `${credit}; COMMIT`],
  'a misspelt BEGIN': ['START TRANSACTION', credit, debit, 'COMMIT'],
  'a skipped BEGIN': [`${debit}; BEGIN`, credit, 'COMMIT'],
  'a second BEGIN': ['BEGIN', credit, 'BEGIN', 'COMMIT'],
};

for (const [name, statements] of Object.entries(failedTransactions)) {
  test(`${name} undoes the request's own transaction, and ends the request`, async () => {
    for (const path of writePaths) {
      await strict.run(accounts);
      const { json } = await strict.post(path, [opening(3), ...statements, opening(4)]);
      assert.match(json.error ?? '', /rolled back.*compat\.rqlite/);
      assert.equal(await balances(strict), '1,10 2,0 3,0');
    }
  });
}

test('each statement after a failed transaction has a result, and a retry gets the error again', async () => {
  await strict.run(accounts);
  const send = () =>
    strict.post('/db/execute', ['BEGIN', credit, debit, 'COMMIT', opening(3)], {
      'Idempotency-Key': 'transfer',
    });
  const { json } = await send();
  const skipped = { error: 'not run: a transaction in this request failed' };
  const failed = { error: 'CHECK constraint failed: cents >= 0' };
  assert.deepEqual(json.results, [{}, { rows_affected: 1 }, failed, skipped, skipped]);
  assert.match(json.error ?? '', /^CHECK constraint failed/);
  assert.deepEqual((await send()).json, json);
  assert.equal(await balances(strict), '1,10 2,0');
});

test('a failure outside a transaction does not end the request', async () => {
  await strict.run(accounts);
  const { json } = await strict.post('/db/execute', [debit, 'BEGIN', credit, 'END', debit, credit]);
  assert.equal(json.error, undefined);
  assert.equal(await balances(strict), '1,10 2,100');
});

test("the leader's compat.rqlite decides whether a failed transaction continues", async () => {
  for (const [leader, node, expected] of [
    [lenient, lenient, '1,10 2,50'],
    [lenient, lenientsFollower, '1,10 2,50'],
    [strict, strictsFollower, '1,10 2,0'],
  ] as const) {
    await leader.run(accounts);
    await node.post('/db/execute', ['BEGIN', credit, debit, 'COMMIT']);
    assert.equal(await balances(leader), expected);
  }
});

const hex = "x'61646d696e'";
const names = 'DROP TABLE IF EXISTS name; CREATE TABLE name(v TEXT)';
const stored = 'SELECT typeof(v), length(v) FROM name';

test("a parameter of the form x'...' is refused, unless raw_values says that it is text", async () => {
  const { post, rows, run } = strict;
  await run(names);
  for (const path of [...writePaths, '/db/query']) {
    for (const value of [hex, { v: " X'00' " }]) {
      const { status, json } = await post(path, [['INSERT INTO name VALUES (:v)', value]]);
      assert.equal(status, 400);
      assert.match(json.error ?? '', /raw_values.*array of bytes.*compat\.rqlite/);
    }
  }
  await post('/db/execute?raw_values', [['INSERT INTO name VALUES (?), (?)', hex, [1, 2]]]);
  assert.equal((await rows(stored)).join(' '), 'text,13 blob,2');
});

test('with compat.rqlite it is a BLOB, unless raw_values says that it is text', async () => {
  await lenient.run(names, ['INSERT INTO name VALUES (?)', hex]);
  await lenient.post('/db/execute?raw_values', [['INSERT INTO name VALUES (?)', hex]]);
  assert.equal((await lenient.rows(stored)).join(' '), 'blob,5 text,13');
});

test("times come back as they were stored, and in RFC 3339 with the leader's compat.rqlite", async () => {
  const asStored = ['2026-03-01 10:00:00', 20260301, true];
  const converted = ['2026-03-01T10:00:00Z', '1970-08-23T11:51:41Z', true];
  for (const [at, [leader, node, expected]] of (
    [
      [strict, strict, asStored],
      [strict, strictsFollower, asStored],
      [lenient, lenient, converted],
      [lenient, lenientsFollower, converted],
    ] as const
  ).entries()) {
    await leader.run(
      'DROP TABLE IF EXISTS event; CREATE TABLE event(a DATETIME, b DATE, c BOOLEAN)',
    );
    const insert = "INSERT INTO event VALUES ('2026-03-01 10:00:00', 20260301, 1) RETURNING *";
    const written = await node.post('/db/request', [insert, 'SELECT * FROM event'], {
      'Idempotency-Key': `event-${at}`,
    });
    assert.deepEqual(written.json.results?.[1]?.values, [expected]);
    assert.deepEqual(await node.rows('SELECT * FROM event'), [expected]);
  }
});

test('a flag that is false is not set, except with compat.rqlite', async () => {
  const isQueued = async ({ post }: typeof strict, value: string): Promise<boolean> =>
    'sequence_number' in (await post(`/db/execute?wait&queue${value}`, ['SELECT 1'])).json;
  for (const value of ['=false', '=0', '=False'])
    assert.equal(await isQueued(strict, value), false);
  for (const value of ['', '=', '=true', '=1']) assert.equal(await isQueued(strict, value), true);
  assert.equal(await isQueued(lenient, '=false'), true);
  assert.equal((await strict.post('/db/query?freshness_strict=false', ['SELECT 1'])).status, 200);
  const whoami = await strict.server.send('GET', '/whoami?pretty=false&_=1', { user: 'admin' });
  assert.match(whoami.text, /^\{"user"/);
});

test('a route that runs SQL refuses an unknown name or value, except with compat.rqlite', async () => {
  await strict.run(accounts);
  const paths = ['execute', 'query', 'request', 'load', 'pipeline', 'transaction'];
  for (const path of [...paths, 'transaction/read-only', 'transaction/a', 'transaction/a/commit']) {
    const { status, json } = await strict.post(`/db/${path}?transactional`, [credit, debit]);
    assert.equal(status, 400, path);
    assert.match(json.error ?? '', /"transactional"; did you mean transaction\? compat\.rqlite/);
  }
  for (const [query, error] of [
    ['atomic=true', /"atomic"; did you mean transaction\?/],
    ['Queue', /did you mean queue\?/],
    ['__proto__=1', /unknown query parameter/],
    ['transaction=no', /transaction must be one of true, 1, false, 0; compat\.rqlite/],
    ['level=strnog', /level must be one of none, weak/],
  ] as const) {
    assert.match((await strict.post(`/db/execute?${query}`, [credit])).json.error ?? '', error);
    assert.equal((await lenient.post(`/db/execute?${query}`, ['SELECT 1'])).status, 200);
  }
  assert.equal(await balances(strict), '1,10 2,0');
  const known = 'level=STRONG&noparse&norwrandom&norwtime&retries=2&nonvoters&timings=true';
  assert.equal((await strict.post(`/db/execute?${known}`, [credit])).status, 200);
});

test('/status says whether compat.rqlite is on', async () => {
  const statusOf = async ({ server }: typeof strict) =>
    (await server.send('GET', '/status', { user: 'admin' })).text;
  assert.match(await statusOf(lenient), /"loosened_by":"compat\.rqlite"/);
  assert.doesNotMatch(await statusOf(strict), /loosened_by/);
});
