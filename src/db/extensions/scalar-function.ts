// What the SQL functions of this directory have in common.
import Database from 'better-sqlite3';

/** An argument or a result. Integers are `bigint`. */
export type Value = null | number | bigint | string | Uint8Array;

/** A deterministic SQL function. It takes `call.length` arguments, or any number if that is 0. */
export type ScalarFunction = (...values: Value[]) => Value;

/** An error that fails the statement, as if SQLite had raised it. */
export const functionError = (message: string): Error =>
  new Database.SqliteError(message, 'SQLITE_ERROR');
