// When the client uses a socket, and what becomes of its calls if that fails.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { after, before, describe, test } from 'node:test';
import { promisify } from 'node:util';
import { newUser, setUsers } from '#test/e2e/support/token-users.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { eventually, timeoutMs } from '#test/harness/wait.ts';
import {
  type ConnectionEvent,
  type ConnectionOptions,
  createClient,
  retrying,
} from '../../../clients/javascript/src/index.ts';
import { Relay, type RelayedSocket } from './relay.ts';
import { type Connect, functions, openSockets, skipAhead } from './support.ts';

const userOf = (name: string) => newUser(name, { perms: ['query', 'execute', 'transaction'] });
const [app, other] = [userOf('app'), userOf('other')];
const tokenOf = ({ bearer }: typeof app): string => bearer.slice('Bearer '.length);

let cluster: Cluster;

before(async () => {
  // A transaction keeps the writer for as long as a test wants.
  const settings = 'compat: { plaintextPasswords: true }\ndb: { transactionBlockMs: 120000 }\n';
  cluster = await Cluster.startWith(settings, [], 1);
  await cluster.execute(0, ['CREATE TABLE t (id INTEGER PRIMARY KEY, name TEXT UNIQUE, n INT)']);
  await setUsers(cluster, [app.entry, other.entry]);
});

after(() => cluster.remove());

const optionsAt = ({ url }: Relay) => ({ urls: url, ca: cluster.file.ca, token: tokenOf(app) });

/** A client whose sockets are open. */
const open = async (
  relay: Relay,
  options: Partial<ConnectionOptions> = {},
  connect: Connect = createClient,
) => {
  const db = connect({ ...optionsAt(relay), ...options });
  await openSockets(db, relay.countSocketCalls);
  return db;
};

const insert = (name: string): string => `INSERT INTO t (name) VALUES ('${name}') RETURNING id`;

const countOf = async (pattern: string): Promise<unknown> =>
  (await cluster.query(0, `SELECT count(*) FROM t WHERE name GLOB '${pattern}'`))[0]?.[0];

const allClosed = ({ sockets }: Relay) =>
  eventually('the sockets close', async () => sockets.every(({ raw }) => raw.destroyed));

test('calls that are seconds apart open no socket, and none is used after a freeze', async (t) => {
  using relay = await Relay.withSocket(cluster);
  const db = createClient(optionsAt(relay));
  for (let call = 0; call < 3; call++) {
    await db.execute(insert(`apart ${call}`));
    skipAhead(t, 5000);
  }
  await db.execute('SELECT 1');
  assert.equal(relay.handshakes.length, 0);

  await openSockets(db, relay.countSocketCalls);
  for (const { url, headers } of relay.handshakes)
    assert.deepEqual(
      [url, headers.authorization, headers.origin],
      ['/v3/socket', app.bearer, undefined],
    );

  const tx = await db.transaction();
  await tx.execute(insert('frozen'));
  skipAhead(t, 5000);
  const callsBefore = relay.countSocketCalls();
  await db.execute('SELECT 1');
  assert.equal(relay.countSocketCalls(), callsBefore);
  await tx.commit();
  assert.equal(relay.countSocketCalls(), callsBefore + 1);
  skipAhead(t, 5000);
  await allClosed(relay);
});

test('where there is no socket, an event says so, and the client asks again in a minute', async (t) => {
  using relay = await Relay.start(cluster);
  const events: ConnectionEvent[] = [];
  const db = createClient({ ...optionsAt(relay), onEvent: (event) => events.push(event) });
  await eventually('an event arrives', () => db.execute('SELECT 1').then(() => events.length > 0));
  for (let call = 0; call < 5; call++) await db.execute('SELECT 1');
  const reason = 'the handshake got status 404';
  assert.deepEqual(events, [{ kind: 'https', url: relay.url, reason }]);
  relay.hasSocket = true;
  skipAhead(t, 61_000);
  await openSockets(db, relay.countSocketCalls);
});

test('a large call goes over HTTPS, and a large step stays on its socket', async () => {
  using relay = await Relay.withSocket(cluster);
  const db = await open(relay);
  const sizeOf = (bytes: number) => ({
    sql: 'SELECT length(?) AS n',
    args: ['é'.repeat(bytes / 2)],
  });
  const tx = await db.transaction();
  await tx.execute(insert('large'));
  const callsBefore = relay.countSocketCalls();
  assert.deepEqual((await db.execute(sizeOf(70_000))).rows, [{ n: 35_000 }]);
  assert.equal(relay.countSocketCalls(), callsBefore);
  assert.deepEqual((await tx.execute(sizeOf(70_000))).rows, [{ n: 35_000 }]);
  await assert.rejects(tx.execute(sizeOf(9 * 2 ** 20)), { code: 'BODY_TOO_LARGE' });
  await assert.rejects(tx.commit(), { code: 'TRANSACTION_CLOSED' });
  assert.equal(relay.countSocketCalls(), callsBefore + 2);
  await db.execute(insert('large'));
});

const faults: Readonly<Record<string, (socket: RelayedSocket) => unknown>> = {
  cut: ({ raw }) => raw.destroy(),
  stalled: ({ client }) => client.pause(),
  'half-closed': ({ client, raw }) => [client.pause(), raw.end()],
};

// Each repeats its calls over 200 new connections. Together, these tests would keep this process in
// handshakes for longer than a call is repeated.
describe('with 200 calls in flight, each write is applied once', () => {
  for (const [fault, inject] of Object.entries(faults)) {
    for (const [name, connect] of Object.entries(functions)) {
      test(`${name}, on a socket that is ${fault}`, async () => {
        using relay = await Relay.withSocket(cluster);
        const prefix = `${name} ${fault}`;
        const db = await open(relay, { concurrency: 200 }, connect);
        await db.execute(insert(`${prefix}: taken`));
        const shared = relay.sockets.find(({ calls }) => calls.at(-1)?.includes('taken'));
        // The node gets only half of the calls, and the client none of the replies.
        let callCount = 0;
        relay.rewrite = (message) => (++callCount % 2 === 0 ? message : '{"id":1,"abandon":true}');
        let replyCount = 0;
        Object.assign(shared ?? {}, { divert: () => (replyCount += 1) });
        // A second effect would violate the unique name, as only every tenth call should.
        const names = Array.from(
          { length: 200 },
          (_, at) => `${prefix}: ${at % 10 < 9 ? at : 'taken'}`,
        );
        const outcomes = names.map((one) =>
          db.execute(insert(one)).then(
            ({ rows }) => rows[0]?.['id'],
            ({ code }) => code,
          ),
        );
        await eventually('half of the calls have run', async () => replyCount === 100);
        relay.rewrite = (message) => message;
        inject(shared ?? assert.fail());
        const actual = await Promise.all(outcomes);
        const sql = `SELECT name, id FROM t WHERE name GLOB '${prefix}: [0-9]*'`;
        const ids = new Map((await cluster.query(0, sql)).map(([key, id]) => [key, id]));
        assert.equal(ids.size, 180);
        assert.deepEqual(
          actual,
          names.map((one) => ids.get(one) ?? 'SQLITE_CONSTRAINT'),
        );
      });
    }
  }
});

test('a transaction whose socket has ended commits nothing, and `retrying` runs it again', async () => {
  using relay = await Relay.withSocket(cluster);
  for (const [name, connect] of Object.entries(functions)) {
    const db = await open(relay, {}, connect);
    let runs = 0;
    await retrying(async () => {
      const tx = await db.transaction();
      await tx.execute(insert(`ended ${name}`));
      if (++runs === 1) {
        for (const { raw } of relay.sockets) raw.destroy();
        // It waits for the writer, and so for the rollback.
        await cluster.execute(0, ['DELETE FROM t WHERE 0']);
      }
      await tx.commit();
    });
    assert.deepEqual([runs, await countOf(`ended ${name}`)], [2, 1]);
  }
});

test('`retrying` counts a commit that still waits for a step', async () => {
  using relay = await Relay.withSocket(cluster);
  const db = await open(relay);
  const pending: Promise<unknown>[] = [];
  const work = async () => {
    const [tx, lost] = [await db.transaction(), await db.transaction()];
    pending.push(tx.execute(insert('waiting commit')), tx.commit());
    lost.close();
    await lost.execute('SELECT 1');
  };
  await assert.rejects(retrying(work), { code: 'TRANSACTION_CLOSED' });
  await Promise.all(pending);
  assert.equal(pending.length, 2);
});

test('a revoked token ends its sockets and is UNAUTHORIZED, and a new one needs no restart', async (t) => {
  t.after(() => setUsers(cluster, [app.entry, other.entry]));
  using relay = await Relay.withSocket(cluster);
  let token = tokenOf(other);
  const db = await open(relay, { token: () => token });
  await db.execute(insert('before the revocation'));
  await setUsers(cluster, [app.entry]);
  await allClosed(relay);
  await assert.rejects(db.execute(insert('revoked')), { code: 'UNAUTHORIZED' });
  token = tokenOf(app);
  await openSockets(db, relay.countSocketCalls);
  assert.equal(relay.handshakes.at(-1)?.headers.authorization, app.bearer);
});

test('a wrong token is UNAUTHORIZED each time, and gets no handshake', async () => {
  using relay = await Relay.withSocket(cluster);
  let token = tokenOf(app);
  const db = await open(relay, { token: () => token });
  await db.execute(insert('before a wrong token'));
  token = `${token.slice(0, -4)}AAAA`;
  for (let call = 0; call < 3; call++)
    await assert.rejects(db.execute(insert('wrong token')), { code: 'UNAUTHORIZED' });
  assert.ok(relay.handshakes.every(({ headers }) => headers.authorization === app.bearer));
});

test('a deadline ends its query', async (t) => {
  using relay = await Relay.withSocket(cluster);
  const db = await open(relay);
  const endless =
    'WITH RECURSIVE c(x) AS (VALUES (1) UNION ALL SELECT x + 1 FROM c) SELECT count(*) FROM c';
  const isRunning = async () => (await cluster.responseText(0, '/queries')).includes('RECURSIVE');
  const read = assert.rejects(db.execute(endless), { code: 'UNREACHABLE' });
  await eventually('the query runs', isRunning);
  const socket = relay.sockets.find(({ calls }) => calls.at(-1)?.includes('RECURSIVE'));
  // The node must not learn of the deadline from the end of an idle socket.
  socket?.raw.removeAllListeners('close');
  t.after(() => socket?.node.terminate());
  skipAhead(t, 120_000);
  await read;
  await eventually('the query ends', async () => !(await isRunning()), 20_000);
  assert.match(socket?.calls.at(-1) ?? '', /"abandon":true/);
});

test('a transaction commits beside an unread result of 100 MB, and 100 writes that wait for it', async () => {
  using relay = await Relay.withSocket(cluster);
  const db = await open(relay, { concurrency: 100 });
  const tx = await db.transaction();
  await tx.execute(insert('beside'));
  await db.execute("SELECT 'shared'");
  const shared =
    relay.sockets.find(({ calls }) => calls.at(-1)?.includes('shared')) ?? assert.fail();
  const callsBefore = shared.calls.length;
  const writes = Array.from({ length: 100 }, (_, at) => db.execute(insert(`beside ${at}`)));
  const read =
    db.execute(`WITH RECURSIVE c(x) AS (VALUES (1) UNION ALL SELECT x + 1 FROM c LIMIT 1000)
    SELECT printf('%.*c', 100000, 'x') FROM c`);
  await new Promise((resolve) => shared.node.once('message', resolve));
  shared.node.pause();
  assert.equal(shared.calls.length, callsBefore + 101);
  await tx.execute(insert('beside again'));
  await tx.commit();
  shared.node.resume();
  const [{ rows }] = await Promise.all([read, ...writes]);
  const text = 'x'.repeat(100_000);
  assert.equal(rows.filter((row) => row[0] === text).length, 1000);
  assert.equal(await countOf('beside*'), 102);
});

test('transactions beyond the limit of sockets go over HTTPS', async () => {
  using relay = await Relay.withSocket(cluster);
  const db = await open(relay);
  const transactions = await Promise.all(Array.from({ length: 25 }, () => db.transaction('read')));
  const step = () => Promise.all(transactions.map((tx) => tx.execute('SELECT 1')));
  const countOpen = () =>
    relay.sockets.filter(({ calls }) => calls.at(-1)?.includes('SELECT 1')).length;
  await eventually('20 of them have a socket', () => step().then(() => countOpen() >= 20));
  await step();
  await step();
  assert.equal(countOpen(), 20);
  await Promise.all(transactions.map((tx) => tx.commit()));
});

test('close() ends transactions and sockets, but no call in progress', async () => {
  for (const hasSocket of [true, false]) {
    using relay = await Relay.withSocket(cluster, hasSocket);
    const db = hasSocket ? await open(relay) : createClient(optionsAt(relay));
    const [tx, waiting] = [await db.transaction(), await db.transaction()];
    await tx.execute(insert('closed'));
    const write = db.execute(insert(`while closing ${hasSocket}`));
    const begin = waiting.execute(insert('closed'));
    await eventually('both wait for the writer', async () => {
      const sent = [...relay.sockets.flatMap(({ calls }) => calls), ...relay.pipelines];
      return sent.filter((text) => /'(?:closed|while closing \w+)'/.test(text)).length >= 3;
    });
    db.close();
    await Promise.all([write, begin]);
    for (const call of [db.execute('SELECT 1'), db.transaction(), tx.commit(), waiting.commit()])
      await assert.rejects(call, { code: 'CLIENT_CLOSED' });
    await allClosed(relay);
    db.reconnect();
    await db.execute('DELETE FROM t WHERE 0');
    assert.deepEqual(
      [await countOf('closed'), await countOf(`while closing ${hasSocket}`)],
      [0, 1],
    );
  }
});

test('open sockets, one with a transaction, do not keep Node.js running', async () => {
  using relay = await Relay.withSocket(cluster);
  relay.rewrite = (message) => message.replace('over HTTPS', 'on a socket');
  const args = [
    new URL('./idle-main.ts', import.meta.url).pathname,
    JSON.stringify(optionsAt(relay)),
  ];
  const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: timeoutMs });
  assert.doesNotMatch(stdout, /TCP|TLS|Timeout/);
});
