// Kysely and Prisma treat SQLite as one connection, and give it one call or transaction at a time.
// These functions lift that limit, which would keep concurrent transactions from overlapping.

import type { Client } from './api.ts';

/**
 * Lets a `LibsqlDialect` run many calls and transactions at once.
 *
 * @example
 * const db = new Kysely({ dialect: parallelKysely(new LibsqlDialect({ client })) });
 */
export const parallelKysely = <Dialect extends { createAdapter(): object }>(
  dialect: Dialect,
): Dialect => {
  const createAdapter = dialect.createAdapter.bind(dialect);
  dialect.createAdapter = () =>
    Object.defineProperty(createAdapter(), 'supportsMultipleConnections', { value: true });
  return dialect;
};

/** The methods of Prisma's adapter that take its lock. */
const lockingMethods = ['queryRaw', 'executeRaw', 'startTransaction'];

/**
 * Makes a `PrismaLibSql` use `client`, for many calls and transactions at once.
 *
 * @example
 * const db = new PrismaClient({ adapter: parallelPrisma(new PrismaLibSql({ url: '' }), client) });
 */
export const parallelPrisma = <Factory extends { connect(): Promise<object> }>(
  factory: Factory,
  client: Client,
): Factory => {
  const connect = factory.connect.bind(factory);
  Object.assign(factory, { createClient: () => client });
  factory.connect = async () => {
    // `$disconnect` closes the client, and Prisma connects again for its next call.
    if (client.closed) client.reconnect();
    const adapter = await connect();
    // An adapter is little more than a lock, so each call gets one of its own.
    for (const name of lockingMethods) {
      Reflect.set(adapter, name, async (...args: readonly unknown[]) => {
        const own = await connect();
        return Reflect.get(own, name).apply(own, args);
      });
    }
    return adapter;
  };
  return factory;
};
