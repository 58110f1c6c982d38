// Sixteen callers that keep the sockets of both functions busy, and never retry.
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { isFullSize } from '#test/support/full-size.ts';
import type { Client, ConnectionOptions } from '../../../clients/javascript/src/index.ts';
import { functions } from './support.ts';

/** It leaves some CPU time to a node that starts. No socket becomes idle in so short a time. */
const pauseMs = isFullSize ? 0 : 150;

const insert = 'INSERT INTO callers VALUES (?)';

/** Each resolves to the number of rows that it has added. */
const ways: readonly ((db: Client, key: string) => Promise<number>)[] = [
  (db) => db.execute('SELECT 1').then(() => 0),
  (db, key) => db.execute(insert, [key]).then(() => 1),
  (db) => db.batch(['SELECT 1', 'SELECT 2'], 'read').then(() => 0),
  async (db, key) => {
    const tx = await db.transaction();
    await tx.execute({ sql: insert, args: [key] });
    await tx.execute({ sql: insert, args: [key] });
    await tx.commit();
    return 2;
  },
];

export const startCallers = async (t: TestContext, options: ConnectionOptions) => {
  const owner = functions.createClient(options);
  await owner.batch(['DROP TABLE IF EXISTS callers', 'CREATE TABLE callers (key TEXT)']);
  const expected: Record<string, number> = {};
  const failures: string[] = [];
  let callCount = 0;
  let isStopped = false;
  const loop = async (db: Client): Promise<void> => {
    while (!isStopped) {
      for (const way of ways) {
        const key = `call ${callCount++}`;
        const count = await way(db, key).catch((error) => void failures.push(String(error)));
        if (count) expected[key] = count;
        await setTimeout(2 * pauseMs * Math.random());
      }
    }
  };
  const dbs = [owner, functions.connection(options)];
  const loops = dbs.flatMap((db) => Array.from({ length: 8 }, () => loop(db)));
  t.after(() => {
    isStopped = true;
  });
  /** Asserts that no call has failed, and that each write is stored once. */
  const stopAndCheck = async (): Promise<void> => {
    isStopped = true;
    await Promise.all(loops);
    t.diagnostic(`16 callers of stockadedb-client made ${callCount} calls`);
    assert.deepEqual(failures, []);
    const { rows } = await owner.execute('SELECT key, count(*) FROM callers GROUP BY key');
    assert.deepEqual(Object.fromEntries(rows.map((row) => [row[0], row[1]])), expected);
  };
  return { stopAndCheck };
};
