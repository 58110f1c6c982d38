// Why a leader's writer refuses a request. Such a request has no effect and never enters the log.

import type { ErrorCode } from '#base/errors.ts';
import { payloadBytesMax } from '#base/limits.ts';
import type { SqlError } from '#db/sqlite/connection.ts';
import { isMachineError } from '#db/sqlite/machine-errors.ts';
import type { RefusedRequest } from './writer.ts';

export const refused = (code: ErrorCode, message: string, hint: string): RefusedRequest => ({
  kind: 'refused',
  code,
  message,
  hint,
});

export const tooLarge = refused(
  'body_too_large',
  `the writes exceed one log entry (${payloadBytesMax} bytes)`,
  'Split them into several transactions.',
);

export const lockedByLoad = refused(
  'database_locked',
  'the database is locked for writes while a SQL dump is loaded',
  'Send the request again when the load has finished.',
);

export const mixedForeignKeys = refused(
  'statement_refused',
  'the request writes both while PRAGMA foreign_keys is ON and while it is OFF, and needs more than a check for new orphans (a cascade, for example); nothing was applied',
  'Send the statements from PRAGMA foreign_keys=OFF up to PRAGMA foreign_keys=ON, both included, as a request of their own.',
);

export const transactionEnded = refused(
  'transaction_ended',
  'the transaction was rolled back',
  'Begin a new one.',
);

export const conflict = refused(
  'transaction_conflict',
  'another write has changed what this concurrent transaction saw, so it was rolled back',
  'Run it again.',
);

export const transactionForgotten = refused(
  'transaction_ended',
  'the transaction is too old to tell whether it was committed',
  'Query the data that it wrote.',
);

export const keyForgotten = refused(
  'mark_required',
  'the cluster may have forgotten keys since this mark: they were evicted, or it was rebuilt',
  '',
);

/** For an error that depends on the machine, even if the statement caused it. */
export const refusalFrom = ({ code, message }: SqlError): RefusedRequest => {
  if (code === 'SQLITE_NOMEM') {
    return refused(
      'statement_too_expensive',
      'a statement ran out of memory, or would make a value of 2 GiB or more',
      'Process less data in one statement.',
    );
  }
  if (code === 'SQLITE_FULL') {
    return refused(
      'disk_full',
      'database or disk is full',
      "Free space on the leader's disk. SQLite also reports this when an AUTOINCREMENT counter is used up.",
    );
  }
  if (code === 'SQLITE_CORRUPT') {
    return refused(
      'statement_refused',
      'a statement found an index that does not match its table',
      'Run REINDEX, then send the request again.',
    );
  }
  const failure = `the request could not be executed: ${message} (${code})`;
  return isMachineError(code)
    ? refused('storage_failed', failure, "Check the leader's disk, then send the request again.")
    : refused('statement_refused', failure, 'Send its statements separately to find the cause.');
};
