// One node and one browser for all tests of a file.
import assert from 'node:assert/strict';
import { after, before, type TestContext } from 'node:test';
import type { Browser, Page } from 'playwright-core';
import { button, launchBrowser, submitLogin } from '#test/e2e/support/browser.ts';
import { startPatientCluster } from '#test/e2e/support/token-users.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { openWatched } from './pages.ts';

export const useOneNode = () => {
  let cluster: Cluster | undefined;
  let browser: Browser | undefined;
  before(async () => {
    browser = await launchBrowser();
    cluster = await startPatientCluster(1);
  });
  after(async () => {
    await browser?.close();
    await cluster?.remove();
  });
  const node = (): Cluster => cluster ?? assert.fail();
  const visit = (t: TestContext, address: string): Promise<Page> =>
    openWatched(t, browser ?? assert.fail(), `${node().file.nodes[0]?.url}/console/#/${address}`);
  return {
    node,
    visit,
    /** Logs in as the administrator. */
    open: async (t: TestContext, address: string): Promise<Page> => {
      const page = await visit(t, address);
      await submitLogin(page, 'admin', node().password);
      await button(page, 'Log out').waitFor();
      return page;
    },
    execute: (...statements: readonly string[]) => node().execute(0, statements),
    /** The values of all rows, in one list. */
    stored: async (select: string) => (await node().query(0, select)).flat(),
  };
};
