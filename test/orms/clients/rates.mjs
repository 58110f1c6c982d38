// Measures @libsql/client alone, at the URL in its argument, or with the stockadedb-client in
// CLIENT_SOURCES. tools/bench/clients.ts sends the jobs.
import { createInterface } from 'node:readline';
import { createClient } from '@libsql/client';

const [leaderUrl] = process.argv.slice(2);
const { DATABASE_URLS: urls, DATABASE_TOKEN: token, DATABASE_CA: ca } = process.env;
const concurrency = 64;
const { connection } = await import(`${process.env.CLIENT_SOURCES}/javascript/src/connection.ts`);
const db = createClient(
  leaderUrl
    ? { url: leaderUrl, authToken: token, concurrency }
    : connection({ urls, token, ca, concurrency }),
);
await db.executeMultiple(`CREATE TABLE IF NOT EXISTS rates (id INTEGER PRIMARY KEY, n INT);
  INSERT OR IGNORE INTO rates VALUES (1, 0)`);

const read = { sql: 'SELECT * FROM rates WHERE id = ?', args: [1] };
const insert = { sql: 'INSERT INTO rates (n) VALUES (?)', args: [1] };
const inserts = Array.from({ length: 10_000 }, (_, at) => ({ ...insert, args: [at] }));
const workloads = {
  read: () => db.execute(read),
  insert: () => db.execute(insert),
  transaction: async () => {
    const tx = await db.transaction();
    for (const statement of [read, insert, insert]) await tx.execute(statement);
    await tx.commit();
  },
  'db.batch': () => db.batch(inserts, 'write'),
  'tx.batch': async () => {
    const tx = await db.transaction();
    await tx.batch(inserts);
    await tx.commit();
  },
};

const runJob = async ({ workload, loops = 1, seconds }) => {
  const startMs = performance.now();
  const startCpu = process.cpuUsage();
  let count = 0;
  const loop = async () => {
    for (; performance.now() < startMs + 1000 * seconds; count++) await workloads[workload]();
  };
  await Promise.all(Array.from({ length: loops }, loop));
  const { user, system } = process.cpuUsage(startCpu);
  return { ms: (performance.now() - startMs) / count, cpuMs: (user + system) / 1000 / count };
};

process.stdout.write('{}\n');
for await (const line of createInterface(process.stdin))
  process.stdout.write(`${JSON.stringify(await runJob(JSON.parse(line)))}\n`);
