// In Chromium, the console says what has happened, and asks before work is lost.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Page } from 'playwright-core';
import { button, openView, runSql, submitLogin, typeSql } from '#test/e2e/support/browser.ts';
import { endless, newUser, runningAt, setUsers } from '#test/e2e/support/token-users.ts';
import { eventually } from '#test/harness/wait.ts';
import { useOneNode } from './one-node.ts';
import {
  applyEdit,
  assertAccessible,
  cell,
  field,
  holdRequests,
  loseResponse,
  openTable,
  restore,
  see,
  seeFirstRow,
  startSql,
  statementsOf,
} from './pages.ts';

const { node, visit, open, execute, stored } = useOneNode();

// The node has no time limit that could end a statement or a transaction in place of the console.
const untilRunning = () =>
  eventually('the endless query runs', async () =>
    (await node().responseText(0, '/queries')).includes('WITH RECURSIVE'),
  );
const untilIdle = () =>
  eventually('nothing runs', async () => (await runningAt(node(), 0)).length === 0, 15_000);

/** Reloads, and answers the browser's own question. */
const reload = async (page: Page, answer: 'accept' | 'dismiss'): Promise<void> => {
  page.removeAllListeners('dialog');
  const asked = page.waitForEvent('dialog');
  await page.evaluate('setTimeout(() => location.reload())');
  assert.equal((await asked).type(), 'beforeunload');
  await (await asked)[answer]();
};

test('writes that were undone say so, and Cancel frees the writer at once', async (t) => {
  await execute(
    'CREATE TABLE undone(v)',
    "CREATE TRIGGER veto BEFORE INSERT ON undone WHEN new.v = 0 BEGIN SELECT RAISE(ROLLBACK, 'vetoed'); END",
  );
  const page = await open(t, 'query');
  const insert = (value: number) => `INSERT INTO undone VALUES (${value})`;
  const undoneWrites = async () =>
    (await statementsOf(page)).flatMap((text) => /Rolled back: .*\((\d)/.exec(text)?.[1] ?? []);
  await startSql(page, `${insert(1)}; BEGIN; ${insert(2)}; ${endless}; COMMIT`);
  await untilRunning();
  await button(page, 'Cancel').click();
  await see(page, 'The transaction was rolled back. 1 write was undone.');
  await untilIdle();
  assert.deepEqual(await undoneWrites(), ['2']);
  await page.getByRole('combobox', { name: 'Statement' }).selectOption({ index: 2 });
  await see(page, 'This write was undone');
  assert.equal(await page.getByText('1 row changed').count(), 0);

  for (const [script, expected] of [
    [`BEGIN; ${insert(3)}; ${insert(0)}; COMMIT`, ['3']],
    [`BEGIN; ${insert(4)}; ROLLBACK; ${insert(5)}`, ['4']],
    [`BEGIN; ${insert(6)}; SAVEPOINT a; ${insert(7)}; ROLLBACK TO A; /* now */ END`, ['7']],
    [`BEGIN; ${insert(8)}`, ['8']],
  ] as const) {
    await runSql(page, script);
    assert.deepEqual(await undoneWrites(), expected);
  }
  assert.deepEqual(await stored('SELECT v FROM undone'), [1, 5, 6]);
});

test('a script keeps its pragmas and counters from one statement to the next', async (t) => {
  const page = await open(t, 'query');
  await runSql(
    page,
    `CREATE TABLE parent(id INTEGER PRIMARY KEY); CREATE TABLE child(id REFERENCES parent);
    INSERT INTO parent VALUES (7); INSERT INTO child VALUES (last_insert_rowid());
    PRAGMA foreign_keys = OFF; BEGIN; INSERT INTO child VALUES (8); COMMIT;
    INSERT INTO child VALUES (last_insert_rowid()), (9);
    SELECT group_concat(id), changes() FROM child`,
  );
  await seeFirstRow(page, '7,8,2,9', '2');
  await runSql(page, 'INSERT INTO child VALUES (10)');
  await see(page, 'FOREIGN KEY constraint failed');
});

test('a write whose response is lost is applied once, or is said to be in doubt', async (t) => {
  await execute('CREATE TABLE once(v)');
  const page = await open(t, 'tables/once');
  const ofEdit = await loseResponse(page, 'edit');
  await button(page, 'Insert row').click();
  await field(page, 'v').fill('edit');
  await applyEdit(page, 'Insert row');
  await ofEdit.lost;

  await openView(page, 'Query');
  for (const [text, script, summary] of [
    ['alone', "INSERT INTO once VALUES ('alone')", /^1 row changed/],
    [
      'COMMIT',
      "BEGIN; INSERT INTO once VALUES ('committed'); COMMIT",
      /^Committed · 1 row changed/,
    ],
    ['step', "BEGIN; INSERT INTO once VALUES ('step'); COMMIT", /^Failed/],
  ] as const) {
    const { lost } = await loseResponse(page, text);
    await runSql(page, script);
    await lost;
    await see(page.getByRole('status'), summary);
  }

  const { lost } = await loseResponse(page, 'doubt', () => page.context().setOffline(true));
  await startSql(page, "INSERT INTO once VALUES ('doubt')");
  await lost;
  await button(page, 'Cancel').click();
  await see(page, 'It may have been applied');
  assert.deepEqual(await stored('SELECT v FROM once'), ['edit', 'alone', 'committed', 'doubt']);
});

test('leaving a running script asks first, and then frees the writer', async (t) => {
  await execute('CREATE TABLE half(v)');
  const page = await open(t, 'query');
  const start = async () => {
    await startSql(page, `BEGIN; INSERT INTO half VALUES (1); ${endless}; COMMIT`);
    await untilRunning();
  };
  await start();
  await openView(page, 'Tables');
  await see(page.getByRole('dialog'), 'The SQL that is running is cancelled');
  await applyEdit(page, 'Stay');
  assert.equal(new URL(page.url()).hash, '#/query');
  await reload(page, 'dismiss');
  await untilRunning();
  await openView(page, 'Tables');
  await applyEdit(page, 'Leave');
  await untilIdle();

  await openView(page, 'Query');
  await start();
  await reload(page, 'accept');
  await untilIdle();

  await see(page, 'Run a query');
  await start();
  await button(page, 'Log out').click();
  await applyEdit(page, 'Leave');
  await button(page, 'Log in').waitFor();
  await untilIdle();
  assert.deepEqual(await stored('SELECT v FROM half'), []);
});

test('closing a row asks first if it has unsaved edits, or is being saved', async (t) => {
  await execute('CREATE TABLE draft(v)', "INSERT INTO draft VALUES ('old')");
  const page = await open(t, 'query');
  await openTable(page, 'draft');
  await cell(page, 'old').dblclick();
  await field(page, 'v').fill('dropped');
  for (let times = 0; times < 3; times++) {
    await page.keyboard.press('Escape');
    await see(page, 'Your edits of this row are not saved');
    if (times === 0) await assertAccessible(page);
    await page.keyboard.press('Escape');
    await button(page, 'Stay').waitFor({ state: 'detached' });
  }
  assert.equal(await field(page, 'v').inputValue(), 'dropped');
  await button(page, 'Close').click();
  await button(page, 'Leave').click();

  await cell(page, 'old').dblclick();
  await field(page, 'v').fill('new');
  const { arrived, release } = await holdRequests(page, /UPDATE/);
  await button(page, 'Save row').click();
  await arrived;
  await reload(page, 'dismiss');
  await page.goBack();
  await see(page, 'The row is being saved');
  release();
  await cell(page, 'new').waitFor();
  await button(page, 'Stay').waitFor({ state: 'detached' });
  assert.match(page.url(), /tables\/draft$/);
});

test("Statements has SQLite's plan or says why not, and advises an index only for a full scan", async (t) => {
  await execute(
    'CREATE TABLE sale(id INTEGER PRIMARY KEY, shop, price)',
    'CREATE INDEX by_shop ON sale(shop)',
    'WITH c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c LIMIT 10000) INSERT INTO sale SELECT x, x, x FROM c',
    'CREATE VIRTUAL TABLE search USING fts5(text)',
  );
  await node().request(0, '/statements', { method: 'DELETE' });
  const cases = [
    ['SELECT shop, count(*) FROM sale GROUP BY 1', 'no plan here', 'none'],
    ["SELECT price AS 'cost' FROM sale", 'no plan here', 'none'],
    ['SELECT CAST(price AS DECIMAL(10,2)) FROM sale WHERE shop = 1', 'INDEX by_shop', 'none'],
    ['SELECT id, price FROM sale ORDER BY id DESC LIMIT 3', 'SCAN sale', 'none'],
    ["SELECT text FROM search WHERE search MATCH 'a'", 'VIRTUAL TABLE', 'none'],
    ['SELECT * FROM sale ORDER BY price LIMIT 3', 'SCAN sale', 'advice'],
  ] as const;
  for (const [sql] of cases) await node().query(0, sql);
  const page = await open(t, 'statements');
  const dialog = page.getByRole('dialog');
  for (const [sql, expected, advice] of cases) {
    await page
      .getByRole('row', { name: sql.slice(0, 16) })
      .getByRole('button')
      .click();
    await see(dialog, expected);
    const count = await dialog.getByText(/full scan|An index on/).count();
    assert.equal(count, advice === 'advice' ? 2 : 0, sql);
    await applyEdit(page, 'Close');
  }

  await openView(page, 'Query');
  await typeSql(page, cases[3][0]);
  await button(page, 'Plan').click();
  await see(page, 'SCAN sale');
  assert.equal(await page.getByText('full scan').count(), 0);
  await openView(page, 'Statements');
  await see(page, 'FROM search');
  assert.equal(await page.getByText('EXPLAIN').count(), 0);
  await page.getByLabel("Show the console's queries").check();
  await see(page, 'EXPLAIN');
});

test("Security has a user's limits, and a denial's token and table", async (t) => {
  await execute('CREATE TABLE salary(v)');
  const { entry, bearer } = newUser('clerk', {
    perms: ['query'],
    tables: { read: ['other'] },
    statement_deadline_ms: 2000,
    write_timeout_ms: 3000,
    audit_reads: true,
  });
  await setUsers(node(), [entry]);
  const headers = { authorization: bearer };
  await node().request(0, '/db/query', { headers, body: '["SELECT * FROM salary"]' });
  const page = await open(t, 'security');
  await see(page, 'deadline 2s; write timeout 3s; its reads are audited');
  const denial = page.getByRole('region', { name: 'Recent denials' });
  await see(denial, bearer.split('_')[1] ?? assert.fail());
  await see(denial, 'salary');
});

test('the login says so if the node hangs', async (t) => {
  const page = await visit(t, '');
  await holdRequests(page, /whoami/);
  await submitLogin(page, 'admin', node().password);
  await see(page.getByRole('alert'), 'This node is not responding');
});

test('SQL that is no dump gets its command, and a restore is still shown after a reload', async (t) => {
  const page = await open(t, 'backups');
  await restore(page, 'seed.sql', '-- seed\nCREATE TABLE seed(v);');
  await see(page, 'This SQL has no BEGIN and COMMIT');
  await see(page, 'stockade restore ./seed.sql --force');

  // The restore has to wait for this transaction.
  const { json } = await node().request(0, '/db/transaction', { body: '' });
  await restore(page, 'dump.sql', 'BEGIN; CREATE TABLE restored(v); COMMIT;');
  await eventually('the restore waits', async () => (await runningAt(node(), 0)).length > 1);
  await reload(page, 'accept');
  await see(page, 'lost track of the restore of dump.sql');
  const running = page.getByText('A restore or another load is running');
  await running.waitFor();
  await node().request(0, `/db/transaction/${(json as { id: string }).id}/commit`, { body: '' });
  await running.waitFor({ state: 'detached' });
  assert.deepEqual(await stored('SELECT name FROM sqlite_schema'), ['restored']);
});
