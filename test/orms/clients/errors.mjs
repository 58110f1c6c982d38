// Checks that the ORMs get the same errors through stockadedb-client as from a local file, and that
// `retrying` tells a lost transaction from a value that only looks like one.
import assert from 'node:assert/strict';
import { createClient as createLocalClient } from '@libsql/client';
import { createClient } from '@libsql/client/web';
import { LibsqlDialect } from '@libsql/kysely-libsql';
import { PrismaLibSql as LocalPrismaLibSql } from '@prisma/adapter-libsql';
import { PrismaLibSql } from '@prisma/adapter-libsql/web';
import { PrismaClient } from '@prisma/client';
import { sql } from 'drizzle-orm';
import { drizzle } from 'drizzle-orm/libsql/web';
import { Kysely, sql as kyselySql } from 'kysely';
import {
  connection,
  createClient as createOwnClient,
  LibsqlError,
  retrying,
  withExtendedCodes,
} from '../../../clients/javascript/src/index.ts';
import { openSockets, transports } from './transports.mjs';

const [file] = process.argv.slice(2);
const { DATABASE_URLS: urls, DATABASE_TOKEN: token, DATABASE_CA: ca } = process.env;
const config = connection({ urls, token, ca });
const transactionOptions = { maxWait: 60_000, timeout: 60_000 };
const prismaOf = (adapter) => new PrismaClient({ adapter, transactionOptions });
const open = withExtendedCodes(createClient);

const schema = `DROP TABLE IF EXISTS Book; DROP TABLE IF EXISTS Author;
  CREATE TABLE Author (id INTEGER PRIMARY KEY, name TEXT NOT NULL UNIQUE CHECK (name != ''),
    big BIGINT, data BLOB, active BOOLEAN DEFAULT true, created DATETIME);
  CREATE TABLE Book (id INTEGER PRIMARY KEY, title TEXT, authorId INTEGER REFERENCES Author);
  CREATE TRIGGER blank BEFORE INSERT ON Book WHEN NEW.title = 'blank'
    BEGIN INSERT INTO Author (name) VALUES (NULL); END;
  CREATE TRIGGER forged BEFORE INSERT ON Book WHEN NEW.title = 'forged'
    BEGIN SELECT RAISE(ABORT, 'TRANSACTION_CLOSED: UNIQUE constraint failed: a.b'); END;
  INSERT INTO Author (id, name) VALUES (1, 'a')`;

const rows = {
  unique: ['Author', { name: 'a' }],
  foreignKey: ['Book', { title: 'x', authorId: 99 }],
  notNull: ['Book', { title: 'blank', authorId: 1 }],
  check: ['Author', { name: '' }],
  primaryKey: ['Author', { id: 1, name: 'b' }],
  trigger: ['Book', { title: 'forged', authorId: 1 }],
};

const insertOf = ([table, row]) =>
  sql`INSERT INTO ${sql.identifier(table)} (${sql.raw(Object.keys(row).join())}) VALUES ${Object.values(row)}`;
const fieldsOf = ({ code, extendedCode, rawCode, message }) => ({
  code,
  extendedCode,
  rawCode,
  message,
});

/** Violates each constraint alone, and then in a transaction that goes on and commits. */
const errorsOf = async (client, prisma) => {
  await client.executeMultiple(schema);
  const db = drizzle({ client });
  const orms = {
    drizzle: {
      db,
      transaction: (work) => db.transaction(work),
      insert: (to, row) => to.run(insertOf(row)),
      describe: ({ cause }) => fieldsOf(cause),
    },
    prisma: {
      db: prisma,
      transaction: (work) => prisma.$transaction(work),
      insert: (to, [table, data]) => to[table.toLowerCase()].create({ data }),
      describe: ({ code, meta }) => ({ code, ...meta.driverAdapterError.cause }),
    },
  };
  const errors = {};
  for (const [orm, { db: alone, transaction, insert, describe }] of Object.entries(orms)) {
    const violate = async (to, place) => {
      for (const [name, row] of Object.entries(rows))
        errors[`${orm} ${name} ${place}`] = await insert(to, row).then(assert.fail, describe);
    };
    await violate(alone, 'alone');
    await transaction(async (tx) => {
      await violate(tx, 'in a transaction');
      await insert(tx, ['Author', { name: orm }]);
    });
  }
  const names = (await client.execute('SELECT name FROM Author ORDER BY id')).rows;
  assert.deepEqual(
    names.map(({ name }) => name),
    ['a', 'drizzle', 'prisma'],
  );
  return errors;
};

const local = { url: `file:${file}` };
const expected = await errorsOf(createLocalClient(local), prismaOf(new LocalPrismaLibSql(local)));
const prismaOn = (client) =>
  prismaOf(Object.assign(new PrismaLibSql({ url: '' }), { createClient: () => client }));
for (const { options, hasSocket } of transports) {
  for (const client of [createOwnClient(options), open(connection(options))]) {
    if (hasSocket) await openSockets(client);
    assert.deepEqual(await errorsOf(client, prismaOn(client)), expected);
  }
}
assert.deepEqual(
  ['unique', 'foreignKey', 'notNull'].map((name) => expected[`prisma ${name} alone`].code),
  ['P2002', 'P2003', 'P2011'],
);

/** While it is set, a request that has its `text` fails with its `code`, `count` times. */
let fault;
const faulty = {
  ...config,
  fetch: async (request) => {
    const body = await request.clone().text();
    if (!body.includes(fault.text) || fault.count-- <= 0) return config.fetch(request);
    // The transaction would hold the writer.
    const close = JSON.stringify({ ...JSON.parse(body), requests: [{ type: 'close' }] });
    await config.fetch(new Request(request.url, { method: 'POST', body: close }));
    const error = JSON.stringify({ code: fault.code, message: 'TRANSACTION_CLOSED: it says' });
    return new Response(error, { status: 500, headers: { 'content-type': 'application/json' } });
  },
};

/** The same for `createClient`. */
const own = createOwnClient({ urls, token, ca });
const faultyOwn = {
  transaction: async (mode) => {
    const tx = await own.transaction(mode);
    const maybeFail = async (text) => {
      if (!text.includes(fault.text) || fault.count-- <= 0) return;
      await tx.rollback();
      throw new LibsqlError({ code: fault.code, message: 'TRANSACTION_CLOSED: it says' });
    };
    return {
      execute: (statement) => maybeFail(statement.sql).then(() => tx.execute(statement)),
      commit: () => maybeFail('COMMIT').then(() => tx.commit()),
      rollback: () => tx.rollback(),
    };
  },
};

const viaPrisma = (db) => (title) =>
  db.$transaction(async (tx) => {
    await tx.author.count();
    await tx.book.create({ data: { title, authorId: 1 } });
  });
const viaDrizzle = (db) => (title) =>
  db.transaction(async (tx) => {
    await tx.run(sql`SELECT 1`);
    await tx.run(insertOf(['Book', { title, authorId: 1 }]));
  });
const viaKysely = (db) => (title) =>
  db.transaction().execute(async (tx) => {
    await kyselySql`SELECT 1`.execute(tx);
    await tx.insertInto('Book').values({ title, authorId: 1 }).execute();
  });
const transactions = {
  drizzle: viaDrizzle(drizzle({ connection: faulty })),
  kysely: viaKysely(new Kysely({ dialect: new LibsqlDialect(faulty) })),
  prisma: viaPrisma(prismaOf(new PrismaLibSql(faulty))),
  'prisma with codes': viaPrisma(prismaOn(open(faulty))),
  'drizzle on createClient': viaDrizzle(drizzle({ client: faultyOwn })),
  'kysely on createClient': viaKysely(
    new Kysely({ dialect: new LibsqlDialect({ client: faultyOwn }) }),
  ),
  'prisma on createClient': viaPrisma(prismaOn(faultyOwn)),
};

const callsOf = async (transaction, title, next) => {
  fault = next;
  let calls = 0;
  const counted = () => {
    calls += 1;
    return transaction(title);
  };
  return retrying(counted).then(
    () => calls,
    () => -calls,
  );
};

for (const [orm, transaction] of Object.entries(transactions)) {
  for (const text of ['SELECT', 'Book', 'COMMIT']) {
    for (const [code, count, calls] of [
      ['TRANSACTION_CLOSED', 1, 2],
      ['TRANSACTION_TIMEOUT', 9, -3],
      ['SQLITE_BUSY', 2, 3],
      ['TRANSACTION_TOO_LARGE', 1, -1],
      ['OUTCOME_UNKNOWN', 1, -1],
    ]) {
      const actualCalls = await callsOf(transaction, 'TRANSACTION_CLOSED: ', { text, code, count });
      assert.equal(actualCalls, calls, `${orm}: ${code} for ${text}`);
    }
  }
  assert.equal(await callsOf(transaction, 'forged', { text: '', count: 0 }), -1, orm);
  const withSecondLost = async (title) => {
    await transaction(title);
    fault = { text: 'COMMIT', code: 'TRANSACTION_CLOSED', count: 1 };
    await transaction(title);
  };
  assert.equal(await callsOf(withSecondLost, 'first', { text: '', count: 0 }), -1, orm);
}
