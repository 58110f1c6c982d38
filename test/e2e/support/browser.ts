// Chromium, driven by Playwright, for the tests and the pictures of the web console.
import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { type Browser, type BrowserContextOptions, chromium, type Page } from 'playwright-core';
import type { Cluster } from '#test/harness/cluster.ts';
import { retryUntilReady } from '#test/harness/retry.ts';
import { timeoutMs } from '#test/harness/wait.ts';

/** Starts the Chromium on PATH. A missing one is an error, never a reason to skip a test. */
export const launchBrowser = (): Promise<Browser> => {
  const executablePath = (process.env['PATH'] ?? '')
    .split(delimiter)
    .flatMap((directory) =>
      ['chromium', 'chromium-browser', 'google-chrome'].map((name) => join(directory, name)),
    )
    .find((path) => existsSync(path));
  assert.ok(executablePath !== undefined, 'Chromium is not on PATH; install the package chromium');
  return chromium.launch({
    executablePath,
    timeout: timeoutMs,
    args: ['--disable-gpu', '--disable-quic'],
  });
};

/** A tab in a new profile. */
export const newPage = async (
  browser: Browser,
  options: BrowserContextOptions = {},
): Promise<Page> => {
  const viewport = { width: 1280, height: 800 };
  const context = await browser.newContext({ ignoreHTTPSErrors: true, viewport, ...options });
  context.setDefaultTimeout(timeoutMs);
  return context.newPage();
};

export const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true });

/** Fills in the login form, with a token if there is no password. */
export const submitLogin = async (page: Page, userOrToken: string, password?: string) => {
  await page.getByRole('radio', { name: password === undefined ? 'Token' : 'Password' }).check();
  await page.locator('input[name=user], input[name=token]').fill(userOrToken);
  if (password !== undefined) await page.locator('input[name=password]').fill(password);
  await page.keyboard.press('Enter');
};

export const openView = (page: Page, name: string): Promise<void> =>
  page.getByRole('navigation', { name: 'Pages' }).getByRole('link', { name }).click();

/** Replaces the text of the editor. */
export const typeSql = async (page: Page, sql: string): Promise<void> => {
  await page.getByRole('textbox', { name: 'SQL' }).focus();
  await page.keyboard.press('ControlOrMeta+a');
  // Typing over coloured text makes Chromium try to keep the colour, which the policy reports.
  await page.keyboard.press('Backspace');
  await page.keyboard.insertText(sql);
};

/** Runs SQL on the query page, and waits for its end. */
export const runSql = async (page: Page, sql: string): Promise<void> => {
  await typeSql(page, sql);
  const started = page.waitForRequest((request) => request.url().endsWith('/cursor'));
  await page.keyboard.press('ControlOrMeta+Enter');
  await started;
  await page.locator('.summary').waitFor();
};

export const loadChinook = async (cluster: Cluster): Promise<void> => {
  const script = readFileSync(join(import.meta.dirname, '../../data/chinook/Chinook_Sqlite.sql'));
  const headers = { 'content-type': 'text/plain' };
  const { text } = await retryUntilReady(() =>
    cluster.request(0, '/db/load', { body: script, headers }),
  );
  assert.doesNotMatch(text, /"error"/);
};
