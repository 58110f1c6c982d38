// In Chromium, what the console says about an outcome agrees with the database.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Page } from 'playwright-core';
import { button, openView, runSql, submitLogin, typeSql } from '#test/e2e/support/browser.ts';
import { newUser, runningAt, setUsers } from '#test/e2e/support/token-users.ts';
import { eventually } from '#test/harness/wait.ts';
import { useOneNode } from './one-node.ts';
import {
  applyEdit,
  cell,
  download,
  field,
  holdRequests,
  openTable,
  restore,
  see,
  seeFirstRow,
  startSql,
} from './pages.ts';

const { node, visit, open, execute, stored } = useOneNode();

const absent = async (page: Page, text: string | RegExp) =>
  assert.equal(await page.getByText(text).count(), 0, String(text));

test('a statement that fails says if it may have kept rows, also after Cancel', async (t) => {
  await execute('CREATE TABLE kept(v UNIQUE)');
  const page = await open(t, 'query');
  await runSql(page, "INSERT INTO kept VALUES ('or fail'), ('or fail')");
  await see(page.getByRole('status'), /^Failed$/);
  await runSql(page, 'INSERT OR FAIL INTO kept VALUES (1), (2), (1), (3)');
  await see(page, 'Failed, but may have kept rows');

  await execute(
    "CREATE TRIGGER stop BEFORE INSERT ON kept WHEN new.v = 0 BEGIN SELECT RAISE(FAIL, 'zero'); END",
  );
  await runSql(page, 'BEGIN; INSERT INTO kept VALUES (9), (0); COMMIT');
  await see(page.getByRole('status'), /^Failed$/);
  const { arrived, release } = await holdRequests(page, /INSERT/);
  await startSql(page, 'INSERT INTO kept VALUES (4), (0)');
  await arrived;
  await button(page, 'Cancel').click();
  release();
  // The second is what it says if the response takes longer than Cancel waits.
  await see(page.getByRole('status'), /may have kept rows|May have been applied/);
  await absent(page, 'changed nothing');
  await eventually(
    'the rows are kept',
    async () => (await stored('SELECT v FROM kept')).join() === '1,2,4',
  );
});

test('a pragma that nothing uses is refused, and a script says what it has committed', async (t) => {
  const page = await open(t, 'query');
  for (const script of [
    'PRAGMA foreign_keys=OFF',
    'CREATE TABLE never(v); PRAGMA recursive_triggers=1',
  ]) {
    await startSql(page, script);
    await see(
      page.getByRole('alert'),
      `Nothing ran. ${/PRAGMA \w+/.exec(script)?.[0]} lasts for one run`,
    );
  }
  await runSql(page, 'PRAGMA foreign_keys=OFF; CREATE TABLE made(v); PRAGMA foreign_keys=ON');
  await runSql(
    page,
    'INSERT INTO made VALUES (1); INSERT INTO made VALUES (2); SELECT * FROM never',
  );
  await see(page.getByRole('alert'), 'no such table: never');
  await see(page, '2 writes are committed.');

  await runSql(
    page,
    'BEGIN; UPDATE made SET v = 0; SAVEPOINT a; DELETE FROM made; ROLLBACK TO a; INSERT INTO made VALUES (3); COMMIT',
  );
  await see(page, 'Committed · 3 rows changed');
  await runSql(page, 'DROP TABLE made');
  await absent(page, 'rows changed');
});

test('what was typed runs, and a held key runs it once', async (t) => {
  const page = await open(t, 'query');
  await typeSql(page, '');
  await page.keyboard.type("CREATE TABLE pet (\nname,\nkind DEFAULT 'cat'\n);");
  await button(page, 'Run').click();
  await see(page, 'Done');

  await typeSql(page, "INSERT INTO pet(name) VALUES ('Tom')");
  const hold = async () => {
    for (let presses = 0; presses < 3; presses++) {
      await page.keyboard.down('Enter');
      await eventually('it has run', async () => (await stored('SELECT 1 FROM pet')).length > 0);
      await see(page, '1 row changed');
    }
    await page.keyboard.up('Enter');
  };
  await page.keyboard.down('Control');
  await hold();
  await page.keyboard.up('Control');
  assert.deepEqual(await stored('SELECT name FROM pet'), ['Tom']);
  await execute('DELETE FROM pet');
  await button(page, 'Run').focus();
  await hold();
  assert.deepEqual(await stored('SELECT name FROM pet'), ['Tom']);
});

test('a delete, an edit and an insert are applied whole or not at all', async (t) => {
  await execute(
    'CREATE TABLE whole(id INTEGER PRIMARY KEY, v)',
    'CREATE TABLE trail(v)',
    "INSERT INTO whole VALUES (1, 'a'), (2, 'b'), (3, 'c')",
  );
  const page = await open(t, 'tables/whole');
  const trigger = (event: string, raise: string) =>
    execute(
      'DROP TRIGGER IF EXISTS refuse',
      `CREATE TRIGGER refuse ${event} BEGIN INSERT INTO trail VALUES (1); SELECT RAISE(${raise}); END`,
    );
  const deleteAll = async (expected: string, meanwhile?: string) => {
    await page.reload();
    await page.getByLabel('Select all rows of this page').check();
    await button(page, 'Delete 3 rows…').click();
    if (meanwhile) await execute(meanwhile);
    await applyEdit(page, 'Delete 3 rows');
    await see(page, expected);
  };
  await deleteAll('Nothing was deleted', "UPDATE whole SET v = 'B' WHERE id = 2");
  await trigger('BEFORE DELETE ON whole WHEN old.id = 2', "FAIL, 'not this'");
  await deleteAll('Nothing was changed: not this');
  await trigger('BEFORE DELETE ON whole WHEN old.id = 2', 'IGNORE');
  await deleteAll('a trigger has kept it');

  for (const [event, raise, expected] of [
    ['AFTER UPDATE', "FAIL, 'no edit'", 'Nothing was changed: no edit'],
    ['BEFORE UPDATE', 'IGNORE', 'a trigger has skipped it'],
    ['AFTER INSERT', "FAIL, 'no insert'", 'Nothing was changed: no insert'],
  ] as const) {
    await trigger(`${event} ON whole`, raise);
    await (event.endsWith('INSERT')
      ? button(page, 'Insert row').click()
      : cell(page, 'a').dblclick());
    await field(page, 'v').fill('new');
    await page.getByRole('dialog').getByRole('button', { name: / row$/ }).click();
    await see(page, expected);
    await field(page, 'v').fill('a');
    await button(page, 'Close').click();
    if (event.endsWith('INSERT')) await button(page, 'Leave').click();
  }
  assert.deepEqual(await stored('SELECT v FROM whole UNION ALL SELECT v FROM trail'), [
    'a',
    'B',
    'c',
  ]);
});

test('a delete asks again if its effects have changed, and an edit of a key names its own', async (t) => {
  const reference = 'REFERENCES owner ON DELETE CASCADE ON UPDATE CASCADE';
  await execute(
    'CREATE TABLE owner(id INTEGER PRIMARY KEY, boss REFERENCES owner ON DELETE CASCADE)',
    `CREATE TABLE dog(owner ${reference})`,
    'INSERT INTO owner VALUES (1, NULL), (2, 1)',
  );
  const page = await open(t, 'tables/owner');
  await cell(page, '2').dblclick();
  await field(page, 'id').fill('3');
  await see(page, 'This also changes the rows of dog');
  await applyEdit(page, 'Save row');
  await cell(page, '3').waitFor();
  await page.getByLabel('Select all rows of this page').check();
  await button(page, 'Delete 2 rows…').click();
  await see(page, 'No other row is affected');
  for (const [expected, ...theirs] of [
    ['2 rows of dog', 'INSERT INTO dog VALUES (1), (3)'],
    ['1 row of cat', `CREATE TABLE cat(owner ${reference})`, 'INSERT INTO cat VALUES (1)'],
  ] as const) {
    await execute(...theirs);
    await button(page, 'Delete 2 rows').click();
    await see(page, `Also deletes ${expected}`);
    await see(page, 'Nothing was deleted');
    assert.deepEqual(await stored('SELECT owner FROM dog'), [1, 3]);
  }
  await applyEdit(page, 'Delete 2 rows');
  await see(page, 'Deleted 2 rows.');
  assert.deepEqual(await stored('SELECT id FROM owner UNION ALL SELECT owner FROM dog'), []);
});

test('a filter finds the value that the grid shows, and no number is cut off', async (t) => {
  await execute(
    'CREATE TABLE visit(at, code)',
    "INSERT INTO visit VALUES ('2022-01-01', 7), ('2023-01-01', '007'), ('2024-01-01', -9223372036854775808)",
    "CREATE VIEW years AS SELECT strftime('%Y', at) AS year, code FROM visit",
  );
  const page = await open(t, 'tables/years');
  for (const [filter, range, ...first] of [
    ['eq.year=2023', 'Row 1 of 1', '2023'],
    ['eq.code=7', 'Row 1 of 1', '2022'],
    ['eq.code=007', 'Row 1 of 1', '2023'],
    ['ge.year=2023', 'Rows 1–2 of 2', '2023'],
  ] as const) {
    await page.goto(page.url().replace(/#.*/, `#/tables/years?${filter}`));
    await see(page, range);
    await seeFirstRow(page, ...first);
  }
  const isWhole = async () => {
    await cell(page, '-9223372036854775808').waitFor();
    return await page.evaluate(`document.fonts.ready.then(() =>
      [...document.querySelectorAll('.integer')].every((e) => e.scrollWidth <= e.clientWidth))`);
  };
  assert.equal(await isWhole(), true);
  await openView(page, 'Query');
  await runSql(
    page,
    'WITH c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c LIMIT 200) SELECT x FROM c UNION ALL SELECT -9223372036854775808',
  );
  await page.getByRole('grid').press('Control+End');
  assert.equal(await isWhole(), true);
});

test('an export warns of text that is not UTF-8, and Structure of tables that it hides', async (t) => {
  await execute(
    'CREATE TABLE latin(v PRIMARY KEY)',
    'CREATE TABLE hidden(v REFERENCES latin)',
    "INSERT INTO latin VALUES (CAST(X'63e9' AS TEXT))",
  );
  const { entry } = newUser('clerk', {
    perms: ['ui', 'query'],
    tables: { read: ['latin'], schema: true },
  });
  await setUsers(node(), [entry]);
  const page = await visit(t, 'query');
  await submitLogin(page, 'clerk', entry.password);
  await runSql(page, 'SELECT * FROM latin');
  await download(page, 'Export as JSON');
  await see(page, 'The file may not be exact. It has \ufffd in 1 row');
  await applyEdit(page, 'Close');
  await openTable(page, 'latin');
  await button(page, 'Export').click();
  await download(page, 'Download');
  await see(page, 'The file may not be exact');
  await applyEdit(page, 'Close');
  await page.getByRole('radio', { name: 'Structure' }).click();
  await see(page, 'tables outside your rules are not shown');
  await absent(page, 'No foreign key refers to it');
  await button(page, 'Log out').click();
  assert.equal(new URL(page.url()).hash, '#/tables');
});

test('a restore that a revocation ends says so, and the next user learns nothing of one', async (t) => {
  const { entry } = newUser('loader', { perms: ['ui', 'load'] });
  const dump = 'BEGIN; CREATE TABLE restored(v); COMMIT;';
  await setUsers(node(), [entry]);
  const page = await visit(t, 'backups');
  await submitLogin(page, 'loader', entry.password);
  await restore(page, 'seed.sql', 'CREATE TABLE seed(v);');
  await see(page, 'stockade-data/https-ca.crt');

  const first = await holdRequests(page, /db\/load/);
  await restore(page, 'secret.sql', dump);
  await first.arrived;
  await setUsers(node(), []);
  first.release();
  await see(page, 'Your restore was stopped, and the database was not changed.');

  await setUsers(node(), [entry]);
  await submitLogin(page, 'loader', entry.password);
  // The restore has to wait for this transaction.
  const { json } = await node().request(0, '/db/transaction', { body: '' });
  await restore(page, 'secret.sql', dump);
  await eventually('the restore waits', async () => (await runningAt(node(), 0)).length > 1);
  await button(page, 'Log out').click();
  await applyEdit(page, 'Leave');
  await submitLogin(page, 'admin', node().password);
  await button(page, 'Log out').click();
  await submitLogin(page, 'admin', node().password);
  await openView(page, 'Backups');
  const running = page.getByText('A restore or another load is running');
  await running.waitFor();
  const answered = page.waitForResponse(/db\/load/);
  await node().request(0, `/db/transaction/${(json as { id: string }).id}/commit`, { body: '' });
  assert.ok((await answered).ok());
  await running.waitFor({ state: 'detached' });
  await absent(page, /secret|was replaced/);
});
