// Checks Prisma with its libSQL adapter, after `prisma generate`.
import assert from 'node:assert/strict';
import { createClient } from '@libsql/client';
import { PrismaLibSql } from '@prisma/adapter-libsql';
import { PrismaClient } from '@prisma/client';
import { application, bytes, connection, largeInteger, source } from './connection.mjs';

const authorColumns = `id INTEGER NOT NULL PRIMARY KEY AUTOINCREMENT, name TEXT NOT NULL UNIQUE,
  big BIGINT, data BLOB, active BOOLEAN NOT NULL DEFAULT true,
  created DATETIME NOT NULL DEFAULT CURRENT_TIMESTAMP`;
const owner = await source.of(connection);
const migrations = owner.client ?? createClient(owner);
await migrations.executeMultiple(`CREATE TABLE Author(${authorColumns});
  CREATE TABLE Book(id INTEGER NOT NULL PRIMARY KEY AUTOINCREMENT, title TEXT NOT NULL,
    authorId INTEGER NOT NULL REFERENCES Author ON DELETE CASCADE)`);

const transactionOptions = { maxWait: 60_000, timeout: 60_000 };
const given = await source.of({ ...application, intMode: 'bigint' });
const adapter = new PrismaLibSql(given);
if (given.client) adapter.createClient = () => given.client;
const db = new PrismaClient({ adapter, transactionOptions });
const ada = { name: 'a', big: largeInteger, data: bytes, active: false, created: new Date(1e12) };
await db.author.create({ data: { ...ada, books: { create: [{ title: 'x' }, { title: 'y' }] } } });
assert.deepEqual(await db.author.findFirst(), { id: 1, ...ada });

const add = (to, name) => to.author.create({ data: { name } });
await assert.rejects(db.$transaction([add(db, 'b'), add(db, 'a')]), /unique constraint/i);
await db.$transaction(async (tx) => {
  await add(tx, 'c');
  const rolledBack = tx.$transaction(async (nested) => {
    await add(nested, 'd');
    throw new Error('undo');
  });
  await assert.rejects(rolledBack, /undo/);
});
assert.deepEqual(
  (await db.author.findMany()).map(({ name }) => name),
  ['a', 'c'],
);

// The form in which Prisma Migrate rebuilds a table.
await migrations.executeMultiple(`PRAGMA defer_foreign_keys=ON; PRAGMA foreign_keys=OFF;
  CREATE TABLE new_Author(${authorColumns}); INSERT INTO new_Author SELECT * FROM Author;
  DROP TABLE Author; ALTER TABLE new_Author RENAME TO Author;
  PRAGMA foreign_keys=ON; PRAGMA defer_foreign_keys=OFF;`);
assert.equal(await db.book.count(), 2);
await db.author.delete({ where: { id: 1 } });
assert.equal(await db.book.count(), 0);
await db.$disconnect();
