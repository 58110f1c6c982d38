// Checks `concurrently` with Drizzle, Kysely and Prisma. The table Entry must exist.
import assert from 'node:assert/strict';
import { AsyncLocalStorage } from 'node:async_hooks';
import { LibsqlDialect } from '@libsql/kysely-libsql';
import { PrismaLibSql } from '@prisma/adapter-libsql/web';
import { PrismaClient } from '@prisma/client';
import { eq } from 'drizzle-orm';
import { drizzle } from 'drizzle-orm/libsql/web';
import { integer, sqliteTable, text } from 'drizzle-orm/sqlite-core';
import { Kysely } from 'kysely';
import {
  concurrently,
  createClient,
  parallelKysely,
  parallelPrisma,
} from '../../../clients/javascript/src/index.ts';

const { DATABASE_URLS: urls, DATABASE_TOKEN: token, DATABASE_CA: ca } = process.env;
const options = { urls, token, ca };
const other = createClient(options);
const transactionOptions = { maxWait: 60_000, timeout: 60_000 };

const entry = sqliteTable('Entry', { id: integer().primaryKey(), call: text() });
const viaDrizzle = (db) => ({
  transaction: (work) => db.transaction(work),
  // A savepoint must not hide a conflict.
  insert: (tx, call) =>
    tx.transaction(async (inner) => (await inner.insert(entry).values({ call }).returning())[0].id),
  count: (tx, call) => tx.$count(entry, eq(entry.call, call)),
});
const viaKysely = (dialect) => {
  const db = new Kysely({ dialect });
  return {
    transaction: (work) => db.transaction().execute(work),
    insert: async (tx, call) =>
      Number((await tx.insertInto('Entry').values({ call }).executeTakeFirst()).insertId),
    count: async (tx, call) =>
      (await tx.selectFrom('Entry').select('id').where('call', '=', call).execute()).length,
  };
};
const prismaOf = (adapter) => new PrismaClient({ adapter, transactionOptions });
const viaPrisma = (db) => ({
  transaction: (work) => db.$transaction(work),
  insert: async (tx, call) => (await tx.entry.create({ data: { call }, select: { id: true } })).id,
  count: (tx, call) => tx.entry.count({ where: { call } }),
});

const client = createClient(options);
const lockingAdapter = Object.assign(new PrismaLibSql({ url: '' }), { createClient: () => client });
const prisma = prismaOf(parallelPrisma(new PrismaLibSql({ url: '' }), client));
const parallel = {
  drizzle: viaDrizzle(drizzle({ client })),
  kysely: viaKysely(parallelKysely(new LibsqlDialect({ client }))),
  prisma: viaPrisma(prisma),
};
const locking = {
  'kysely with its lock': viaKysely(new LibsqlDialect({ client })),
  'prisma with its lock': viaPrisma(prismaOf(lockingAdapter)),
};

// As another application's write, it must not count as one of the function that waits for it.
const add = AsyncLocalStorage.bind((call) =>
  other.execute('INSERT INTO Entry (call) VALUES (?)', [call]),
);
const idsOf = async (call) =>
  (await other.execute('SELECT id FROM Entry WHERE call = ? ORDER BY id', [call])).rows.map(
    ({ id }) => id,
  );

// All eight are open at once, and none conflicts over its ID.
for (const [name, { transaction, insert }] of Object.entries(parallel)) {
  const allOpen = Promise.withResolvers();
  let runs = 0;
  const work = async (tx) => {
    const id = await insert(tx, name);
    if (++runs === 8) allOpen.resolve();
    await allOpen.promise;
    return id;
  };
  const ids = await Promise.all(
    Array.from({ length: 8 }, () => concurrently(() => transaction(work))),
  );
  assert.deepEqual([runs, ids.toSorted((a, b) => a - b)], [8, await idsOf(name)], name);
}

// A conflict at a step or the commit leads to one more run, whatever becomes of its error.
for (const [name, { transaction, insert, count }] of Object.entries({ ...parallel, ...locking })) {
  for (const way of ['step', 'commit', 'caught inside', 'caught outside']) {
    const [seen, written] = [`${name} ${way} seen`, `${name} ${way} written`];
    let runs = 0;
    const work = async (tx) => {
      const found = await count(tx, seen);
      if (way === 'commit') await insert(tx, written);
      if (++runs === 1) await add(seen);
      if (way === 'caught inside') await insert(tx, written).catch(() => undefined);
      else if (way !== 'commit') await insert(tx, written);
      return found;
    };
    const found = await concurrently(() =>
      way === 'caught outside' ? transaction(work).catch(() => 'failed') : transaction(work),
    );
    assert.deepEqual([found, runs, (await idsOf(written)).length], [1, 2, 1], `${name}: ${way}`);
  }
}

// Prisma begins the transactions of one turn on behalf of the first. These are prone to conflict.
const next = () =>
  prisma.$transaction([
    prisma.entry.count({ where: { call: 'numbered' } }),
    prisma.entry.create({ data: { call: 'numbered' } }),
  ]);
const numbered = await Promise.all(
  Array.from({ length: 24 }, (_, at) => (at % 3 === 1 ? next() : concurrently(next))),
);
assert.deepEqual(
  numbered.map(([number]) => number).toSorted((a, b) => a - b),
  [...numbered.keys()],
);

await prisma.$disconnect();
assert.equal(await prisma.entry.count({ where: { call: 'numbered' } }), 24);
