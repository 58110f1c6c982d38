// Checks @libsql/client.
import assert from 'node:assert/strict';
import { createClient } from '@libsql/client';
import { bytes, connection, largeInteger } from './connection.mjs';

const db = createClient({ ...connection, intMode: 'bigint' });
const addChild = (name) => ({
  sql: 'INSERT INTO child VALUES (:parent, $name)',
  args: { parent: largeInteger, name },
});
const names = "SELECT group_concat(name, '' ORDER BY name) FROM child";
const children = async () => (await db.execute(names)).rows[0][0];

await db.executeMultiple(`CREATE TABLE parent(id INTEGER PRIMARY KEY, data BLOB);
  CREATE TABLE child(parent REFERENCES parent ON DELETE CASCADE, name UNIQUE)`);
const inserted = await db.execute('INSERT INTO parent VALUES (?, ?)', [largeInteger, bytes]);
assert.deepEqual([inserted.lastInsertRowid, inserted.rowsAffected], [largeInteger, 1]);
const { rows, columnTypes } = await db.execute('SELECT * FROM parent');
assert.deepEqual(
  [rows[0].id, new Uint8Array(rows[0].data), columnTypes],
  [largeInteger, bytes, ['INTEGER', 'BLOB']],
);

assert.equal((await db.batch([addChild('a'), addChild('b'), names], 'write'))[2].rows[0][0], 'ab');
await assert.rejects(db.batch([addChild('c'), addChild('a')], 'write'), {
  code: 'SQLITE_CONSTRAINT',
  statementIndex: 1,
});
await assert.rejects(db.batch([addChild('c')], 'read'), { code: 'SQLITE_READONLY' });
await assert.rejects(db.migrate(["ATTACH 'x' AS x"]), { code: 'SQLITE_AUTH' });
await assert.rejects(db.execute('SELECT "missing"'), { code: 'SQLITE_ERROR' });
await assert.rejects(createClient({ ...connection, authToken: 'wrong' }).execute(names), {
  code: 'UNAUTHORIZED',
});

const committed = await db.transaction('write');
await committed.execute(addChild('d'));
await committed.batch([addChild('e'), addChild('f')]);
assert.equal(await children(), 'ab');
await committed.commit();

// A read transaction keeps its snapshot, and no one waits for it.
const report = await db.transaction('read');
assert.equal((await report.execute(names)).rows[0][0], 'abdef');
await db.execute(addChild('r'));
const otherReport = await db.transaction('read');
assert.equal((await otherReport.execute(names)).rows[0][0], 'abdefr');
await db.execute("DELETE FROM child WHERE name = 'r'");
assert.equal((await report.execute(names)).rows[0][0], 'abdef');
await Promise.all([report.commit(), otherReport.rollback()]);

const many =
  await db.execute(`WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c LIMIT 100000)
  SELECT x, 'name ' || x, x / 7.0, x % 3, 'a city', NULL FROM c`);
assert.deepEqual([many.rows.length, many.rows.at(-1)[1]], [100_000, 'name 100000']);

// The outside write waits until the transaction is evicted.
const evicted = await db.transaction('write');
await evicted.execute(addChild('x'));
await db.execute(addChild('g'));
await assert.rejects(evicted.execute(addChild('y')), { code: 'TRANSACTION_TIMEOUT' });
await assert.rejects(evicted.execute(addChild('z')), { code: 'TRANSACTION_TIMEOUT' });
await assert.rejects(evicted.commit(), { code: 'TRANSACTION_TIMEOUT' });

await db.migrate([
  'CREATE TABLE rebuilt(id INTEGER PRIMARY KEY)',
  'INSERT INTO rebuilt SELECT id FROM parent',
  'DROP TABLE parent',
  'ALTER TABLE rebuilt RENAME TO parent',
]);
assert.equal(await children(), 'abdefg');
await db.execute('DELETE FROM parent');
assert.equal(await children(), null);
