// Hrana over WebSocket: what it adds to the interpreter, and what a hostile client can do with it.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import type { ClientOptions } from 'ws';
import { userNameFrom } from '#base/identity/names.ts';
import { bodyBytesMax } from '#base/limits.ts';
import { identifyUser } from '#security/tls/peer-identity.ts';
import { expiringIn, newUser } from '#test/e2e/support/token-users.ts';
import { eventually } from '#test/harness/wait.ts';
import { issueUser } from '#test/security/tls/test-pki.ts';
import { metricOf } from '../raw-client.ts';
import {
  openTestApiServer,
  type TestApiServerOptions,
  testAuthority,
  testCertificate,
  testCluster,
} from '../test-api-server.ts';
import { batch, codesOf, execute, type StreamResult } from './client.ts';
import { closeStream, openStream, SocketClient } from './socket-client.ts';

const ada = newUser('ada', { perms: ['all'] });
const adaLater = newUser('ada', {});
const bob = newUser('bob', { perms: ['query', 'execute'] });
const tokenOf = ({ bearer }: typeof ada): string => bearer.slice('Bearer '.length);
const soon = expiringIn(3_600_000, ada.entry).tokens;
const authFile = JSON.stringify([
  { ...ada.entry, tokens: [...soon, ...adaLater.entry.tokens] },
  bob.entry,
]);

const insert = (id: number): string => `INSERT INTO t VALUES (${id})`;
const ids = execute('SELECT group_concat(id ORDER BY id) FROM t');
const codes = async (results: Promise<readonly StreamResult[]>) => codesOf(await results).join(' ');
const lastValue = async (results: Promise<readonly StreamResult[]>) =>
  (await results).at(-1)?.response?.result?.rows?.[0]?.[0]?.value;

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
  const connect = (more: ClientOptions = {}, protocols?: string[]) => {
    const client = new SocketClient(server.port, { ca: server.certificate.ca, ...more }, protocols);
    context.after(() => client.socket.terminate());
    return client.opened();
  };
  const logIn = async (user = ada) => {
    const client = await connect();
    assert.equal(await client.hello(tokenOf(user)), 'ok');
    assert.equal(await codes(client.send(0, openStream)), 'ok');
    return client;
  };
  const db = await logIn();
  await db.send(0, execute('CREATE TABLE t(id INTEGER PRIMARY KEY)'));
  context.after(() => assert.deepEqual(server.faults, []));
  /** The server's end of the newest connection. */
  const lastSocket = (): Socket => serverSockets.at(-1) ?? assert.fail();
  return { server, connect, logIn, db, skippedMs, lastSocket };
};

test('the newest JSON subprotocol is chosen, and other upgrades are served as plain requests', async (context) => {
  const { server, connect } = await open(context);
  for (const [offered, chosen] of [
    [['hrana3-protobuf', 'hrana2', 'hrana3'], 'hrana3'],
    [['hrana2', 'hrana1'], 'hrana2'],
    [['hrana1'], 'hrana1'],
  ] as const) {
    assert.equal((await connect({}, [...offered])).socket.protocol, chosen);
  }
  assert.equal(metricOf(server, 'http_requests_in_flight'), 0);
  for (const upgrade of ['h2c', 'websocket']) {
    const headers = { connection: 'Upgrade', upgrade };
    const request = { user: 'ada', headers, body: '["SELECT 7"]' };
    assert.match((await server.send('POST', '/db/query', request)).text, /\[\[7\]\]/);
  }
});

test('a stream runs its requests in order, and waiting transactions do not block the socket', async (context) => {
  const { db } = await open(context);
  const streams = Array.from({ length: 40 }, (_, at) => at + 1);
  await Promise.all(
    streams.map(async (id) => {
      assert.equal(await codes(db.send(id, openStream, execute('BEGIN'))), 'ok ok');
      const rest = db.send(id, execute(insert(id)), execute('COMMIT'), closeStream, ids);
      assert.equal(await codes(rest), 'ok ok ok STREAM_CLOSED');
    }),
  );
  assert.equal(await lastValue(db.send(0, ids)), streams.join());
});

const insertLarge = (characters: number): object =>
  execute('INSERT INTO t SELECT NULL WHERE ? IS NOT NULL', {
    args: [{ type: 'text', value: 'a'.repeat(characters) }],
  });

test('concurrent transactions of 1 MB on one socket all commit', async (context) => {
  const { db } = await open(context);
  const transactions = [1, 2, 3, 4, 5].map(async (id) => {
    await db.send(id, openStream, execute('BEGIN'), insertLarge(1_000_000));
    return codes(db.send(id, execute('COMMIT'), closeStream));
  });
  assert.deepEqual(new Set(await Promise.all(transactions)), new Set(['ok ok']));
  assert.equal(await lastValue(db.send(0, ids)), '1,2,3,4,5');
});

test('writes that wait for a transaction are refused before it runs out of memory', async (context) => {
  const { db, logIn } = await open(context);
  const other = await logIn(bob);
  await db.send(0, execute('BEGIN'));
  const waiters = Array.from({ length: 20 }, (_, at) =>
    codes(db.send(1 + at, openStream, insertLarge(1_600_000), closeStream)),
  );
  assert.equal(await codes(db.send(0, insertLarge(1_000_000))), 'ok');
  const small = codes(other.send(0, execute(insert(100))));
  assert.equal(await codes(db.send(0, ids, execute('COMMIT'))), 'ok ok');
  assert.deepEqual(new Set(await Promise.all(waiters)), new Set(['ok ok ok', 'ok SQLITE_BUSY ok']));
  assert.equal(await small, 'ok');
});

test('a transaction ends with its stream and with its socket, and a failed BEGIN guards what follows', async (context) => {
  const { db, logIn } = await open(context);
  await db.send(1, openStream, execute('BEGIN'), execute(insert(1)), closeStream);
  const other = await logIn();
  assert.equal(await codes(other.send(0, execute('BEGIN'), execute(insert(2)))), 'ok ok');
  other.socket.terminate();
  const denied = (await logIn(bob)).send(
    0,
    execute('BEGIN'),
    execute(insert(3)),
    batch([insert(4)]),
  );
  assert.equal(await codes(denied), 'SQLITE_AUTH SQLITE_AUTH ok');
  assert.equal(await lastValue(db.send(0, ids)), '4');
});

test('stored texts belong to the socket, and a waiting request keeps the text that it named', async (context) => {
  const { db } = await open(context);
  const store = (sql: string) => ({ type: 'store_sql', sql_id: 7, sql });
  const use = { type: 'execute', stmt: { sql_id: 7 } };
  const forget = { type: 'close_sql', sql_id: 7 };
  await db.send(1, openStream, execute('BEGIN'), store(insert(1)));
  const waiting = db.send(0, execute(insert(9)), use, forget, use, store(insert(2)), use);
  await db.send(1, execute('ROLLBACK'));
  assert.equal(await codes(waiting), 'ok ok ok SQL_NOT_FOUND ok ok');
  assert.equal(await lastValue(db.send(0, ids)), '1,2,9');
  await db.send(0, store('SELECT 1'));
  assert.equal(await db.closed, '1002 The SQL id 7 is in use');
});

test('a cursor returns its entries in parts, and has its stream to itself', async (context) => {
  const { db } = await open(context);
  const steps = [{ stmt: { sql: 'VALUES (1), (2), (3)' } }, { stmt: { sql: 'SELEC' } }];
  const cursor = (type: string) => ({ type, cursor_id: 5, max_count: 4, batch: { steps } });
  const fetch = cursor('fetch_cursor');
  const results = await db.send(0, cursor('open_cursor'), ids, fetch, fetch, fetch);
  assert.deepEqual(codesOf(results), ['ok', 'CURSOR_OPEN', 'ok', 'ok', 'ok']);
  assert.deepEqual(
    results
      .slice(2)
      .map(({ response }) => [response?.entries?.map(({ type }) => type).join(), response?.done]),
    [
      ['step_begin,row,row,row', false],
      ['step_end,step_error', true],
      ['', true],
    ],
  );
  assert.equal(await codes(db.send(0, cursor('close_cursor'), fetch, ids)), 'ok CURSOR_CLOSED ok');
});

test('large results of concurrent streams arrive whole', async (context) => {
  const { db } = await open(context);
  const large = (id: number) =>
    execute(`SELECT printf('%.900000c', '${id}') FROM (VALUES (1), (2))`);
  await Promise.all(
    [1, 2, 3].map(async (id) => {
      const value = await lastValue(db.send(id, openStream, large(id), large(id)));
      assert.equal(value, String(id).repeat(900_000));
    }),
  );
});

test('a request that is followed by close_stream runs as it would before close in a pipeline', async (context) => {
  const { logIn } = await open(context);
  const db = await logIn(bob);
  const off = execute('PRAGMA foreign_keys=OFF');
  assert.equal(await codes(db.send(1, openStream, off, closeStream)), 'ok SQLITE_AUTH ok');
  assert.equal(await codes(db.send(0, off)), 'ok');
  const begin = execute('BEGIN');
  assert.equal(await codes(db.send(1, openStream, begin, closeStream)), 'ok SQLITE_AUTH ok');
  const script = { type: 'sequence', sql: `BEGIN; ${insert(1)}; COMMIT` };
  assert.equal(await codes(db.send(1, openStream, script, closeStream)), 'ok ok ok');
});

test('a malformed request ends its stream, and the socket goes on', async (context) => {
  const { db } = await open(context);
  for (const malformed of [
    execute("SELECT '\ud83d'"),
    execute('SELECT 1', { sql_id: 1 }),
    { type: 'unknown' },
  ]) {
    const begin = execute('BEGIN', { want_rows: false });
    const results = db.send(1, openStream, begin, malformed, execute(insert(1)));
    assert.equal(await codes(results), 'ok ok BAD_REQUEST STREAM_CLOSED');
  }
  assert.equal(await lastValue(db.send(0, execute(insert(2)), ids)), '2');
});

test('WS-01 nothing runs without a valid token, and a login is audited', async (context) => {
  const { server, connect, db } = await open(context);
  for (const token of [null, 'wrong', `${tokenOf(ada)}x`]) {
    const client = await connect();
    const [hello, results] = await Promise.all([
      client.hello(token),
      codes(client.send(1, openStream, execute(insert(1)))),
    ]);
    assert.deepEqual([hello, results], ['UNAUTHORIZED', 'closed closed']);
  }
  const silent = await connect();
  await silent.send(1, openStream);
  assert.equal(await silent.closed, '1002 The first message must be hello');
  assert.equal(await lastValue(db.send(0, ids)), undefined);
  assert.equal(server.denials.length, 3);
  assert.ok(server.audited.some(({ event, user }) => event === 'login' && user === 'ada'));
});

test("WS-02 a browser's cached password or certificate does not log a socket in", async (context) => {
  const { cert, key, ca } = testCertificate();
  const { server, connect } = await open(context, {
    apiServer: {
      allowOrigins: ['https://app.example'],
      hosts: (host) => host !== 'rebound.example',
      tls: { cert, key, ca, requestCert: true, rejectUnauthorized: false },
      certificates: { identify: (socket) => identifyUser(socket, testCluster), wallMs: Date.now },
    },
  });
  const issued = issueUser({
    authority: testAuthority,
    cluster: testCluster,
    name: userNameFrom('ada'),
  });
  const identity = { cert: issued.certificate, key: issued.key };
  const headers = { authorization: ada.basic };
  for (const origin of [`https://127.0.0.1:${server.port}`, 'https://app.example']) {
    assert.equal(
      await (await connect({ origin, headers, ...identity })).hello(null),
      'UNAUTHORIZED',
    );
    assert.equal(await (await connect({ origin })).hello(tokenOf(ada)), 'ok');
  }
  assert.equal(await (await connect({ headers })).hello(null), 'UNAUTHORIZED');
  assert.equal(await (await connect(identity)).hello(null), 'ok');
  assert.match(await (await connect({ origin: 'https://evil.example' })).closed, /403/);
  const rebound = { headers: { host: 'rebound.example' }, rejectUnauthorized: false };
  assert.match(await (await connect(rebound)).closed, /400/);
});

test('WS-03 an idle socket ends with its token, unless it has sent a newer one of the same user', async (context) => {
  const { server, db, logIn, skippedMs } = await open(context);
  const [renewed, switched, revoked] = [await logIn(), await logIn(), await logIn(bob)];
  assert.equal(await renewed.hello(tokenOf(adaLater)), 'ok');
  assert.equal(await switched.hello(tokenOf(bob)), 'PERMISSION_DENIED');
  assert.match(await switched.closed, /^1008/);
  skippedMs.wall = 7_200_000;
  assert.equal(await db.closed, '1008 The credential has expired or was revoked');
  assert.equal(await codes(renewed.send(0, ids)), 'ok');
  server.writeAuthFile(JSON.stringify([ada.entry, { ...bob.entry, tokens: [] }]));
  server.apiServer.revokeAccess(server.auth.reload());
  await revoked.closed;
});

/** The header of a masked frame whose mask is zero. */
const frameHeader = (first: number, length: number): Buffer => {
  const header = Buffer.alloc(14);
  header.set([first, 0x80 | 127]);
  header.writeBigUInt64BE(BigInt(length), 2);
  return header;
};
const rawSocketOf = ({ socket }: SocketClient): Socket => Reflect.get(socket, '_socket') as Socket;

test('WS-04 malformed frames and messages close the socket', async (context) => {
  const { logIn, db } = await open(context);
  const text = (payload: string | Buffer) =>
    Buffer.concat([frameHeader(0x81, payload.length), Buffer.from(payload)]);
  for (const [bytes, code] of [
    [Buffer.from([0x81, 1, 0x31]), 1002],
    [frameHeader(0x83, 0), 1002],
    [frameHeader(0xc1, 0), 1002],
    [frameHeader(0x80, 0), 1002],
    [frameHeader(0x82, 0), 1003],
    [text(Buffer.from([0xff])), 1007],
    [text('{"type":'), 1007],
    [text('null'), 1007],
    [text('['.repeat(100_000)), 1007],
    [text('{"type":"request","request":{}}'), 1007],
    [frameHeader(0x81, bodyBytesMax + 1), 1009],
  ] as const) {
    const client = await logIn();
    rawSocketOf(client).write(bytes);
    assert.match(await client.closed, new RegExp(`^${code}`), bytes.toString('hex', 0, 30));
  }
  assert.equal(await codes(db.send(0, ids)), 'ok');
});

test('WS-05 a socket gets little time and memory before it logs in, and cannot trickle a message', async (context) => {
  const { connect, logIn, db, skippedMs, lastSocket } = await open(context);
  const greedy = await connect();
  const greedyAtServer = lastSocket();
  greedy.socket.send(' '.repeat(4_000_000));
  await once(greedyAtServer, 'close');
  assert.ok(greedyAtServer.bytesRead < 500_000, `${greedyAtServer.bytesRead} bytes were read`);
  const slow = await logIn();
  const received = once(lastSocket(), 'data');
  rawSocketOf(slow).write(frameHeader(0x81, 1000));
  await received;
  const pong = once(db.socket, 'pong');
  db.socket.ping('alive');
  await pong;
  const silent = await connect();
  skippedMs.now = 60_000;
  assert.equal(await silent.closed, '1008 The client did not log in');
  assert.equal(await slow.closed, '1008 A message took too long to arrive');
  assert.equal(await codes(db.send(0, ids)), 'ok');
});

test("WS-06 unfinished messages and stored texts are bounded per user, and don't outlive their socket", async (context) => {
  const { server, logIn, db, lastSocket } = await open(context);
  const hoarders = await Promise.all([1, 2, 3, 4].map(() => logIn(bob)));
  const unfinished = Buffer.concat([
    frameHeader(0x81, bodyBytesMax),
    Buffer.alloc(bodyBytesMax - 1),
  ]);
  for (const hoarder of hoarders) rawSocketOf(hoarder).write(unfinished);
  assert.match(await Promise.race(hoarders.map(({ closed }) => closed)), /^1013/);
  for (const { socket } of hoarders) socket.terminate();
  const connectionCount = promisify(
    server.apiServer.server.getConnections.bind(server.apiServer.server),
  );
  await eventually('the server has closed them', async () => (await connectionCount()) === 1);

  const store = (client: SocketClient, id: number) =>
    codes(client.send(0, { type: 'store_sql', sql_id: id, sql: ' '.repeat(3_000_000) }));
  const client = await logIn(bob);
  const closed = once(lastSocket(), 'close');
  let stored = 0;
  while (stored < 20 && (await store(client, stored)) === 'ok') stored += 1;
  assert.equal(stored, 6);
  assert.equal(await codes(db.send(1, openStream, ids)), 'ok ok');
  client.socket.terminate();
  await closed;
  assert.equal(await store(await logIn(bob), 0), 'ok');
});

test('DOS-13 an idle cursor is charged for its rows, also after they were dropped or sent', async (context) => {
  const { logIn, db } = await open(context);
  const sql = 'SELECT hex(zeroblob(5000000))';
  for (const [wantsRows, count] of [
    [false, 1],
    [true, 2],
  ] as const) {
    const client = await logIn(bob);
    const batch = { steps: [{ stmt: { sql, want_rows: wantsRows } }] };
    const firstEntryOf = async (id: number) => {
      const cursor = (type: string) => ({ type, cursor_id: id, max_count: count, batch });
      const results = await client.send(
        id,
        openStream,
        cursor('open_cursor'),
        cursor('fetch_cursor'),
      );
      return results.at(-1)?.response?.entries?.[0]?.type;
    };
    const entries = [await firstEntryOf(1), await firstEntryOf(2), await firstEntryOf(3)];
    assert.deepEqual(entries, ['step_begin', 'step_begin', 'step_error']);
    assert.equal(await codes(db.send(0, execute(sql, { want_rows: false }))), 'ok');
    await client.send(1, closeStream);
    assert.equal(await firstEntryOf(4), 'step_begin');
    for (const id of [2, 3, 4]) await client.send(id, closeStream);
  }
});

test('a short message does not overtake a long one that is parsed in slices', async (context) => {
  const { db } = await open(context);
  const long = execute(insert(1), { unknown: Array(500_000).fill(0) });
  assert.equal(await lastValue(db.send(0, long, ids)), '1');
});

test('WS-07 a client that floods and never reads is no longer read, and is then closed', async (context) => {
  const { logIn, db, skippedMs, lastSocket } = await open(context);
  const flooder = await logIn(bob);
  const atServer = lastSocket();
  flooder.socket.pause();
  const request = {
    stream_id: 0,
    ...execute('SELECT zeroblob(200000)'),
    unknown: ' '.repeat(1000),
  };
  const message = JSON.stringify({ type: 'request', request_id: 1, request });
  for (let count = 0; count < 6000; count++) flooder.socket.send(message, () => undefined);
  await eventually(
    'it is not read',
    async () => atServer.writableLength > 0 && atServer.bytesRead > 1e6,
  );
  assert.equal(await codes(db.send(0, ids)), 'ok');
  await eventually('it is closed', async () => {
    skippedMs.now += 5000;
    return atServer.destroyed;
  });
  assert.ok(atServer.bytesRead < 4_000_000, `${atServer.bytesRead} bytes were read`);
});

test('at shutdown a socket takes no new streams, and closes after its transaction', async (context) => {
  const { server, db, logIn } = await open(context);
  const idle = await logIn();
  await db.send(0, execute('BEGIN'), execute(insert(1)));
  const stopped = server.apiServer.close(600_000);
  assert.equal(await idle.closed, '1001 The node is stopping');
  assert.equal(await codes(db.send(1, openStream, ids)), 'SHUTTING_DOWN STREAM_CLOSED');
  assert.equal(await codes(db.send(0, execute('COMMIT'))), 'ok');
  assert.equal(await db.closed, '1001 The node is stopping');
  await stopped;
});

test('a socket can begin no work that the stop would cut off, and its transaction ends', async (context) => {
  const { server, db } = await open(context);
  // A cursor is work that was accepted, and keeps the socket open.
  const cursor = {
    type: 'open_cursor',
    cursor_id: 1,
    batch: { steps: [{ stmt: { sql: 'SELECT 1' } }] },
  };
  assert.equal(await codes(db.send(1, openStream, cursor)), 'ok ok');
  await db.send(0, execute('BEGIN'), execute(insert(1)));
  const stopped = server.apiServer.close(600_000, 0);
  await eventually('it refuses', async () => (await codes(db.send(0, ids))) === 'SHUTTING_DOWN');
  assert.equal(await codes(db.send(0, execute('COMMIT'))), 'SHUTTING_DOWN');
  const fetch = { type: 'fetch_cursor', cursor_id: 1, max_count: 10 };
  assert.equal(await codes(db.send(1, fetch, closeStream)), 'ok ok');
  assert.equal(await db.closed, '1001 The node is stopping');
  await stopped;
});

test('in a drain a socket takes new streams, and closes as soon as it has none', async (context) => {
  const { server, db } = await open(context);
  await db.send(0, execute('BEGIN'));
  const drained = server.apiServer.drain(600_000);
  assert.equal(await codes(db.send(1, openStream, ids, closeStream)), 'ok ok ok');
  await db.send(0, closeStream);
  assert.notEqual(await codes(db.send(1, openStream)), 'ok');
  assert.equal(await db.closed, '1001 The node is stopping');
  await drained;
});
