// @libsql/client and node-postgres behind one interface, for the benchmarks.
import { createClient } from '@libsql/client';
import pg from 'pg';

const eachOf = (statements) => async (execute) => {
  for (const one of statements) await execute(one);
};

/**
 * @param config that of @libsql/client, or `{ client }`
 * @param around calls the function of each interactive transaction, as `concurrently` does
 */
export const connectLibsql = (config, around = (transaction) => transaction()) => {
  const db = config.client ?? createClient(config);
  const interact = (work) =>
    around(async () => {
      const tx = await db.transaction('write');
      try {
        await work((one) => tx.execute(one));
        await tx.commit();
      } finally {
        tx.close();
      }
    });
  return {
    config,
    execute: (statement) => db.execute(statement),
    batchInTransaction: async (statements) => {
      const tx = await db.transaction('write');
      await tx.batch(statements);
      await tx.commit();
    },
    batch: (statements) => db.batch(statements, 'write'),
    transaction: (statements) => interact(eachOf(statements)),
    interact,
  };
};

const withNumberedParameters = (sql) => {
  let number = 0;
  return sql.replaceAll('?', () => `$${++number}`);
};

export const connectPostgres = (connectionString) => {
  const pool = new pg.Pool({ connectionString, idleTimeoutMillis: 0, max: 32 });
  const interact = async (work) => {
    const client = await pool.connect();
    try {
      await client.query('BEGIN');
      await work(({ sql, args }) => client.query(withNumberedParameters(sql), args));
      await client.query('COMMIT');
    } finally {
      client.release();
    }
  };
  const execute = ({ sql, args }) => pool.query(withNumberedParameters(sql), args);
  const transaction = (statements) => interact(eachOf(statements));
  return { execute, batch: transaction, transaction, interact };
};
