// What rqlite-js must be able to do when it is connected to a follower.
// docs/guides/migrating.md#from-rqlite lists what each client supports.
import assert from 'node:assert/strict';
import { text } from 'node:stream/consumers';
import type { DataApiClient } from 'rqlite-js';

const queryRows = async (
  client: DataApiClient,
  sql: unknown,
  level = 'weak',
): Promise<unknown[]> => {
  const read = await client.query(sql, { level });
  assert.equal(read.hasError(), false, read.toString());
  return read.toArray();
};

/** Returns the number of changed rows. */
const write = async (client: DataApiClient, ...statement: unknown[]): Promise<unknown> => {
  const written = await client.execute([statement]);
  assert.equal(written.hasError(), false, written.toString());
  return written.get(0)?.getRowsAffected();
};

const checkCrud = async (client: DataApiClient): Promise<void> => {
  await write(client, 'CREATE TABLE foo (id INTEGER PRIMARY KEY, name TEXT UNIQUE)');
  const inserted = await client.execute([
    ['INSERT INTO foo(name) VALUES(?)', 'fiona'],
    ['INSERT INTO foo(name) VALUES(:name)', { name: 'žofie 🚀' }],
  ]);
  assert.equal(inserted.hasError(), false, inserted.toString());
  assert.equal(inserted.get(1)?.getLastInsertId(), 2);
  assert.equal(await write(client, 'UPDATE foo SET name = ? WHERE id = ?', "it's", 1), 1);
  assert.deepEqual(await queryRows(client, 'SELECT id, name FROM foo ORDER BY id', 'strong'), [
    { id: 1, name: "it's" },
    { id: 2, name: 'žofie 🚀' },
  ]);
  assert.equal(await write(client, 'DELETE FROM foo WHERE id = ?', 1), 1);
  assert.deepEqual(await queryRows(client, [['SELECT id FROM foo WHERE id > ?', 0]]), [{ id: 2 }]);
};

const checkTransactions = async (client: DataApiClient): Promise<void> => {
  await write(client, 'CREATE TABLE once (n UNIQUE)');
  const insert = (...numbers: number[]): ReturnType<DataApiClient['execute']> =>
    client.execute(
      numbers.map((n) => ['INSERT INTO once VALUES(?)', n]),
      { transaction: true },
    );
  assert.equal((await insert(1, 2)).hasError(), false);
  assert.match(String((await insert(3, 1)).getFirstError()), /UNIQUE constraint failed: once\.n/);
  await assert.rejects(
    client.execute(['INSERT INTO once VALUES(3)'], { atomic: true }),
    ({ response }: { response: { status: number; data: { error: string } } }) =>
      response.status === 400 && /did you mean transaction/.test(response.data.error),
  );
  const storedRows = await queryRows(client, 'SELECT n FROM once ORDER BY n', 'linearizable');
  assert.deepEqual(storedRows, [{ n: 1 }, { n: 2 }]);
};

const checkErrors = async (client: DataApiClient): Promise<void> => {
  const read = await client.query('SELECT * FROM nothing_here');
  assert.match(String(read.getFirstError()), /no such table: nothing_here/);
  assert.match(String((await client.execute('INSERT nonsense')).getFirstError()), /syntax error/);
};

const checkBlobs = async (client: DataApiClient): Promise<void> => {
  const bytes = Buffer.from(Array.from({ length: 256 }, (_none, at) => at));
  await write(client, 'CREATE TABLE blobs (b BLOB)');
  await write(client, 'INSERT INTO blobs VALUES(?), (unhex(?))', [...bytes], bytes.toString('hex'));
  await assert.rejects(client.execute([['INSERT INTO blobs VALUES(?)', "x'00'"]]), /400/);
  const row = { kind: 'blob', b: bytes.toString('base64') };
  assert.deepEqual(await queryRows(client, 'SELECT typeof(b) AS kind, b FROM blobs'), [row, row]);
};

const checkTimes = async (client: DataApiClient): Promise<void> => {
  const at = '2026-03-01 10:00:00';
  await write(client, 'CREATE TABLE times (at TIMESTAMP)');
  await write(client, 'INSERT INTO times VALUES(?)', at);
  assert.deepEqual(await queryRows(client, [['SELECT at FROM times WHERE at = ?', at]]), [{ at }]);
};

/** The client parses numbers as doubles. Above 2^53 it needs text or a streamed response. */
const checkIntegers = async (client: DataApiClient): Promise<void> => {
  const [min, max] = [String(-(2n ** 63n)), String(2n ** 63n - 1n)];
  await write(client, 'CREATE TABLE wide (n INTEGER)');
  await write(client, 'INSERT INTO wide VALUES(?), (?)', min, max);
  assert.deepEqual(await queryRows(client, 'SELECT CAST(n AS TEXT) AS n FROM wide'), [
    { n: min },
    { n: max },
  ]);
  const query = { q: 'SELECT n FROM wide' };
  const response = await text(await client.fetch({ uri: '/db/query', query, stream: true }));
  assert.ok(response.includes(`"values":[[${min}],[${max}]]`), response);
};

/** `execute` and `query` cannot ask for a redirect; `fetch`, on which they are built, can. */
const checkRedirects = async (client: DataApiClient): Promise<void> => {
  await write(client, 'CREATE TABLE led (n)');
  const body = ['INSERT INTO led VALUES(1)'];
  const request = { uri: '/db/execute?redirect', httpMethod: 'post', body };
  // The client fails while constructing its own error, leaving only the error's name.
  await assert.rejects(client.fetch({ ...request, maxRedirects: 0 }), /MAX_REDIRECTS/);
  const followed = await client.fetch({ ...request, maxRedirects: 1 });
  assert.deepEqual(followed.body, { results: [{ last_insert_id: 1, rows_affected: 1 }] });
  assert.deepEqual(await queryRows(client, 'SELECT n FROM led'), [{ n: 1 }]);
};

/** By the name of their test. */
export const rqliteJsChecks = {
  'creates, reads, updates and deletes with parameters': checkCrud,
  'applies a transaction atomically': checkTransactions,
  'reports SQLite errors': checkErrors,
  'round-trips a BLOB': checkBlobs,
  'round-trips a TIMESTAMP': checkTimes,
  'round-trips 64-bit integers': checkIntegers,
  'follows a 301 to the leader, with body and password': checkRedirects,
};
