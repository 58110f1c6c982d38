// pgbench's TPC-B transaction, sent one statement at a time, as an ORM does. The parent sends jobs
// and gets a result for each; tools/bench/tpcb.ts has their shapes.
import { connectLibsql, connectPostgres } from './drivers.mjs';
import { drawTransaction, setupOf, statement } from './tpcb-statements.mjs';

const authToken = process.env.DATABASE_TOKEN;

/** By URL. Connections outlast a job, as those of an application do. */
const databases = new Map();

const runJob = async ({
  url,
  style,
  accounts,
  clients = 1,
  seconds = Infinity,
  count = Infinity,
}) => {
  if (!databases.has(url))
    databases.set(
      url,
      url.startsWith('postgres') ? connectPostgres(url) : connectLibsql({ url, authToken }),
    );
  const db = databases.get(url);
  if (style === 'setup') {
    await db.batch(setupOf(accounts).map((sql) => statement(sql)));
    return { rate: 0 };
  }
  const send = style === 'batch' ? db.batch : db.transaction;
  const startMs = performance.now();
  const elapsedSeconds = () => (performance.now() - startMs) / 1000;
  let begun = 0;
  const loop = async () => {
    while (begun < count && elapsedSeconds() < seconds) {
      begun += 1;
      await send(drawTransaction(accounts, style));
    }
  };
  const ends = await Promise.allSettled(Array.from({ length: clients }, loop));
  const failure = ends.find(({ status }) => status === 'rejected');
  if (failure !== undefined) throw failure.reason;
  return { rate: begun / elapsedSeconds() };
};

process.on('message', async (job) => {
  process.send(await runJob(job).catch((error) => ({ error: `${error} ${error.cause ?? ''}` })));
});
process.on('disconnect', () => process.exit());
