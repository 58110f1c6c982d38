// pgbench's TPC-B transaction, sent one statement at a time, as an ORM does. The parent sends jobs
// and gets a result for each; tools/bench/tpcb.ts has their shapes.
import { randomInt } from 'node:crypto';
import { createClient } from '@libsql/client';
import pg from 'pg';

const tellersPerBranch = 10;
const branches = 10;

const fill = (table, count, values) =>
  `INSERT INTO ${table} WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ${count})
     SELECT i, ${values} FROM n`;

const tables = {
  tpcb_branches: 'bid INTEGER PRIMARY KEY, balance INTEGER',
  tpcb_tellers: 'tid INTEGER PRIMARY KEY, balance INTEGER',
  tpcb_accounts: 'aid INTEGER PRIMARY KEY, balance INTEGER, filler TEXT',
  tpcb_history: 'tid INTEGER, bid INTEGER, aid INTEGER, delta INTEGER, mtime TIMESTAMP',
};

const setupOf = (accounts) => [
  ...Object.entries(tables).flatMap(([name, columns]) => [
    `DROP TABLE IF EXISTS ${name}`,
    `CREATE TABLE ${name} (${columns})`,
  ]),
  fill('tpcb_branches', branches, '0'),
  fill('tpcb_tellers', branches * tellersPerBranch, '0'),
  fill('tpcb_accounts', accounts, `0, '${' '.repeat(84)}'`),
];

const statement = (sql, ...args) => ({ sql, args });

const drawTransaction = (accounts, style) => {
  const aid = 1 + randomInt(accounts);
  const tid = 1 + randomInt(branches * tellersPerBranch);
  const bid = 1 + randomInt(branches);
  const delta = randomInt(-5000, 5001);
  const [first, ...others] = [
    statement('UPDATE tpcb_accounts SET balance = balance + ? WHERE aid = ?', delta, aid),
    statement('SELECT balance FROM tpcb_accounts WHERE aid = ?', aid),
    statement('UPDATE tpcb_tellers SET balance = balance + ? WHERE tid = ?', delta, tid),
    statement('UPDATE tpcb_branches SET balance = balance + ? WHERE bid = ?', delta, bid),
    statement(
      'INSERT INTO tpcb_history VALUES (?, ?, ?, ?, CURRENT_TIMESTAMP)',
      tid,
      bid,
      aid,
      delta,
    ),
  ];
  if (style !== 'savepoint') return [first, ...others];
  return [statement('SAVEPOINT nested'), first, statement('RELEASE nested'), ...others];
};

const connectLibsql = (url) => {
  const db = createClient({ url, authToken: process.env.DATABASE_TOKEN });
  return {
    batch: (statements) => db.batch(statements, 'write'),
    transaction: async (statements) => {
      const tx = await db.transaction('write');
      try {
        for (const one of statements) await tx.execute(one);
        await tx.commit();
      } finally {
        tx.close();
      }
    },
  };
};

const withNumberedParameters = (sql) => {
  let number = 0;
  return sql.replaceAll('?', () => `$${++number}`);
};

const connectPostgres = (connectionString) => {
  const pool = new pg.Pool({ connectionString, idleTimeoutMillis: 0 });
  const transaction = async (statements) => {
    const client = await pool.connect();
    try {
      await client.query('BEGIN');
      for (const { sql, args } of statements) await client.query(withNumberedParameters(sql), args);
      await client.query('COMMIT');
    } finally {
      client.release();
    }
  };
  return { batch: transaction, transaction };
};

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
    databases.set(url, url.startsWith('postgres') ? connectPostgres(url) : connectLibsql(url));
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
