// Ordinary bursts of work at a node with 512 MiB, all of which must succeed.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { pipeline } from 'node:stream';
import { after, before, type TestContext, test } from 'node:test';
import { Cluster } from '#test/harness/cluster.ts';
import {
  type Client,
  createClient,
  type TransactionMode,
} from '../../../clients/javascript/src/index.ts';
import { Relay } from './relay.ts';
import { type Connect, functions, openSockets, optionsOf } from './support.ts';

const mib = 2 ** 20;

let cluster: Cluster;

before(async () => {
  // A busy machine must not make a transaction exceed its time.
  const settings = 'db: { transactionBlockMs: 120000 }\n';
  cluster = await Cluster.startWith(settings, [`--memory-bytes=${512 * mib}`], 1);
  await cluster.execute(0, ['CREATE TABLE t (id INTEGER PRIMARY KEY, name TEXT, data)']);
});

after(() => cluster.remove());

const countOf = async (name: string): Promise<unknown> =>
  (await cluster.query(0, `SELECT count(*) FROM t WHERE name = '${name}'`))[0]?.[0];

/** A client behind a proxy that counts the most connections that were open at once. */
const countedClient = async (t: TestContext, open: Connect) => {
  const connections = { open: 0, most: 0, total: 0 };
  const proxy = createServer({ noDelay: true }, (socket) => {
    connections.total += 1;
    connections.most = Math.max(connections.most, ++connections.open);
    socket.once('close', () => connections.open--);
    t.after(() => socket.destroy());
    const node = connect({ host: '127.0.0.1', port: cluster.portBase, noDelay: true });
    pipeline(socket, node, socket, () => undefined);
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  t.after(() => proxy.close());
  const urls = `https://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  return { db: open({ ...optionsOf(cluster), urls }), connections };
};

const transact = async (db: Client, mode: TransactionMode, name: string): Promise<void> => {
  const tx = await db.transaction(mode);
  await tx.execute(
    mode === 'read' ? 'SELECT * FROM t LIMIT 1' : `INSERT INTO t (name) VALUES ('${name}')`,
  );
  await tx.commit();
};

for (const [name, mode, count] of [
  ['createClient', 'write', 1000],
  ['createClient', 'read', 1000],
  ['createClient', 'concurrent', 1000],
  ['connection', 'write', 200],
  ['connection', 'read', 200],
] as const) {
  test(`${count} transactions at once of ${name}, in the mode ${mode}, need few connections`, async (t) => {
    const { db, connections } = await countedClient(t, functions[name]);
    const key = `${name} ${mode}`;
    await Promise.all(Array.from({ length: count }, () => transact(db, mode, key)));
    t.diagnostic(`${connections.total} connections, and ${connections.most} at once`);
    assert.equal(await countOf(key), mode === 'read' ? 0 : count);
    assert.ok(connections.most <= 100, `${connections.most} connections`);
  });
}

test('transactions that wait for the writer delay neither its holder nor those that read', async () => {
  for (const open of Object.values(functions)) {
    const db = open({ ...optionsOf(cluster), concurrency: 1 });
    const holder = await db.transaction();
    await holder.execute('SELECT 1');
    const waiting = [1, 2, 3].map(() => transact(db, 'write', 'waiting'));
    await transact(db, 'read', '');
    await holder.execute('SELECT 2');
    await Promise.all([holder.commit(), ...waiting]);
  }
  assert.equal(await countOf('waiting'), 6);
});

test('a large step on a socket commits beside large writes that wait for it', async () => {
  using relay = await Relay.withSocket(cluster);
  const db = createClient({ ...optionsOf(cluster), urls: relay.url });
  const others = createClient(optionsOf(cluster));
  const insert = (bytes: number) => ({
    sql: "INSERT INTO t (name, data) VALUES ('large', length(?))",
    args: ['x'.repeat(bytes)],
  });
  for (let round = 1; round <= 3; round++) {
    await openSockets(db, relay.countSocketCalls);
    const tx = await db.transaction();
    await tx.execute('SELECT 1');
    const writes = Array.from({ length: 20 }, () => others.execute(insert(mib / 2)));
    for (let step = 0; step < 3; step++) await tx.execute(insert(mib));
    await Promise.all([tx.commit(), ...writes]);
    assert.equal(await countOf('large'), 23 * round);
  }
});
