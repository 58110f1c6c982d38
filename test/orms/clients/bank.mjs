// Runs concurrent transfers through Drizzle until standard input ends. For each it prints its id
// and `committed`, `failed` or `unknown`. Balances are read and then written, so a lack of
// isolation would change the total.
import { setTimeout } from 'node:timers/promises';
import { eq } from 'drizzle-orm';
import { drizzle } from 'drizzle-orm/libsql';
import { integer, sqliteTable } from 'drizzle-orm/sqlite-core';
import { connection } from './connection.mjs';

const db = drizzle({ connection });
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

const notCommitted = ['STREAM_EXPIRED', 'TRANSACTION_CLOSED', 'TRANSACTION_TIMEOUT'];

const transfer = async (id) => {
  const row = { id, sender: id % 5, receiver: (id + 1 + (id % 4)) % 5, amount: 1 + (id % 17) };
  let sentCommit = false;
  try {
    await db.transaction(async (tx) => {
      await add(tx, row.sender, -row.amount);
      await add(tx, row.receiver, row.amount);
      await tx.insert(payment).values(row);
      sentCommit = true;
    });
    return 'committed';
  } catch (error) {
    await setTimeout(100);
    return sentCommit && !notCommitted.includes(error.code) ? 'unknown' : 'failed';
  }
};

let nextId = 0;
process.stdin.resume();
const work = async () => {
  while (!process.stdin.readableEnded) {
    const id = nextId++;
    console.log(`${id} ${await transfer(id)}`);
    if (process.env.PAUSE_MS) await setTimeout(Number(process.env.PAUSE_MS));
  }
};
await Promise.all(Array.from({ length: 4 }, work));
