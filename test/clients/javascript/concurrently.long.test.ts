// Concurrent transactions at one node, alone and through the ORMs.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { after, before, describe, test } from 'node:test';
import { promisify } from 'node:util';
import { Cluster } from '#test/harness/cluster.ts';
import { eventually, timeoutMs } from '#test/harness/wait.ts';
import { clients, installWithPrisma } from '#test/orms/install.ts';
import { createEntriesSql } from '#test/orms/traffic.ts';
import {
  type Client,
  concurrently,
  createClient,
  type Transaction,
} from '../../../clients/javascript/src/index.ts';
import { Relay } from './relay.ts';
import { optionsOf } from './support.ts';

let cluster: Cluster;

before(async () => {
  cluster = await Cluster.startWith('db: { transactionBlockMs: 120000 }\n', [], 1);
  await cluster.execute(0, [createEntriesSql, 'CREATE TABLE t (id INTEGER PRIMARY KEY, name)']);
});

after(() => cluster.remove());

const insert = (name: string): string => `INSERT INTO t (name) VALUES ('${name}')`;
const count = (name: string): string => `SELECT count(*) FROM t WHERE name = '${name}'`;
const countOf = async (name: string) => (await cluster.query(0, count(name)))[0]?.[0];
const add = (name: string) => cluster.execute(0, [insert(name)]);

/** As an ORM does it. */
const transact = async <Result>(db: Client, work: (tx: Transaction) => Promise<Result>) => {
  const tx = await db.transaction();
  try {
    const result = await work(tx);
    await tx.commit();
    return result;
  } finally {
    await tx.rollback();
  }
};

const sentTo = ({ sockets, pipelines }: Relay): readonly string[] => [
  ...sockets.flatMap(({ calls }) => calls),
  ...pipelines,
];

const beginsAt = (relay: Relay, name: string): readonly unknown[] =>
  sentTo(relay)
    .filter((text) => text.includes(`'${name}'`))
    .flatMap((text) => /BEGIN[A-Z ]*/.exec(text) ?? [])
    .toSorted();

const conflict = { code: 'SQLITE_BUSY', extendedCode: 'SQLITE_BUSY_SNAPSHOT', rawCode: 517 };

/** A client whose concurrent transactions have a socket, if the relay allows that. */
const open = async (relay: Relay): Promise<Client> => {
  const db = createClient({ ...optionsOf(cluster), urls: relay.url });
  const callsBefore = relay.countSocketCalls();
  await eventually('the socket is open', async () => {
    await concurrently(() => transact(db, (tx) => tx.execute('SELECT 1')));
    return !relay.hasSocket || relay.countSocketCalls() > callsBefore;
  });
  return db;
};

for (const hasSocket of [true, false]) {
  const way = hasSocket ? 'on a socket' : 'over HTTPS';
  describe(way, () => {
    test('after a conflict, each call of the transaction fails, and nothing is committed', async () => {
      using relay = await Relay.withSocket(cluster, hasSocket);
      const db = await open(relay);
      const [seen, lost] = [`seen ${way}`, `lost ${way}`];
      for (const first of ['execute', 'batch', 'executeMultiple', 'commit'] as const) {
        const tx = await db.transaction('concurrent');
        await tx.batch([count(seen), insert(lost)]);
        await add(seen);
        const calls = {
          execute: () => tx.execute(insert(lost)),
          batch: () => tx.batch([insert(lost), insert(lost)]),
          executeMultiple: () => tx.executeMultiple(insert(lost)),
          commit: () => tx.commit(),
        };
        await assert.rejects(calls[first], conflict, first);
        assert.ok(tx.closed);
        if (first !== 'commit')
          for (const call of Object.values(calls)) await assert.rejects(call, conflict);
      }
      assert.equal(await countOf(lost), 0);
    });

    test('the run after a conflict holds the writer, and a caught one commits nothing', async () => {
      using relay = await Relay.withSocket(cluster, hasSocket);
      const db = await open(relay);
      const name = `rerun ${way}`;
      let runs = 0;
      const work = async (tx: Transaction) => {
        const { rows } = await tx.execute(count(name));
        if (++runs === 1) await add(name);
        await tx.execute(insert(name));
        return rows[0]?.[0];
      };
      const noteFailure = async () => {
        await assert.rejects(db.execute(insert('failure')), conflict);
        await assert.rejects(
          transact(db, (tx) => tx.execute(insert('failure'))),
          conflict,
        );
        return 'failed';
      };
      const result = await concurrently(() => transact(db, work).catch(noteFailure), 1);
      assert.deepEqual([result, await countOf(name), await countOf('failure')], [1, 2, 0]);
      assert.deepEqual(beginsAt(relay, name), ['BEGIN CONCURRENT', 'BEGIN CONCURRENT IMMEDIATE']);
    });

    test('a lost step is run again, and a lost commit is applied once', async () => {
      using relay = await Relay.withSocket(cluster, hasSocket);
      for (const [lost, expectedRuns] of [
        [/INSERT/, 2],
        [/COMMIT/, 1],
      ] as const) {
        const db = await open(relay);
        const name = `${expectedRuns} runs ${way}`;
        let runs = 0;
        void relay.holdNext(lost).then((held) => held.cut());
        await concurrently(() =>
          transact(db, async (tx) => {
            runs += 1;
            await tx.execute('SELECT 1');
            await tx.execute(insert(name));
          }),
        );
        assert.deepEqual([runs, await countOf(name)], [expectedRuns, 1]);
      }
    });
  });
}

test('more transactions than `concurrency` are open on one socket, and one fails alone', async () => {
  using relay = await Relay.withSocket(cluster);
  const db = await open(relay);
  const transactions = await Promise.all(
    Array.from({ length: 60 }, () => db.transaction('concurrent')),
  );
  await Promise.all(transactions.map((tx) => tx.execute(insert('shared'))));
  const carriers = relay.sockets.filter(({ calls }) => calls.some((one) => one.includes('shared')));
  assert.deepEqual([carriers.length, relay.pipelines.join().includes('shared')], [1, false]);
  const [failing = assert.fail(), ...others] = transactions;
  void relay.holdNext(/failing/).then((held) => held.replace(502));
  await assert.rejects(failing.execute(insert('failing')), { code: 'TRANSACTION_CLOSED' });
  await Promise.all(others.map((tx) => tx.commit()));
  assert.equal(await countOf('shared'), 59);
});

test('32 callers that read and then write one row all succeed, and lose no update', async () => {
  const db = createClient(optionsOf(cluster));
  await db.batch(['CREATE TABLE counter (n)', 'INSERT INTO counter VALUES (0)'], 'concurrent');
  const increment = async (tx: Transaction) => {
    const { rows } = await tx.execute('SELECT n FROM counter');
    await tx.execute('UPDATE counter SET n = ?', [Number(rows[0]?.[0]) + 1]);
  };
  await Promise.all(
    Array.from({ length: 32 }, () => concurrently(() => transact(db, increment), 1)),
  );
  assert.deepEqual(await cluster.query(0, 'SELECT n FROM counter'), [[32]]);
});

test('a transaction is concurrent only if its function could be called again', async () => {
  using relay = await Relay.start(cluster);
  const db = await open(relay);
  const write = (name: string) => transact(db, (tx) => tx.execute(insert(name)));
  await concurrently(() => write('first').then(() => write('second')));
  await concurrently(() => db.execute(insert('alone')).then(() => write('after a write')));
  const gate = Promise.withResolvers<void>();
  const { late } = await concurrently(async () => ({
    late: gate.promise.then(() => write('late')),
  }));
  gate.resolve();
  await late;
  assert.deepEqual(
    ['first', 'second', 'after a write', 'late'].flatMap((name) => beginsAt(relay, name)),
    ['BEGIN CONCURRENT', 'BEGIN IMMEDIATE', 'BEGIN IMMEDIATE', 'BEGIN IMMEDIATE'],
  );
});

test('Drizzle, Kysely and Prisma run transactions side by side, and again after a conflict', async () => {
  await installWithPrisma();
  const { urls, token, ca } = optionsOf(cluster);
  const env = { DATABASE_URLS: urls.join(), DATABASE_TOKEN: token, DATABASE_CA: ca };
  const options = { cwd: clients, env, timeout: timeoutMs };
  await promisify(execFile)(process.execPath, ['concurrent.mjs'], options);
});
