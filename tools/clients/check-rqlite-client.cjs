// Runs rqlite-client (npm) unmodified. The argument is a follower's URL with credentials. Also
// checks the limitations listed in docs/guides/migrating.md#from-rqlite.
const assert = require('node:assert/strict');
// @ts-expect-error run.mjs installs this package next to a copy of this file.
const { Client, QueryError } = require('rqlite-client');

const url = process.argv[2] ?? '';
const hasHabits = process.env['COMPAT_RQLITE'] !== undefined;
const client = new Client(url);
const names = async () => {
  /** @type {{ name: string }[]} */
  const rows = await client.query('SELECT name FROM js_two ORDER BY id');
  return rows.map(({ name }) => name);
};
/** @param {string[]} values */
const inserts = (...values) => values.map((name) => `INSERT INTO js_two(name) VALUES('${name}')`);

const crud = async () => {
  await client.exec('DROP TABLE IF EXISTS js_two');
  await client.exec(
    'CREATE TABLE js_two (id INTEGER PRIMARY KEY, name TEXT UNIQUE, n INTEGER, b BLOB, at TIMESTAMP)',
  );
  const wrote = await client.exec("INSERT INTO js_two(name) VALUES('eve')");
  assert.deepEqual([wrote.last_insert_id, wrote.rows_affected], [1, 1]);
  assert.equal((await client.exec("UPDATE js_two SET name = 'žofie'")).rows_affected, 1);
  assert.deepEqual(await client.query('SELECT id, name FROM js_two'), [{ id: 1, name: 'žofie' }]);
  assert.equal((await client.exec('DELETE FROM js_two')).rows_affected, 1);
  assert.deepEqual(await names(), []);
};

// The types allow only strings, but `exec` passes any value through. `query` does not.
const parameters = async () => {
  await client.exec(['INSERT INTO js_two(name) VALUES(?)', "it's"]);
  await client.exec(['INSERT INTO js_two(name) VALUES(:name)', { name: 'ada' }]);
  assert.deepEqual(await names(), ["it's", 'ada']);
};

const transactions = async () => {
  const transactionUrl = `${url}/db/execute?transaction`;
  await client.batch(inserts('bob', 'cy'), true, transactionUrl);
  assert.ok((await client.batch(inserts('undone', 'ada'), true, transactionUrl))[1] instanceof QueryError);
  assert.deepEqual(await names(), ["it's", 'ada', 'bob', 'cy']);
  // The client sends `atomic`, which rqlite ignores.
  const atomic = client.batch(inserts('stays', 'ada'), true);
  await (hasHabits ? atomic : assert.rejects(atomic, /^Error: 400/));
  assert.equal((await names()).at(-1), hasHabits ? 'stays' : 'cy');
};

const errors = async () => {
  await assert.rejects(client.exec("INSERT INTO js_two(name) VALUES('ada')"), /UNIQUE constraint/);
  await assert.rejects(client.query('SELECT * FROM nothing_here'), /no such table/);
  const outsider = new Client(`https://admin:wrong@${new URL(url).host}`);
  await assert.rejects(outsider.query('SELECT 1'), /^Error: 401/);
};

const blobs = async () => {
  await client.exec("UPDATE js_two SET b = x'00ff27' WHERE id = 1");
  const [{ b }] = await client.query('SELECT b FROM js_two WHERE id = 1');
  assert.deepEqual([...Buffer.from(b, 'base64')], [0, 255, 39]);
};

const times = async () => {
  await client.exec(['UPDATE js_two SET at = ? WHERE id = 1', '2026-03-01 10:00:00']);
  const at = hasHabits ? '2026-03-01T10:00:00Z' : '2026-03-01 10:00:00';
  assert.deepEqual(await client.query('SELECT at FROM js_two WHERE id = 1'), [{ at }]);
};

// The client parses numbers as doubles.
const integers = async () => {
  for (const n of [-(2n ** 63n), 2n ** 63n - 1n]) {
    await client.exec(`UPDATE js_two SET n = ${n} WHERE id = 1`);
    const read = await client.query('SELECT n, CAST(n AS TEXT) AS exact FROM js_two WHERE id = 1');
    assert.deepEqual(read, [{ n: Number(n), exact: String(n) }]);
  }
};

// The password is part of the URL, so it is lost on a redirect.
const redirects = () =>
  assert.rejects(client.exec('DELETE FROM js_two', `${url}/db/execute?redirect`), /^Error: 401/);

const run = async () => {
  assert.equal((await client.status()).store.raft.state, 'Follower');
  for (const check of [crud, parameters, transactions, errors, blobs, times, integers, redirects]) {
    await check();
  }
};

run().then(
  () => process.stdout.write('rqlite-client: ok\n'),
  (error) => {
    process.stderr.write(`rqlite-client: ${error.stack}\n`);
    process.exitCode = 1;
  },
);
