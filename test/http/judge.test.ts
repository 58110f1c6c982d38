// Judging: what is remembered, what is asked anew, and what may go into the log.
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import type { Verdict } from '#command/verdict.ts';
import { Judge, type Judged, type Judgement } from '#http/data/judge.ts';
import { VerdictCache } from '#http/data/verdict-cache.ts';
import { LocalBackend } from './local-backend.ts';
import { openTestFront, proposedTo } from './test-front.ts';

const openBackend = (context: TestContext): LocalBackend => {
  const folder = mkdtempSync(join(tmpdir(), 'stockade-judge-'));
  const backend = new LocalBackend(folder);
  context.after(() => {
    backend.close();
    rmSync(folder, { recursive: true, force: true });
  });
  return backend;
};

/** A request of these texts, in this order. */
const requestOf = (...ordered: readonly string[]): Judged => {
  const texts = [...new Set(ordered)];
  const statements = ordered.map((text) => ({
    text: texts.indexOf(text),
    positional: [],
    named: [],
  }));
  return { user: 'ada', tables: undefined, requestId: 'r', texts, statements };
};

const judged = async (judge: Judge, request: Judged) => {
  const judgement = await new Promise<Judgement>((resolve) => judge.judge(request, resolve));
  return judgement.kind === 'judged' ? judgement : assert.fail(judgement.answer.message);
};

const allowed: Verdict = {
  kind: 'allowed',
  access: 'read',
  returnsRows: true,
  parameters: 0,
  reads: [],
  writes: [],
  cost: 'small',
  copies: 1,
  steps: 0,
  searches: 0,
  bytes: 0,
  touches: 0,
  moves: [],
  holds: 'always',
  frees: false,
  unordered: false,
  onlyInQueries: false,
  scans: [],
  fills: [],
};

test('a text that cannot be prepared goes into the log as its stand-in only', async (context) => {
  const judge = new Judge(openBackend(context), false, () => {});
  const { texts, faulty } = await judged(judge, requestOf('SELECT 1', 'SELECT * FROM nope'));
  assert.equal(faulty, true);
  assert.equal(texts[0], 'SELECT 1');
  assert.ok(!texts.includes('SELECT * FROM nope'));
});

test('a text that cannot be prepared now is not run when it can be at apply', async (context) => {
  const { send, backend } = await openTestFront(context);
  const commands = proposedTo(backend);
  const body = '["INSERT INTO later VALUES(1)"]';
  const answer = await send('POST', '/db/execute', { user: 'admin', body });
  assert.equal(answer.text, '{"results":[{"error":"no such table: later"}]}');
  const proposed = commands.flatMap(({ texts }) => texts);
  assert.equal(proposed.length, 1);
  assert.ok(!proposed.includes('INSERT INTO later VALUES(1)'));
});

test('a text used before and behind a change of the schema is judged at each place', async (context) => {
  const backend = openBackend(context);
  const judge = new Judge(backend, false, () => {});
  const insert = 'INSERT INTO t VALUES(1)';
  const { texts, statements, access } = await judged(
    judge,
    requestOf(insert, 'CREATE TABLE t(a)', insert),
  );
  assert.equal(access, 'schema');
  assert.equal(backend.calls.judge, 2);
  const run = statements.map((statement) => texts[statement.text]);
  assert.notEqual(run[0], insert);
  assert.deepEqual(run.slice(1), ['CREATE TABLE t(a)', insert]);
});

test('a trigger made in the request cannot hide behind a verdict from before it', async (context) => {
  const backend = openBackend(context);
  const judge = new Judge(backend, false, () => {});
  const request = requestOf(
    'CREATE TABLE t(a)',
    'INSERT INTO t VALUES(1)',
    `CREATE TRIGGER g AFTER INSERT ON t BEGIN
       INSERT INTO t SELECT a FROM t, t AS u, t AS v, t AS w; END`,
    'INSERT INTO t VALUES(1)',
  );
  await new Promise((resolve) => judge.judge(request, resolve));
  assert.equal(backend.calls.judge, 2);
});

test('verdicts behind a change of the schema are not remembered for requests without it', async (context) => {
  const backend = openBackend(context);
  const judge = new Judge(backend, false, () => {});
  await judged(judge, requestOf('CREATE TABLE t(a)', 'SELECT a FROM t'));
  const { faulty } = await judged(judge, requestOf('SELECT a FROM t'));
  assert.equal(faulty, true);
});

test('a single change of the schema is remembered like any text', async (context) => {
  const backend = openBackend(context);
  const judge = new Judge(backend, false, () => {});
  await judged(judge, requestOf('CREATE TABLE t(a)'));
  await judged(judge, requestOf('CREATE TABLE t(a)'));
  assert.equal(backend.calls.judge, 1);
});

test('verdicts of an older schema are dropped when a newer one is heard of, and never come back', () => {
  const cache = new VerdictCache();
  cache.set(5, 'a', allowed, 0);
  assert.equal(cache.get('a', 0), allowed);
  cache.set(4, 'b', allowed, 0);
  assert.equal(cache.get('b', 0), undefined);
  cache.advance(4);
  assert.equal(cache.get('a', 0), allowed);
  cache.advance(6);
  assert.equal(cache.get('a', 0), undefined);
});

test('the memory of verdicts is bounded; what is used stays longest', () => {
  const cache = new VerdictCache();
  for (let count = 0; count < 30_000; count++) {
    cache.set(1, `text ${count}`, allowed, 0);
    cache.get('text 0', 0);
  }
  assert.equal(cache.get('text 0', 0), allowed);
  assert.equal(cache.get('text 1', 0), undefined);
  cache.set(1, 'x'.repeat(100_000), allowed, 0);
  assert.equal(cache.get('x'.repeat(100_000), 0), undefined);
});

test('a verdict on a write that follows from the rows of a table is forgotten, or not remembered', () => {
  const cache = new VerdictCache();
  const write: Verdict = { ...allowed, access: 'write' };
  const awhile: Verdict = { ...write, holds: 'awhile' };
  cache.set(1, 'always', write, 5);
  cache.set(1, 'awhile', awhile, 5);
  cache.set(1, 'once', { ...write, holds: 'once' }, 5);
  cache.set(1, 'a read', { ...allowed, holds: 'once' }, 5);
  assert.equal(cache.get('once', 5), undefined);
  assert.equal(cache.get('awhile', 1005), awhile);
  assert.equal(cache.get('awhile', 1006), undefined);
  assert.equal(cache.get('always', 10_000), write);
  assert.notEqual(cache.get('a read', 10_000), undefined);
});

test('writes that are small one by one are large together, rows that were sent are not', async (context) => {
  const { send, backend } = await openTestFront(context);
  const rows = Array.from({ length: 1000 }, (_, at) => `(${at})`).join();
  const body = JSON.stringify(['CREATE TABLE t(a)', `INSERT INTO t VALUES${rows}`]);
  await send('POST', '/db/execute', { user: 'admin', body });
  const judge = new Judge(backend, false, () => {});
  const costOf = async (...ordered: readonly string[]): Promise<string> =>
    (await judged(judge, requestOf(...ordered))).cost;
  const update = 'UPDATE t SET a = a + 1';
  assert.equal(await costOf(update), 'small');
  assert.equal(await costOf(...Array.from({ length: 100 }, () => update)), 'large');
  const texts = Array.from({ length: 100 }, (_, at) => `INSERT INTO t VALUES(${at}), ${rows}`);
  assert.equal(await costOf(...texts), 'small');
});

test('a request is large that makes longer and longer what it has written itself, honest bulks are not', async (context) => {
  const { send, backend } = await openTestFront(context);
  const columns = 'id INTEGER PRIMARY KEY, a, b, first, last, name';
  const body = JSON.stringify([
    `CREATE TABLE s(${columns}, whole AS (first || ' ' || last) STORED)`,
    `CREATE TABLE t(${columns})`,
    'CREATE TABLE audit(a, b)',
    `CREATE TRIGGER g AFTER UPDATE ON s BEGIN
      INSERT INTO audit VALUES(old.first || new.first, json_array(old.b, new.b)); END`,
  ]);
  await send('POST', '/db/execute', { user: 'admin', body });
  const judge = new Judge(backend, false, () => {});
  const costOf = async (times: number, ...texts: readonly string[]): Promise<string> =>
    (await judged(judge, requestOf(...Array.from({ length: times }, () => texts).flat()))).cost;
  const doubling = 'UPDATE t SET a = a || a WHERE id = 1';
  assert.equal(await costOf(3, doubling), 'small');
  assert.equal(await costOf(22, doubling), 'large');
  assert.equal(await costOf(1, Array.from({ length: 22 }, () => doubling).join(';')), 'large');
  // Back and forth between columns or tables, or along a row of them.
  assert.equal(await costOf(9, 'UPDATE s SET b = a || a', 'UPDATE s SET a = b'), 'large');
  const [there, back] = [
    'INSERT INTO t(a) SELECT a || a FROM s',
    'REPLACE INTO s(id, a) SELECT id, a FROM t',
  ];
  assert.equal(await costOf(9, there, back), 'large');
  const tables = Array.from({ length: 9 }, (_, at) => `CREATE TABLE c${at} AS SELECT a FROM s`);
  await send('POST', '/db/execute', { user: 'admin', body: JSON.stringify(tables) });
  const chain = tables
    .slice(1)
    .map((_, at) => `INSERT INTO c${at + 1} SELECT a || a FROM c${at} WHERE rowid = 1`);
  assert.equal(await costOf(1, ...chain), 'large');
  for (const text of [
    "UPDATE s SET name = first || ' ' || last WHERE id = ?",
    "UPDATE t SET a = a || ' and more' WHERE id = ?",
    'UPDATE s SET first = ?, b = b + 1 WHERE id = ?',
    "UPDATE t SET a = json_set(a, '$.n', ?), b = b + 1 WHERE id = ?",
    'INSERT INTO s(a, b) VALUES(?, ?)',
  ]) {
    assert.equal(await costOf(1000, text), 'small', text);
  }
  const named = "UPDATE s SET name = first || ' ' || last WHERE id = ?";
  assert.equal(await costOf(500, 'UPDATE s SET first = ?, last = ? WHERE id = ?', named), 'small');
});

test('what the writes of a request make of little is added up, as is how often they touch what is stored', async (context) => {
  const { send, backend } = await openTestFront(context);
  const body = JSON.stringify(['CREATE TABLE t(id INTEGER PRIMARY KEY, a, n)']);
  await send('POST', '/db/execute', { user: 'admin', body });
  const judge = new Judge(backend, false, () => {});
  const costOf = async (times: number, text: string): Promise<string> =>
    (await judged(judge, requestOf(...Array.from({ length: times }, () => text)))).cost;
  const made = 'INSERT INTO t(a) VALUES(length(hex(zeroblob(500000))))';
  assert.equal(await costOf(10, made), 'small');
  assert.equal(await costOf(1000, made), 'large');
  // Each may write a long text of the same row anew.
  assert.equal(await costOf(1000, 'UPDATE t SET n = n + 1 WHERE id = 1'), 'small');
  assert.equal(await costOf(1001, 'UPDATE t SET n = n + 1 WHERE id = 1'), 'large');
  assert.equal(await costOf(1001, 'UPDATE t SET n = 1'), 'large');
  assert.equal(await costOf(10_000, 'REPLACE INTO t VALUES(1, 2, 3)'), 'small');
  const beside = Array.from({ length: 1000 }, () => 'SELECT length(a || 1) FROM t WHERE id = 1');
  const { cost } = await judged(judge, requestOf(...beside, 'UPDATE t SET n = 1 WHERE id = 1'));
  assert.equal(cost, 'large');
  const id = 'INSERT INTO t(a) VALUES(lower(hex(randomblob(16))))';
  assert.equal(await costOf(10_000, id), 'small');
});

test('a write that is small by its text is large with long parameters that it multiplies', async (context) => {
  const { send, backend } = await openTestFront(context);
  const body = JSON.stringify(['CREATE TABLE t(a)', 'INSERT INTO t VALUES(1), (2), (3)']);
  await send('POST', '/db/execute', { user: 'admin', body });
  const judge = new Judge(backend, false, () => {});
  const costOf = async (text: string, value: string | Uint8Array): Promise<string> => {
    const request = requestOf(text);
    const statements = request.statements.map((one) => ({ ...one, positional: [value] }));
    return (await judged(judge, { ...request, statements })).cost;
  };
  const long = 'x'.repeat(600_000);
  assert.equal(await costOf('INSERT INTO t VALUES(?)', long), 'small');
  assert.equal(await costOf('INSERT INTO t VALUES(hex(?))', long), 'large');
  assert.equal(await costOf('UPDATE t SET a = ?', long), 'large');
  assert.equal(await costOf('UPDATE t SET a = ?', Buffer.from(long)), 'large');
  assert.equal(await costOf('UPDATE t SET a = ?', 'short'), 'small');
  assert.equal(await costOf('INSERT INTO t VALUES(instr(?1, ?1 || 1))', 'short'), 'large');
  assert.equal(await costOf("INSERT INTO t VALUES(instr('x', ?))", long), 'large');
  assert.equal(await costOf('UPDATE t SET a = 1 WHERE a LIKE ?', 'a name%'), 'small');
});

test('a value behind names goes into the log so that versions without places bind it alike', async (context) => {
  const { send, backend } = await openTestFront(context);
  const commands = proposedTo(backend);
  const write = async (body: string): Promise<string> =>
    (await send('POST', '/db/execute', { user: 'admin', body })).text;
  await write('["CREATE TABLE t(a, b, c, d)"]');
  const insert = 'INSERT INTO t VALUES(?, :x, ?, :y)';
  await write(
    `[["${insert}", {"y": 1}, 2, 3, {"x": 4}], ["${insert}", 5, {"x": 6, "y": 7}, 8, 9]]`,
  );
  const found = await send('POST', '/db/query', { user: 'admin', body: '["SELECT * FROM t"]' });
  // By rqlite's driver: values count from the place where they stand, names go where they are.
  assert.match(found.text, /"values":\[\[null,4,3,1\],\[5,6,null,7\]\]/);
  assert.deepEqual(
    commands.flatMap(({ statements }) => statements).map(({ places }) => places),
    [undefined, undefined, undefined],
  );
  const short = await write(`[["${insert}", {"x": 1}, 2]]`);
  assert.match(short, /not enough args to execute query: want 4 got 2/);
});

test('rows that a request adds count for the statements behind them', async (context) => {
  const { send, backend } = await openTestFront(context);
  await send('POST', '/db/execute', { user: 'admin', body: '["CREATE TABLE grows(a)"]' });
  const judge = new Judge(backend, false, () => {});
  const doubling = 'INSERT INTO grows SELECT * FROM grows';
  assert.equal((await judged(judge, requestOf(doubling, doubling))).cost, 'large');
  const ordinary = requestOf('INSERT INTO grows VALUES (1)', 'UPDATE grows SET a = 2');
  assert.equal((await judged(judge, ordinary)).cost, 'small');
});

test('a queued change of the schema that fails takes no later write with it', async (context) => {
  const { send } = await openTestFront(context);
  const write = (query: string, text: string) =>
    send('POST', `/db/execute${query}`, { user: 'admin', body: JSON.stringify([text]) });
  await write('', 'CREATE TABLE twice(a); INSERT INTO twice VALUES (1), (1)');
  await write('?queue', 'CREATE UNIQUE INDEX once ON twice(a)');
  await write('?queue&wait', 'INSERT INTO twice VALUES (2)');
  assert.match((await write('', 'DELETE FROM twice')).text, /"rows_affected":3/);
});

test('queries that go into the log cost what they cost now, and together', async (context) => {
  const { send, backend } = await openTestFront(context);
  const write = (text: string) =>
    send('POST', '/db/execute', { user: 'admin', body: JSON.stringify([text]) });
  const judge = new Judge(backend, false, () => {});
  const costOf = async (...texts: readonly string[]) =>
    (await judged(judge, requestOf(...texts))).cost;
  const join = `SELECT count(*) FROM n, (VALUES (1)${', (1)'.repeat(99)})`;
  await write('CREATE TABLE n(a)');
  assert.equal(await costOf(join), 'small');
  await write(`INSERT INTO n VALUES (1)${', (1)'.repeat(999)}`);
  assert.equal(await costOf(join), 'large');
  assert.equal(await costOf(...Array.from({ length: 100 }, () => 'SELECT sum(a) FROM n')), 'large');
  assert.equal(await costOf('PRAGMA function_list;'.repeat(100)), 'large');
});

test('a query that could fail on some nodes only does not go into the log', async (context) => {
  const judge = new Judge(openBackend(context), false, () => {});
  const request = requestOf(
    'SELECT sqlite_version()',
    "SELECT count(*) FROM sqlite_master WHERE type IN ('table', 'view')",
    "SELECT json(iif(sqlite_version() > '3.50', 'x', '1'))",
  );
  assert.deepEqual((await judged(judge, request)).looks, [2]);
});

test('odd parameters are errors, not the end of a writer', async (context) => {
  const { send } = await openTestFront(context);
  for (const [body, answer] of [
    ['[["SELECT :a, @a", 1, 2]]', /different values/],
    ['["PRAGMA table_info(?32766)"]', /leave too many out/],
  ] as const) {
    assert.match((await send('POST', '/db/execute', { user: 'admin', body })).text, answer);
  }
});
