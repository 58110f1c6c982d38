// @libsql/client and node-postgres behind one interface, for the benchmarks.
import { createClient } from '@libsql/client';
import pg from 'pg';

/** `config` is that of @libsql/client, or `{ client }`. */
export const connectLibsql = (config) => {
  const db = config.client ?? createClient(config);
  return {
    config,
    execute: (statement) => db.execute(statement),
    batchInTransaction: async (statements) => {
      const tx = await db.transaction('write');
      await tx.batch(statements);
      await tx.commit();
    },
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

export const connectPostgres = (connectionString) => {
  const pool = new pg.Pool({ connectionString, idleTimeoutMillis: 0, max: 16 });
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
  const execute = ({ sql, args }) => pool.query(withNumberedParameters(sql), args);
  return { execute, batch: transaction, transaction };
};
