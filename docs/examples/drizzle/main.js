// Opens two accounts and moves money between them in a transaction. See ../../guides/orms.md.
import { eq, sql } from 'drizzle-orm';
import { drizzle } from 'drizzle-orm/libsql';
import { connection } from 'stockadedb-client';
import { accounts, transfers } from './schema.js';

const { DATABASE_URLS: urls, DATABASE_TOKEN: token, DATABASE_CA: ca } = process.env;
const db = drizzle({ connection: connection({ urls, token, ca }) });

// A transaction that is open when the leader fails has committed nothing, so run it again.
const transaction = async (work) => {
  for (let attempt = 1; ; attempt++) {
    try {
      return await db.transaction(work);
    } catch (error) {
      const code = error.code ?? error.cause?.code;
      if (!/^TRANSACTION_(CLOSED|TIMEOUT)$/.test(code) || attempt === 3) throw error;
    }
  }
};

const transfer = (sender, receiver, amount) =>
  transaction(async (tx) => {
    const add = (id, change) =>
      tx
        .update(accounts)
        .set({ balance: sql`${accounts.balance} + ${change}` })
        .where(eq(accounts.id, id));
    await add(receiver, amount);
    await add(sender, -amount);
    await tx.insert(transfers).values({ sender, receiver, amount });
  });

const [ada, bob] = await db
  .insert(accounts)
  .values([
    { name: 'Ada', balance: 100 },
    { name: 'Bob', balance: 0 },
  ])
  .returning();

await transfer(ada.id, bob.id, 30);
await transfer(ada.id, bob.id, 500).catch((error) => {
  // Drizzle wraps the client's error, which wraps the server's.
  const { code, message } = error.cause.cause;
  console.log(`rolled back: ${code}: ${message}`);
});

for (const { name, balance } of await db.select().from(accounts)) {
  console.log(`${name}: ${balance}`);
}
