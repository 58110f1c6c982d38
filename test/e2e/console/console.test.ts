// The web console in Chromium, against three nodes with the Chinook database.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { after, before, type TestContext, test } from 'node:test';
import type { Browser, BrowserContextOptions, Page } from 'playwright-core';
import type { ClusterOverview } from '#base/json/cluster-overview.ts';
import type { StatementList } from '#base/json/statement-statistics.ts';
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
  endless,
  newUser,
  runningAt,
  setUsers,
  startPatientCluster,
} from '#test/e2e/support/token-users.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';
import {
  applyEdit,
  assertAccessible,
  cell,
  field,
  openTable,
  openWatched,
  see,
  seeFirstRow,
  viewsOf,
} from './pages.ts';

let cluster: Cluster;
let browser: Browser;
let leader: number;
let follower: number;

before(async () => {
  browser = await launchBrowser();
  cluster = await startPatientCluster(3);
  await loadChinook(cluster);
  leader = (await cluster.waitForLeader()).at;
  follower = (leader + 1) % 3;
});
after(async () => {
  await browser?.close();
  await cluster?.remove();
});

const urlOf = (at: number): string => cluster.file.nodes[at]?.url ?? '';

const openConsole = (t: TestContext, at = follower, options: BrowserContextOptions = {}) =>
  openWatched(t, browser, urlOf(at), options);

const openAsAdmin = async (t: TestContext, at = follower): Promise<Page> => {
  const page = await openConsole(t, at);
  await submitLogin(page, 'admin', cluster.password);
  await button(page, 'Log out').waitFor();
  return page;
};

test('a login survives a reload, is never stored, and ends with logout or after eight hours', async (t) => {
  const page = await openConsole(t);
  await submitLogin(page, 'admin', 'a wrong password');
  await see(page.getByRole('alert'), 'The user or password is wrong');
  await assertAccessible(page);
  await submitLogin(page, 'admin', cluster.password);
  await runSql(page, "SELECT 'private'");
  await page.reload();
  await see(field(page, 'SQL'), 'private');
  assert.deepEqual(await viewsOf(page), [
    'Query',
    'Tables',
    'Cluster',
    'Statements',
    'Security',
    'Backups',
  ]);
  const storedKeys = () =>
    page.evaluate('Object.keys({...sessionStorage, ...localStorage}).sort()');
  assert.deepEqual(await storedKeys(), ['draft', 'history', 'user']);
  assert.deepEqual(await page.context().cookies(), []);

  await button(page, 'Log out').click();
  await page.reload();
  await button(page, 'Log in').waitFor();
  assert.deepEqual(await storedKeys(), []);
  assert.equal(await page.evaluate("fetch('/whoami').then(({ status }) => status)"), 401);

  await submitLogin(page, 'admin', cluster.password);
  await button(page, 'Log out').waitFor();
  await page.clock.setSystemTime(Date.now() + 8 * 3_600_000);
  await see(page, 'Your login has expired');
});

test('a client certificate logs in', async (t) => {
  const { certificate, key } = cluster.file.admin;
  const clientCertificates = [{ origin: urlOf(follower), certPath: certificate, keyPath: key }];
  const page = await openConsole(t, follower, { clientCertificates });
  await page.getByRole('radio', { name: 'Certificate' }).check();
  await button(page, 'Log in').click();
  await runSql(page, 'SELECT 42');
  await seeFirstRow(page, '42');
});

test('a query is completed, run, explained and exported', async (t) => {
  const page = await openAsAdmin(t);
  await button(page, 'Insert an example').waitFor();
  const table = page.getByRole('option', { name: 'InvoiceLine' });
  // CodeMirror parses for 20 ms after a key, and offers no table if a busy machine misses that.
  await eventually('the table is offered', async () => {
    await typeSql(page, 'SELECT * FROM ');
    await page.keyboard.type('InvoiceL');
    await table.waitFor({ timeout: 3000 }).catch(() => undefined);
    return table.isVisible();
  });
  await table.click();
  await page.keyboard.type(' WHERE Quan');
  await page.getByRole('option', { name: 'Quantity' }).click();
  assert.equal(await field(page, 'SQL').textContent(), 'SELECT * FROM InvoiceLine WHERE Quantity');
  await button(page, 'Plan').click();
  await see(page.getByRole('region', { name: 'Query plan' }), 'SCAN InvoiceLine');

  await runSql(
    page,
    "SELECT Name, 9007199254740993 AS big, NULL AS n, X'00ff' AS b FROM Artist WHERE ArtistId = 6",
  );
  await seeFirstRow(page, 'Antônio Carlos Jobim', '9007199254740993', 'NULL', "X'00ff'");
  await assertAccessible(page);
  for (const [format, expected] of [
    ['CSV', '\ufeffName,big,n,b\r\nAntônio Carlos Jobim,9007199254740993,,00ff\r\n'],
    ['JSON', '[\n{"Name":"Antônio Carlos Jobim","big":9007199254740993,"n":null,"b":"00ff"}\n]\n'],
  ]) {
    const download = page.waitForEvent('download');
    await button(page, `Export as ${format}`).click();
    assert.equal(readFileSync(await (await download).path(), 'utf8'), expected);
  }
});

test('a script stops at its first error, and an open transaction is rolled back', async (t) => {
  const page = await openAsAdmin(t);
  await runSql(
    page,
    'CREATE TABLE script(v); BEGIN; INSERT INTO script VALUES (1); COMMIT; SELECT * FROM script',
  );
  await seeFirstRow(page, '1');
  await runSql(page, 'BEGIN; INSERT INTO script VALUES (2); SELECT nothing_here; COMMIT');
  await see(page.getByRole('alert'), 'no such column: nothing_here');
  await see(page, '1 later statement did not run. The transaction was rolled back.');
  assert.deepEqual(await cluster.query(0, 'SELECT v FROM script'), [[1]]);
});

test('100,000 rows need few elements, and the keyboard reaches the last one', async (t) => {
  const page = await openAsAdmin(t);
  await runSql(
    page,
    "WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c LIMIT 100000) SELECT x, 'row ' || x AS label FROM c",
  );
  await see(page, '100,000 rows');
  await page.getByRole('grid').press('Control+End');
  await cell(page, 'row 100000').waitFor();
  assert.ok((await page.getByRole('row').count()) < 100);
  await page.keyboard.press('Enter');
  assert.equal(await page.getByRole('dialog').getByLabel('label').inputValue(), 'row 100000');
  await page.keyboard.press('Escape');
  await page.locator('[role=grid]:focus').waitFor();
});

test('a query is cancelled from its own page, or from the list of running requests', async (t) => {
  const page = await openAsAdmin(t, leader);
  const isRunning = async () =>
    (await runningAt(cluster, leader)).some(({ state }) => state === 'reading');
  await button(page, 'Insert an example').waitFor();
  await typeSql(page, `${endless}; CREATE TABLE never(v)`);
  await button(page, 'Run').click();
  await eventually('the query runs', isRunning);
  await button(page, 'Cancel').click();
  await see(page, '1 later statement did not run');
  await eventually('the query has ended', async () => !(await isRunning()));

  const response = cluster.request(leader, '/db/query', { body: JSON.stringify([endless]) });
  await openView(page, 'Cluster');
  await page.getByRole('row', { name: 'WITH RECURSIVE' }).getByRole('button').click();
  await applyEdit(page, 'End request');
  assert.match((await response).text, /"code":"killed"/);
});

test('a follower lists and cancels the requests of other members, and knows their lag', async (t) => {
  const other = (leader + 2) % 3;
  const { name } = cluster.file.nodes[other] ?? assert.fail();
  const { data } = cluster.file.nodes[follower] ?? assert.fail();
  const body = JSON.stringify([endless]);
  const page = await openAsAdmin(t);
  const local = cluster.request(other, '/db/query?level=none', { body });
  await openView(page, 'Cluster');
  const row = page.getByRole('row', { name: new RegExp(`WITH RECURSIVE.* ${name} admin reading`) });
  await row.getByRole('button').click();
  await applyEdit(page, 'End request');
  assert.match((await local).text, /"code":"killed"/);

  const forwarded = cluster.request(other, '/db/query', { body });
  const { id } = await eventually('the forwarded read is listed once', async () => {
    const { json } = await cluster.request(follower, '/queries?cluster');
    const [first, second] = (json as Pick<ClusterOverview, 'queries'>).queries;
    return first?.state === 'reading' && second === undefined && first;
  });
  await cluster.request(follower, `/queries/${id}?cluster`, { method: 'DELETE' });
  assert.match((await forwarded).text, /"code":"killed"/);

  await eventually('every member has a lag', async () => {
    const { stdout } = await stockade(['nodes', '--data', data]);
    return stdout.match(/^n\d +voter +\w+ +\d+ /gm)?.length === 3;
  });
  await openView(page, 'Backups');
  await see(page, 'No backups are scheduled');
});

test('an idle transaction is listed with its address, and can be ended', async (t) => {
  const page = await openAsAdmin(t);
  await openView(page, 'Cluster');
  const { json } = await cluster.request(0, '/db/transaction', { body: '' });
  const path = `/db/transaction/${(json as { id: string }).id}`;
  const row = page.getByRole('row', { name: /BEGIN n\d admin idle in transaction 127\.0\.0\.1/ });
  await row.getByRole('button').click();
  await applyEdit(page, 'End transaction');
  await row.waitFor({ state: 'detached' });
  assert.match((await cluster.request(0, `${path}/commit`, { body: '' })).text, /permission kill/);
});

test('a table is paged, sorted and filtered, and shows its structure', async (t) => {
  const page = await openAsAdmin(t);
  await openTable(page, 'Album');
  await page.getByRole('link', { name: 'Album 347' }).waitFor();
  await button(page, 'Next page').click();
  await seeFirstRow(page, '101');
  await page.getByRole('columnheader', { name: 'Title' }).click();
  await seeFirstRow(page, '156', '...And Justice For All');
  await page.getByRole('combobox', { name: 'Column' }).selectOption('Title');
  await field(page, 'Value').fill('let there');
  await page.keyboard.press('Enter');
  await seeFirstRow(page, '4', 'Let There Be Rock');
  await assertAccessible(page);
  await page.getByRole('radio', { name: 'Structure' }).click();
  await see(page.getByRole('region', { name: 'Indexes' }), 'IFK_AlbumArtistId');
  await page
    .getByRole('region', { name: 'Foreign keys' })
    .getByRole('link', { name: 'Artist' })
    .click();
  await seeFirstRow(page, '1', 'AC/DC');
});

test('edits show their SQL, keep integers, blobs and NULL, and change one row or none', async (t) => {
  await cluster.execute(0, [
    'CREATE TABLE twins(big, data, absent, note)',
    "INSERT INTO twins VALUES (9223372036854775807, X'00ff', NULL, 'a'), (9223372036854775807, X'00ff', NULL, 'a')",
  ]);
  const stored = async () =>
    (
      await cluster.query(
        0,
        "SELECT concat_ws(' ', quote(big), quote(data), quote(absent), quote(note)) FROM twins",
      )
    ).flat();
  const page = await openAsAdmin(t);
  await openTable(page, 'twins');
  await cell(page, 'a').dblclick();
  await field(page, 'big').fill('9223372036854775808');
  await see(page, 'fits in 64 bits');
  await field(page, 'big').fill('-9223372036854775808');
  await field(page, 'data').fill('0100');
  await page.getByRole('combobox', { name: 'Type of note' }).selectOption('null');
  await see(
    page,
    `UPDATE "twins" SET "big" = -9223372036854775808, "data" = X'0100', "note" = NULL`,
  );
  await assertAccessible(page);
  await applyEdit(page, 'Save row');
  const edited = "-9223372036854775808 X'0100' NULL NULL";
  assert.deepEqual(await stored(), [edited, "9223372036854775807 X'00FF' NULL 'a'"]);
  await seeFirstRow(page, '-9223372036854775808', "X'0100'", 'NULL', 'NULL');

  await cell(page, 'a').dblclick();
  await field(page, 'note').fill('mine');
  await cluster.execute(0, ["UPDATE twins SET note = 'theirs' WHERE note = 'a'"]);
  await button(page, 'Save row').click();
  await see(page, 'Nothing was changed');
  await page.keyboard.press('Escape');
  await cell(page, 'theirs').dblclick();
  await button(page, 'Delete…').click();
  await applyEdit(page, 'Delete row');
  await button(page, 'Insert row').click();
  await field(page, 'note').fill("X'00' and NULL");
  await applyEdit(page, 'Insert row');
  assert.deepEqual(await stored(), [edited, "NULL NULL NULL 'X''00'' and NULL'"]);
});

test('CON-01 markup in names, values and errors is shown as text', async (t) => {
  const markup = '<img src=x onerror=alert(1)>';
  await cluster.execute(0, [
    `CREATE TABLE "${markup}"("${markup}" DEFAULT '${markup}')`,
    `INSERT INTO "${markup}" DEFAULT VALUES`,
  ]);
  const page = await openAsAdmin(t);
  const assertInert = async () => assert.equal(await page.locator('img[src=x]').count(), 0);
  await runSql(page, `SELECT * FROM "${markup}2"`);
  await see(page.getByRole('alert'), `no such table: ${markup}2`);
  await assertInert();
  await openTable(page, markup);
  await page.getByRole('columnheader', { name: markup }).waitFor();
  await cell(page, markup).dblclick();
  assert.equal(await field(page, markup).inputValue(), markup);
  await assertInert();
  await page.keyboard.press('Escape');
  await page.getByRole('radio', { name: 'Structure' }).click();
  await see(page, `CREATE TABLE "${markup}"`);
  await assertInert();
});

test('a restricted user is offered only what it may use, until its token is revoked', async (t) => {
  const clerk = newUser('clerk', {
    perms: ['ui', 'query', 'execute'],
    tables: { read: ['album', 'Genre'], write: ['Genre'] },
  });
  const program = newUser('program', { perms: ['query'] });
  await setUsers(cluster, [clerk.entry, program.entry]);
  const page = await openConsole(t);
  await submitLogin(page, 'program', program.entry.password);
  await see(page, 'lacks the permission ui');
  await submitLogin(page, clerk.bearer.slice('Bearer '.length));
  await runSql(page, 'SELECT * FROM Customer');
  await see(page.getByRole('alert'), /table rules/);
  assert.deepEqual(await viewsOf(page), ['Query', 'Tables']);
  await openTable(page, 'album');
  await seeFirstRow(page, '1');
  await page.getByRole('link', { name: 'genre 25' }).waitFor();
  assert.equal(await page.getByRole('navigation', { name: 'Tables' }).getByRole('link').count(), 2);
  assert.equal(await button(page, 'Insert row').count(), 0);
  await openTable(page, 'genre');
  await button(page, 'Insert row').waitFor();

  const admin = await openAsAdmin(t);
  await openView(admin, 'Security');
  await see(admin.getByRole('region', { name: 'Users' }), 'reads album, Genre; writes Genre');
  await see(admin.getByRole('region', { name: 'Tokens' }), clerk.bearer.split('_')[1] ?? '');
  await see(admin.getByRole('region', { name: 'Certificates' }), /in \d+ days/);
  await see(admin.getByRole('region', { name: 'Recent denials' }), 'clerk');
  await assertAccessible(admin);
  await openView(admin, 'Backups');
  await see(admin, 'No backups are scheduled');
  await assertAccessible(admin);
  const { text } = await cluster.request(follower, '/auth/users');
  assert.doesNotMatch(text, /\$2[aby]\$|[0-9a-f]{64}|a password/);

  await setUsers(cluster, [{ ...clerk.entry, tokens: [] }]);
  await see(page, 'expired or was revoked');
});

test('a statement that lacks an index is first in `stockade top` and in the console', async (t) => {
  const { ca, admin } = cluster.file;
  const top = async (...args: readonly string[]): Promise<string> => {
    const connection = ['--server', urlOf(follower), '--ca', ca, '--user', 'admin'];
    const { code, stdout, stderr } = await stockade([
      'top',
      ...connection,
      '--password-file',
      admin.passwordFile,
      ...args,
    ]);
    assert.equal(code, 0, stderr);
    return stdout;
  };
  await cluster.execute(follower, [
    'CREATE TABLE visit(id INTEGER PRIMARY KEY, email TEXT)',
    `WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 100000)
    INSERT INTO visit SELECT i, 'user' || i || '@example.com' FROM n`,
  ]);
  await cluster.query(follower, 'SELECT 1', 'none');
  await top('--reset');
  await Promise.all(
    [0, 1, 2, 3].map(async (client) => {
      for (let id = 10 + client; id < 70; id += 4) {
        await cluster.query(
          follower,
          `SELECT id FROM visit WHERE lower(email) = 'user${id}@example.com'`,
        );
        await cluster.query(follower, `SELECT email FROM visit WHERE id = ${id}`);
        await cluster.query(follower, `SELECT Name FROM Track WHERE TrackId = ${id}`, 'none');
        await cluster.execute(follower, [`UPDATE visit SET email = 'gone' WHERE id = ${id}`]);
      }
    }),
  );
  const scan = 'SELECT id FROM visit WHERE lower(email) = ?';
  const { statements, unanswered } = JSON.parse(await top('--json')) as StatementList;
  assert.deepEqual([statements[0]?.text, unanswered], [scan, []]);
  // Forwarded or not, each request counts once.
  assert.deepEqual(
    statements.map(({ calls, rows }) => [calls, rows]),
    Array.from({ length: 4 }, () => [60, 60]),
  );
  assert.ok((await top()).split('\n')[1]?.endsWith(`admin  ${scan}`));

  const page = await openAsAdmin(t);
  await openView(page, 'Statements');
  const first = page.getByRole('region', { name: 'Costliest statements' }).getByRole('row').nth(1);
  await see(first, scan);
  await assertAccessible(page);
  await first.getByRole('button', { name: 'Show plan' }).click();
  await see(page.getByRole('dialog'), 'It scans the large table visit');
  await button(page, 'Close').click();
  await page.getByRole('radio', { name: 'Writer' }).check();
  await see(first, 'UPDATE visit SET email = ? WHERE id = ?');

  const analyst = newUser('analyst', {
    perms: ['ui', 'status', 'query'],
    tables: { read: ['Track'] },
  });
  await setUsers(cluster, [analyst.entry]);
  await button(page, 'Log out').click();
  await submitLogin(page, analyst.bearer.slice('Bearer '.length));
  await page.getByRole('row', { name: scan }).getByRole('button', { name: 'Show plan' }).click();
  await see(page.getByRole('dialog').getByRole('alert'), /table rules/);
});

test('CON-02 another site cannot frame the console, or act with its login or a certificate', async (t) => {
  const site = createServer((_request, response) =>
    response.end('<!doctype html><title>Evil</title>'),
  );
  await once(site.listen(0, '127.0.0.1'), 'listening');
  t.after(() => site.close());
  const url = urlOf(follower);
  const { certificate, key } = cluster.file.admin;
  const page = await openConsole(t, follower, {
    clientCertificates: [{ origin: url, certPath: certificate, keyPath: key }],
  });
  await submitLogin(page, 'admin', cluster.password);
  await button(page, 'Log out').waitFor();
  const evil = await page.context().newPage();
  await evil.goto(`http://127.0.0.1:${(site.address() as AddressInfo).port}/`);

  const sql = 'CREATE TABLE evil(v)';
  const hrana = JSON.stringify({ batch: { steps: [{ stmt: { sql } }] } });
  const attack = async (path: string, script: string): Promise<number> => {
    const response = evil.waitForResponse(url + path);
    await evil.evaluate(`{ const url = '${url}${path}'; ${script}; 0 }`);
    return (await response).status();
  };
  const frame =
    "document.body.append(Object.assign(document.createElement('iframe'), { src: url }))";
  const blocked = evil.waitForEvent('console', (message) => /frame-ancestors/.test(message.text()));
  await attack('/console/', frame);
  await blocked;
  await evil.evaluate(`Promise.all([['/db/execute', '${sql}'], ['/v3/cursor', ${JSON.stringify(hrana)}]].map(([path, body]) =>
    fetch('${url}' + path, { method: 'POST', mode: 'no-cors', credentials: 'include', body }).catch(() => 0)))`);
  const form = `const form = Object.assign(document.createElement('form'), { action: url, method: 'POST', enctype: 'text/plain' });
    form.append(Object.assign(document.createElement('input'), { name: '${sql} --' }));
    document.body.append(form); form.submit()`;
  assert.equal(await attack('/db/execute', form), 403);
  assert.deepEqual(
    await cluster.query(0, "SELECT name FROM sqlite_schema WHERE name = 'evil'", 'strong'),
    [],
  );
});

test('the cluster page follows the death of the leader, also if the leader served it', async (t) => {
  leader = (await cluster.waitForLeader()).at;
  const pages = [await openAsAdmin(t, (leader + 1) % 3), await openAsAdmin(t, leader)] as const;
  const [atFollower, atLeader] = pages;
  const { name, pid } = cluster.file.nodes[leader] ?? assert.fail();
  const member = (page: Page, text: RegExp) =>
    page.getByRole('region', { name: 'Members' }).getByRole('row', { name: text }).waitFor();
  for (const page of pages) {
    await openView(page, 'Cluster');
    await see(page, 'Survives losing 1 voter');
    await member(page, new RegExp(`^${name} leader up 0 `));
  }
  await cluster.query(leader, 'SELECT 1');
  await see(atLeader.getByRole('region', { name: 'SQL requests' }), /requests \d/);
  await assertAccessible(atFollower);

  // The supervisor would restart the node before an election.
  cluster.signal('SIGSTOP');
  try {
    process.kill(pid, 'SIGKILL');
    await member(atFollower, new RegExp(`^${name} follower unreachable`));
    await member(atFollower, /leader up/);
    await see(atFollower, 'Degraded');
    await see(atFollower, new RegExp(`requests of .*${name}.* are not shown`));
    const { json } = await cluster.request((leader + 1) % 3, '/statements');
    assert.ok((json as StatementList).unanswered.includes(name));
    await see(atLeader.getByRole('alert'), /not responding.*Try another node/);
  } finally {
    cluster.signal('SIGCONT');
  }
  for (const page of pages) await member(page, new RegExp(`^${name} follower up`));
});
