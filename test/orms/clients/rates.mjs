// Measures @libsql/client alone, or with stockadedb-client. tools/bench/clients.ts sends the jobs.
import { createClient } from '@libsql/client';
import { connection } from '../../../clients/javascript/src/connection.ts';

const [subject, leaderUrl] = process.argv.slice(2);
const { DATABASE_URLS: urls, DATABASE_TOKEN: token, NODE_EXTRA_CA_CERTS: ca } = process.env;
const concurrency = 64;
const db = createClient(
  subject === 'alone'
    ? { url: leaderUrl, authToken: token, concurrency }
    : connection({ urls, token, ca, concurrency }),
);
await db.executeMultiple(`CREATE TABLE IF NOT EXISTS rates (id INTEGER PRIMARY KEY, n INT);
  INSERT OR IGNORE INTO rates VALUES (1, 0)`);

const read = { sql: 'SELECT * FROM rates WHERE id = ?', args: [1] };
const insert = { sql: 'INSERT INTO rates (n) VALUES (?)', args: [1] };
const workloads = {
  reads: () => db.execute(read),
  inserts: () => db.execute(insert),
  transactions: async () => {
    const tx = await db.transaction();
    for (const statement of [read, insert, insert]) await tx.execute(statement);
    await tx.commit();
  },
};

const runJob = async ({ workload, loops, seconds }) => {
  const startMs = performance.now();
  const startCpu = process.cpuUsage();
  let count = 0;
  const loop = async () => {
    for (; performance.now() < startMs + 1000 * seconds; count++) await workloads[workload]();
  };
  await Promise.all(Array.from({ length: loops }, loop));
  const { user, system } = process.cpuUsage(startCpu);
  return { rate: (1000 * count) / (performance.now() - startMs), cpuUs: (user + system) / count };
};

process.on('message', async (job) => process.send(await runJob(job)));
process.on('disconnect', () => process.exit());
process.send('ready');
