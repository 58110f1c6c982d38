// Wraps better-sqlite3 in the `Engine` interface that all other database code uses. Nothing is
// checked here: SQL from users must pass the authorizer first.
import type Database from 'better-sqlite3';
import { isConfined } from '#base/confinement/plan.ts';
import { invariant } from '#base/invariant.ts';
import { currentSqlite, isSqliteError, loadBinding, openDatabase } from '#db/extensions/binding.ts';
import { extendConnection } from '#db/extensions/extend-connection.ts';
import { releaseLibraries } from '#db/extensions/libraries.ts';

/** An SQL value. Integers are returned as `bigint` only in exact mode. */
export type SqlValue = null | number | bigint | string | Uint8Array;

/** Values of anonymous parameters in their order, and of named ones by name without its prefix. */
export interface Bindings {
  readonly anonymous: readonly SqlValue[];
  readonly named?: Readonly<Record<string, SqlValue>> | undefined;
}

/** No parameters. */
export const noBindings: Bindings = { anonymous: [] };

/** A result column and its origin. */
export interface EngineColumn {
  readonly name: string;
  /** Origin column and table; null for expressions. */
  readonly column: string | null;
  readonly table: string | null;
  /** Declared type as written; null when there is none. */
  readonly type: string | null;
}

/** The result of a statement that returns no rows. */
export interface RunResult {
  /** Rows inserted, changed or deleted by the statement itself; 0 when it changed none. */
  readonly changes: number;
  /** The connection's last_insert_rowid(). */
  readonly lastInsertRowid: bigint;
}

/** A prepared statement. */
export interface EngineStatement {
  /** It has columns. */
  readonly returnsRows: boolean;
  /** sqlite3_stmt_readonly(); not a permission check. */
  readonly readonly: boolean;
  run(bindings: Bindings): RunResult;
  /** All rows at once; `exact` gives integers as bigint, else as number. */
  all(bindings: Bindings, exact: boolean): readonly (readonly SqlValue[])[];
  /** Row by row; the connection is busy until the iterator ends or returns. */
  iterate(bindings: Bindings, exact: boolean): IterableIterator<readonly SqlValue[]>;
  columns(): readonly EngineColumn[];
}

/** An application-defined SQL function. */
export type SqlFunction = (...values: SqlValue[]) => SqlValue;

/** An open connection. Disposing closes it. */
export interface Engine extends Disposable {
  readonly inTransaction: boolean;
  /** @throws an error that {@link sqlErrorFrom} recognises */
  readonly prepare: (text: string) => EngineStatement;
  /** Runs trusted SQL and discards any rows. */
  readonly execute: (text: string) => void;
  /** As `execute`, with SQLITE_DBCONFIG_DEFENSIVE off, so that shadow tables can be changed. */
  executeWithoutDefensive(text: string): void;
  /** Reloads the schema and the statistics. */
  reloadSchema(): void;
  /** Runs a trusted query and returns the first column of its first row. */
  readonly value: (text: string) => SqlValue;
  /** Replaces a function for this connection; `parameters` undefined takes any number. */
  define(name: string, parameters: number | undefined, definition: FunctionDefinition): void;
  /**
   * Copies the database, as the open transaction sees it, to a new file with the backup API. Other
   * connections may write meanwhile, but this one must stay idle. `onStep` is called after about
   * each MiB. The caller must sync the file.
   */
  copyTo(path: string, onStep: () => void): Promise<void>;
  close(): void;
}

/** A function for {@link Engine.define}; integers arrive as bigint. */
export interface FunctionDefinition {
  /** Equal arguments give an equal result for the length of a statement. */
  readonly deterministic: boolean;
  readonly call: SqlFunction;
}

export interface EngineOptions {
  readonly readonly: boolean;
  /** How long to wait for a lock, milliseconds. By default, not at all. */
  readonly busyTimeoutMs?: number;
  /** Leaves out the added functions and extensions. */
  readonly isBare?: boolean;
}

/** An SQLite error. `code` is the extended result code, such as `SQLITE_CONSTRAINT_UNIQUE`. */
export interface SqlError {
  readonly code: string;
  readonly message: string;
}

/** A statement error raised by Stockade. SQLite passes it through when a function throws it. */
export class StatementError extends Error {
  override readonly name = 'StatementError';
  readonly code: string;

  constructor(code: string, message: string) {
    super(message);
    this.code = code;
  }
}

/** Converts an exception to an SQL error; undefined for any other exception. */
export const sqlErrorFrom = (thrown: unknown): SqlError | undefined => {
  if (isSqliteError(thrown) || thrown instanceof StatementError) {
    return { code: thrown.code, message: thrown.message };
  }
  // The binding checks some sizes itself, before SQLite would.
  if (thrown instanceof RangeError && thrown.message.endsWith('is too big')) {
    return { code: 'SQLITE_TOOBIG', message: 'string or blob too big' };
  }
  if (thrown instanceof RangeError && thrown.message.includes('more than one statement')) {
    return { code: 'SQLITE_ERROR', message: 'the text contains more than one statement' };
  }
  // If SQLite counts parameters differently from our parser, it does so on every replica.
  if (
    (thrown instanceof RangeError || thrown instanceof TypeError) &&
    bindingError.test(thrown.message)
  ) {
    return { code: 'SQLITE_RANGE', message: thrown.message };
  }
  return undefined;
};

const bindingError = /^(?:Too (?:many|few) parameter values|Missing named parameter)/;

/** Small, because an fsync of the Raft log may wait for that of a step: about 4 ms per MiB. */
const pagesPerStep = 256;

type Prepared = Database.Statement<unknown[], unknown>;

/** Up to this many values are passed as arguments, which is faster than passing an array. */
const spreadMax = 1024;

const toArguments = ({ anonymous, named }: Bindings): readonly unknown[] => {
  if (named !== undefined) return [anonymous, named];
  return anonymous.length <= spreadMax ? anonymous : [anonymous];
};

/** Runs a call that may begin a read transaction. */
type Attempt = <Result>(call: () => Result) => Result;

/**
 * A confined reader cannot create the WAL or write its index. Where another connection would repair
 * them, it gets one of these errors before it has read anything, and must wait for the writer.
 */
const awaitsWriter = /^SQLITE_(?:READONLY_(?:RECOVERY|CANTINIT|DIRECTORY)|CANTOPEN)$/;
const sleeper = new Int32Array(new SharedArrayBuffer(4));

const waitingForWriter =
  (timeoutMs: number): Attempt =>
  (call) => {
    for (let waitedMs = 0; ; waitedMs += 1) {
      try {
        return call();
      } catch (thrown) {
        const isTransient = awaitsWriter.test(sqlErrorFrom(thrown)?.code ?? '');
        if (!isTransient || waitedMs >= timeoutMs) throw thrown;
        Atomics.wait(sleeper, 0, 0, 1);
      }
    }
  };

/** `iterate` and `copyTo` are not repeated: their callers have already read in the transaction. */
const withAttempts = (engine: Engine, attempt: Attempt): Engine => {
  const { prepare, execute, value } = engine;
  return Object.assign(engine, {
    execute: (text: string) => attempt(() => execute(text)),
    value: (text: string) => attempt(() => value(text)),
    prepare: (text: string): EngineStatement => {
      const statement = attempt(() => prepare(text));
      return {
        ...statement,
        run: (bindings) => attempt(() => statement.run(bindings)),
        all: (bindings, exact) => attempt(() => statement.all(bindings, exact)),
      };
    },
  });
};

const wrapStatement = (prepared: Prepared): EngineStatement => {
  if (prepared.reader) prepared.raw(true);
  prepared.safeIntegers(true);
  let isExact = true;
  const setExact = (exact: boolean): void => {
    if (exact === isExact) return;
    prepared.safeIntegers(exact);
    isExact = exact;
  };
  return {
    returnsRows: prepared.reader,
    readonly: prepared.readonly,
    run: (bindings) => {
      setExact(true);
      return prepared.run(...toArguments(bindings)) as RunResult;
    },
    all: (bindings, exact) => {
      setExact(exact);
      return prepared.all(...toArguments(bindings)) as SqlValue[][];
    },
    iterate: (bindings, exact) => {
      setExact(exact);
      return prepared.iterate(...toArguments(bindings)) as IterableIterator<SqlValue[]>;
    },
    columns: () => prepared.columns(),
  };
};

let openConnections = 0;

/**
 * Makes this thread open its connections with one of `sqliteVersions`. For a change, none may be
 * open: an extension calls the SQLite that loaded it last, and two SQLites in one process do not
 * see each other's locks.
 */
export const useSqlite = (version: string): void => {
  if (version === currentSqlite()) return;
  invariant(openConnections === 0, 'SQLite is changed only while no connection is open');
  releaseLibraries();
  loadBinding(version);
};

/**
 * Opens a database file, or `:memory:`, with all added functions and extensions.
 *
 * @throws SQLite errors; see {@link sqlErrorFrom}
 */
export const openEngine = (path: string, options: EngineOptions): Engine => {
  const database = openDatabase(path, {
    readonly: options.readonly,
    fileMustExist: path !== ':memory:',
    timeout: options.busyTimeoutMs ?? 0,
  });
  if (options.isBare !== true) extendConnection(database);
  openConnections += 1;
  const close = (): void => {
    if (!database.open) return;
    database.close();
    openConnections -= 1;
  };
  const executeWithoutDefensive = (text: string): void => {
    database.unsafeMode(true);
    try {
      database.exec(text);
    } finally {
      database.unsafeMode(false);
    }
  };
  const engine: Engine = {
    get inTransaction() {
      return database.inTransaction;
    },
    prepare: (text) => wrapStatement(database.prepare(text)),
    execute: (text) => {
      database.exec(text);
    },
    executeWithoutDefensive,
    reloadSchema: () => {
      // In defensive mode SQLite skips triggers on shadow tables when it loads the schema.
      executeWithoutDefensive('PRAGMA writable_schema = RESET; SELECT count(*) FROM sqlite_schema');
    },
    value: (text) => database.prepare(text).pluck().get() as SqlValue,
    define: (name, parameters, definition) => {
      const call = (...values: SqlValue[]): SqlValue => definition.call(...values);
      if (parameters !== undefined) Object.defineProperty(call, 'length', { value: parameters });
      const options = {
        deterministic: definition.deterministic,
        safeIntegers: true,
        varargs: parameters === undefined,
      };
      database.function(name, options, call);
    },
    copyTo: async (path, onStep) => {
      // Outside a transaction, every concurrent write would restart the copy.
      invariant(database.inTransaction, 'copyTo requires an open transaction');
      const progress = (): number => {
        onStep();
        return pagesPerStep;
      };
      await database.backup(path, { progress });
    },
    close,
    [Symbol.dispose]: close,
  };
  if (!options.readonly || !isConfined()) return engine;
  return withAttempts(engine, waitingForWriter(options.busyTimeoutMs ?? 0));
};
