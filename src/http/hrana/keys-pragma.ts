// SQLite ignores `PRAGMA foreign_keys=OFF` inside a transaction. A script for sqlite3 never shows
// that mistake, because its keys are off anyway. Where ours are on only by default, the script's
// deletes would cascade, so the pragma is refused.

import { type Control, controlFrom, followControl } from '#db/sql/transaction-levels.ts';
import { ignoredKeysReason } from '#db/sql/unused-state.ts';
import { type ClassifiedSql, isTransactionControl, keysSetBy } from '#service/sql-text.ts';
import { Failure } from './messages.ts';
import type { Stream } from './stream.ts';

/**
 * Call it before any of the statements runs. A refusal also ends an open transaction, whose later
 * statements count on the pragma. A statement that could not be bound is undefined.
 */
export const refuseIgnoredKeysOff = (
  stream: Stream,
  statements: readonly (ClassifiedSql | undefined)[],
): Failure | undefined => {
  const { client, foreignKeys, guardsReplace } = stream.connection;
  if (!guardsReplace || !foreignKeys || !(stream.isAutocommit || stream.holdsWriter))
    return undefined;
  // The first such pragma decides: it either asks for the keys, turns them off, or is ignored.
  const at = statements.findIndex((sql) => keysSetBy(sql) !== undefined);
  if (keysSetBy(statements[at]) !== false) return undefined;
  const levels: Control[] = stream.holdsWriter ? [controlFrom('BEGIN')] : [];
  for (const sql of statements.slice(0, at))
    if (sql && isTransactionControl(sql)) followControl(levels, controlFrom(sql.text));
  if (levels.length === 0) return undefined;
  const failure = client.counted(
    new Failure('SQLITE_AUTH', ignoredKeysReason),
    'statement_refused',
  );
  return stream.holdsWriter ? stream.abort(failure) : failure;
};
