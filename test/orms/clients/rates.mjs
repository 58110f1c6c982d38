// Measures one client, which its first argument names. tools/bench/clients.ts sends the jobs.
import { readFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { setTimeout } from 'node:timers/promises';
import { connectBare } from '../../../tools/bench/bare-client.ts';
import { contentionSetup, contentionWorkloads, fullText } from './contention.mjs';
import { connectLibsql, connectPostgres } from './drivers.mjs';
import { pageSetup, pages } from './pages.mjs';
import { drawTransaction, setupOf, statement } from './tpcb-statements.mjs';

const [client, url] = process.argv.slice(2);
const { DATABASE_URLS: urls, DATABASE_TOKEN: token, DATABASE_CA: ca } = process.env;
const concurrency = 64;
const accounts = 100_000;

const importOwn = () => import(`${process.env.CLIENT_SOURCES}/javascript/src/index.ts`);
const options = { urls, token, ca, concurrency };
/** How often `concurrently` has called a function again, in this job. */
let reruns = 0;
const clients = {
  connection: async () => connectLibsql((await importOwn()).connection(options)),
  createClient: async () => connectLibsql({ client: (await importOwn()).createClient(options) }),
  concurrently: async () => {
    const { createClient, concurrently } = await importOwn();
    return connectLibsql({ client: createClient(options) }, (transaction) => {
      let calls = 0;
      return concurrently(() => {
        if (calls++ > 0) reruns += 1;
        return transaction();
      });
    });
  },
  stock: () => connectLibsql({ url, authToken: token, concurrency }),
  bare: () => connectBare(url, token),
  postgres: () => connectPostgres(process.env.POSTGRES_URL),
};
const db = await clients[client]();

const key = client === 'postgres' ? 'BIGSERIAL' : 'INTEGER';
const setup = [
  'DROP TABLE IF EXISTS rates',
  `CREATE TABLE rates (id ${key} PRIMARY KEY, n INT)`,
  'INSERT INTO rates (n) VALUES (0)',
  ...setupOf(accounts),
  ...contentionSetup(key),
  ...readFileSync(new URL('../../../tools/bench/rows.sql', import.meta.url), 'utf8').split(';'),
  ...(client === 'postgres' ? [] : pageSetup),
];
for (const sql of setup) await db.execute(statement(sql));

const read = { sql: 'SELECT * FROM rates WHERE id = ?', args: [1] };
const insert = { sql: 'INSERT INTO rates (n) VALUES (?)', args: [1] };
const inserts = Array.from({ length: 10_000 }, (_, at) => ({ ...insert, args: [at] }));
const page = 'SELECT * FROM rates_short WHERE id > ? ORDER BY id LIMIT 100';
const texts = Array.from({ length: 60 }, (_, at) => `'the text of ' || name AS c${at}`).join();
const workloads = {
  read: () => db.execute(read),
  insert: () => db.execute(insert),
  'short rows': () => db.execute(statement('SELECT * FROM rates_short')),
  page: () => db.execute({ sql: page, args: [Math.floor(Math.random() * 99_900)] }),
  'wide rows': () => db.execute(statement(`SELECT ${texts} FROM rates_short LIMIT 2000`)),
  tpcb: () => db.transaction(drawTransaction(accounts, 'statements')),
  'db.batch': () => db.batch(inserts),
  'tx.batch': () => db.batchInTransaction(inserts),
  ...contentionWorkloads(db, accounts, client === 'postgres'),
};

const runJob = async ({ workload, loops = 1, seconds, hasFullText }) => {
  if (hasFullText) {
    await db.execute(fullText.create);
    return runJob({ workload, loops, seconds }).finally(() => db.execute(fullText.drop));
  }
  if (workload === 'rare')
    return setTimeout(5000).then(() => runJob({ workload: 'read', seconds: 0 }));
  workloads[workload] ??= await pages[workload](db.config);
  const startMs = performance.now();
  const startCpu = process.cpuUsage();
  let count = 0;
  reruns = 0;
  const loop = async () => {
    do {
      await workloads[workload]();
      count += 1;
    } while (performance.now() < startMs + 1000 * seconds);
  };
  await Promise.all(Array.from({ length: loops }, loop));
  const { user, system } = process.cpuUsage(startCpu);
  return {
    ms: (performance.now() - startMs) / count,
    cpuMs: (user + system) / 1000 / count,
    count,
    reruns,
  };
};

process.stdout.write('{}\n');
for await (const line of createInterface(process.stdin))
  process.stdout.write(`${JSON.stringify(await runJob(JSON.parse(line)))}\n`);
