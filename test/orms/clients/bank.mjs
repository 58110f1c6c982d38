// Runs transfers through Drizzle until standard input ends: two loops in ordinary transactions with
// the stock client, and two in concurrent ones with ours. For each it prints its id, `committed`,
// `failed` or `unknown`, and its kind. Balances are read and then written, so a lack of isolation
// would change the total.
import { setTimeout } from 'node:timers/promises';
import { eq } from 'drizzle-orm';
import { drizzle } from 'drizzle-orm/libsql';
import { integer, sqliteTable } from 'drizzle-orm/sqlite-core';
import { concurrently, createClient } from '../../../clients/javascript/src/index.ts';
import { connection } from './connection.mjs';

const { DATABASE_URLS: urls, DATABASE_TOKEN: token, DATABASE_CA: ca } = process.env;
const db = drizzle({ connection });
const ours = drizzle({ client: createClient({ urls, token, ca }) });
const wallet = sqliteTable('wallet', { id: integer(), balance: integer() });
const payment = sqliteTable('payment', {
  id: integer(),
  sender: integer(),
  receiver: integer(),
  amount: integer(),
});
await db.run('CREATE TABLE wallet(id INTEGER PRIMARY KEY, balance INT)');
await db.run('CREATE TABLE payment(id INT, sender INT, receiver INT, amount INT)');
await db.insert(wallet).values([0, 1, 2, 3, 4].map((id) => ({ id, balance: 1000 })));

const add = async (tx, id, change) => {
  const [{ balance }] = await tx.select().from(wallet).where(eq(wallet.id, id));
  await tx
    .update(wallet)
    .set({ balance: balance + change })
    .where(eq(wallet.id, id));
};

const pay = async (tx, id) => {
  const row = { id, sender: id % 5, receiver: (id + 1 + (id % 4)) % 5, amount: 1 + (id % 17) };
  await add(tx, row.sender, -row.amount);
  await add(tx, row.receiver, row.amount);
  await tx.insert(payment).values(row);
};

const notCommitted = ['STREAM_EXPIRED', 'TRANSACTION_CLOSED', 'TRANSACTION_TIMEOUT'];

const transfers = {
  ordinary: (id) => {
    let sentCommit = false;
    return db
      .transaction(async (tx) => {
        await pay(tx, id);
        sentCommit = true;
      })
      .then(
        () => 'committed',
        ({ code }) => (sentCommit && !notCommitted.includes(code) ? 'unknown' : 'failed'),
      );
  },
  concurrent: (id) =>
    concurrently(() => ours.transaction((tx) => pay(tx, id))).then(
      () => 'committed',
      ({ code }) => (code === 'OUTCOME_UNKNOWN' ? 'unknown' : 'failed'),
    ),
};

let nextId = 0;
process.stdin.resume();
const work = async (kind) => {
  while (!process.stdin.readableEnded) {
    const id = nextId++;
    const outcome = await transfers[kind](id);
    console.log(`${id} ${outcome} ${kind}`);
    if (outcome !== 'committed') await setTimeout(100);
    if (process.env.PAUSE_MS) await setTimeout(Number(process.env.PAUSE_MS));
  }
};
await Promise.all(Object.keys(transfers).flatMap((kind) => [work(kind), work(kind)]));
