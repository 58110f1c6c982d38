// What some users put into a bounded store of the API server takes nothing away from the others.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryBudget } from '#http/memory-budget.ts';
import { refused } from '#protocol/write-request.ts';
import { queueDefaults } from '#test/config/support.ts';
import { codesOf, execute, HranaClient } from '#test/http/hrana/client.ts';
import { openTestApiServer } from '#test/http/test-api-server.ts';

const mib = 1024 * 1024;

test('DOS-43 users who take all the memory of a budget leave room for the small requests of others', () => {
  const budget = new MemoryBudget(32 * mib);
  let total = 0;
  for (const user of ['a', 'b', 'c', 'd', 'e', 'f']) {
    for (; budget.fits(user, mib); total += mib) budget.reserve(user, mib);
  }
  assert.equal(total, 32 * mib);
  assert.deepEqual([budget.fits('ada', 100_000), budget.fits('a', 100_000)], [true, false]);
});

test('DOS-43 a user who fills the write queue does not keep another out of it', async (context) => {
  const { send, backend } = await openTestApiServer(context, {
    apiServer: { queue: { ...queueDefaults, depth: 2 } },
  });
  backend.refusal = refused('not_ready', 'refused by the test');
  const statuses: number[] = [];
  for (const user of ['admin', 'admin', 'admin', 'only-execute'])
    statuses.push((await send('POST', '/db/execute?queue', { user, body: '["SELECT 1"]' })).status);
  assert.deepEqual(statuses, [200, 200, 429, 200]);
});

test('BIG-11 other requests run between steps that need no I/O', async (context) => {
  const server = await openTestApiServer(context);
  const db = new HranaClient([server], 'only-query');
  let turns = 0;
  const count = (): void => {
    turns += 1;
    ticker = setImmediate(count);
  };
  let ticker = setImmediate(count);
  context.after(() => clearImmediate(ticker));
  const turnsAtReads: number[] = [];
  server.backend.mapReadSchemaIndex = (index) => {
    turnsAtReads.push(turns);
    return index;
  };
  const writes = Array.from({ length: 1000 }, () => execute('DELETE FROM t'));
  const results = await db.send(execute('SELECT 1'), ...writes, execute('SELECT 1'));
  assert.equal(codesOf(results).filter((code) => code === 'SQLITE_AUTH').length, writes.length);
  const [before = 0, after = 0] = turnsAtReads;
  assert.ok(after - before >= writes.length, `${after - before} turns of the event loop`);
});
