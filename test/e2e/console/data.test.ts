// Browsing, deleting, exporting and restoring data in Chromium, on one node with Chinook.
import assert from 'node:assert/strict';
import { mkdtempDisposableSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { after, before, type TestContext, test } from 'node:test';
import { gzipSync } from 'node:zlib';
import type { Browser, Page } from 'playwright-core';
import {
  button,
  launchBrowser,
  loadChinook,
  openView,
  runSql,
  submitLogin,
  typeSql,
} from '#test/e2e/support/browser.ts';
import {
  newUser,
  setUsers,
  startPatientCluster,
  type TestUser,
} from '#test/e2e/support/token-users.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { isFullSize } from '#test/support/full-size.ts';
import {
  applyEdit,
  assertAccessible,
  cell,
  download,
  field,
  openTable,
  openWatched,
  runShownCommand,
  see,
  seeFirstRow,
  viewsOf,
} from './pages.ts';

const owner = newUser('owner', { perms: ['all'] });
const clerk = newUser('clerk', {
  perms: ['ui', 'query', 'execute'],
  tables: { read: ['Artist', 'Invoice'], write: ['Artist'] },
});
const curator = newUser('curator', {
  perms: ['ui', 'query'],
  tables: { read: ['Album', 'Artist', 'pragma_foreign_key_list', 'pragma_table_xinfo'] },
});
const analyst = newUser('analyst', {
  perms: ['ui', 'query'],
  tables: { read: ['Album'], views: ['Country'], schema: true },
});
const archivist = newUser('archivist', { perms: ['ui', 'backup'] });

let cluster: Cluster;
let browser: Browser;
let url: string;

before(async () => {
  browser = await launchBrowser();
  cluster = await startPatientCluster(1);
  url = cluster.file.nodes[0]?.url ?? '';
  await loadChinook(cluster);
  await setUsers(
    cluster,
    [owner, clerk, curator, analyst, archivist].map(({ entry }) => entry),
  );
});
after(async () => {
  await browser?.close();
  await cluster?.remove();
});

const openAs = async (t: TestContext, user: TestUser, address: string): Promise<Page> => {
  const page = await openWatched(t, browser, `${url}/console/#/${address}`);
  await submitLogin(page, user.bearer.slice('Bearer '.length));
  await button(page, 'Log out').waitFor();
  return page;
};

const visit = (page: Page, address: string) => page.goto(`${url}/console/#/${address}`);
const follow = (page: Page, name: string) => page.getByRole('link', { name }).first().click();
const openFirstRow = (page: Page) => page.getByTitle('Open this row').first().click();
const selectAll = (page: Page) => page.getByLabel('Select all rows of this page').check();
const countOf = async (from: string) =>
  (await cluster.query(0, `SELECT count(*) FROM ${from}`))[0]?.[0];

test('foreign keys lead to the parent, to the children, and within one table', async (t) => {
  const page = await openAs(t, owner, 'tables/Album?eq.AlbumId=94');
  await follow(page, 'Show in Artist');
  await seeFirstRow(page, '90', 'Iron Maiden');
  await see(page, 'Row 1 of 1');
  await openFirstRow(page);
  await assertAccessible(page);
  await follow(page, 'Album ArtistId 21 rows');
  await see(page, 'Rows 1–21 of 21');
  await page.goBack();
  await seeFirstRow(page, '90', 'Iron Maiden');

  await page.setViewportSize({ width: 390, height: 800 });
  await page.getByRole('combobox', { name: 'Table' }).selectOption('Employee');
  await seeFirstRow(page, '1', 'Adams');
  await openFirstRow(page);
  await follow(page, 'Employee ReportsTo 2 rows');
  await seeFirstRow(page, '2', 'Edwards');
  assert.equal(await page.getByRole('dialog').count(), 0);
});

test('filters, order and page survive other views and a reload, and the export has all pages', async (t) => {
  const page = await openAs(t, owner, 'tables/Track');
  await see(page, 'Rows 1–100 of 3,503');
  await page.getByRole('combobox', { name: 'Column' }).selectOption('Name');
  await field(page, 'Value').fill('love');
  await page.keyboard.press('Enter');
  await see(page, 'Rows 1–100 of 114');
  await page.getByRole('columnheader', { name: 'Name' }).click();
  await page.locator('[aria-sort=ascending]').waitFor();
  await button(page, 'Next page').click();
  await see(page, 'Rows 101–114 of 114');
  await page.getByRole('radio', { name: 'Structure' }).click();
  await see(page.getByRole('region', { name: 'Referenced by' }), 'InvoiceLine');
  await page.getByRole('radio', { name: 'Rows' }).click();
  await see(page, 'Rows 101–114 of 114');
  await openView(page, 'Query');
  await field(page, 'SQL').waitFor();
  await openView(page, 'Tables');
  await page.reload();
  await see(page, 'Rows 101–114 of 114');
  assert.equal(new URL(page.url()).hash, '#/tables/Track?contains.Name=love&asc=Name&page=2');

  await button(page, 'Export').click();
  await page.getByRole('radio', { name: 'JSON' }).check();
  const exported = JSON.parse(String(await download(page, 'Download'))) as object[];
  assert.deepEqual(
    exported.map((row) => Object.values(row)),
    await cluster.query(0, "SELECT * FROM Track WHERE Name LIKE '%love%' ORDER BY Name, TrackId"),
  );
});

test('a crafted address runs no SQL of its own', async (t) => {
  const page = await openAs(t, owner, 'tables/Genre');
  const bodies: string[] = [];
  page.on('request', (request) => bodies.push(request.postData() ?? ''));
  const attack = encodeURIComponent('; CREATE TABLE evil(v); --');
  for (const [address, expected] of [
    [`Genre"${attack}`, 'There is no table Genre"'],
    ['pragma_integrity_check', 'There is no table pragma_'],
    [`Genre?eq.Name"${attack}=1`, 'has no column "Name'],
    [`Genre?desc=1${attack}`, 'has no column "1'],
    [`Genre?is.GenreId=1${attack}`, 'invalid key'],
    [`Genre?page=1${attack}&${attack}.Name=1&constructor.Name=1`, 'Rows 1–25 of 25'],
    [`Track?refers.GenreId=1)${attack}`, 'invalid key'],
  ] as const) {
    await visit(page, `tables/${address}`);
    await see(page, expected);
  }
  assert.match(bodies.join(), /SELECT/);
  assert.doesNotMatch(bodies.join(), /evil|integrity_check|constructor/);
  for (const address of ["Genre?eq.Name=' OR 1 OR '", "Artist?is.Name='' OR 1 OR ''"]) {
    await openTable(page, 'Album');
    await visit(page, `tables/${address}`);
    await see(page, 'No row matches the filters');
  }
});

test('selected rows are deleted only after the question, which names the rows that prevent it', async (t) => {
  const page = await openAs(t, owner, 'tables/Genre?le.GenreId=2');
  await selectAll(page);
  await button(page, 'Delete 2 rows…').click();
  await see(page, 'References from 1,427 rows of Track prevent this');
  assert.ok(await button(page, 'Delete 2 rows').isDisabled());
  await assertAccessible(page);

  await visit(page, 'tables/PlaylistTrack');
  await see(page, 'of 8,715');
  await selectAll(page);
  await button(page, 'Next page').click();
  await see(page, 'Rows 101–200');
  assert.equal(await page.getByRole('checkbox', { checked: true }).count(), 0);
  await selectAll(page);
  await page.getByRole('grid').press('Space');
  await button(page, 'Delete 99 rows…').click();
  await see(page, 'No other row is affected');
  await button(page, 'Cancel').click();
  assert.equal(await countOf('PlaylistTrack'), 8715);
  await button(page, 'Delete 99 rows…').click();
  await cluster.execute(0, ['DELETE FROM PlaylistTrack WHERE rowid = 150']);
  await applyEdit(page, 'Delete 99 rows');
  await see(page, 'Nothing was deleted');
  await see(page, 'of 8,714');
  await selectAll(page);
  await page.getByLabel('Select row 101').uncheck();
  await page.getByLabel('Select row 102').uncheck();
  await button(page, 'Delete 98 rows…').click();
  await applyEdit(page, 'Delete 98 rows');
  await see(page, 'Deleted 98 rows');
  await see(page, 'of 8,616');
  assert.equal(await countOf('PlaylistTrack WHERE rowid BETWEEN 103 AND 201'), 0);
});

test('an implicit key of a blob and 64 bits is followed, and its cascades are counted', async (t) => {
  await cluster.execute(0, [
    'CREATE TABLE shelf(label, n, b, PRIMARY KEY (b, n)) WITHOUT ROWID',
    'CREATE TABLE box(id INTEGER PRIMARY KEY, b, n, FOREIGN KEY (b, n) REFERENCES SHELF ON DELETE CASCADE)',
    'CREATE TABLE item(box REFERENCES box ON DELETE SET NULL)',
    "INSERT INTO shelf VALUES ('low', 9223372036854775806, X'00ff'), ('high', 9223372036854775807, X'00ff')",
    'INSERT INTO box(b, n) SELECT b, n FROM shelf, (VALUES (1), (2)) ORDER BY n DESC',
    'INSERT INTO item VALUES (1), (2), (2)',
    'INSERT INTO item SELECT 3 FROM Track, Album LIMIT 100000',
  ]);
  const page = await openAs(t, owner, 'tables/box');
  await follow(page, 'Show in shelf');
  await seeFirstRow(page, 'high', '9223372036854775807', "X'00ff'");
  await openFirstRow(page);
  await follow(page, 'box b, n 2 rows');
  await see(page, 'Rows 1–2 of 2');
  await page.goBack();
  await cell(page, 'high').dblclick();
  await button(page, 'Delete…').click();
  await see(page, 'Also deletes 2 rows of box.');
  await see(page, 'Sets the reference to NULL in 3 rows of item.');
  await applyEdit(page, 'Delete row');
  assert.deepEqual(await cluster.query(0, 'SELECT label FROM shelf'), [['low']]);
  assert.deepEqual([await countOf('box'), await countOf('item WHERE box IS NULL')], [2, 3]);

  await see(page, 'No row matches the filters');
  await openTable(page, 'shelf');
  await selectAll(page);
  await button(page, 'Delete 1 row…').click();
  await see(page, 'Counting stopped at 100,000 rows');
});

test('a large table is counted on request, and gets a working command instead of an export', async (t) => {
  const view = `"it's $(big)"`;
  await cluster.execute(0, [`CREATE VIEW ${view} AS SELECT TrackId FROM Track, Album`]);
  const page = await openAs(t, owner, "tables/it's $(big)");
  await see(page, 'of 1,000,000+');
  await button(page, 'Count all').click();
  await see(page, 'of 1,215,541');
  await button(page, 'Export').click();
  await see(page, 'exports at most 250,000 rows');
  const redefine = (select: string) =>
    cluster.execute(0, [`DROP VIEW ${view}`, `CREATE VIEW ${view} AS ${select}`]);
  await redefine('SELECT 7 AS TrackId');
  assert.match(await runShownCommand(page, cluster), /^TrackId\s+7\s+$/);

  // It grows after it was counted.
  await page.reload();
  await see(page, 'Row 1 of 1');
  await redefine('SELECT TrackId FROM Track, Album LIMIT 250001');
  await button(page, 'Export').click();
  await button(page, 'Download').click();
  await see(page, 'exports at most 250,000 rows');
});

test('a user with table rules counts, exports and deletes within them, and causes no denial', async (t) => {
  const page = await openAs(t, clerk, 'tables/Invoice?eq.BillingPostalCode=0171');
  await see(page, 'Rows 1–7 of 7');
  assert.equal(await page.getByRole('grid').locator('a, input').count(), 0);
  await visit(page, 'tables/Customer');
  await see(page, 'There is no table Customer in your table rules');

  // Only the first of them has an album.
  await visit(page, 'tables/Artist?ge.ArtistId=24&le.ArtistId=26');
  await selectAll(page);
  await button(page, 'Delete 3 rows…').click();
  await see(page, 'could not be counted: your table rules hide the schema');
  await applyEdit(page, 'Delete 3 rows');
  await see(page.getByRole('alert'), 'FOREIGN KEY constraint failed');
  assert.equal(await countOf('Artist'), 275);

  await visit(page, 'tables/Artist?ge.ArtistId=25&le.ArtistId=26');
  await page.reload();
  await button(page, 'Export').click();
  assert.equal(
    String(await download(page, 'Download')),
    '\ufeffArtistId,Name\r\n25,Milton Nascimento & Bebeto\r\n26,Azymuth\r\n',
  );
  await selectAll(page);
  await button(page, 'Delete 2 rows…').click();
  await applyEdit(page, 'Delete 2 rows');
  assert.equal(await countOf('Artist'), 273);
  assert.doesNotMatch((await cluster.request(0, '/auth/denials')).text, /clerk/);
});

test('a user with --schema and a view sees only its own tables, with their structure', async (t) => {
  await cluster.execute(0, ['CREATE VIEW Country AS SELECT CustomerId, Country FROM Customer']);
  t.after(() => cluster.execute(0, ['DROP VIEW Country']));
  const page = await openAs(t, analyst, 'tables/Country');
  await seeFirstRow(page, '1', 'Brazil');
  assert.equal(await page.getByRole('navigation', { name: 'Tables' }).getByRole('link').count(), 2);
  await openTable(page, 'Album');
  await page.getByText('Structure', { exact: true }).click();
  await see(page, 'IFK_AlbumArtistId');
  assert.doesNotMatch((await cluster.request(0, '/auth/denials')).text, /analyst/);
});

test('rules that show foreign keys let a user follow those between its own tables', async (t) => {
  const page = await openAs(t, curator, 'tables/Album');
  await follow(page, 'Show in artist');
  await seeFirstRow(page, '1', 'AC/DC');
  await openFirstRow(page);
  await follow(page, 'album ArtistId 2 rows');
  await see(page, 'Rows 1–2 of 2');
  assert.equal(await page.getByRole('navigation', { name: 'Tables' }).getByRole('link').count(), 2);
  await openFirstRow(page);
  assert.deepEqual(await page.getByRole('dialog').getByRole('link').allTextContents(), [
    'artist ArtistId',
  ]);
});

test('a cell shows all its lines, and completion offers only what SQLite has', async (t) => {
  const page = await openAs(t, owner, 'query');
  await button(page, 'Insert an example').waitFor();
  for (const [typed, offered, absent] of [
    ['retu', 'RETURNING', /RETURNS/],
    ['current_', 'CURRENT_DATE', /CURRENT_USER/],
    ['un', 'unixepoch', /UNKNOWN|UNNEST/],
    ['time', 'timediff', /TIMER/],
  ] as const) {
    await typeSql(page, 'SELECT ');
    await page.keyboard.type(typed);
    await page.getByRole('option', { name: offered }).waitFor();
    assert.doesNotMatch((await page.getByRole('option').allTextContents()).join(), absent);
  }
  await runSql(page, "SELECT 'one' || char(10) || 'two' || char(13, 10)");
  await seeFirstRow(page, 'one↵two↵');
});

test("Statements hides the console's queries and asks before a reset, and lists fit the window", async (t) => {
  await cluster.request(0, '/statements', { method: 'DELETE' });
  await cluster.query(0, `SELECT ${'Track.Name,'.repeat(40)}Bytes FROM Track LIMIT 1`);
  const page = await openAs(t, owner, 'query');
  await button(page, 'Insert an example').waitFor();
  await openTable(page, 'Genre');
  await see(page, 'of 25');
  for (const [view, text] of [
    ['Cluster', 'Members'],
    ['Security', 'curator'],
    ['Statements', 'Track.Name'],
  ] as const) {
    await openView(page, view);
    await see(page, text);
    for (const width of [390, 1280]) {
      await page.setViewportSize({ width, height: 800 });
      const overflowing = await page.evaluate(`[...document.querySelectorAll('html, .page, .list')]
        .filter((each) => each.scrollWidth > each.clientWidth).map((each) => each.className)`);
      assert.deepEqual(overflowing, [], `${view} at ${width} pixels`);
    }
  }
  const texts = await page.locator('td code').allTextContents();
  assert.deepEqual(
    texts.map((text) => text.slice(0, 17)),
    ['SELECT Track.Name'],
  );
  await page.getByLabel("Show the console's queries").check();
  await see(page, 'pragma_table_list');
  await button(page, 'Reset…').click();
  assert.match((await cluster.request(0, '/statements')).text, /Track\.Name/);
  await applyEdit(page, 'Reset');
  await page.getByText('Track.Name').waitFor({ state: 'detached' });
});

test('a file that is too large to restore gets a command, and one with a WAL a warning', async (t) => {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'console-'));
  const path = join(directory.path, 'large one.sqlite');
  const bytes = 256 * 1024 * 1024 + 1;
  writeFileSync(path, '');
  truncateSync(path, bytes);
  const page = await openAs(t, owner, 'backups');
  await page.locator('input[type=file]').setInputFiles(path);
  await see(page, "stockade restore './large one.sqlite' --force --replace");
  assert.equal(await page.getByRole('dialog').count(), 0);

  const livePath = join(directory.path, 'live.db');
  using live = new DatabaseSync(livePath);
  live.exec('PRAGMA journal_mode = WAL; CREATE TABLE t(v)');
  await page.locator('input[type=file]').setInputFiles(livePath);
  await see(page.getByRole('dialog'), 'live.db-wal');
});

test('an alarm of the store counts as a failure, although no backup has failed', async (t) => {
  const page = await openAs(t, owner, '');
  await page.route(`${url}/cluster`, async (route) => {
    const overview = (await cluster.request(0, '/cluster')).json as object;
    const alarms = [{ node: 'n1', name: 'archive_failed', message: 'the store is read-only' }];
    const backups = { newest: null, last_failure: null };
    await route.fulfill({ json: { ...overview, alarms, backups } });
  });
  await visit(page, 'backups');
  await see(page, 'n1: the store is read-only');
  await see(page, 'Ongoing');
});

test('a backup is downloaded with only that permission, and restored after a confirmation', async (t) => {
  const limited = await openAs(t, archivist, '');
  assert.deepEqual(await viewsOf(limited), ['Backups']);
  const requested = limited.waitForRequest(/db\/backup/);
  const backup = await download(limited, 'Download a backup');
  assert.equal((await requested).url(), `${url}/db/backup`);
  assert.equal(await button(limited, 'Restore from a file…').count(), 0);
  await cluster.execute(0, ['DELETE FROM InvoiceLine']);

  const page = await openAs(t, owner, 'backups');
  const restore = async (name: string, buffer: Buffer): Promise<void> => {
    const chooser = page.waitForEvent('filechooser');
    await button(page, 'Restore from a file…').click();
    await (await chooser).setFiles({ name, buffer, mimeType: 'application/octet-stream' });
    await see(page.getByRole('dialog'), name);
    assert.ok(await button(page, 'Replace database').isDisabled());
    await page.getByLabel('to confirm').fill('replace');
    await applyEdit(page, 'Replace database');
  };
  const failingDump = Buffer.from('BEGIN; INSERT INTO nowhere VALUES (1); COMMIT;');
  for (const invalid of [Buffer.alloc(0), backup.subarray(0, 50_000), failingDump]) {
    await restore('invalid', invalid);
    await see(page.getByRole('alert'), 'The database was not changed');
    assert.equal(await countOf('InvoiceLine'), 0);
  }
  await restore('dump.sql.gz', gzipSync('BEGIN; CREATE TABLE alone(v); COMMIT;'));
  await see(page, 'The database was replaced with dump.sql.gz');
  assert.equal(await countOf('sqlite_schema'), 1);

  await restore('chinook.sqlite', backup);
  await openView(page, 'Security');
  await see(page, 'Recent denials');
  await openView(page, 'Backups');
  await see(page, 'The database was replaced with chinook.sqlite');
  assert.equal(await countOf('InvoiceLine'), 2240);

  await page.context().setOffline(true);
  await restore('chinook.sqlite', backup);
  await see(page, 'The database may have been replaced');
});

if (isFullSize) {
  test('a database or a table of too many bytes gets a command instead of a download', async (t) => {
    await cluster.execute(0, [
      'CREATE TABLE bulk(v)',
      "INSERT INTO bulk SELECT '' FROM Track LIMIT 101",
    ]);
    for (let batch = 0; batch < 27; batch++)
      await cluster.execute(0, [
        'INSERT INTO bulk SELECT hex(zeroblob(5000)) FROM Track LIMIT 1000',
      ]);
    for (const user of [archivist, owner]) {
      const page = await openAs(t, user, 'backups');
      await button(page, 'Download a backup').click();
      await see(page, 'stockade backup backup.sqlite');
    }
    const page = await openAs(t, owner, 'tables/bulk');
    await button(page, 'Export').click();
    await button(page, 'Download').click();
    await see(page, 'stockade shell --mode csv');
  });
}
