// The errors that `createClient` throws. They have the names and fields of `@libsql/client`'s.

import type { SqlError } from './pipeline.ts';

/** From https://sqlite.org/rescode.html, in the order of their numbers, which begin with 1. */
const primaryNames = `ERROR INTERNAL PERM ABORT BUSY LOCKED NOMEM READONLY INTERRUPT IOERR CORRUPT
  NOTFOUND FULL CANTOPEN PROTOCOL EMPTY SCHEMA TOOBIG CONSTRAINT MISMATCH MISUSE NOLFS AUTH FORMAT
  RANGE NOTADB`.split(/\s+/);
/** The same for the second byte of `SQLITE_CONSTRAINT_*`. */
const constraintNames = `CHECK COMMITHOOK FOREIGNKEY FUNCTION NOTNULL PRIMARYKEY TRIGGER UNIQUE VTAB
  ROWID PINNED DATATYPE`.split(/\s+/);
const detailNames: Readonly<Record<string, readonly string[]>> = {
  CONSTRAINT: constraintNames,
  BUSY: ['RECOVERY', 'SNAPSHOT'],
};

/** The codes of an error of SQLite, from the most specific one. Undefined for any other error. */
export const sqliteCodesOf = (name: string) => {
  const [extendedCode, primary = '', detail = ''] = /^SQLITE_([A-Z]+)_?(\w*)$/.exec(name) ?? [];
  if (extendedCode === undefined) return undefined;
  const secondByte = (detailNames[primary]?.indexOf(detail) ?? -1) + 1;
  const rawCode = 256 * secondByte + primaryNames.indexOf(primary) + 1;
  return { code: `SQLITE_${primary}`, extendedCode, rawCode };
};

/** A call has failed. The message begins with the code, and `cause` has it without. */
export class LibsqlError extends Error {
  override name = 'LibsqlError';
  /** Such as `SQLITE_CONSTRAINT` or `TRANSACTION_CLOSED`. */
  readonly code: string;
  /** Such as `SQLITE_CONSTRAINT_UNIQUE`. Only errors of SQLite have it. */
  readonly extendedCode: string | undefined;
  /** The number of `extendedCode`. */
  readonly rawCode: number | undefined;

  constructor({ code, message, extended_code: extended }: SqlError) {
    super(`${code}: ${message}`, { cause: Object.assign(new Error(message), { code }) });
    const codes = sqliteCodesOf(extended ?? code);
    this.code = code;
    this.extendedCode = codes?.extendedCode;
    this.rawCode = codes?.rawCode;
  }
}

/** A statement of a batch has failed. */
export class LibsqlBatchError extends LibsqlError {
  override name = 'LibsqlBatchError';
  /** Counted from 0. */
  readonly statementIndex: number;

  constructor(error: SqlError, statementIndex: number) {
    super(error);
    this.statementIndex = statementIndex;
  }
}

export const clientClosed: SqlError = { code: 'CLIENT_CLOSED', message: 'The client is closed' };
