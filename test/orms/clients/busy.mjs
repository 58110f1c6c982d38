// An application that never retries. It prints a line of JSON for each call, until its input ends.
import assert from 'node:assert/strict';
import { setTimeout } from 'node:timers/promises';
import { drizzle } from 'drizzle-orm/libsql';
import { sqliteTable, text } from 'drizzle-orm/sqlite-core';

const [url, prefix, pause] = process.argv.slice(2);
const pauseMs = Number(pause);
const authToken = process.env.DATABASE_TOKEN;
const db = drizzle({ connection: { url, authToken } });
const t = sqliteTable('t', { key: text() });

const rqlite = async (path, statement) => {
  const headers = { authorization: `Bearer ${authToken}`, 'content-type': 'application/json' };
  const body = JSON.stringify([statement]);
  const response = await fetch(url + path, { method: 'POST', headers, body });
  const result = await response.text();
  assert.ok(response.ok && !result.includes('"error"'), result);
};

/** Each stores its key. */
const calls = {
  transaction: (key) =>
    db.transaction(async (tx) => {
      await tx.insert(t).values({ key });
      // Most changes of leader should meet an open transaction.
      await setTimeout(2 * pauseMs);
      await tx.select().from(t).limit(1);
    }),
  batch: (key) => db.batch([db.insert(t).values({ key }), db.select().from(t).limit(1)]),
  statements: async (key) => {
    await db.insert(t).values({ key });
    await db.select().from(t).limit(1);
  },
  snapshot: async (key) => {
    const tx = await db.$client.transaction('read');
    await tx.execute('SELECT * FROM t LIMIT 1');
    await db.insert(t).values({ key });
    await tx.commit();
  },
  rqlite: async (key) => {
    await rqlite('/db/execute', ['INSERT INTO t VALUES (?)', key]);
    await rqlite('/db/query?level=linearizable', 'SELECT * FROM t LIMIT 1');
  },
  queue: (key) => rqlite('/db/execute?queue&wait', ['INSERT INTO t VALUES (?)', key]),
};

const describe = (error) => (error.cause ? `${error}: ${describe(error.cause)}` : String(error));

process.stdin.resume();
await Promise.all(
  ['transaction', ...Object.keys(calls)].map(async (kind, client) => {
    for (let row = 0; !process.stdin.readableEnded; row++) {
      const key = `${prefix} ${client} ${row}`;
      const startMs = performance.now();
      const error = await calls[kind](key).then(() => '', describe);
      const ms = performance.now() - startMs;
      process.stdout.write(`${JSON.stringify({ kind, key, error, ms })}\n`);
      await setTimeout(pauseMs);
    }
  }),
);
