// What an API server admits when its node has little memory.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeForwardHeader } from '#protocol/forward.ts';
import { Charge, MemoryAccount } from '#service/memory-account.ts';
import { newUser } from '#test/e2e/support/token-users.ts';
import { eventually } from '#test/harness/wait.ts';
import { openServerPair } from '#test/service/server-pair.ts';
import { openStream, SocketClient } from './hrana/socket-client.ts';
import { openTestApiServer } from './test-api-server.ts';

const mib = 2 ** 20;
const accountBytes = mib;
const values = Array.from({ length: 10_000 }, () => 1);
/** Two such requests exceed the account. */
const sql = `SELECT 7 IN (${values.map(() => '?').join()})`.padEnd(200_000);
const large = JSON.stringify([[sql, ...values]]);
const small = '["SELECT 1"]';

test("a user's second large request is refused, while small ones are served", async (context) => {
  const [ada, bob] = [newUser('ada', { perms: ['all'] }), newUser('bob', { perms: ['all'] })];
  const { send, backend, apiServer, port, certificate } = await openTestApiServer(context, {
    authFile: JSON.stringify([ada.entry, bob.entry]),
    // Keep the requests waiting until there is a leader.
    apiServer: { accountBytes, nowMs: () => 0 },
  });
  const query = ({ bearer }: typeof ada, body: string, level = 'none') =>
    send('POST', `/db/query?level=${level}`, {
      user: undefined,
      headers: { authorization: bearer },
      body,
    });
  backend.viewOverrides = { role: 'follower', leader: undefined };
  const first = query(ada, large, 'weak');
  await eventually('the request waits', async () => apiServer.queries().length === 1);

  assert.match((await query(ada, large)).text, /node\.memoryBytes.*"code":"queue_full"/);
  for (const user of [ada, bob]) assert.match((await query(user, small)).text, /\[\[1\]\]/);
  const client = new SocketClient(port, { ca: certificate.ca });
  context.after(() => client.socket.terminate());
  assert.equal(await client.hello(ada.bearer.slice('Bearer '.length)), 'ok');
  const [result] = await client.send(0, { ...openStream, sql });
  assert.match(result?.error?.message ?? '', /^1013 .*node\.memoryBytes/);

  backend.viewOverrides = {};
  assert.match((await first).text, /\[\[0\]\]/);
  assert.match((await query(ada, large)).text, /\[\[0\]\]/);
});

test('MEM-01 a request with more parameters than fit is refused, with the setting', async (context) => {
  const { send } = await openTestApiServer(context, { apiServer: { accountBytes: mib / 4 } });
  const { text } = await send('POST', '/db/query', { user: 'admin', body: large });
  assert.match(text, /more than 8192 parameters; split the request, or raise node\.memoryBytes/);
});

test('the leader charges forwarded requests', async (context) => {
  const { leader, follower } = await openServerPair(context, { apiServer: { accountBytes } });
  const query = () => follower.send('POST', '/db/query', { user: 'admin', body: large });
  const { read } = leader.backend;
  const { promise: mayRead, resolve } = Promise.withResolvers<void>();
  leader.backend.read = (...given) => mayRead.then(() => read(...given));
  const first = leader.send('POST', '/db/query', { user: 'admin', body: large });
  await eventually('the request waits', async () => leader.apiServer.queries().length === 1);
  assert.match((await query()).text, /node\.memoryBytes.*"code":"queue_full"/);
  resolve();
  await first;
  for (const _ of [1, 2]) assert.match((await query()).text, /\[\[0\]\]/);
});

test('a forwarded request can be cancelled while it is decoded', async (context) => {
  const { leader, follower } = await openServerPair(context);
  follower.backend.leaderApiServer = (bytes) => {
    const reply = leader.apiServer.serveForwarded(bytes);
    leader.apiServer.kill(decodeForwardHeader(bytes)?.requestId ?? '');
    return reply;
  };
  const { text } = await follower.send('POST', '/db/request', { user: 'admin', body: large });
  assert.match(text, /"code":"killed"/);
});

test('a request that does not fit waits for one that ends', async () => {
  const account = new MemoryAccount(32 * mib);
  const [first, second] = [1, 2].map(() => new Charge(account, { user: 'ada' }));
  assert.equal(first?.admit(8 * mib), true);
  const admitted = second?.admit(8 * mib);
  assert.ok(admitted instanceof Promise);
  first?.end();
  assert.equal(await admitted, true);
});

test('a request is charged once, for its largest stage, and nothing stays after its end', () => {
  const account = new MemoryAccount(32 * mib);
  const assertFree = (bytes: number) =>
    assert.deepEqual(
      [account.fits('bob', 0, bytes), account.fits('bob', 0, bytes + 1)],
      [true, false],
    );
  const charge = new Charge(account, { user: 'ada' });
  assert.ok(charge.admit(8 * mib) === true && charge.cover(8 * mib) && charge.keep(30 * mib));
  charge.setInTransit(mib);
  assertFree(2 * mib);
  charge.release();
  assertFree(8 * mib);
  charge.end();
  charge.keep(31 * mib);
  assertFree(32 * mib);
  assert.equal(account.requestBytes, 0);
});

test('a user who holds all that it can still gets small requests', () => {
  const account = new MemoryAccount(32 * mib);
  account.add('ada', 28 * mib);
  assert.deepEqual([account.fits('ada', 0, mib), account.fits('ada', 0, 1024)], [false, true]);
});

test('a request that a cursor keeps counts as a request until the cursor ends', () => {
  const account = new MemoryAccount(4_000_000);
  const charge = new Charge(account, { user: 'ada' });
  assert.ok(charge.cover(3_000_000));
  const cursor = charge.move();
  assert.equal(account.requestBytes, 3_000_000);
  cursor.end();
  assert.equal(account.requestBytes, 0);
});
