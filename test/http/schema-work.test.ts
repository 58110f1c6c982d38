// Many changes of the schema in one request: what is refused, and what goes through.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { openTestFront } from './test-front.ts';

const times = (count: number, make: (at: number) => string): readonly string[] =>
  Array.from({ length: count }, (_, at) => make(at));

/** A view whose text is worth thousands of tables, and is made at once. */
const bulky = `CREATE VIEW bulky AS SELECT 1 IN (${times(50_000, () => '1').join()})`;

const open = async (context: TestContext) => {
  const front = await openTestFront(context);
  const execute = (statements: readonly string[], query = '', user = 'reader-writer') =>
    front.send('POST', `/db/execute${query}`, {
      user,
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(statements),
    });
  const load = (statements: readonly string[], user = 'only-load') =>
    front.send('POST', '/db/load', {
      user,
      headers: { 'content-type': 'text/plain' },
      body: `${statements.join(';\n')};`,
    });
  return { execute, load };
};

const drops = times(90, () => 'DROP VIEW IF EXISTS none');
const needsTransaction = /too long; send them with transaction/;
const done = /^\{"results":\[(?!.*"error")/;

test('changes that are too many without transaction go with it, or with heavy', async (context) => {
  const { execute } = await open(context);
  // What the request itself makes counts.
  const refused = await execute([bulky, ...drops]);
  assert.match(refused.text, /statement_too_expensive/);
  assert.match(refused.text, needsTransaction);
  assert.match((await execute([bulky])).text, done);
  assert.match((await execute([drops.join(';')])).text, needsTransaction);
  assert.match((await execute(drops, '?transaction')).text, done);
  assert.match((await execute(drops, '', 'heavy-writer')).text, done);
});

test('renames that are too many with transaction are told how many go', async (context) => {
  const { execute } = await open(context);
  await execute([bulky, 'CREATE TABLE t(a)']);
  const renames = times(200, () => 'ALTER TABLE t RENAME a TO a');
  const { text } = await execute(renames, '?transaction');
  assert.match(text, /split them into requests of at most 2\d,/);
  assert.match((await execute(renames.slice(0, 1))).text, done);
});

test('CREATEs share a reading of the schema, unless anything parts them', async (context) => {
  const { execute } = await open(context);
  const create = 'CREATE TABLE IF NOT EXISTS t(a)';
  await execute([bulky, create]);
  assert.match((await execute(times(120, () => create))).text, done);
  for (const between of ['INSERT INTO t VALUES (1)', 'INSERT INTO none VALUES (1)', '-- no']) {
    const parted = times(240, (at) => (at % 2 === 0 ? create : between));
    assert.match((await execute(parted)).text, needsTransaction, between);
  }
});

test('a text that is loaded has the same bound, also by counters in it', async (context) => {
  const { execute, load } = await open(context);
  const create = 'CREATE TABLE IF NOT EXISTS t(a INTEGER PRIMARY KEY AUTOINCREMENT)';
  await execute([bulky, create]);
  assert.match((await load(drops)).text, needsTransaction);
  const counter = "INSERT INTO sqlite_sequence VALUES('t',1)";
  const parted = times(240, (at) => (at % 2 === 0 ? create : counter));
  assert.match((await load(parted)).text, needsTransaction);
  assert.match((await load(['BEGIN', ...drops, 'COMMIT'])).text, done);
});
