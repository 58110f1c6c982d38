// Steps and checks that the browser tests of the console share.
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { AxeBuilder } from '@axe-core/playwright';
import type { Browser, BrowserContextOptions, Locator, Page } from 'playwright-core';
import { newPage, openView } from '#test/e2e/support/browser.ts';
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
