// The errors of a stream's statements: their codes, on which clients and ORMs act, and their words.

import type { ErrorCode } from '#base/errors.ts';
import { foreignKeyMessage } from '#protocol/outcome.ts';
import type { WriteRefusal } from '#protocol/write-request.ts';
import { type ClassifiedSql, firstKeyword } from '#service/sql-text.ts';
import { Failure } from './messages.ts';

export const sqlError = (message: string): Failure => new Failure('SQLITE_ERROR', message);
export const syntaxError = (sql: ClassifiedSql): Failure =>
  sqlError(`syntax error in ${firstKeyword(sql)}`);
export const readOnlyViolation = new Failure(
  'SQLITE_READONLY',
  'attempt to write a readonly database',
);
export const foreignKeyViolation = new Failure(
  'SQLITE_CONSTRAINT',
  foreignKeyMessage,
  'SQLITE_CONSTRAINT_FOREIGNKEY',
);
const databaseLocked = new Failure('SQLITE_BUSY', 'database is locked');
export const streamClosed = new Failure('STREAM_CLOSED', 'The stream is closed; open a new one');
export const tooLarge = new Failure(
  'RESPONSE_TOO_LARGE',
  'Too many large results are unread; select fewer rows, or try again later',
);
export const rolledBack = new Failure(
  'TRANSACTION_CLOSED',
  'A statement has rolled the transaction back, so this one did not run; roll back and start again',
);
export const bareSavepoint = sqlError('savepoints need a transaction here; send BEGIN first');

const libsqlCodes: Partial<Record<ErrorCode, string>> = {
  unauthenticated: 'UNAUTHORIZED',
  statement_refused: 'SQLITE_AUTH',
  permission_denied: 'SQLITE_AUTH',
  queue_full: 'SQLITE_BUSY',
  database_locked: 'SQLITE_BUSY',
  disk_full: 'SQLITE_FULL',
  killed: 'SQLITE_INTERRUPT',
  result_too_large: 'RESPONSE_TOO_LARGE',
  transaction_ended: 'TRANSACTION_CLOSED',
};

/** Uses libSQL's code where there is one, and otherwise Stockade's in upper case. */
export const failureOf = ({ code, message, applied }: WriteRefusal): Failure =>
  new Failure(
    libsqlCodes[code] ?? code.toUpperCase(),
    applied === 'yes' ? `${message}; the write was applied` : message,
  );

/**
 * The codes that do not tell a client that nothing was changed. After an error of SQL, the earlier
 * statements of a script stay, as in SQLite.
 */
const allowsChanges = /^(?:SQLITE_(?!BUSY|AUTH)|OUTCOME_UNKNOWN|RESULT_LOST)/;

/** The failure of a script or batch of which an earlier part is committed. */
export const afterCommit = (failure: Failure): Failure =>
  allowsChanges.test(failure.code)
    ? failure
    : new Failure(
        'OUTCOME_UNKNOWN',
        `Earlier statements of this call were committed, so check the data before you send it again (${failure.code}: ${failure.message})`,
      );

/** After too long a wait for the writer, the code is SQLITE_BUSY, which clients know to retry. */
export const writeFailure = (refusal: WriteRefusal): Failure =>
  refusal.code === 'timeout' && refusal.applied === 'no' ? databaseLocked : failureOf(refusal);

export const beginFailure = (refusal: WriteRefusal): Failure => {
  // This is about the statement that went with BEGIN. It gets the same error as if sent by itself.
  if (refusal.code === 'statement_too_expensive') return transactionLost(refusal);
  // The outcome is never in doubt: even if the transaction has begun, no client has its ID to
  // commit.
  return writeFailure({ ...refusal, applied: 'no' });
};

const lossCodes: Partial<Record<ErrorCode, string>> = {
  timeout: 'TRANSACTION_TIMEOUT',
  unauthenticated: 'UNAUTHORIZED',
};

/**
 * A transaction has exceeded a limit on its own size or CPU time. A retry would only hold the
 * writer again, and fail in the same way.
 */
const ownLimitCodes: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'body_too_large',
  'result_too_large',
  'statement_too_expensive',
]);

/** Whether a refusal says that its transaction is over, and not that this one call has failed. */
export const hasEnded = (code: ErrorCode): boolean =>
  code === 'transaction_ended' || code === 'transaction_conflict';

const conflict = new Failure(
  'SQLITE_BUSY',
  'Another write has changed what this concurrent transaction saw, so nothing of it was committed; roll back and start again',
  'SQLITE_BUSY_SNAPSHOT',
);

export const transactionLost = ({ code, message }: WriteRefusal): Failure => {
  if (code === 'transaction_conflict') return conflict;
  return ownLimitCodes.has(code)
    ? new Failure(
        'TRANSACTION_TOO_LARGE',
        `Nothing of this transaction was committed, and it would exceed the same limit again; roll back, and do the work in smaller transactions (${message})`,
      )
    : new Failure(
        lossCodes[code] ?? 'TRANSACTION_CLOSED',
        `Nothing of this transaction was committed; roll back and start again (${message})`,
      );
};
