// What some users put into a bounded store of the API server takes nothing away from the others.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { atOnce } from '#base/sliced.ts';
import { encodeForwardRequest } from '#protocol/forward.ts';
import { refused } from '#protocol/write-request.ts';
import { defaultOptions } from '#service/data-request.ts';
import { MemoryAccount } from '#service/memory-account.ts';
import { queueDefaults } from '#test/config/support.ts';
import { eventually } from '#test/harness/wait.ts';
import { codesOf, execute, HranaClient } from '#test/http/hrana/client.ts';
import { openTestApiServer } from '#test/http/test-api-server.ts';

const mib = 1024 * 1024;

test('DOS-43 users who take all the memory of a budget leave room for the small requests of others', () => {
  const account = new MemoryAccount(32 * mib);
  let total = 0;
  for (const user of ['a', 'b', 'c', 'd', 'e', 'f']) {
    for (; account.fits(user, 0, mib); total += mib) account.add(user, mib);
  }
  assert.equal(total, 32 * mib);
  assert.deepEqual([account.fits('ada', 0, 100_000), account.fits('a', 0, 100_000)], [true, false]);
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

test('BIG-11 the service bounds the SQL of one request and of all, however few bytes brought it', async (context) => {
  const { apiServer, backend, send } = await openTestApiServer(context);
  const serve = async (uses: number): Promise<string> => {
    const request = atOnce(
      encodeForwardRequest({
        ...defaultOptions,
        transaction: false,
        transactionId: '',
        idempotencyKey: '',
        kind: 'query',
        level: 'weak',
        dbTimeoutMs: 0,
        user: 'only-query',
        tokenId: '',
        requestId: 'r',
        clientAddress: '127.0.0.1',
        texts: ['SELECT 1'.padEnd(mib / 16)],
        statements: Array.from({ length: uses }, () => ({ text: 0, positional: [], named: [] })),
      }),
    );
    return Buffer.from(await apiServer.serveForwarded(request)).toString();
  };
  assert.match(await serve(16 * 16), /"code":"body_too_large"/);
  const { read } = backend;
  backend.read = (request, signal) =>
    request.user === 'admin' ? read(request, signal) : new Promise(() => {});
  const admitted = [serve(14 * 16), serve(14 * 16)];
  await eventually('both are running', async () => apiServer.queries().length === 2);
  assert.match(await serve(16), /"code":"queue_full"/);
  assert.equal((await send('GET', '/db/query?q=SELECT+1', { user: 'admin' })).status, 200);
  apiServer.kill('r');
  await Promise.all(admitted);
  backend.read = read;
  assert.doesNotMatch(await serve(16), /"code"/);
});
