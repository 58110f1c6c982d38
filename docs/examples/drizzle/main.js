// Opens two accounts and moves money between them in a transaction. See ../../guides/orms.md.
import { eq, sql } from 'drizzle-orm';
import { drizzle } from 'drizzle-orm/libsql';
import { accounts, transfers } from './schema.js';

const db = drizzle({
  connection: { url: process.env.DATABASE_URL, authToken: process.env.DATABASE_TOKEN },
});

const transfer = (sender, receiver, amount) =>
  db.transaction(async (tx) => {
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
