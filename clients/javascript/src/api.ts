// The types of libSQL's `Client`. They are declared here, so that an application needs no other
// package. TypeScript accepts them wherever it expects those of `@libsql/client`.

/**
 * How integers are returned. With `number`, one beyond 2^53 throws a RangeError, unless its call
 * has committed a write. It is then a bigint, so that the result is not lost.
 */
export type IntMode = 'number' | 'bigint' | 'string';

/**
 * `write` and `deferred` both take the writer. `read` reads from a snapshot. `concurrent` holds
 * nothing, and fails with `SQLITE_BUSY` if another write changes a result that it was given.
 */
export type TransactionMode = 'write' | 'read' | 'deferred' | 'concurrent';

export type Value = null | string | number | bigint | ArrayBuffer;
/** A number is bound as a float, a boolean as 1 or 0, and a Date as its milliseconds. */
export type InValue = Value | boolean | Uint8Array | Date;
/** By position, or by name, with or without its `:`, `@` or `$`. */
export type InArgs = readonly InValue[] | Readonly<Record<string, InValue>>;
export type InStatement = string | { readonly sql: string; readonly args?: InArgs | undefined };
export type BatchStatement = InStatement | readonly [sql: string, args?: InArgs | undefined];

/** Its values by position and by name. Only the names are enumerable. */
export interface Row {
  length: number;
  [index: number]: Value;
  [name: string]: Value;
}

export interface ResultSet {
  columns: string[];
  /** As declared in the schema. Empty for an expression. */
  columnTypes: string[];
  rows: Row[];
  rowsAffected: number;
  lastInsertRowid: bigint | undefined;
  /** Has each row as an array, a bigint as a string, and a blob in base64. */
  toJSON(): unknown;
}

/** It begins with its first statement. Its calls run in the order in which they are made. */
export interface Transaction {
  execute(statement: InStatement): Promise<ResultSet>;
  execute(sql: string, args?: InArgs): Promise<ResultSet>;
  /** Runs statements in one round trip, up to the first that fails. The transaction stays open. */
  batch(statements: readonly BatchStatement[]): Promise<ResultSet[]>;
  executeMultiple(script: string): Promise<void>;
  commit(): Promise<void>;
  /** Never fails. */
  rollback(): Promise<void>;
  /** Rolls back without waiting, unless the transaction has ended. */
  close(): void;
  readonly closed: boolean;
}

export interface Client {
  execute(statement: InStatement): Promise<ResultSet>;
  execute(sql: string, args?: InArgs): Promise<ResultSet>;
  /** Runs statements atomically, in one round trip. The mode is `deferred` by default. */
  batch(statements: readonly BatchStatement[], mode?: TransactionMode): Promise<ResultSet[]>;
  /** Runs a batch with foreign keys off. */
  migrate(statements: readonly BatchStatement[]): Promise<ResultSet[]>;
  /** Runs a script up to its first error. It is not atomic, unless it has its own transaction. */
  executeMultiple(script: string): Promise<void>;
  /** The mode is `write` by default. */
  transaction(mode?: TransactionMode): Promise<Transaction>;
  /** Fails with `SYNC_NOT_SUPPORTED`, because there are no embedded replicas. */
  sync(): Promise<never>;
  /** Rolls back open transactions, and fails later calls. Calls in progress run to their end. */
  close(): void;
  /** Closes the client, and makes it usable again. */
  reconnect(): void;
  readonly closed: boolean;
  /** Always `http`, whichever way a call takes. */
  readonly protocol: string;
}
