// The client at one node: logins, trust, deadlines, and responses that are lost.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import crypto from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { Agent } from 'node:https';
import { syncBuiltinESMExports } from 'node:module';
import { type AddressInfo, createServer } from 'node:net';
import { after, before, beforeEach, describe, type TestContext, test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { type ConnectionOptions, connect as connectTls } from 'node:tls';
import { promisify } from 'node:util';
import { Cluster } from '#test/harness/cluster.ts';
import { freePortBase } from '#test/harness/ports.ts';
import { eventually, timeoutMs } from '#test/harness/wait.ts';
import { Credentials } from '../../../clients/javascript/src/credentials.ts';
import type { Client } from '../../../clients/javascript/src/index.ts';
import { settingsFrom } from '../../../clients/javascript/src/options.ts';
import { retrying } from '../../../clients/javascript/src/retrying.ts';
import { Session } from '../../../clients/javascript/src/session.ts';
import { Relay } from './relay.ts';
import { functions, openSockets, optionsOf, skipAhead, variants } from './support.ts';

const connect = functions.createClient;

let cluster: Cluster;
let options: ReturnType<typeof optionsOf>;

before(async () => {
  cluster = await Cluster.start(1);
  options = optionsOf(cluster);
  await cluster.execute(0, ['CREATE TABLE t (id INTEGER PRIMARY KEY, name TEXT, drawn INT)']);
});

after(() => cluster.remove());

const insert = (name: string): string =>
  `INSERT INTO t VALUES (NULL, '${name}', random() % 1e9) RETURNING id, drawn`;

const stored = async (name: string) =>
  (await cluster.query(0, `SELECT id, drawn FROM t WHERE name = '${name}'`)).map(([id, drawn]) => ({
    id,
    drawn,
  }));

/** Makes a call whose first response is cut off. */
const withCut = async <Result>(relay: Relay, call: () => Promise<Result>): Promise<Result> => {
  const [, result] = await Promise.all([relay.holdNext().then((held) => held.cut()), call()]);
  return result;
};

const closedUrl = async (): Promise<string> => `https://127.0.0.1:${await freePortBase(1)}`;

/** It accepts connections and never answers, as a stopped process does. */
const silentUrl = async (t: TestContext): Promise<string> => {
  const server = createServer((socket) => socket.resume().on('error', () => undefined));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  return `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
};

test('a token, a client certificate, or both log in, from files or from PEM', async () => {
  const { urls, token, ca } = options;
  const { certificate: cert, key } = cluster.file.admin;
  const pem = { ca: readFileSync(ca), cert: readFileSync(cert, 'utf8'), key: readFileSync(key) };
  for (const login of [{ token, ca }, { ca, cert, key }, pem, { ...pem, token }])
    await connect({ urls, ...login }).execute(insert('login'));
  assert.equal((await stored('login')).length, 4);
});

test('PEM text works whatever a variable has done to its line breaks', async () => {
  const { certificate, key } = cluster.file.admin;
  const mangle = (path: string, newline: string): string =>
    `"${readFileSync(path, 'utf8').replaceAll('\n', newline)}"`;
  for (const newline of ['\\n', '\\r\\n', '\\\\n', ' ', '', '\r\n', '\n    ']) {
    const pem = { ca: mangle(options.ca, newline), cert: mangle(certificate, newline) };
    await connect({ urls: options.urls, ...pem, key: mangle(key, newline) }).execute('SELECT 1');
  }
});

test('a token function that fails, or is late, sends nothing', async () => {
  using relay = await Relay.start(cluster);
  const failure = new Error('the vault is sealed');
  for (const [token, expected, ms] of [
    [() => Promise.reject(failure), failure, timeoutMs],
    [() => '', { code: 'OPTION_INVALID' }, timeoutMs],
    [() => new Promise<string>(() => undefined), { code: 'UNREACHABLE' }, 200],
  ] as const) {
    const db = connect({ ...options, urls: relay.url, token, timeoutMs: ms });
    await assert.rejects(db.execute(insert('no token')), expected);
  }
  assert.ok(relay.requests.every(({ method }) => method === 'GET'));
});

test('a missing or wrong token fails with the first request', async () => {
  for (const token of [undefined, `${options.token.slice(0, -4)}AAAA`]) {
    using relay = await Relay.start(cluster);
    const db = connect({ ...options, urls: relay.url, token });
    await assert.rejects(db.execute(insert('bad token')), { code: 'UNAUTHORIZED' });
    assert.equal(relay.requests.filter(({ method }) => method === 'POST').length, 1);
  }
});

test('a wrong CA or host name fails without a repeat, and that server gets no request', async (t) => {
  process.env['NODE_TLS_REJECT_UNAUTHORIZED'] = '0';
  t.after(() => delete process.env['NODE_TLS_REJECT_UNAUTHORIZED']);
  for (const [host, ca, message] of [
    ['127.0.0.1', cluster.file.peerCa, /check that "ca" is .*certificate/],
    ['127.0.0.1', undefined, /check that "ca" is .*certificate/],
    ['127.0.0.2', options.ca, /127\.0\.0\.2 is not in the cert's list/],
  ] as const) {
    using relay = await Relay.start(cluster, host);
    const db = connect({ ...options, urls: [await closedUrl(), relay.url], ca });
    await assert.rejects(db.execute(insert('untrusted')), { code: 'TLS_FAILED', message });
    assert.deepEqual([...relay.requests, ...relay.handshakes], []);
  }
});

test('if a library turns verification off, the server gets no token', async (t) => {
  using relay = await Relay.start(cluster, '127.0.0.2');
  t.mock.method(Agent.prototype, 'createConnection', (given: ConnectionOptions) =>
    connectTls({ ...given, rejectUnauthorized: false }),
  );
  const db = connect({ ...options, urls: relay.url });
  await assert.rejects(db.execute(insert('unverified')), { code: 'TLS_FAILED' });
  assert.deepEqual(
    relay.requests.map(({ method, headers }) => [method, headers.authorization]),
    [['GET', undefined]],
  );
});

test('URLs that are down, silent or untrusted do not matter while one works', async (t) => {
  using untrusted = await Relay.start(cluster, '127.0.0.2');
  const urls = [await closedUrl(), await silentUrl(t), untrusted.url, ...options.urls];
  const { rows } = await connect({ ...options, urls }).execute(insert('last URL'));
  assert.deepEqual(rows, await stored('last URL'));
  assert.deepEqual(untrusted.requests, []);
});

test('a redirect is not followed, and only pipelines carry the token', async () => {
  using relay = await Relay.start(cluster);
  using elsewhere = await Relay.start(cluster);
  void relay.holdNext().then((held) => held.replace(307, { location: elsewhere.url }));
  const read = connect({ ...options, urls: relay.url }).execute('SELECT 1');
  await assert.rejects(read, { code: 'SERVER_ERROR', message: /status 307/ });
  assert.deepEqual(elsewhere.requests, []);
  for (const { method, headers } of relay.requests)
    assert.equal('authorization' in headers, method === 'POST');
});

test('with all nodes down or silent, a call fails at its deadline', async (t) => {
  for (const url of [await closedUrl(), await silentUrl(t)]) {
    const db = connect({ ...options, urls: [url, await closedUrl()], timeoutMs: 300 });
    const failure = { code: 'UNREACHABLE', message: /nothing was changed/ };
    await assert.rejects(db.execute(insert('down')), failure);
  }
});

test('the deadline also ends the calls that wait their turn', async (t) => {
  const db = connect({ ...options, urls: await closedUrl() });
  const codes: unknown[] = [];
  // With deadlines that began at each turn, these would need far longer than `eventually` waits.
  for (let call = 0; call < 300; call++)
    db.execute(insert('down')).catch(({ code }) => codes.push(code));
  await nextTurn();
  skipAhead(t, 120_000);
  await eventually('all calls fail', async () => codes.length === 300);
  assert.deepEqual(new Set(codes), new Set(['UNREACHABLE']));
});

test('at the deadline a write that was sent is unknown, and a read is not', async (t) => {
  using relay = await Relay.start(cluster);
  const db = connect({ ...options, urls: relay.url });
  const write = assert.rejects(db.execute(insert('late')), { code: 'OUTCOME_UNKNOWN' });
  await relay.holdNext();
  const read = assert.rejects(db.execute('SELECT 1'), { code: 'UNREACHABLE' });
  await relay.holdNext();
  skipAhead(t, 120_000);
  await Promise.all([write, read]);
});

test('a slow response of a healthy node is awaited, and its request is sent once', async () => {
  using relay = await Relay.start(cluster);
  const db = connect({ ...options, urls: relay.url });
  const holding = relay.holdNext();
  const read = db.execute('SELECT 1 AS one');
  const held = await holding;
  const { length } = relay.requests;
  await eventually(
    'the client asks twice who leads',
    async () => relay.requests.length > length + 1,
  );
  assert.deepEqual(
    relay.requests.slice(length).filter(({ method }) => method !== 'GET'),
    [],
  );
  held.cut();
  assert.deepEqual((await read).rows, [{ one: 1 }]);
});

test('keys ascend, and differ between copies of one process', (t) => {
  // A copy has the state of OpenSSL's generator too, and so draws the same bytes from it.
  const generator = t.mock.method(crypto, 'randomBytes', (count: number) => Buffer.alloc(count));
  syncBuiltinESMExports();
  t.after(() => {
    generator.mock.restore();
    syncBuiltinESMExports();
  });
  const session = new Session(settingsFrom(options), new Credentials(options));
  const [first, second] = [session.nextKey(), session.nextKey()];
  assert.ok(first < second);
  const differences = Array.from(first).filter((character, at) => character !== second[at]);
  assert.ok(differences.length >= 10, `${first} ${second}`);
});

test('a repeat is reported without its values, even to a listener that throws', async () => {
  using relay = await Relay.start(cluster);
  const events: object[] = [];
  const onEvent = (event: { kind: string }): never => {
    if (event.kind !== 'https') events.push({ ...event, elapsedMs: 0 });
    throw new Error('the log is full');
  };
  const db = connect({ ...options, urls: relay.url, onEvent });
  await db.execute('SELECT 1');
  await withCut(relay, () => db.execute(insert('reported')));
  const repeat = { kind: 'repeat', call: 'write', attempt: 1, url: relay.url, code: 'UNREACHABLE' };
  assert.deepEqual(events, [{ ...repeat, elapsedMs: 0 }]);
});

test('a connection is used again, but not after a pause in which no timer ran', async (t) => {
  using relay = await Relay.start(cluster);
  const db = connect({ ...options, urls: relay.url });
  const socketOfRead = async () => {
    await db.execute('SELECT 1');
    return relay.requests.findLast(({ method }) => method === 'POST')?.socket;
  };
  const first = await socketOfRead();
  assert.ok(first === (await socketOfRead()));
  skipAhead(t, 5000);
  assert.ok(first !== (await socketOfRead()));
});

test('results and errors arrive in an application on Hono, which replaces Response', async () => {
  const script = new URL('./hono-main.ts', import.meta.url).pathname;
  const args = [script, JSON.stringify(options), insert('hono'), 'SELECT * FROM missing'];
  const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: timeoutMs });
  const [first, second] = await stored('hono');
  assert.deepEqual(JSON.parse(stdout), [[first], 'SQLITE_ERROR', [second], 'SQLITE_ERROR']);
});

test('after its last call, nothing of the client keeps Node.js running', async () => {
  const script = new URL('./script-main.ts', import.meta.url).pathname;
  const args = [script, JSON.stringify(options), insert('exit')];
  const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: timeoutMs });
  const { outcome, active } = JSON.parse(stdout);
  assert.deepEqual(outcome, await stored('exit'));
  assert.doesNotMatch(String(active), /TCP|TLS|Timeout/);
});

for (const { name, connect, hasSocket } of variants)
  describe(name, () => {
    let relay: Relay;
    let db: Client;

    /** A loss ends its socket. */
    const reopened = async (client: Client): Promise<Client> => {
      if (hasSocket) await openSockets(client, relay.countSocketCalls);
      return client;
    };
    const withFirstCut = <Result>(call: () => Promise<Result>): Promise<Result> =>
      reopened(db).then(() => withCut(relay, call));

    before(async () => {
      await cluster.execute(0, ['DELETE FROM t']);
      relay = await Relay.withSocket(cluster, hasSocket);
      db = connect({ ...options, urls: relay.url });
    });
    beforeEach(() => reopened(db));
    after(() => relay[Symbol.dispose]());

    test('retrying never repeats a function that has committed something', async () => {
      const useAfterCommit = async () => {
        const tx = await db.transaction();
        await tx.execute(insert('retried'));
        await tx.commit();
        await tx.execute('SELECT 1');
      };
      const useAfterRollback = async () => {
        const tx = await db.transaction();
        await tx.rollback();
        await tx.commit();
      };
      const writeBeforeLoss = async () => {
        await retrying(() => db.execute(insert('retried')));
        await useAfterRollback();
      };
      const halfScriptBeforeLoss = async () => {
        await assert.rejects(db.executeMultiple(`${insert('retried')}; CREATE TABLE t (id)`));
        await useAfterRollback();
      };
      const isOwn = connect === functions.createClient;
      const afterCommit = isOwn ? 'TRANSACTION_COMMITTED' : 'TRANSACTION_CLOSED';
      await assert.rejects(retrying(useAfterCommit), { code: afterCommit });
      for (const work of [writeBeforeLoss, halfScriptBeforeLoss])
        await assert.rejects(retrying(work), { code: 'TRANSACTION_CLOSED' });

      // The token function holds the write until `retrying` has ended.
      const [asked, token] = [Promise.withResolvers<void>(), Promise.withResolvers<string>()];
      const late = connect({
        ...options,
        token: () => {
          asked.resolve();
          return token.promise;
        },
      });
      const writes: Promise<unknown>[] = [];
      const writeDuringLoss = async () => {
        writes.push(late.execute(insert('retried')));
        await asked.promise;
        await useAfterRollback();
      };
      await assert.rejects(retrying(writeDuringLoss), { code: 'TRANSACTION_CLOSED' });
      token.resolve(options.token);
      await Promise.all(writes);
      assert.equal((await stored('retried')).length, 4);
    });

    test('a statement, batch, migration or script whose response is cut off is applied once', async () => {
      const { rows } = await withFirstCut(() => db.execute(insert('statement')));
      assert.deepEqual(rows, await stored('statement'));
      for (const method of ['batch', 'migrate'] as const) {
        const statements = [insert(method), `CREATE TABLE ${method} (a)`, insert(method)];
        const results = await withFirstCut(() => db[method](statements));
        assert.deepEqual(
          results.flatMap((result) => result.rows),
          await stored(method),
        );
      }
      await withFirstCut(() => db.executeMultiple(`${insert('script')}; DROP TABLE batch`));
      assert.equal((await stored('script')).length, 1);
      await withFirstCut(() => db.execute('ALTER TABLE migrate RENAME TO renamed'));
      await withFirstCut(() => db.execute('DROP TABLE renamed'));
    });

    test("a proxy's 502 for a write that was applied leads to its first result", async () => {
      void relay.holdNext().then((held) => held.replace(502));
      const { rows } = await db.execute(insert('502'));
      assert.deepEqual(rows, await stored('502'));
    });

    test('a repeat whose result was too long to keep says that the write was applied', async () => {
      const write = withFirstCut(() => db.execute(`${insert('long')}, zeroblob(100000)`));
      await assert.rejects(write, { code: 'RESULT_LOST', message: /applied/ });
      assert.equal((await stored('long')).length, 1);

      // An error for each statement would end this process, by an unhandled rejection.
      const statements = [insert('long'), 'SELECT zeroblob(100000)', insert('long')];
      const batch = withFirstCut(() => db.batch(statements));
      await assert.rejects(batch, { code: 'RESULT_LOST', message: /applied/ });
      assert.equal((await stored('long')).length, 3);
    });

    test('a transaction survives the loss of its first and last response, and of no other', async () => {
      const committed = await db.transaction();
      const { rows } = await withCut(relay, () => committed.execute(insert('committed')));
      await withCut(relay, () => committed.commit());
      // Its BEGIN has lost the socket, so another one loses its COMMIT there.
      const second = await (await reopened(db)).transaction();
      const { rows: more } = await second.execute(insert('committed'));
      await withCut(relay, () => second.commit());
      assert.deepEqual([...rows, ...more], await stored('committed'));

      const failed = await (await reopened(db)).transaction();
      await failed.execute(insert('failed'));
      const step = withCut(relay, () => failed.execute(insert('failed')));
      await assert.rejects(step, { code: 'TRANSACTION_CLOSED' });
      await assert.rejects(failed.commit(), { code: 'TRANSACTION_CLOSED' });

      const rolledBack = await (await reopened(db)).transaction();
      await rolledBack.execute(insert('failed'));
      await withCut(relay, () => rolledBack.rollback());
      assert.deepEqual(await stored('failed'), []);
    });

    test('a transaction and reads go on while writes that wait for it fill every slot', async () => {
      const db = await reopened(connect({ ...options, urls: relay.url, concurrency: 1 }));
      const tx = await db.transaction();
      await tx.execute(insert('slots'));
      const waiting = [db.execute(insert('slots')), db.execute(insert('slots'))];
      const count = "SELECT count(*) AS n FROM t WHERE name = 'slots'";
      for (const read of [count, `/* a */ -- b\n with c AS (${count}) SELECT * FROM c`]) {
        assert.deepEqual((await db.execute(read)).rows, [{ n: 0 }]);
        for (const mode of ['read', 'deferred'] as const)
          assert.deepEqual((await db.batch([read, read], mode))[1]?.rows, [{ n: 0 }]);
      }
      await tx.execute(insert('slots'));
      await Promise.all([tx.commit(), ...waiting]);
      assert.equal((await stored('slots')).length, 4);
    });

    test('half of an emoji is stored as U+FFFD', async () => {
      const sql = 'INSERT INTO t (name) VALUES (?) RETURNING hex(name) AS stored';
      const { rows } = await db.execute({ sql, args: ['a😀'.slice(0, 2)] });
      assert.deepEqual(rows, [{ stored: '61EFBFBD' }]);
    });

    test('errors of SQL and a request that is too large keep their codes', async () => {
      await assert.rejects(db.execute('SELECT * FROM missing'), { code: 'SQLITE_ERROR' });
      const twice = "INSERT INTO t VALUES (-1, 'twice', 0)";
      await assert.rejects(db.batch([twice, twice]), { code: 'SQLITE_CONSTRAINT' });
      const large = { sql: 'INSERT INTO t (name) VALUES (?)', args: ['x'.repeat(40 * 2 ** 20)] };
      await assert.rejects(db.execute(large), { code: 'BODY_TOO_LARGE' });
    });
  });
