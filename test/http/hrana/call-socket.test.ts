// The socket for repeatable pipelines: what it adds to `/v3/repeatable`, and its bounds.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { type TestContext, test } from 'node:test';
import type { ClientOptions } from 'ws';
import { expiringIn, newUser } from '#test/e2e/support/token-users.ts';
import { eventually } from '#test/harness/wait.ts';
import { metricOf } from '../raw-client.ts';
import { openTestApiServer, type TestApiServerOptions } from '../test-api-server.ts';
import { CallClient } from './call-client.ts';
import { beginWith, execute } from './client.ts';
import { type Answer, Call, fetchMark, type Post, transactionClosed } from './repeatable-client.ts';

const ada = newUser('ada', { perms: ['all'] });
const bob = newUser('bob', { perms: ['query', 'execute', 'transaction'] });
const authFile = JSON.stringify([ada.entry, expiringIn(3_600_000, bob.entry)]);

const insert = (id: number): string => `INSERT INTO t VALUES (${id})`;
const firstValue = ({ results }: Answer) => results[0]?.response?.result?.rows?.[0]?.[0]?.value;
const step = (baton: string | null, sql: string) =>
  new Call([execute(sql)], { baton, staysOpen: true });
const commit = (baton: string | null) => new Call([execute('COMMIT')], { baton });
const codes = async (answer: Promise<Answer>) => (await answer).codes;
const read = (post: Post, sql = 'SELECT 1') => new Call([execute(sql)]).first(post);

const begin = async (post: Post, id: number) => {
  const answer = await new Call([beginWith(insert(id))], { staysOpen: true }).first(post);
  assert.equal(answer.codes, 'ok');
  return answer.baton;
};

const open = async (context: TestContext, options: TestApiServerOptions = {}) => {
  const skippedMs = { now: 0, wall: 0 };
  const server = await openTestApiServer(context, {
    authFile,
    authWallMs: () => Date.now() + skippedMs.wall,
    ...options,
    apiServer: { nowMs: () => performance.now() + skippedMs.now, ...options.apiServer },
  });
  const serverSockets: Socket[] = [];
  server.apiServer.server.on('secureConnection', (socket: Socket) => serverSockets.push(socket));
  const connect = (more: ClientOptions, protocols?: string[]) => {
    const client = new CallClient(server.port, { ca: server.certificate.ca, ...more }, protocols);
    context.after(() => client.socket.terminate());
    return client;
  };
  const logIn = async (user = ada) => {
    const client = connect({ headers: { authorization: user.bearer } });
    assert.equal(await client.opened, 'open');
    return client;
  };
  const https: Post = (body, headers) =>
    server.send('POST', '/v3/repeatable', {
      body,
      headers: { ...headers, authorization: ada.bearer },
    });
  const db = await logIn();
  const mark = await fetchMark(db.post);
  const write = (sql: string) => new Call([execute(sql)], { mark });
  await write('CREATE TABLE t(id INTEGER PRIMARY KEY)').first(db.post);
  context.after(() => assert.deepEqual(server.faults, []));
  const ids = async () => firstValue(await read(db.post, 'SELECT group_concat(id) FROM t'));
  /** The server's end of the newest connection. */
  const lastSocket = (): Socket => serverSockets.at(-1) ?? assert.fail();
  return { server, connect, logIn, https, db, write, ids, skippedMs, lastSocket };
};

test('WS-01 WS-02 the handshake needs the subprotocol and a login, which a page cannot borrow', async (context) => {
  const { server, connect, db } = await open(context);
  assert.equal(db.socket.protocol, 'stockade1');
  const statusOf = async (options: ClientOptions, protocols?: string[]) =>
    (await connect(options, protocols).opened).split(' ')[0];
  const headers = { authorization: ada.basic };
  assert.equal(await statusOf({ headers }, ['hrana3', 'stockade1']), 'open');
  assert.equal(await statusOf({ headers }, ['hrana3']), '400');
  assert.equal(await statusOf({}), '401');
  assert.equal(await statusOf({ headers: { authorization: `${ada.bearer}x` } }), '401');
  assert.equal(await statusOf({ headers, origin: `https://127.0.0.1:${server.port}` }), '401');
  assert.equal((await server.send('GET', '/v3/socket', { headers })).status, 400);
});

test('a call has the key, mark, deadline and metrics of a request', async (context) => {
  const { server, https, db, write, ids } = await open(context);
  const call = write('INSERT INTO t VALUES (NULL) RETURNING random()');
  const { results } = await call.first(db.post);
  assert.deepEqual((await call.repeat(https)).results, results);
  assert.deepEqual((await call.repeat(db.post)).results, results);
  const unmarked = await new Call([execute(insert(2))]).first(db.post);
  assert.equal(unmarked.codes, 'MARK_REQUIRED no retry');
  assert.equal(unmarked.mark, await fetchMark(https));

  server.backend.startClock();
  const baton = await begin(db.post, 3);
  const late = write(insert(4)).first(db.post, { 'stockade-timeout-ms': '60' });
  assert.equal(await codes(late), 'SQLITE_BUSY no final');
  assert.equal(await codes(commit(baton).first(db.post)), 'ok ok');
  assert.equal(await ids(), '1,3');
  await eventually(
    'all are counted',
    async () => metricOf(server, 'http_requests_in_flight') === 0,
  );
  const counts = server.apiServer
    .samples()
    .filter(
      ({ name, labels }) => name.endsWith('requests_total') && labels['route'] === '/v3/socket',
    )
    .map(({ labels, value }) => `${labels['status']}:${value}`);
  assert.deepEqual(counts, ['101:1', '200:7', '428:1', '503:1']);
});

test('a stream from a state reports its state, also in a transaction', async (context) => {
  const { https, db } = await open(context);
  for (const [post, id] of [
    [https, 1],
    [db.post, 2],
  ] as const) {
    const requests = [execute('PRAGMA foreign_keys=OFF'), execute('BEGIN'), execute(insert(id))];
    const body = JSON.stringify({ baton: 's~initial', requests });
    const { baton, state } = JSON.parse((await post(body, { 'idempotency-key': `k${id}` })).text);
    assert.equal(state, `initial:${id}:1:1:`);
    assert.equal(await codes(commit(baton).first(post)), 'ok ok');
  }
});

test('a handle is valid once, on its own socket, and a used one commits nothing', async (context) => {
  const { https, db, logIn, ids } = await open(context);
  const other = await logIn();
  for (const [at, post] of [db.post, other.post, https].entries()) {
    const first = await begin(db.post, at);
    const { baton } = await step(first, insert(10 + at)).first(db.post);
    assert.ok((baton ?? '').length < 100);
    const stale = post === db.post ? first : baton;
    assert.equal(await codes(commit(stale).first(post)), transactionClosed);
    assert.equal(await codes(commit(baton).first(db.post)), 'TRANSACTION_CLOSED ok');
  }
  const baton = await begin(db.post, 5);
  assert.equal(await codes(step(baton, insert(6)).first(other.post)), transactionClosed);
  assert.equal(await codes(commit(await begin(https, 7)).first(db.post)), 'ok ok');
  assert.equal(await ids(), '7');
});

test("another user's socket can neither continue nor end a transaction", async (context) => {
  const { db, logIn, ids } = await open(context);
  const { post } = await logIn(bob);
  const baton = await begin(db.post, 1);
  // A lookup is an entry of the log, so it waits for the writer.
  const foreign = [commit(baton).first(post), commit(baton).repeat(post)];
  assert.equal(await codes(step(baton, insert(2)).first(post)), transactionClosed);
  const next = await step(baton, insert(3)).first(db.post);
  assert.equal(await codes(commit(next.baton).first(db.post)), 'ok ok');
  for (const answer of foreign) assert.equal(await codes(answer), transactionClosed);
  assert.equal(await ids(), '1,3');
});

test('the end of a socket, or of one call, frees the writer', async (context) => {
  const { server, db, logIn, write, ids } = await open(context);
  const endings: ((client: CallClient) => void)[] = [
    ({ socket }) => socket.terminate(),
    ({ raw }) => raw.end(),
    ({ socket }) => socket.close(),
    ({ socket }) => socket.send('no head'),
    (client) => client.abandon(),
  ];
  for (const [at, end] of endings.entries()) {
    const client = await logIn();
    await begin(client.post, 100);
    // It does not answer the server's close frame.
    client.socket.pause();
    end(client);
    assert.equal(await codes(write(insert(at)).first(db.post)), 'ok ok');
  }
  assert.equal(await ids(), '0,1,2,3,4');
  assert.equal(server.backend.transactionResults.rolled_back, endings.length);
});

test('an abandoned BEGIN gets no reply, it and a step roll back, and the socket goes on', async (context) => {
  const { server, db, write, ids } = await open(context);
  const baton = await begin(db.post, 1);
  void new Call([beginWith(insert(2))], { staysOpen: true }).first(db.post);
  const abandoned = db.lastId;
  db.abandon();
  // This reply has crossed the abandonment. A step that still runs needs a real writer.
  await step(baton, insert(3)).first(db.post);
  db.abandon();
  assert.equal(await codes(write(insert(4)).first(db.post)), 'ok ok');
  assert.equal(await ids(), '4');
  assert.ok(!db.arrivals.includes(abandoned));
  assert.equal(server.backend.transactionResults.expired, 0);
});

test('a COMMIT that has arrived goes on, although its socket ends or it is abandoned', async (context) => {
  const { https, logIn, ids } = await open(context);
  const endings = [(client: CallClient) => client.abandon(), ({ raw }: CallClient) => raw.end()];
  for (const [at, end] of endings.entries()) {
    const client = await logIn();
    const call = commit(await begin(client.post, at));
    client.raw.cork();
    void call.first(client.post);
    end(client);
    client.raw.uncork();
    await eventually('it is committed', async () => String(await ids()).endsWith(`${at}`));
    assert.equal(await codes(call.repeat(https)), 'ok ok');
  }
});

test('a transaction that its client has forgotten expires', async (context) => {
  const { db, logIn, write, skippedMs } = await open(context);
  const { post } = await logIn();
  const baton = await begin(post, 1);
  skippedMs.now = 121_000;
  assert.equal(await codes(write(insert(1)).first(db.post)), 'ok ok');
  assert.equal(await codes(commit(baton).first(post)), transactionClosed);
});

const largeRows = (count: number, text = "'😀'") =>
  `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ${count})
   SELECT replace(printf('%.200000c', 'x'), 'x', ${text}) FROM n`;

test('large replies arrive whole, in parts between which other calls are answered', async (context) => {
  const { db } = await open(context);
  const large = [read(db.post, largeRows(5)), read(db.post, largeRows(5, "'a😀'"))];
  const firstId = db.lastId - 1;
  db.socket.pause();
  const huge = read(db.post, largeRows(60, "'y'"));
  const hugeId = db.lastId;
  db.socket.resume();
  while (!db.arrivals.includes(hugeId)) await once(db.socket, 'message');
  assert.equal(firstValue(await read(db.post)), '1');
  assert.equal(await codes(huge), 'ok ok');
  assert.ok(db.arrivals.indexOf(db.lastId) < db.arrivals.lastIndexOf(hugeId));
  assert.deepEqual((await Promise.all(large)).map(firstValue), [
    '😀'.repeat(200_000),
    'a😀'.repeat(200_000),
  ]);
  assert.ok(db.arrivals.filter((id) => id === firstId).length > 10);
});

test('the last part of a reply can fail its call alone', async (context) => {
  const { db, ids } = await open(context);
  const call = new Call([execute(largeRows(10, "'y'")), execute(insert(1))]);
  assert.equal(await codes(call.first(db.post)), 'MARK_REQUIRED no retry');
  assert.ok(db.arrivals.filter((id) => id === db.lastId).length > 1);
  assert.equal(await ids(), undefined);
});

test('WS-04 a malformed call fails alone, and a message without a new ID closes the socket', async (context) => {
  const { db, logIn } = await open(context);
  for (const [head, body] of [
    [{}, '{"requests":[]}'],
    [{ key: 'a b' }, '{"requests":[]}'],
    [{ key: 'k', timeout_ms: -1 }, '{"requests":[]}'],
    [{ key: 'k' }, ''],
    [{ key: 'k' }, '{"requests":['],
    [{ key: 'k' }, '{"requests":[{"type":"unknown"}]}'],
    [{ key: 'k' }, '{"requests":[],"baton":"initial"}'],
  ] as const) {
    const { status, text } = await db.send(head, body);
    assert.match(`${status} ${text}`, /^400 .*"BAD_REQUEST".*"applied":"no","retry":false/);
  }
  assert.equal(await codes(read(db.post)), 'ok ok');
  for (const [message, code] of [
    ['', 1007],
    ['null\n', 1007],
    ['{"id":1.5}\n', 1007],
    [`{"id":2${' '.repeat(2000)}}\n`, 1007],
    ['{"id":1}\n', 1002],
    [Buffer.from('{"id":2}'), 1003],
  ] as const) {
    const client = await logIn();
    await read(client.post);
    client.socket.send(message);
    assert.match(await client.closed, new RegExp(`^${code}`));
  }
});

for (const cause of ['expired', 'revoked']) {
  test(`WS-03 after its token ${cause === 'expired' ? 'has' : 'was'} ${cause}, a socket answers each call, and then closes`, async (context) => {
    const { server, db, logIn, write, ids, skippedMs } = await open(context);
    const [client, idle] = [await logIn(bob), await logIn(bob)];
    const baton = await begin(db.post, 1);
    const running = write(insert(2)).first(client.post);
    await read(client.post);
    // The calls are on their way before the login ends, so the close cannot overtake them.
    const later = [write(insert(3)).first(client.post), read(client.post)];
    if (cause === 'expired') skippedMs.wall = 7_200_000;
    else {
      server.writeAuthFile(JSON.stringify([ada.entry, { ...bob.entry, tokens: [] }]));
      assert.equal(server.apiServer.revokeAccess(server.auth.reload()), 2);
    }
    for (const answer of later) assert.equal(await codes(answer), 'UNAUTHORIZED no final');
    assert.match(await codes(running), /^UNAUTHORIZED/);
    for (const { retired, closed } of [client, idle]) {
      await retired;
      assert.equal(await closed, '1008 The credential has expired or was revoked');
    }
    await commit(baton).first(db.post);
    assert.equal(await ids(), '1');
  });
}

test('a draining node retires a socket, refuses new calls, and finishes its transaction', async (context) => {
  const { server, https, db, connect, logIn, write } = await open(context);
  const idle = await logIn();
  const baton = await begin(db.post, 1);
  await fetchMark(https);
  const noticed = server.apiServer.giveNotice(0);
  assert.equal(await codes(read(db.post)), 'ok ok');
  await Promise.all([noticed, db.retired]);
  server.apiServer.server.closeIdleConnections();
  const drained = server.apiServer.drain(600_000);
  assert.equal(await codes(write(insert(2)).first(db.post)), 'SHUTTING_DOWN no retry');
  assert.notEqual(await connect({ headers: { authorization: ada.bearer } }).opened, 'open');
  assert.equal(await idle.closed, '1001 The node is stopping');
  const next = await step(baton, insert(3)).first(db.post);
  assert.equal(await codes(commit(next.baton).first(db.post)), 'ok ok');
  assert.equal(await db.closed, '1001 The node is stopping');
  await drained;
});

test('the calls of one turn share a write, and a flood does not starve another socket', async (context) => {
  const { db, logIn, lastSocket } = await open(context);
  const flooder = await logIn(bob);
  const atServer = lastSocket();
  const writev = context.mock.method(atServer as Socket & { _writev(): void }, '_writev');
  const count = 3000;
  flooder.raw.cork();
  const flood = Array.from({ length: count }, () => flooder.send({ key: 'k' }, '{"requests":[]}'));
  flooder.raw.uncork();
  await flood[0];
  assert.equal(await codes(read(db.post)), 'ok ok');
  assert.ok(flooder.arrivals.length < count);
  assert.ok((await Promise.all(flood)).every(({ status }) => status === 200));
  // ws writes the header and the text of a frame as two chunks.
  const chunks = writev.mock.calls.map((call) => (call.arguments as unknown[][])[0]?.length ?? 0);
  assert.ok(Math.max(...chunks) > 2 && Math.max(...chunks) <= 2 * 2 * 64, `${Math.max(...chunks)}`);
});

test('WS-06 a call without memory is refused alone, and its socket keeps its other work', async (context) => {
  const { server, db, logIn, ids } = await open(context, {
    apiServer: { accountBytes: 2 * 1024 * 1024 },
  });
  const client = await logIn(bob);
  const store = { type: 'store_sql', sql_id: 1, sql: ' '.repeat(60_000) };
  const readOnly = new Call([store, execute('BEGIN READONLY')], { staysOpen: true });
  const baton = await begin(client.post, 1);
  const waiting = Array.from({ length: 60 }, () =>
    codes(new Call([store, execute('BEGIN'), execute('ROLLBACK')]).first(client.post)),
  );
  assert.match(await Promise.race(waiting), /^QUEUE_FULL no retry/);
  assert.equal(await codes(read(db.post)), 'ok ok');
  await eventually(
    'it commits',
    async () => (await codes(commit(baton).first(client.post))) === 'ok ok',
  );
  assert.deepEqual(
    new Set(await Promise.all(waiting)),
    new Set(['QUEUE_FULL no retry', 'ok ok ok ok']),
  );
  assert.equal(await codes(readOnly.first(client.post)), 'ok ok');
  assert.equal(await ids(), '1');
  assert.equal(server.faults.length, 0);
});

test('WS-07 a client that floods and never reads is no longer read, and is then closed', async (context) => {
  const { server, db, logIn, skippedMs, lastSocket } = await open(context);
  const flooder = await logIn(bob);
  const atServer = lastSocket();
  flooder.socket.pause();
  const requests = [execute('SELECT zeroblob(20000)')];
  const body = JSON.stringify({ requests, unknown: ' '.repeat(4000) });
  for (let count = 0; count < 3000; count++) void flooder.send({ key: 'k' }, body);
  await eventually(
    'it is not read',
    async () => atServer.writableLength > 0 && atServer.bytesRead > 1e6,
  );
  assert.equal(await codes(read(db.post)), 'ok ok');
  await eventually('it is closed', async () => {
    assert.ok(atServer.writableLength < 600_000);
    skippedMs.now += 5000;
    return atServer.destroyed;
  });
  assert.ok(atServer.bytesRead < 6_000_000, `${atServer.bytesRead} bytes were read`);
  await eventually('its calls end', async () => metricOf(server, 'http_requests_in_flight') === 0);
});
