// The tables. After changing them, run `npm run generate` and `npm run migrate`.
import { sql } from 'drizzle-orm';
import { check, integer, sqliteTable, text } from 'drizzle-orm/sqlite-core';

export const accounts = sqliteTable(
  'accounts',
  {
    id: integer().primaryKey(),
    name: text().notNull(),
    balance: integer().notNull(),
  },
  () => [check('not_overdrawn', sql`balance >= 0`)],
);

const account = () =>
  integer()
    .notNull()
    .references(() => accounts.id, { onDelete: 'cascade' });

export const transfers = sqliteTable('transfers', {
  id: integer().primaryKey(),
  sender: account(),
  receiver: account(),
  amount: integer().notNull(),
});
