// A REPLACE deletes child rows only for those who have asked for foreign keys, on every route.
import assert from 'node:assert/strict';
import { after, before, beforeEach, test } from 'node:test';
import { Cluster, steadyElectionMs } from '#test/harness/cluster.ts';

const replace = "INSERT OR REPLACE INTO person VALUES (1, 'new')";
const pragma = 'PRAGMA foreign_keys = ON';
const refusal =
  /REPLACE deletes the old row of person.* in note.*ON CONFLICT DO UPDATE.*db\.foreignKeys/;

let cluster: Cluster;

before(async () => {
  cluster = await Cluster.withoutNodes(2, `raft: { electionMs: ${steadyElectionMs} }\n`);
  await Promise.all(cluster.indexes.map((at) => cluster.node(at).serve()));
  await cluster.transferTo(0);
  await cluster.execute(0, [
    'CREATE TABLE person(id INTEGER PRIMARY KEY, name)',
    'CREATE TABLE note(person REFERENCES person ON DELETE CASCADE)',
  ]);
});

after(() => cluster.remove());

const reset = () =>
  cluster.execute(0, [
    "DELETE FROM person; INSERT INTO person VALUES (1, 'old'); INSERT INTO note VALUES (1)",
  ]);
beforeEach(reset);

const state = async () =>
  (await cluster.query(0, 'SELECT name, (SELECT count(*) FROM note) FROM person')).join();

/** Requests go to the follower, so that they are forwarded too. */
const post = async (path: string, body: unknown): Promise<string> =>
  (await cluster.request(1, path, { body: typeof body === 'string' ? body : JSON.stringify(body) }))
    .text;

const stream = (path: string, ...texts: readonly string[]) =>
  post(path, { requests: texts.map((sql) => ({ type: 'execute', stmt: { sql } })) });

/** Each argument is a request of its own. Returns the errors. */
const shell = async (...texts: readonly string[]): Promise<string> => {
  const command = cluster.command(['shell', ...cluster.loginOptions(1), ...texts]);
  await command.waitForExit();
  return command.stderr;
};

const inTransaction = async (...texts: readonly string[]): Promise<string> => {
  const { id } = JSON.parse(await post('/db/transaction', '')) as { id: string };
  let responses = '';
  for (const text of texts) responses += await post(`/db/transaction/${id}`, [text]);
  return responses + (await post(`/db/transaction/${id}/commit`, ''));
};

const script = (texts: readonly string[]): string => texts.map((text) => `${text};\n`).join('');

const routes: Readonly<Record<string, (...texts: readonly string[]) => Promise<string>>> = {
  '/db/execute': (...texts) => post('/db/execute', texts),
  '/db/request': (...texts) => post('/db/request?transaction', texts),
  'the queue': (...texts) => post('/db/execute?queue&wait', texts),
  '/db/transaction': inTransaction,
  'a load': (...texts) => post('/db/load', script(texts)),
  'a load on a copy': (...texts) => post('/db/load?plan=copy', script(texts)),
  'the shell': shell,
  "the shell's transaction": (...texts) => shell('BEGIN', ...texts, 'COMMIT'),
};

for (const [name, send] of Object.entries(routes)) {
  test(`${name} refuses it, unless a pragma has asked for keys`, async () => {
    assert.match(await send(replace), refusal);
    assert.equal(await state(), 'old,1');
    assert.doesNotMatch(await send(pragma, replace), /error/i);
    assert.equal(await state(), 'new,0');
  });
}

test('a pragma that SQLite ignores is refused, and nothing after it cascades', async () => {
  for (const write of [replace, 'DELETE FROM person']) {
    const errors = await shell('BEGIN', 'PRAGMA foreign_keys = OFF', write, 'COMMIT');
    assert.match(errors, /SQLite ignores PRAGMA foreign_keys inside a transaction/);
    assert.equal(await state(), 'old,1');
  }
});

test("libSQL's clients get the cascade", async () => {
  assert.doesNotMatch(await stream('/v3/pipeline', replace), /error/);
  assert.equal(await state(), 'new,0');
});

test('an operator who sets db.foreignKeys gets the cascade', async () => {
  await cluster.node(0).stop();
  await cluster.node(0).serve('--db.foreignKeys=true');
  await cluster.transferTo(0);
  await cluster.execute(0, [replace]);
  assert.equal(await state(), 'new,0');
});
