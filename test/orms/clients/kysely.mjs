// Checks Kysely with libSQL's dialect, which brings an older @libsql/client of its own.
import assert from 'node:assert/strict';
import { LibsqlDialect } from '@libsql/kysely-libsql';
import { Kysely, sql } from 'kysely';
import { Migrator } from 'kysely/migration';
import { application, bytes, connection, largeInteger, source } from './connection.mjs';

const dialectOf = async (config) =>
  new LibsqlDialect(await source.of({ ...config, intMode: 'bigint' }));
const db = new Kysely({ dialect: await dialectOf(application) });
const up = ({ schema }) =>
  schema
    .createTable('pet')
    .addColumn('id', 'integer', (column) => column.primaryKey())
    .addColumn('data', 'blob')
    .execute();
const provider = { getMigrations: async () => ({ pets: { up } }) };
const owner = new Kysely({ dialect: await dialectOf(connection) });
assert.ifError((await new Migrator({ db: owner, provider }).migrateToLatest()).error);

const add = (to, id) => to.insertInto('pet').values({ id, data: bytes }).executeTakeFirst();
assert.equal((await add(db, largeInteger)).insertId, largeInteger);
await db.transaction().execute(async (tx) => {
  await add(tx, 1);
  await sql`SAVEPOINT nested`.execute(tx);
  await add(tx, 2);
  await sql`ROLLBACK TO nested`.execute(tx);
});
const failing = db.transaction().execute(async (tx) => {
  await add(tx, 3);
  await add(tx, 1);
});
await assert.rejects(failing, { code: 'SQLITE_CONSTRAINT' });
const pets = await db.selectFrom('pet').selectAll().execute();
assert.deepEqual(
  pets.map(({ id, data }) => [id, new Uint8Array(data)]),
  [
    [1n, bytes],
    [largeInteger, bytes],
  ],
);
await Promise.all([db.destroy(), owner.destroy()]);
