// Opens two accounts and moves money between them in a transaction. See ../../guides/javascript.md.
import { eq, sql } from 'drizzle-orm';
import { drizzle } from 'drizzle-orm/libsql/web';
import { createClient, retrying } from 'stockadedb-client';
import { options } from './database.js';
import { accounts, transfers } from './schema.js';

const db = drizzle({ client: createClient(options) });

// A transaction that is open when the leader fails has committed nothing, so run it again.
const transaction = (work) => retrying(() => db.transaction(work));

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
  // Drizzle wraps the client's error.
  console.log(`rolled back: ${error.cause.message}`);
});

for (const { name, balance } of await db.select().from(accounts)) {
  console.log(`${name}: ${balance}`);
}
