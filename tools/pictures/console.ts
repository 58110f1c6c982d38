// Takes screenshots of the web console on a real cluster.
import { Browser, type Login } from './browser.ts';

const statements = `CREATE TABLE book (id INTEGER PRIMARY KEY, title TEXT, author TEXT, year INTEGER);
INSERT INTO book (title, author, year) VALUES
  ('Middlemarch', 'George Eliot', 1871),
  ('Emma', 'Jane Austen', 1815),
  ('Moby-Dick', 'Herman Melville', 1851);
SELECT * FROM book ORDER BY year;`;

/** A picture: its name, and a PNG. */
export interface Screenshot {
  readonly name: string;
  readonly png: Buffer;
}

/**
 * Captures the console at `https://host:port`. The narrow and dark variants are for review only.
 */
export const captureConsole = async (url: string, login: Login): Promise<readonly Screenshot[]> => {
  const browser = await Browser.open(login);
  try {
    await browser.setViewport(1000, 830, false);
    await browser.navigate(`${url}/`);
    await browser.waitFor(`document.getElementById('user').innerText === '${login.username}'`);
    await browser.evaluate('document.getElementById("editor").focus()');
    await browser.type(statements);
    await browser.pressEnter(true);
    await browser.waitFor("document.querySelector('#results table') !== null");
    const query = { name: 'console', png: await browser.screenshot() };
    await browser.setViewport(400, 900, true);
    const narrow = { name: 'console-narrow', png: await browser.screenshot() };
    await browser.evaluate('location.hash = "cluster"');
    await browser.waitFor("document.querySelectorAll('#cluster-parts table').length > 1");
    const narrowCluster = { name: 'console-narrow-cluster', png: await browser.screenshot() };
    await browser.evaluate('location.hash = "schema"');
    await browser.waitFor("document.querySelector('#schema-list details') !== null");
    await browser.evaluate('document.querySelector("#schema-list summary").click()');
    const narrowSchema = { name: 'console-narrow-schema', png: await browser.screenshot() };
    await browser.setViewport(1000, 700, true);
    await browser.evaluate('location.hash = "cluster"');
    await browser.waitFor("document.querySelectorAll('#cluster-parts table').length > 1");
    const cluster = { name: 'console-cluster', png: await browser.screenshot() };
    await browser.evaluate('location.hash = "backup"');
    const backup = { name: 'console-backup', png: await browser.screenshot() };
    if (browser.consoleErrors.length > 0) throw new Error(browser.consoleErrors.join('\n'));
    return [query, cluster, narrow, narrowCluster, narrowSchema, backup];
  } finally {
    await browser.close();
  }
};
