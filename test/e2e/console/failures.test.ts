// In Chromium, the screen and the database agree through a follower, and while parts fail.
import assert from 'node:assert/strict';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, type TestContext, test } from 'node:test';
import type { Browser, Page } from 'playwright-core';
import { temporaryDirectory } from '#test/db/support.ts';
import { button, launchBrowser, openView, submitLogin } from '#test/e2e/support/browser.ts';
import { endless, runningAt, startPatientCluster } from '#test/e2e/support/token-users.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';
import {
  applyEdit,
  cell,
  endRequest,
  field,
  holdRequests,
  loseResponse,
  openWatched,
  requestRows,
  see,
  seeFirstRow,
  startSql,
  statementsOf,
} from './pages.ts';

let cluster: Cluster;
let browser: Browser;

before(async () => {
  browser = await launchBrowser();
  cluster = await startPatientCluster(3, 'queue: { batch: 3, timeoutMs: 60000 }\n');
});
after(async () => {
  await browser?.close();
  await cluster?.remove();
});

const open = async (t: TestContext, of: Cluster, at: number, address: string): Promise<Page> => {
  const page = await openWatched(t, browser, `${of.file.nodes[at]?.url}/console/#/${address}`);
  await submitLogin(page, 'admin', of.password);
  await button(page, 'Log out').waitFor();
  return page;
};

/** Opens the console at a follower, after all nodes are back. */
const openAtFollower = async (t: TestContext, address: string, ...setup: readonly string[]) => {
  for (const at of cluster.indexes) await eventually('it is ready', () => cluster.isReady(at));
  const leader = await cluster.waitForLeader();
  const follower = (leader.at + 1) % 3;
  await cluster.execute(follower, setup);
  return {
    page: await open(t, cluster, follower, address),
    follower,
    killLeader: async (): Promise<void> => {
      process.kill(cluster.file.nodes[leader.at]?.pid ?? assert.fail(), 'SIGKILL');
    },
    untilNextLeader: () => cluster.waitForLeader(follower, leader.term),
    untilRunning: () =>
      eventually('the endless query runs', async () =>
        (await cluster.responseText(leader.at, '/queries')).includes('WITH RECURSIVE'),
      ),
    stored: async (select: string) => (await cluster.query(follower, select, 'strong')).flat(),
  };
};

test('ending a batch of queued writes says how many acknowledged ones are lost', async (t) => {
  const { page, follower, stored } = await openAtFollower(t, 'cluster', 'CREATE TABLE queued(v)');
  const { json } = await cluster.request(follower, '/db/transaction', { body: '' });
  for (const value of [1, 2, 3])
    await cluster.tryExecute(follower, [`INSERT INTO queued VALUES (${value})`], '?queue');
  const row = page.getByRole('row', { name: /INSERT INTO queued.*3 statements/ });
  await row.getByRole('button').click();
  await see(page.getByRole('dialog'), '3 acknowledged writes would be lost');
  await see(page.getByRole('dialog'), 'It has 3 statements');
  await applyEdit(page, 'End request');
  await row.waitFor({ state: 'detached' });
  const path = `/db/transaction/${(json as { id: string }).id}/commit`;
  await cluster.request(follower, path, { body: '' });
  assert.deepEqual(await stored('SELECT v FROM queued'), []);
});

test("a follower's request says what it has committed, and one that cannot be ended has no button", async (t) => {
  const { page, follower, stored } = await openAtFollower(t, 'cluster', 'CREATE TABLE ended(v)');
  const insert = (value: number) => `INSERT INTO ended VALUES (${value})`;
  const pipeline = (...texts: readonly string[]) => {
    const requests = texts.map((sql) => ({ type: 'execute', stmt: { sql } }));
    return cluster.request(follower, '/v2/pipeline', { body: JSON.stringify({ requests }) });
  };
  const slow = `INSERT INTO ended ${endless}`;
  const batch = pipeline(insert(1), slow, insert(2));
  await endRequest(page, /RECURSIVE.* executing/, 'It has already committed writes');
  await batch;
  const transaction = pipeline('BEGIN', insert(3), slow);
  const row = /last of 2 statements.* in transaction/;
  await page.getByRole('row', { name: row }).waitFor();
  assert.equal(await requestRows(page).count(), 1);
  await endRequest(page, row, 'The whole transaction is rolled back');
  await transaction;

  const { at: leader } = await cluster.waitForLeader();
  for (const [state, at, value, stopped] of [
    ['proposed', leader, 4, cluster.indexes.filter((other) => other !== leader)],
    ['forwarded', follower, 5, [leader]],
  ] as const) {
    const signal = (name: NodeJS.Signals): void => {
      for (const one of stopped) process.kill(cluster.file.nodes[one]?.pid ?? assert.fail(), name);
    };
    signal('SIGSTOP');
    const write = cluster.execute(at, [insert(value)]);
    const listed = await eventually(`the write is ${state}`, async () =>
      (await runningAt(cluster, at)).find((query) => query.state === state),
    ).finally(() => signal('SIGCONT'));
    await write;
    // To wait for the page with members stopped would cause an election, so it gets the row late.
    await page.route('**/cluster', async (route) => {
      const json = { ...(await (await route.fetch()).json()), queries: [{ ...listed, node: 'n' }] };
      await route.fulfill({ json });
    });
    await see(requestRows(page), state);
    assert.equal(await requestRows(page).getByRole('button').count(), 0);
    await page.unrouteAll({ behavior: 'wait' });
  }
  assert.deepEqual(await stored('SELECT v FROM ended'), [1, 4, 5]);
});

test('an edit is saved once if the leader dies before its response arrives', async (t) => {
  const { page, killLeader, stored } = await openAtFollower(
    t,
    'tables/edited',
    'CREATE TABLE edited(id INTEGER PRIMARY KEY, v)',
    "INSERT INTO edited VALUES (1, 'old')",
  );
  await cell(page, 'old').dblclick();
  await field(page, 'v').fill('new');
  const { lost } = await loseResponse(page, 'UPDATE', killLeader);
  // A second run would find the row changed, and leave the panel open.
  await applyEdit(page, 'Save row');
  await lost;
  await seeFirstRow(page, '1', 'new');
  assert.deepEqual(await stored('SELECT v FROM edited'), ['new']);
});

test('a script goes on if the leader dies, and applies each write once', async (t) => {
  const { page, killLeader, stored } = await openAtFollower(t, 'query', 'CREATE TABLE script(v)');
  const { lost } = await loseResponse(page, 'second', killLeader);
  await startSql(
    page,
    `INSERT INTO script VALUES ('first'); INSERT INTO script VALUES ('second');
    BEGIN; INSERT INTO script VALUES (last_insert_rowid()); COMMIT; SELECT group_concat(v) FROM script`,
  );
  await lost;
  await seeFirstRow(page, 'first,second,2');
  assert.deepEqual(await stored('SELECT v FROM script'), ['first', 'second', 2]);
});

test('a transaction is shown as rolled back after a cancel, also if the leader dies', async (t) => {
  const { page, follower, killLeader, untilNextLeader, untilRunning, stored } =
    await openAtFollower(t, 'query', 'CREATE TABLE undone(v)');
  const script = `BEGIN; INSERT INTO undone VALUES ('undone'); ${endless}; COMMIT`;
  const seeUndone = async (): Promise<void> => {
    await see(page, 'The transaction was rolled back. 1 write was undone.');
    assert.match((await statementsOf(page))[1] ?? '', /Rolled back: INSERT/);
  };
  await startSql(page, script);
  await untilRunning();
  await button(page, 'Cancel').click();
  await seeUndone();
  await cluster.execute(follower, ["INSERT INTO undone VALUES ('free')"], '?timeout=15s');

  await startSql(page, script);
  await untilRunning();
  const { arrived, release } = await holdRequests(page, /"close"/);
  await button(page, 'Cancel').click();
  await arrived;
  await killLeader();
  release();
  await seeUndone();
  await untilNextLeader();
  assert.deepEqual(await stored('SELECT v FROM undone'), ['free']);
});

test('a COMMIT that reaches the next leader is shown as failed, and its writes as undone', async (t) => {
  const { page, killLeader, untilNextLeader, stored } = await openAtFollower(
    t,
    'query',
    'CREATE TABLE late(v)',
  );
  const { arrived, release } = await holdRequests(page, /COMMIT/);
  await startSql(page, 'BEGIN; INSERT INTO late VALUES (1); COMMIT');
  await arrived;
  await killLeader();
  await untilNextLeader();
  release();
  await see(page, 'The transaction was rolled back. 1 write was undone.');
  assert.deepEqual(await stored('SELECT v FROM late'), []);
});

test('without the directory of its store, Backups does not say that there is no backup yet', async (t) => {
  const directory = temporaryDirectory(t);
  const [store, storeFile] = [join(directory, 'store'), join(directory, 'store.json')];
  mkdirSync(store, { mode: 0o700 });
  writeFileSync(storeFile, JSON.stringify({ type: 'directory', path: store }), { mode: 0o600 });
  const settings = `backup: { auto: { store: '${storeFile}', interval: 1h, drillInterval: 'off' } }\n`;
  const single = await Cluster.startWith(settings, [], 1);
  t.after(() => single.remove());
  await single.execute(0, ['CREATE TABLE t(v)']);
  await eventually('a backup is stored', async () =>
    (await single.responseText(0, '/status')).includes('first_index'),
  );
  rmSync(store, { recursive: true });
  await single.execute(0, ['INSERT INTO t VALUES (1)']);
  const page = await open(t, single, 0, 'query');
  await openView(page, 'Backups');
  await see(page.getByRole('region', { name: 'Restorable ranges' }), 'Check that the store');
});
