// Steps and checks that the browser tests of the console share.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import type { TestContext } from 'node:test';
import { AxeBuilder } from '@axe-core/playwright';
import type { Browser, BrowserContextOptions, Locator, Page } from 'playwright-core';
import { button, newPage, openView, typeSql } from '#test/e2e/support/browser.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';

/** Opens the console. The test fails if its script throws, opens a box or violates the policy. */
export const openWatched = async (
  t: TestContext,
  browser: Browser,
  url: string,
  options: BrowserContextOptions = {},
) => {
  const page = await newPage(browser, options);
  const faults: string[] = [];
  page.on('pageerror', (error) => faults.push(error.message));
  page.on('dialog', (dialog) => faults.push(dialog.message()));
  await page.exposeFunction('reportFault', (text: string) => faults.push(text));
  await page.addInitScript(
    "addEventListener('securitypolicyviolation', (e) => reportFault(e.violatedDirective + e.sample))",
  );
  t.after(async () => {
    await page.context().close();
    assert.deepEqual(faults, []);
  });
  await page.goto(url);
  return page;
};

export const see = (scope: Page | Locator, text: string | RegExp) =>
  scope.getByText(text).first().waitFor();
export const cell = (page: Page, name: string) =>
  page.getByRole('gridcell', { name, exact: true }).first();
export const field = (page: Page, name: string) => page.getByRole('textbox', { name, exact: true });
export const viewsOf = (page: Page) =>
  page.getByRole('navigation', { name: 'Pages' }).getByRole('link').allInnerTexts();

/** Waits until the first row of the grid has these cells. */
export const seeFirstRow = (page: Page, ...cells: readonly string[]) =>
  eventually(`the first row begins with ${cells.join()}`, async () => {
    const texts = await page.getByRole('gridcell').allTextContents();
    return cells.every((text, at) => texts[at] === text);
  });

export const openTable = async (page: Page, name: string): Promise<void> => {
  await openView(page, 'Tables');
  await page.getByTitle(name, { exact: true }).and(page.getByRole('link')).click();
  await page.getByRole('heading', { name, exact: true }).waitFor();
};

export const applyEdit = async (page: Page, name: string): Promise<void> => {
  await page.getByRole('dialog').getByRole('button', { name }).click();
  await page.getByRole('dialog').waitFor({ state: 'detached' });
};

/** Colors are checked in both themes. */
export const assertAccessible = async (page: Page): Promise<void> => {
  await page.locator('.spinner').waitFor({ state: 'detached' });
  for (const colorScheme of ['dark', 'light'] as const) {
    await page.emulateMedia({ colorScheme });
    const axe = new AxeBuilder({ page }).setLegacyMode();
    const { violations } = await (colorScheme === 'dark'
      ? axe.withRules('color-contrast')
      : axe
    ).analyze();
    const serious = violations.filter(
      ({ impact }) => impact === 'serious' || impact === 'critical',
    );
    assert.deepEqual(
      serious.map(({ id, nodes }) => `${id}: ${nodes[0]?.html} ${nodes[0]?.failureSummary}`),
      [],
    );
  }
};

/** Starts SQL on the query page, without waiting for its end. */
export const startSql = async (page: Page, sql: string): Promise<void> => {
  await typeSql(page, sql);
  await page.keyboard.press('ControlOrMeta+Enter');
};

/** What the query page lists for the statements of the last script. */
export const statementsOf = (page: Page) =>
  page.getByRole('combobox', { name: 'Statement' }).getByRole('option').allTextContents();

export const download = async (page: Page, buttonName: string): Promise<Buffer> => {
  const started = page.waitForEvent('download');
  await button(page, buttonName).click();
  assert.match((await started).url(), /^blob:/);
  assert.deepEqual(await page.context().cookies(), []);
  return readFileSync(await (await started).path());
};

/** Holds back the requests whose URL or body matches, until `release` is called. */
export const holdRequests = async (page: Page, pattern: RegExp) => {
  const [arrival, release] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  await page.route('**', async (route) => {
    if (pattern.test(`${route.request().url()} ${route.request().postData()}`)) {
      arrival.resolve();
      await release.promise;
    }
    await route.continue();
  });
  return { arrived: arrival.promise, release: release.resolve };
};

/** The next request with this text that succeeds loses its response, after `meanwhile`. */
export const loseResponse = async (
  page: Page,
  text: string,
  meanwhile?: () => Promise<unknown>,
): Promise<{ readonly lost: Promise<void> }> => {
  const loss = Promise.withResolvers<void>();
  let isLost = false;
  await page.route('**/v3/*', async (route) => {
    if (isLost || !route.request().postData()?.includes(text)) return route.fallback();
    const response = await route.fetch();
    if (!response.ok()) return route.fulfill({ response });
    isLost = true;
    await meanwhile?.();
    await route.abort();
    loss.resolve();
  });
  return { lost: loss.promise };
};

/** Runs the command that the page shows, as a shell splits it, and returns its output. */
export const runShownCommand = async (page: Page, cluster: Cluster): Promise<string> => {
  const command = String(await page.locator('.code').textContent()).replace(/ > \S+$/, '');
  const words = execFileSync('sh', ['-c', `printf '%s\\n' ${command}`], { encoding: 'utf8' });
  const { ca, admin } = cluster.file;
  const args = words.replace('CA_FILE', ca).replace('\nowner', '\nadmin').trim().split('\n');
  const { code, stdout, stderr } = await stockade([
    ...args.slice(1),
    '--password-file',
    admin.passwordFile,
  ]);
  assert.equal(code, 0, stderr);
  return stdout;
};

export const restore = async (page: Page, name: string, sql: string): Promise<void> => {
  const file = { name, buffer: Buffer.from(sql), mimeType: 'text/plain' };
  await page.locator('input[type=file]').setInputFiles(file);
  await page.getByLabel('to confirm').fill('replace');
  await applyEdit(page, 'Replace database');
};

/** The rows of the cluster page's running requests. */
export const requestRows = (page: Page) =>
  page.getByRole('region', { name: 'Running requests' }).locator('tbody tr');

/** Ends the request in that row of the cluster page, whose question must have these texts. */
export const endRequest = async (page: Page, row: RegExp, ...texts: readonly string[]) => {
  await page.getByRole('row', { name: row }).getByRole('button').click();
  for (const text of texts) await see(page.getByRole('dialog'), text);
  await applyEdit(page, 'End ');
};
