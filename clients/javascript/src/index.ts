// What the package exports.

export type {
  Client,
  InArgs,
  InStatement,
  IntMode,
  InValue,
  ResultSet,
  Row,
  Transaction,
  TransactionMode,
  Value,
} from './api.ts';
export { type ClientOptions, createClient } from './client.ts';
export { type Connection, connection } from './connection.ts';
export { LibsqlBatchError, LibsqlError } from './errors.ts';
export { withExtendedCodes } from './extended-codes.ts';
export type { ConnectionEvent, ConnectionOptions } from './options.ts';
export { parallelKysely, parallelPrisma } from './parallel.ts';
export { concurrently, retrying } from './retrying.ts';
