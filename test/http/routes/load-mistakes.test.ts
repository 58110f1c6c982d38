// In loaded SQL, "text" is a string only where dumps need it, and a counter needs an earlier write,
// whichever plan runs the text.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { localLoadsIn } from '../local-load.ts';
import { openTestApiServer, type TestApiServerOptions } from '../test-api-server.ts';

const plans = ['', '?plan=write', '?plan=step', '?plan=copy'];
const dump = `CREATE TABLE invoice(status CHECK (status IN ("paid", "open")));
  CREATE VIEW unpaid AS SELECT * FROM invoice WHERE status <> "paid";
  INSERT INTO invoice VALUES ("paid"), ("open");`;

const open = async (t: TestContext, apiServer: TestApiServerOptions['apiServer']) => {
  const { send, backend } = await openTestApiServer(t, { apiServer: { ...apiServer } });
  backend.openLoad = localLoadsIn(backend);
  const post = async (path: string, body: string, type: string) =>
    (await send('POST', path, { user: 'admin', body, headers: { 'content-type': type } })).text;
  const load = (plan: string, sql: string) => post(`/db/load${plan}`, sql, 'text/plain');
  const count = async (table: string): Promise<number> => {
    const body = JSON.stringify([`SELECT count(*) FROM ${table}`]);
    return JSON.parse(await post('/db/query', body, 'application/json')).results[0].values[0][0];
  };
  return { load, count };
};

test('a misspelt column in loaded SQL is an error, and a dump still loads', async (t) => {
  const { load, count } = await open(t, { doubleQuotedStrings: 'in-rows' });
  for (const plan of plans) {
    const reset = 'DROP VIEW IF EXISTS unpaid; DROP TABLE IF EXISTS invoice;';
    assert.doesNotMatch(await load(plan, reset + dump), /error/, plan);
    for (const sql of [
      `DELETE FROM "invoice" WHERE "stauts" <> 'paid';`,
      `UPDATE invoice SET status = 'paid' WHERE "stauts" <> 'paid';`,
      `INSERT INTO invoice SELECT status FROM invoice WHERE "stauts" <> 'paid';`,
      `CREATE TABLE copy AS SELECT "stauts" FROM invoice;`,
    ]) {
      assert.match(await load(plan, sql), /no such column.*stauts.*compat/, `${plan} ${sql}`);
    }
    assert.deepEqual([await count('invoice'), await count('unpaid')], [2, 1], plan);
  }
});

test('a counter that no earlier statement has set is refused, with its line', async (t) => {
  const { load, count } = await open(t, {});
  await load('', 'CREATE TABLE log(a);');
  const rowid = 'INSERT INTO log VALUES (last_insert_rowid());';
  for (const plan of plans) {
    assert.match(await load(plan, `DELETE FROM log;\n${rowid}`), /line 2.*needs an earlier INSERT/);
    assert.match(await load(plan, 'UPDATE log SET a = changes();'), /needs an earlier write/);
    const set = `UPDATE log SET a = 1; INSERT INTO log VALUES (changes()); ${rowid}`;
    assert.doesNotMatch(await load(plan, set), /error/);
  }
  assert.equal(await count('log'), 2 * plans.length);
});

for (const compat of [
  { doubleQuotedStrings: true },
  { doubleQuotedStrings: 'in-rows', rqliteHabits: true },
] as const) {
  test(`with ${JSON.stringify(compat)}, a load reads "text" as a string everywhere`, async (t) => {
    const { load, count } = await open(t, compat);
    await load('', dump);
    for (const plan of plans)
      assert.doesNotMatch(await load(plan, 'INSERT INTO invoice SELECT "open";'), /error/, plan);
    assert.equal(await count('unpaid'), 1 + plans.length);
  });
}
