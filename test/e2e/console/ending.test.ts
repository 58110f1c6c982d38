// In Chromium, what the cluster page promises before it ends a request holds afterwards.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { request } from 'node:https';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import type { Page } from 'playwright-core';
import { openView } from '#test/e2e/support/browser.ts';
import { endless, runningAt } from '#test/e2e/support/token-users.ts';
import { stockade } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';
import { useOneNode } from './one-node.ts';
import { endRequest, requestRows } from './pages.ts';

const { node, open, execute, stored } = useOneNode();

const post = (path: string, body: unknown) =>
  node().request(0, path, { body: JSON.stringify(body) });

const batch = (...texts: readonly string[]) =>
  post('/v2/pipeline', {
    requests: [{ type: 'batch', batch: { steps: texts.map((sql) => ({ stmt: { sql } })) } }],
  });

const untilIdle = () =>
  eventually('nothing runs', async () => (await runningAt(node(), 0)).length === 0);

/** Spares the wait for the page's next poll, during which an endless statement would use a core. */
const refresh = async (page: Page): Promise<void> => {
  await openView(page, 'Security');
  await page.getByRole('heading', { name: 'Security' }).waitFor();
  await openView(page, 'Cluster');
};

const untilState = async (page: Page, wanted: string): Promise<void> => {
  await eventually(`a request is ${wanted}`, async () =>
    (await runningAt(node(), 0)).some(({ state }) => state === wanted),
  );
  await refresh(page);
};

test('ending a request keeps what the question says, and nothing else', async (t) => {
  await execute('CREATE TABLE ended(v)');
  const page = await open(t, 'cluster');
  const insert = (value: number) => `INSERT INTO ended VALUES (${value})`;
  const slow = `INSERT INTO ended ${endless}`;
  for (const [state, start, promise, expected] of [
    ['executing', () => post('/db/execute', [insert(1), slow]), 'Nothing of it is applied', []],
    ['executing', () => batch(slow, insert(2)), 'It has committed nothing so far', []],
    ['executing', () => batch(insert(3), slow, insert(4)), 'committed writes, and these stay', [3]],
    [
      'reading',
      () => batch(insert(5), endless, insert(6)),
      'committed writes, and these stay',
      [3, 5],
    ],
  ] as const) {
    const response = start();
    await untilState(page, state);
    await endRequest(page, new RegExp(`RECURSIVE.* ${state}|2 statements.* ${state}`), promise);
    assert.match((await response).text, /killed|SQLITE_INTERRUPT/);
    assert.deepEqual(await stored('SELECT v FROM ended'), expected);
  }
});

test('ending a request whose client has yet to take its rows keeps its earlier write', async (t) => {
  await execute('CREATE TABLE sent(v)');
  const page = await open(t, 'cluster');
  const steps = [
    'INSERT INTO sent VALUES (1)',
    'WITH c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c LIMIT 5000) SELECT zeroblob(10000) FROM c',
    'INSERT INTO sent VALUES (2)',
  ].map((sql) => ({ stmt: { sql } }));
  const { file, password } = node();
  const cursor = request(`${file.nodes[0]?.url}/v3/cursor`, {
    method: 'POST',
    ca: readFileSync(file.ca),
    auth: `admin:${password}`,
    headers: { 'content-type': 'application/json' },
  });
  t.after(() => cursor.destroy());
  const [response] = await once(cursor.end(JSON.stringify({ batch: { steps } })), 'response');
  await endRequest(page, /zeroblob.* sending/, 'committed writes, and these stay');
  await untilIdle();
  assert.match((await text(response)).slice(-1000), /SQLITE_INTERRUPT/);
  assert.deepEqual(await stored('SELECT v FROM sent'), [1]);
});

test('a transaction has one row, and ending it undoes all of it', async (t) => {
  await execute('CREATE TABLE undone(v)');
  const page = await open(t, 'cluster');
  const inserts = [1, 2, 3].map((value) => `INSERT INTO undone VALUES (${value})`);
  const promise = 'The whole transaction is rolled back';

  const { json } = await node().request(0, '/db/transaction', { body: '' });
  const path = `/db/transaction/${(json as { id: string }).id}`;
  await post(path, inserts);
  const waiting = post('/db/execute', ["INSERT INTO undone VALUES ('waits')"]);
  await untilState(page, 'waiting');
  await endRequest(page, / waiting /, 'Nothing of it is applied');
  assert.match((await waiting).text, /killed/);
  const step = post(path, [endless]);
  await untilState(page, 'in transaction');
  const row = /RECURSIVE.*last of 4 statements.* in transaction/;
  await page.getByRole('row', { name: row }).waitFor();
  assert.equal(await requestRows(page).count(), 1);
  await endRequest(page, row, promise, 'It has 4 statements, of which the last is');
  assert.match((await step).text, /killed/);

  // This statement travels with its BEGIN.
  const first = batch('BEGIN', `INSERT INTO undone ${endless}`);
  await untilState(page, 'executing');
  await page.getByRole('row', { name: 'in transaction' }).waitFor();
  assert.equal(await requestRows(page).count(), 1);
  await endRequest(page, /RECURSIVE.* in transaction/, promise);
  await first;

  await batch('BEGIN', ...inserts);
  await refresh(page);
  await endRequest(page, /last of 3 statements.* idle in transaction/, promise);
  await untilIdle();
  assert.deepEqual(await stored('SELECT v FROM undone'), []);
});

test('concurrent transactions have one row each, and ending one leaves the others', async (t) => {
  await execute('CREATE TABLE side(v)');
  const page = await open(t, 'cluster');
  const begin = async (...statements: readonly string[]): Promise<string> => {
    const { json } = await node().request(0, '/db/transaction?concurrent', { body: '' });
    const path = `/db/transaction/${(json as { id: string }).id}`;
    await post(path, statements);
    return path;
  };
  const paths = [
    await begin("INSERT INTO side VALUES ('spared')"),
    await begin("INSERT INTO side VALUES ('idle')", 'SELECT 1'),
    await begin("INSERT INTO side VALUES ('busy')", 'SELECT 1'),
  ];
  const step = post(paths[2] ?? '', [endless]);
  await untilState(page, 'executing');
  const { stdout } = await stockade(['queries', '--data', node().directory]);
  assert.deepEqual(
    stdout
      .trim()
      .split('\n')
      .slice(1)
      .map((line) => line.split(/ {2,}/)[4]),
    [
      'idle in transaction (concurrent)',
      'idle in transaction (concurrent)',
      'in transaction (concurrent)',
    ],
  );
  const promise = 'The whole transaction is rolled back';
  await endRequest(
    page,
    /last of 3 statements.* in transaction \(concurrent\)/,
    promise,
    'It is concurrent',
  );
  assert.match((await step).text, /killed/);
  await endRequest(page, /last of 2 statements.* idle in transaction \(concurrent\)/, promise);
  await eventually('one is left', async () => (await runningAt(node(), 0)).length === 1);
  for (const path of paths) await node().request(0, `${path}/commit`, { body: '' });
  assert.deepEqual(await stored('SELECT v FROM side'), ['spared']);
});
