// Calls that wait for the writer, and the errors of the ORMs.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import { Cluster } from '#test/harness/cluster.ts';
import { timeoutMs } from '#test/harness/wait.ts';
import { clients, installWithPrisma } from '#test/orms/install.ts';
import { createEntriesSql } from '#test/orms/traffic.ts';
import { type Client, connection } from '../../../clients/javascript/src/index.ts';
import { runNodes } from './nodes.ts';
import { Relay } from './relay.ts';
import { functions, load, optionsOf } from './support.ts';

const connect = functions.createClient;

const deadlineMs = 3000;

/** One node, at which a transaction keeps the writer for as long as the test wants. */
const startNode = async (t: TestContext): Promise<Cluster> => {
  await installWithPrisma();
  const cluster = await Cluster.withoutNodes(1, 'db: { transactionBlockMs: 120000 }\n');
  t.after(() => cluster.remove());
  await runNodes(cluster, [0]);
  await cluster.execute(0, [createEntriesSql]);
  return cluster;
};

const insert = (call: string): string => `INSERT INTO Entry (call) VALUES ('${call}')`;

const countOf = async (cluster: Cluster, call: string): Promise<unknown> =>
  (await cluster.query(0, `SELECT count(*) FROM Entry WHERE call = '${call}'`))[0]?.[0];

const codeOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => 'ok',
    ({ code }) => code,
  );

/** Holds the writer during `work`. Returns when no write that waited for it can run any more. */
const behindTransaction = async <Result>(cluster: Cluster, work: () => Promise<Result>) => {
  const db = connect(optionsOf(cluster));
  const tx = await db.transaction();
  await tx.execute(insert('holder'));
  const result = await work();
  await tx.commit();
  await db.execute(insert('last in the queue'));
  return result;
};

/** The code of each call, by the name of its row. Each client has written before. */
const callsBehindTransaction = async (cluster: Cluster, ways: readonly Way[], callsEach = 1) => {
  const calls = ways.map((way, at) => ({
    way,
    db: functions[at % 8 < 4 ? 'createClient' : 'connection']({
      ...optionsOf(cluster),
      timeoutMs: deadlineMs,
    }),
  }));
  for (const { db } of calls) await db.execute(insert('before'));
  return behindTransaction(cluster, () =>
    Promise.all(
      calls.flatMap(({ way, db }) =>
        Array.from({ length: callsEach }, () => codeOf(way(db, insert('late')))),
      ),
    ),
  );
};

type Way = (db: Client, sql: string) => Promise<unknown>;
const statement: Way = (db, sql) => db.execute(sql);
const batch: Way = (db, sql) => db.batch([sql, sql]);
const script: Way = (db, sql) => db.executeMultiple(`${sql}; ${sql}`);
const begin: Way = async (db, sql) => (await db.transaction()).execute(sql);

const checkLostResponse = async (cluster: Cluster): Promise<void> => {
  using relay = await Relay.start(cluster);
  const db = connect({ ...optionsOf(cluster), urls: relay.url, timeoutMs: deadlineMs });
  const holding = relay.holdNext();
  const outcome = codeOf(db.execute(insert('lost')));
  const held = await holding;
  const code = await behindTransaction(cluster, () => {
    held.cut();
    return outcome;
  });
  assert.match(code, /^(ok|OUTCOME_UNKNOWN)$/);
  assert.equal(await countOf(cluster, 'lost'), 1);
};

const checkOrms = async (cluster: Cluster): Promise<void> => {
  const { urls, token, ca } = optionsOf(cluster);
  const env = { DATABASE_URLS: urls.join(), DATABASE_TOKEN: token, DATABASE_CA: ca };
  const args = ['errors.mjs', join(cluster.directory, 'local.db')];
  await promisify(execFile)(process.execPath, args, { cwd: clients, env, timeout: timeoutMs });
};

test('at one node', async (t) => {
  const cluster = await startNode(t);

  await t.test('twenty clients behind a transaction are busy, and write nothing', async () => {
    const ways = Array.from({ length: 5 }, () => [statement, batch, script, begin]).flat();
    const codes = await callsBehindTransaction(cluster, ways);
    assert.deepEqual(codes, Array(20).fill('SQLITE_BUSY'));
    assert.equal(await countOf(cluster, 'late'), 0);
  });

  await t.test('nor is the outcome unknown for writes that wait for a slot', async () => {
    const codes = await callsBehindTransaction(cluster, [statement], 200);
    assert.deepEqual(new Set(codes), new Set(['SQLITE_BUSY', 'UNREACHABLE']));
    assert.equal(await countOf(cluster, 'late'), 0);
  });

  await t.test('a lost write whose repeat expires is not reported as not applied', () =>
    checkLostResponse(cluster),
  );

  await t.test(
    "a connection that is cut after BEGIN does not fail Prisma's transaction",
    async () => {
      using relay = await Relay.start(cluster);
      const config = connection({ ...optionsOf(cluster), urls: relay.url });
      const adapter = new (load('@prisma/adapter-libsql/web').PrismaLibSql)(config);
      const prisma = new (load('@prisma/client').PrismaClient)({ adapter });
      await prisma.entry.count();
      const otherWrite = relay.holdNext(/BEGIN/).then(async (held) => {
        const startMs = performance.now();
        held.drop();
        await cluster.execute(0, [insert('other')]);
        t.diagnostic(`another write took ${Math.round(performance.now() - startMs)} ms`);
      });
      await prisma.$transaction(async ({ entry }: typeof prisma) => {
        await entry.create({ data: { call: 'prisma' } });
        await relay.replay(/BEGIN/);
        await entry.create({ data: { call: 'prisma' } });
      });
      await otherWrite;
      assert.equal(await countOf(cluster, 'prisma'), 2);
    },
  );

  await t.test('the ORMs get their usual errors', () => checkOrms(cluster));
});
