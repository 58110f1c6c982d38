// The console in a real browser: its features work under its content security policy, and data is
// never interpreted as markup.
import assert from 'node:assert/strict';
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import Database from 'better-sqlite3';
import { openTestApiServer, type TestApiServer, testPassword } from '#test/http/test-api-server.ts';
import { Browser, chromiumFile } from '../../../tools/pictures/browser.ts';

const skip = existsSync(chromiumFile) ? false : `there is no ${chromiumFile}`;

const textOf = (id: string): string => `document.getElementById('${id}').innerText`;

const setUp = async (
  context: TestContext,
  username: string,
): Promise<{
  readonly apiServer: TestApiServer;
  readonly browser: Browser;
  readonly host: string;
}> => {
  const apiServer = await openTestApiServer(context);
  const browser = await Browser.open({ username, password: testPassword });
  context.after(() => browser.close());
  const host = `127.0.0.1:${apiServer.port}`;
  await browser.setViewport(1000, 900, false);
  await browser.navigate(`https://${host}/`);
  await browser.waitFor(`${textOf('user')} === '${username}'`);
  return { apiServer, browser, host };
};

/** A database file of one table. */
const writeDatabaseFile = (file: string): void => {
  const database = new Database(':memory:');
  database.exec('CREATE TABLE came_with_the_file(a)');
  writeFileSync(file, database.serialize());
  database.close();
};

test('CON-01 the page runs statements, shows schema and cluster, kills a request and restores', {
  skip,
}, async (context) => {
  const { apiServer, browser, host } = await setUp(context, 'admin');
  const directory = mkdtempSync(join(tmpdir(), 'stockade-console-'));
  context.after(() => rmSync(directory, { recursive: true }));
  const killedIds: string[] = [];
  apiServer.backend.onListQueries = () => [
    ...apiServer.apiServer.queries(),
    {
      id: 'test-99',
      user: 'app',
      address: '10.1.0.7',
      kind: 'query',
      text: 'SELECT <b>',
      statements: 1,
      ms: 8000,
      state: 'reading',
    },
  ];
  apiServer.backend.kill = (id) => {
    killedIds.push(id);
    return Promise.resolve({ kind: 'done' });
  };
  apiServer.backend.nodeStatus = {
    alarms: [{ name: 'disk_low', message: '<i>little</i> space', since: '2026-01-01T00:00:00Z' }],
  };

  await browser.evaluate('document.getElementById("editor").focus()');
  await browser.type(`CREATE TABLE t(a INTEGER, b TEXT, c BLOB, "<u>" REAL);
INSERT INTO t VALUES (9223372036854775807, '<img src=x onerror=alert(1)>; <b>bold</b>', x'00ff', 1.0), (NULL, '', NULL, -0.5);
SELECT * FROM t; SELECT nonsense`);
  await browser.pressEnter(true);
  await browser.waitFor(`/^failed: .* in the server/.test(${textOf('announcement')})`);
  const results = String(await browser.evaluate(textOf('results')));
  for (const expected of [
    '9223372036854775807',
    '<img src=x onerror=alert(1)>; <b>bold</b>',
    "X'00ff'",
    '\t-0.5',
    'NULL',
    '2 rows',
    'done: 2 rows changed',
    'no such column: nonsense',
    '<u> · real',
  ]) {
    assert.ok(results.includes(expected), `${expected}: ${results}`);
  }
  const countInjectedElements =
    'document.querySelectorAll("#results :is(img, b, u, i, script)").length';
  assert.equal(await browser.evaluate(countInjectedElements), 0);

  await browser.evaluate('location.hash = "schema"');
  await browser.waitFor(`${textOf('schema-list')}.includes('t table')`);
  await browser.evaluate('document.querySelector("#schema-list summary").click()');
  await browser.waitFor(`/<u>\\s+REAL/.test(${textOf('schema-list')})`);

  await browser.evaluate('location.hash = "cluster"');
  await browser.waitFor(`${textOf('cluster-parts')}.includes('SELECT <b>')`);
  const cluster = String(await browser.evaluate(textOf('cluster-parts')));
  for (const expected of ['[+]node ok', '<i>little</i> space'])
    assert.ok(cluster.includes(expected));
  await browser.evaluate('document.querySelector("#cluster-parts button").click()');
  await browser.waitFor(`${textOf('announcement')} === 'request test-99 was killed'`);
  assert.deepEqual(killedIds, ['test-99']);

  const file = join(directory, 'other.sqlite');
  writeDatabaseFile(file);
  await browser.evaluate('location.hash = "backup"');
  await browser.chooseFile('#restore-file', file);
  await browser.waitFor(`${textOf('restore-words')}.includes('replaces the whole')`);
  const isRestoreEnabled = 'document.getElementById("restore").disabled === false';
  await browser.evaluate('document.getElementById("restore-confirmation").focus()');
  await browser.type(host.slice(0, -1));
  assert.equal(await browser.evaluate(isRestoreEnabled), false);
  await browser.type(host.slice(-1));
  await browser.waitFor(isRestoreEnabled);
  await browser.evaluate('document.getElementById("restore").click()');
  await browser.waitFor(`${textOf('restore-outcome')}.includes('other.sqlite was loaded')`);
  const restored = await apiServer.send(
    'GET',
    '/db/query?q=SELECT+count(*)+FROM+came_with_the_file',
    {
      user: 'admin',
    },
  );
  assert.match(restored.text, /"values":\[\[0\]\]/);

  const externalUrls = browser.requested.filter((url) => !url.startsWith(`https://${host}/`));
  assert.deepEqual(externalUrls, []);
  assert.deepEqual(browser.consoleErrors, []);
  const storage = JSON.parse(
    String(await browser.evaluate('JSON.stringify({ ...sessionStorage })')),
  );
  assert.deepEqual(Object.keys(storage as object), ['stockade-history']);
});

test('a user with only `ui` sees the missing permission on every tab', {
  skip,
}, async (context) => {
  const { browser } = await setUp(context, 'only-ui');
  for (const [name, notice] of [
    ['query', 'You may neither read nor write here'],
    ['schema', 'the permission query'],
    ['cluster', 'the permission status'],
    ['backup', 'the permission load'],
  ] as const) {
    await browser.evaluate(`location.hash = '${name}'`);
    await browser.waitFor(`${textOf(`part-${name}`)}.includes('${notice}')`);
  }
  assert.equal(await browser.evaluate('document.getElementById("run").disabled'), true);
});
