// Transactions whose clients compete for the writer, for the benchmarks. Each is a function that
// gets `execute`, and sends one statement at a time, as an ORM does.
import { randomInt } from 'node:crypto';
import { setTimeout } from 'node:timers/promises';
import { drawTransaction, statement } from './tpcb-statements.mjs';

export const contentionSetup = (key) => [
  ...['rates_line', 'rates_order', 'rates_counter'].map((name) => `DROP TABLE IF EXISTS ${name}`),
  `CREATE TABLE rates_order (id ${key} PRIMARY KEY, customer INT)`,
  `CREATE TABLE rates_line (id ${key} PRIMARY KEY, order_id BIGINT REFERENCES rates_order, product INT)`,
  'CREATE TABLE rates_counter (n INT)',
  'INSERT INTO rates_counter VALUES (0)',
];

/** No workload uses this table. It costs by being in the schema. */
export const fullText = {
  create: statement('CREATE VIRTUAL TABLE rates_search USING fts5(text)'),
  drop: statement('DROP TABLE rates_search'),
};

const insertOrder = () =>
  statement('INSERT INTO rates_order (customer) VALUES (?) RETURNING id', randomInt(1000));

const placeOrder = async (execute) => {
  const [{ id }] = (await execute(insertOrder())).rows;
  const sql = 'INSERT INTO rates_line (order_id, product) VALUES (?, ?) RETURNING id';
  for (let line = 0; line < 3; line++) await execute(statement(sql, BigInt(id), randomInt(1000)));
};

export const contentionWorkloads = (db, accounts, isPostgres) => ({
  'paused tpcb': () =>
    db.interact(async (execute) => {
      for (const one of drawTransaction(accounts, 'statements')) {
        await execute(one);
        await setTimeout(10);
      }
    }),
  order: () => db.interact(placeOrder),
  'mixed order': () => (randomInt(100) === 0 ? db.execute(insertOrder()) : db.interact(placeOrder)),
  counter: () =>
    db.interact(async (execute) => {
      // Without the lock, PostgreSQL would lose updates.
      const read = `SELECT n FROM rates_counter${isPostgres ? ' FOR UPDATE' : ''}`;
      const [{ n }] = (await execute(statement(read))).rows;
      await execute(statement('UPDATE rates_counter SET n = ?', n + 1));
    }),
});
