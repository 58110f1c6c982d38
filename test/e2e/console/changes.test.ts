// In Chromium, the console changes and exports what it showed, and nothing else.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Locator, Page } from 'playwright-core';
import { button, openView, runSql, typeSql } from '#test/e2e/support/browser.ts';
import { endless } from '#test/e2e/support/token-users.ts';
import { eventually } from '#test/harness/wait.ts';
import { useOneNode } from './one-node.ts';
import {
  applyEdit,
  cell,
  download,
  field,
  holdRequests,
  openTable,
  runShownCommand,
  see,
  startSql,
} from './pages.ts';

const { node, open, execute, stored } = useOneNode();

test('an edit or a delete misses a row that has taken the key, or has changed anywhere', async (t) => {
  await execute(
    'CREATE TABLE person(id INTEGER PRIMARY KEY, name TEXT COLLATE NOCASE, city, story)',
    "INSERT INTO person VALUES (1, 'Ann', 'Oslo', hex(zeroblob(2000)))",
  );
  const page = await open(t, 'tables/person');
  for (const [shown, ...theirs] of [
    [
      'Ann',
      'DELETE FROM person',
      "INSERT INTO person VALUES (NULL, 'Bob', 'Oslo', hex(zeroblob(2000)))",
    ],
    ['Bob', "UPDATE person SET story = story || '!', name = 'Bob'"],
    ['Bob', "UPDATE person SET name = 'BOB'"],
  ] as const) {
    await page.reload();
    await cell(page, shown).dblclick();
    await field(page, 'city').fill('Rome');
    await execute(...theirs);
    await button(page, 'Save row').click();
    await see(page, 'Nothing was changed');
    await button(page, 'Delete…').click();
    await applyEdit(page, 'Delete row');
    await see(page, 'Nothing was deleted');
    assert.deepEqual(await stored('SELECT id, city FROM person'), [1, 'Oslo']);
  }
});

test('a row with invalid UTF-8 is edited without damage, and one too large to compare says so', async (t) => {
  await execute(
    'CREATE TABLE odd(id INTEGER PRIMARY KEY, note, data)',
    "INSERT INTO odd VALUES (1, 'latin', CAST(X'63e9' AS TEXT))",
    'CREATE TABLE huge(note, data)',
    "INSERT INTO huge VALUES ('big', zeroblob(4300000))",
  );
  const page = await open(t, 'tables/odd');
  await cell(page, 'latin').dblclick();
  await field(page, 'data').fill('c\ufffd!');
  await see(page, 'bytes that are not UTF-8');
  await field(page, 'data').fill('c\ufffd');
  await field(page, 'note').fill('kept');
  await applyEdit(page, 'Save row');
  assert.deepEqual(await stored('SELECT note, hex(data) FROM odd'), ['kept', '63E9']);

  await openTable(page, 'huge');
  await page.getByLabel('Select row 1').check();
  await button(page, 'Delete 1 row…').click();
  await applyEdit(page, 'Delete row');
  await see(page, 'too large to compare');
});

test('Enter begins a line, Tab completes, and comments and strings get no offers', async (t) => {
  await execute(
    'CREATE TABLE book(id INTEGER PRIMARY KEY, title, body)',
    "INSERT INTO book(id, title) VALUES (2, 'two'), (3, 'three')",
  );
  const page = await open(t, 'query');
  await button(page, 'Insert an example').waitFor();
  const lines = () => page.locator('.cm-line').allTextContents();
  const offer = page.getByRole('option', { name: 'title' });
  /** Resolves when the editor would accept an offer, which it delays by timers of its own. */
  const settle = () => page.clock.runFor(1000);
  await page.clock.install();
  for (const start of ['-- correct the ', '/* the ', "SET body = 'the ", "SET body = 'a\nb "]) {
    await typeSql(page, `UPDATE book ${start}`);
    await page.keyboard.type('tit');
    await page.keyboard.press('Control+Space');
    await settle();
    assert.equal(await page.getByRole('option').count(), 0, start);
  }
  for (const [key, expected] of [
    ['Enter', ['UPDATE book SET tit', '']],
    ['Tab', ['UPDATE book SET title']],
  ] as const) {
    await typeSql(page, 'UPDATE book SET ');
    await page.keyboard.type('tit');
    await offer.waitFor();
    await settle();
    await page.keyboard.press(key);
    assert.deepEqual(
      (await lines()).map((line) => line.trim()),
      expected,
    );
  }
  await page.keyboard.type(" = 'Fixed' -- correct the title");
  await settle();
  await page.keyboard.type('\nWHERE id = 3;');
  await button(page, 'Run').click();
  await see(page, '1 row changed');
  assert.deepEqual(await stored('SELECT title FROM book'), ['two', 'Fixed']);
});

/** Clicks, waits, and clicks the same place again: as a double click, and as a slower one. */
const clickAgain = async (page: Page, target: Locator, between: () => Promise<unknown>) => {
  await target.click();
  await between();
  for (const clickCount of [2, 1]) {
    await page.mouse.down({ clickCount });
    await page.mouse.up({ clickCount });
  }
};

test('a second click neither repeats nor undoes the first', async (t) => {
  await execute('CREATE TABLE counter(n)', 'INSERT INTO counter VALUES (0)');
  const page = await open(t, 'query');
  let updates = 0;
  page.on('response', (response) => {
    if (response.ok() && response.request().postData()?.includes('UPDATE')) updates++;
  });
  await typeSql(page, `UPDATE counter SET n = n + 1; ${endless}`);
  await clickAgain(page, button(page, 'Run'), () => see(page, '1 of 2 statements'));
  await clickAgain(page, button(page, 'Cancel'), () => see(page, 'Cancelled. This statement'));
  assert.equal(await button(page, 'Cancel').count(), 0);

  await typeSql(page, 'UPDATE counter SET n = n + 10');
  await button(page, 'Run').click();
  await see(page, '1 row changed');
  await page.mouse.down({ clickCount: 2 });
  await page.mouse.up({ clickCount: 2 });
  await runSql(page, 'SELECT n FROM counter');
  await cell(page, '11').waitFor();
  assert.equal(updates, 2);

  await openView(page, 'Backups');
  await see(page, 'No backups are scheduled');
  const { arrived, release } = await holdRequests(page, /db\/backup/);
  await clickAgain(page, button(page, 'Download a backup'), () => arrived);
  await clickAgain(page, button(page, 'Cancel'), () =>
    eventually('it is cancelled', () => button(page, 'Download a backup').isEnabled()),
  );
  assert.equal(await button(page, 'Cancel').count(), 0);
  release();
  await button(page, 'Download a backup').dblclick();
  await see(page, 'Downloaded stockade-');
});

test('while a filter loads, the earlier rows cannot be selected', async (t) => {
  await execute('CREATE TABLE pet(name)', "INSERT INTO pet VALUES ('cat'), ('dog'), ('eel')");
  const page = await open(t, 'tables/pet');
  await page.getByLabel('Select all rows of this page').check();
  const { arrived, release } = await holdRequests(page, /dog/);
  await field(page, 'Value').fill('dog');
  await page.keyboard.press('Enter');
  await arrived;
  assert.equal(await page.getByRole('checkbox').count(), 0);
  assert.equal(await page.getByRole('button', { name: 'Delete' }).count(), 0);
  release();
  await page.getByLabel('Select all rows of this page').check();
  await button(page, 'Delete 1 row…').click();
  await applyEdit(page, 'Delete row');
  assert.deepEqual(await stored('SELECT name FROM pet'), ['cat', 'eel']);
});

test('an edit keeps line ends, and stores a number as SQL does', async (t) => {
  await execute(
    'CREATE TABLE letter(name, text TEXT, amount NUMERIC)',
    "INSERT INTO letter VALUES ('mixed', 'a' || char(13, 10) || 'b' || char(10) || 'c' || char(13) || 'd', 1.5)",
  );
  const page = await open(t, 'tables/letter');
  await cell(page, 'mixed').dblclick();
  await field(page, 'amount').fill('9007199254740993');
  await field(page, 'text').press('ControlOrMeta+End');
  await page.keyboard.type('!\ne');
  await applyEdit(page, 'Save row');
  assert.deepEqual(await stored('SELECT text, quote(amount) FROM letter'), [
    'a\r\nb\nc\rd!\r\ne',
    '9007199254740993',
  ]);
});

test('in CSV no text is a formula and no row is blank, and JSON is exact', async (t) => {
  await execute(
    'CREATE TABLE sheet("=v")',
    "INSERT INTO sheet VALUES ('=1+1'), ('+49 30 555 0100'), ('@é'), (-5), (NULL), ('a;=1')",
  );
  const page = await open(t, 'tables/sheet');
  await button(page, 'Export').click();
  await see(page.getByRole('dialog'), 'JSON is the exact export');
  const csv = `\ufeff'=v\r\n'=1+1\r\n'+49 30 555 0100\r\n'@é\r\n-5\r\n""\r\n"a;=1"\r\n`;
  assert.equal(String(await download(page, 'Download')), csv);
  await openView(page, 'Query');
  await runSql(page, 'SELECT * FROM sheet');
  assert.equal(String(await download(page, 'Export as CSV')), csv);
  assert.match(String(await download(page, 'Export as JSON')), /^\[\n\{"=v":"=1\+1"\}/);
});

test('a result that was cut off gets a command that exports all of it', async (t) => {
  const page = await open(t, 'query');
  await startSql(
    page,
    `-- all of them\nWITH c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c LIMIT 250002)
    SELECT x -- the number\nFROM c WHERE 'it''s\n' = 'it''s' || char(10)`,
  );
  await see(page, 'Only the first 250,000 rows');
  await button(page, 'Export as CSV').click();
  await see(page, 'exports at most 250,000 rows');
  assert.equal((await runShownCommand(page, node())).trim().split('\n').length, 1 + 250_002);
});

test("an insert and an edit leave a trigger's OR IGNORE alone, and replace no row", async (t) => {
  await execute(
    'CREATE TABLE tag(name UNIQUE)',
    "INSERT INTO tag VALUES ('old')",
    'CREATE TABLE post(slug UNIQUE ON CONFLICT REPLACE, note)',
    "CREATE TRIGGER added AFTER INSERT ON post BEGIN INSERT OR IGNORE INTO tag VALUES ('old'); END",
    "CREATE TRIGGER edited AFTER UPDATE ON post BEGIN INSERT OR IGNORE INTO tag VALUES ('old'); END",
  );
  const page = await open(t, 'tables/post');
  await button(page, 'Insert row').click();
  await field(page, 'slug').fill('first');
  await applyEdit(page, 'Insert row');
  await cell(page, 'first').dblclick();
  await field(page, 'note').fill('kept');
  await applyEdit(page, 'Save row');
  await button(page, 'Insert row').click();
  await field(page, 'slug').fill('first');
  await page.getByRole('dialog').getByRole('button', { name: 'Insert row' }).click();
  await see(page, 'Nothing was inserted');
  assert.deepEqual(await stored('SELECT * FROM post'), ['first', 'kept']);
});
