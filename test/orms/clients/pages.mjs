// A page of an application in each ORM, for the benchmark: five queries, and a transaction that
// inserts a row and updates another.

export const pageSetup = [
  'DROP TABLE IF EXISTS Book',
  'DROP TABLE IF EXISTS Author',
  'CREATE TABLE Author (id INTEGER PRIMARY KEY, name TEXT, active BOOLEAN)',
  'CREATE TABLE Book (id INTEGER PRIMARY KEY, title TEXT, authorId INTEGER REFERENCES Author)',
  'CREATE INDEX byAuthor ON Book (authorId)',
  "INSERT INTO Author VALUES (1, 'Ada', 1), (2, 'Bob', 1)",
  `INSERT INTO Book WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 20)
     SELECT i, 'Volume ' || i, 1 FROM n`,
];

const newBook = { title: 'New', authorId: 2 };

/** Each takes a configuration of @libsql/client or `{ client }`, and resolves to the page. */
export const pages = {
  drizzle: async (config) => {
    const { count, desc, eq } = await import('drizzle-orm');
    const { drizzle } = await import('drizzle-orm/libsql');
    const { integer, sqliteTable, text } = await import('drizzle-orm/sqlite-core');
    const db = drizzle(config.client ? config : { connection: config });
    const author = sqliteTable('Author', { id: integer().primaryKey(), name: text() });
    const columns = { id: integer().primaryKey(), title: text(), authorId: integer() };
    const book = sqliteTable('Book', columns);
    return async () => {
      await db.select().from(author).where(eq(author.id, 1));
      await db.select().from(book).where(eq(book.authorId, 1));
      await db.select({ count: count() }).from(book).where(eq(book.authorId, 1));
      await db.select().from(book).where(eq(book.id, 7));
      await db.select().from(book).orderBy(desc(book.id)).limit(5);
      await db.transaction(async (tx) => {
        await tx.insert(book).values(newBook).returning();
        await tx.update(author).set({ name: 'Bob' }).where(eq(author.id, 2));
      });
    };
  },

  kysely: async (config) => {
    const { LibsqlDialect } = await import('@libsql/kysely-libsql');
    const { Kysely } = await import('kysely');
    const db = new Kysely({ dialect: new LibsqlDialect(config) });
    const books = db.selectFrom('Book');
    return async () => {
      await db.selectFrom('Author').select(['id', 'name']).where('id', '=', 1).execute();
      await books.selectAll().where('authorId', '=', 1).execute();
      await books.select(db.fn.countAll().as('count')).where('authorId', '=', 1).execute();
      await books.selectAll().where('id', '=', 7).execute();
      await books.selectAll().orderBy('id', 'desc').limit(5).execute();
      await db.transaction().execute(async (tx) => {
        await tx.insertInto('Book').values(newBook).returningAll().execute();
        await tx.updateTable('Author').set({ name: 'Bob' }).where('id', '=', 2).execute();
      });
    };
  },

  prisma: async (config) => {
    const { PrismaLibSql } = await import('@prisma/adapter-libsql');
    const { PrismaClient } = await import('@prisma/client');
    const adapter = new PrismaLibSql(config);
    if (config.client) adapter.createClient = () => config.client;
    const db = new PrismaClient({ adapter });
    return async () => {
      await db.author.findUnique({ where: { id: 1 }, select: { id: true, name: true } });
      await db.book.findMany({ where: { authorId: 1 } });
      await db.book.count({ where: { authorId: 1 } });
      await db.book.findUnique({ where: { id: 7 } });
      await db.book.findMany({ orderBy: { id: 'desc' }, take: 5 });
      await db.$transaction(async (tx) => {
        await tx.book.create({ data: newBook });
        await tx.author.updateMany({ where: { id: 2 }, data: { name: 'Bob' } });
      });
    };
  },
};
