// An application on stockadedb-client that never retries. Each ORM in its arguments inserts rows in
// three ways, until standard input ends. test/orms/traffic.ts reads the line that each call prints.
import { setTimeout } from 'node:timers/promises';
import { transports } from './transports.mjs';

const pauseMs = Number(process.env.PAUSE_MS);
const releases = await Promise.all(
  JSON.parse(process.env.CHECKOUTS).map(
    (path) => import(`${path}/clients/javascript/src/index.ts`),
  ),
);
const madeBy = (name) =>
  releases.flatMap((release) => transports.map(({ options }) => release[name](options)));
const ownClients = madeBy('createClient');
const configs = madeBy('connection');

/** Its calls take each release, function and transport in turn. `stock` is an `@libsql/client`. */
const clientWith = (stock) => {
  const clients = [...ownClients, ...configs.map((config) => stock.createClient(config))];
  let turn = Math.floor(Math.random() * clients.length);
  const inTurn = (method) => [
    method,
    (...args) => clients[turn++ % clients.length][method](...args),
  ];
  return Object.fromEntries(['execute', 'batch', 'transaction'].map(inTurn));
};

/** Inserts twice, and stays open for long enough that faults often meet it. */
const twice = async (insert) => {
  const first = await insert();
  await setTimeout(10);
  return [...first, ...(await insert())];
};

/** Each way takes the name of the call, and resolves to the rows that it has inserted. */
const orms = {
  drizzle: async () => {
    const { sql } = await import('drizzle-orm');
    const { drizzle } = await import('drizzle-orm/libsql');
    const { integer, sqliteTable, text } = await import('drizzle-orm/sqlite-core');
    const db = drizzle({ client: clientWith(await import('@libsql/client')) });
    const drawn = integer().default(sql`random() % 1000000000`);
    const entry = sqliteTable('Entry', { id: integer().primaryKey(), call: text(), drawn });
    const insert = (to, call) => to.insert(entry).values({ call }).returning();
    return {
      statement: (call) => insert(db, call),
      batch: async (call) => (await db.batch([insert(db, call), insert(db, call)])).flat(),
      transaction: (call) => db.transaction((tx) => twice(() => insert(tx, call))),
    };
  },

  // Kysely and Prisma have no call for libSQL's batches, so theirs insert several rows at once.
  kysely: async () => {
    const { LibsqlDialect, libsql } = await import('@libsql/kysely-libsql');
    const { Kysely } = await import('kysely');
    const db = new Kysely({ dialect: new LibsqlDialect({ client: clientWith(libsql) }) });
    const insert = (to, ...rows) => to.insertInto('Entry').values(rows).returningAll().execute();
    return {
      statement: (call) => insert(db, { call }),
      batch: (call) => insert(db, { call }, { call }),
      transaction: (call) => db.transaction().execute((tx) => twice(() => insert(tx, { call }))),
    };
  },

  prisma: async () => {
    const { PrismaLibSql } = await import('@prisma/adapter-libsql');
    const { PrismaClient } = await import('@prisma/client');
    const transactionOptions = { maxWait: 120_000, timeout: 120_000 };
    const client = clientWith(await import('@libsql/client'));
    const adapter = Object.assign(new PrismaLibSql({ url: '' }), { createClient: () => client });
    const db = new PrismaClient({ adapter, transactionOptions });
    const insert = async (to, call) => [await to.entry.create({ data: { call } })];
    return {
      statement: (call) => insert(db, call),
      batch: (call) => db.entry.createManyAndReturn({ data: [{ call }, { call }] }),
      transaction: (call) => db.$transaction((tx) => twice(() => insert(tx, call))),
    };
  },
};

/** As the guide says: Drizzle wraps the client's error, and Prisma keeps only its message. */
const codeOf = (error) =>
  /\b([A-Z][A-Z_]{6,}): /.exec(`${error.message} ${error.cause?.message}`)?.[1] ?? 'NO_CODE';

const describe = (error) => (error.cause ? `${error}: ${describe(error.cause)}` : String(error));

const loop = async (orm, way) => {
  // Kysely and Prisma run one call at a time, so each loop has its own instance.
  const run = (await orms[orm]())[way];
  for (let count = 0; !process.stdin.readableEnded; count++) {
    const call = `${orm} ${way} ${count}`;
    const startMs = performance.now();
    const outcome = await run(call).then(
      (rows) => ({ rows: rows.map(({ id, drawn }) => [id, drawn]) }),
      (error) => ({ code: codeOf(error), error: describe(error) }),
    );
    const ms = Math.round(performance.now() - startMs);
    console.log(JSON.stringify({ call, orm, way, ms, ...outcome }));
    await setTimeout(pauseMs * 2 * Math.random());
  }
};

process.stdin.resume();
await Promise.all(
  process.argv
    .slice(2)
    .flatMap((orm) => ['statement', 'batch', 'transaction'].map((way) => loop(orm, way))),
);
