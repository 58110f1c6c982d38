// What an API server admits when its node has little memory.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryBudget } from '#http/memory-budget.ts';
import { decodeForwardHeader } from '#protocol/forward.ts';
import { eventually } from '#test/e2e/support/cluster.ts';
import { newUser } from '#test/e2e/support/token-users.ts';
import { openStream, SocketClient } from './hrana/socket-client.ts';
import { openServerPair } from './service/server-pair.ts';
import { openTestApiServer } from './test-api-server.ts';

const mib = 2 ** 20;
const parsedBytesMax = 1.25 * mib;
/** 40 kB, with values that exceed the budget. */
const values = Array.from({ length: 10_000 }, () => 1);
const large = JSON.stringify([[`SELECT 7 IN (${values.map(() => '?').join()})`, ...values]]);
const small = '["SELECT 1"]';

test("a user's second large request is refused, while small ones are served", async (context) => {
  const [ada, bob] = [newUser('ada', { perms: ['all'] }), newUser('bob', { perms: ['all'] })];
  const { send, backend, apiServer, port, certificate } = await openTestApiServer(context, {
    authFile: JSON.stringify([ada.entry, bob.entry]),
    // Keep the requests waiting until there is a leader.
    apiServer: { parsedBytesMax, nowMs: () => 0 },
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
  const [result] = await client.send(0, { ...openStream, values });
  assert.match(result?.error?.message ?? '', /^1013 .*node\.memoryBytes/);

  backend.viewOverrides = {};
  assert.match((await first).text, /\[\[0\]\]/);
  assert.match((await query(ada, large)).text, /\[\[0\]\]/);
});

test('MEM-01 a request with more parameters than fit is refused, with the setting', async (context) => {
  const { send } = await openTestApiServer(context, { apiServer: { parsedBytesMax: mib } });
  const { text } = await send('POST', '/db/query', { user: 'admin', body: large });
  assert.match(text, /more than 8192 parameters; split the request, or raise node\.memoryBytes/);
});

test('the leader charges forwarded requests', async (context) => {
  const { leader, follower } = await openServerPair(context, { apiServer: { parsedBytesMax } });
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

test('a user beyond its share gets no further large reservation', () => {
  const budget = new MemoryBudget(32 * mib, 1 / 4);
  assert.ok(budget.fits('ada', 30 * mib));
  budget.reserve('ada', 10 * mib);
  assert.ok(!budget.fits('ada', mib));
  assert.ok(budget.fits('ada', mib, 10 * mib), 'the same request may grow');
  assert.ok(budget.fits('ada', 1024));
  assert.ok(budget.fits('bob', 10 * mib));
});
