// Photographs every page of the web console, in both themes and in a narrow window, on a cluster
// with the Chinook database under load. Updates the picture in the README; the rest is for review.
//
//   node tools/run.mjs tools/pictures/console.ts     writes build/pictures/*.png
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import type { Page } from 'playwright-core';
import { currentPrograms } from '../bundle.mjs';

// Only a build has the console's script.
process.env['STOCKADE_TEST_PROGRAMS'] = await currentPrograms();
const { button, launchBrowser, loadChinook, newPage, openView, runSql, submitLogin } = await import(
  '#test/e2e/support/browser.ts'
);
const { Cluster, steadyElectionMs } = await import('#test/harness/cluster.ts');

const root = join(import.meta.dirname, '..', '..');
const target = join(root, 'build', 'pictures');
const chartFillMs = 45_000;

const query = `-- The best-selling artists
SELECT Artist.Name AS artist, Genre.Name AS genre, count(*) AS sold,
       round(sum(InvoiceLine.UnitPrice), 2) AS revenue, max(Track.Composer) AS composer
FROM InvoiceLine
  JOIN Track USING (TrackId) JOIN Genre USING (GenreId)
  JOIN Album USING (AlbumId) JOIN Artist USING (ArtistId)
WHERE Genre.Name <> 'TV Shows'
GROUP BY ArtistId ORDER BY revenue DESC;`;

const photograph = async (page: Page, name: string): Promise<void> => {
  const variants = [
    ['light', 'light', 1280],
    ['dark', 'dark', 1280],
    ['narrow', 'light', 390],
  ] as const;
  await page.locator('.spinner').waitFor({ state: 'detached' });
  for (const [variant, colorScheme, width] of variants) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 800 });
    await page.screenshot({ path: join(target, `${name}-${variant}.png`) });
  }
  await page.setViewportSize({ width: 1280, height: 800 });
  process.stderr.write(`${name}\n`);
};

const store = mkdtempSync(join(tmpdir(), 'backups-'));
const storeFile = join(store, 'store.json');
writeFileSync(storeFile, JSON.stringify({ type: 'directory', path: store }), { mode: 0o600 });
const cluster = await Cluster.startWith(
  `raft: { electionMs: ${steadyElectionMs} }\nbackup: { auto: { store: ${storeFile}, interval: 1h } }\n`,
);
const browser = await launchBrowser();
try {
  await loadChinook(cluster);
  const page = await newPage(browser);
  page.on('pageerror', (error) => process.stderr.write(`${error.stack}\n`));
  await page.goto(cluster.file.nodes[0]?.url ?? '');
  await button(page, 'Log in').waitFor();
  await photograph(page, 'login');
  await submitLogin(page, 'admin', cluster.password);
  await button(page, 'Insert an example').waitFor();
  await photograph(page, 'start');
  await runSql(page, query);
  await photograph(page, 'query');
  await button(page, 'Plan').click();
  await page.locator('.plan').waitFor();
  await photograph(page, 'plan');
  await runSql(page, 'SELECT * FROM Albums');
  await page.keyboard.type(' JOIN Track ON Mil');
  await page.getByRole('listbox').waitFor();
  await photograph(page, 'error');

  await openView(page, 'Tables');
  await page.getByRole('link', { name: /^Track 3/ }).click();
  const cell = page.getByRole('gridcell', { name: 'Balls to the Wall' });
  await cell.waitFor();
  await photograph(page, 'tables');
  await cell.dblclick();
  await page.getByRole('textbox', { name: 'Name' }).fill('Balls to the Wall (live)');
  await photograph(page, 'edit');
  await page.keyboard.press('Escape');
  await page.getByRole('combobox', { name: 'Column' }).selectOption('Name');
  await page.getByRole('textbox', { name: 'Value' }).fill('love');
  await page.keyboard.press('Enter');
  await cell.waitFor({ state: 'detached' });
  await page.getByText('of 114').waitFor();
  for (const row of [2, 3, 5]) await page.getByLabel(`Select row ${row}`, { exact: true }).check();
  await page.getByRole('heading', { name: 'Track' }).click();
  await photograph(page, 'selection');
  await button(page, 'Delete 3 rows…').click();
  await photograph(page, 'delete');
  await button(page, 'Cancel').click();
  await button(page, 'Export').click();
  await photograph(page, 'export');
  await button(page, 'Cancel').click();
  await page.getByRole('radio', { name: 'Structure' }).click();
  await page.getByRole('region', { name: 'Columns' }).waitFor();
  await photograph(page, 'structure');

  await openView(page, 'Cluster');
  for (const endMs = Date.now() + chartFillMs; Date.now() < endMs; await pause(50)) {
    const reads = Math.round(3 + 2 * Math.sin(Date.now() / 4000));
    await Promise.all([
      cluster.execute(0, ['UPDATE Invoice SET Total = Total + 1 WHERE InvoiceId = 1']),
      ...Array.from({ length: reads }, () => cluster.query(0, 'SELECT count(*) FROM Album')),
    ]);
  }
  await photograph(page, 'cluster');
  await cluster.request(0, '/db/backup', { user: { name: 'admin', password: 'a wrong password' } });
  for (const view of ['Statements', 'Security', 'Backups']) {
    await openView(page, view);
    await page.getByRole('heading', { name: view, exact: true }).waitFor();
    await photograph(page, view.toLowerCase());
  }
  const downloading = page.waitForEvent('download');
  await button(page, 'Download a backup').click();
  const buffer = readFileSync(await (await downloading).path());
  await page
    .locator('input[type=file]')
    .setInputFiles({ name: 'chinook.sqlite', mimeType: 'application/vnd.sqlite3', buffer });
  await photograph(page, 'restore');
  copyFileSync(join(target, 'selection-light.png'), join(root, 'docs', 'pictures', 'console.png'));
} finally {
  await browser.close();
  await cluster.remove();
  rmSync(store, { recursive: true });
}
