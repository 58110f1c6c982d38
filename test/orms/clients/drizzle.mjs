// Checks Drizzle. Its migrations are checked with the application in docs/examples/drizzle.
import assert from 'node:assert/strict';
import { TransactionRollbackError } from 'drizzle-orm';
import { drizzle } from 'drizzle-orm/libsql';
import { blob, integer, sqliteTable } from 'drizzle-orm/sqlite-core';
import { application, bytes, connection, largeInteger, source } from './connection.mjs';

const given = await source.of({ ...application, intMode: 'bigint' });
const db = drizzle(given.client ? given : { connection: given });
const item = sqliteTable('item', { id: integer().primaryKey(), data: blob({ mode: 'buffer' }) });
await drizzle({ connection }).run('CREATE TABLE item(id INTEGER PRIMARY KEY, data BLOB)');

const row = { id: largeInteger, data: Buffer.from(bytes) };
assert.deepEqual(
  await db.batch([db.insert(item).values(row).returning(), db.select().from(item)]),
  [[row], [row]],
);
await assert.rejects(
  db.insert(item).values(row).run(),
  ({ cause }) => cause.code === 'SQLITE_CONSTRAINT',
);

await db.transaction(async (tx) => {
  await tx.insert(item).values({ id: 1 });
  const rolledBack = tx.transaction(async (nested) => {
    await nested.insert(item).values({ id: 2 });
    nested.rollback();
  });
  await assert.rejects(rolledBack, TransactionRollbackError);
  await tx.transaction((nested) => nested.insert(item).values({ id: 3 }));
});
assert.deepEqual(
  (await db.select().from(item)).map(({ id }) => id),
  [1n, 3n, largeInteger],
);
