// Recognizes the requests that run differently because their stream ends with them.
//
// `closesNext` says that the client closes the stream after a request, with no SQL in between. A
// script can then run as one write, and a pragma or BEGIN at its end would have no effect.

import type { Sliced } from '#base/sliced.ts';
import { isChange, type Role, unusedSettingRefusal, unusedSettings } from '#db/sql/unused-state.ts';
import {
  type ClassifiedSql,
  isTransactionControl,
  keysSetBy,
  splitSql,
} from '#service/sql-text.ts';
import { initialPragmas } from './batons.ts';
import type { DataClient } from './data-client.ts';
import { Failure, type StreamRequest } from './messages.ts';
import type { Stream } from './stream.ts';

/**
 * Recognizes `rollback()` of Python's client. That client keeps its baton after an HTTP error, so
 * this must succeed on an expired stream, or a leader change would break the connection for good.
 */
export const isFinalRollback = ([first, ...others]: readonly StreamRequest[]): boolean => {
  if (first?.type !== 'batch' || first.steps.length !== 1) return false;
  return (
    /^ROLLBACK;?$/.test(String(first.steps[0]?.statement.sql)) &&
    others.map(({ type }) => type).join() === 'get_autocommit,close'
  );
};

/**
 * Whether `closesNext` can change how a request runs. A WebSocket has to wait for the next message
 * to know that value, which would needlessly delay all other requests.
 */
export function* dependsOnClose(request: StreamRequest): Sliced<boolean> {
  if (request.type === 'sequence') return true;
  if (request.type !== 'execute' && request.type !== 'batch') return false;
  // COMMIT and ROLLBACK may follow the last statement of a batch.
  for (const { statement } of request.type === 'batch' ? request.steps.slice(-3) : [request]) {
    const text = String(statement.sql);
    // Drivers that begin a transaction ask for no rows, and so they are not delayed.
    const mayBeLoneBegin = request.type === 'execute' && statement.wantRows && /begin/i.test(text);
    const [sql] = mayBeLoneBegin || /pragma/i.test(text) ? yield* splitSql(text) : [];
    if (mayBeLoneBegin && sql?.kind === 'begin') return true;
    if (sql?.sets !== undefined && isChange(sql.sets, initialPragmas)) return true;
  }
  return false;
}

/** Whether the request at `at` is the last with SQL before `close`, or a setting before that. */
export const closesNextIn = (requests: readonly StreamRequest[]): ((at: number) => boolean) => {
  const indexes = new Set<number>();
  for (let at = requests.findIndex(({ type }) => type === 'close') - 1; at >= 0; at--) {
    const type = requests[at]?.type;
    if (type !== 'execute' && type !== 'batch' && type !== 'sequence') continue;
    const isLoneSetting = isSettingRequest(requests[at]);
    if (indexes.size === 0 || isLoneSetting) indexes.add(at);
    if (!isLoneSetting) break;
  }
  return (at) => indexes.has(at) || requests[at + 1]?.type === 'close';
};

const isSettingRequest = (request: StreamRequest | undefined): boolean =>
  request?.type === 'execute' && /^\s*PRAGMA\s+\w+\s*=/i.test(String(request.statement.sql));

/**
 * Refuses the pragma as the last statement of a stream. If it succeeded, `drizzle-kit push` would
 * go on to rebuild a table on other streams, and fail half-way if that table has child rows.
 */
const foreignKeysOffIneffective = new Failure(
  'SQLITE_AUTH',
  'PRAGMA foreign_keys=OFF ends with its stream, so later statements would still cascade deletes; use migrate(), executeMultiple() or executescript(), or drizzle-kit generate and migrate instead of push',
);

/** If it succeeded, the statements that were meant for its transaction would commit one by one. */
const loneBegin = new Failure(
  'SQLITE_AUTH',
  'BEGIN ends with its stream, so later statements would commit one by one; use transaction() or batch()',
);

/** For the last statements of a stream. One that could not be bound is undefined. */
export const refuseAtClose = (
  stream: Stream,
  client: DataClient,
  statements: readonly (ClassifiedSql | undefined)[],
): Failure | undefined => {
  if (keysSetBy(statements.at(-1)) === false) return foreignKeysOffIneffective;
  const endsWithBegin = statements.findLast((sql) => !isSetting(sql))?.kind === 'begin';
  if (stream.isAutocommit && endsWithBegin && client.attempt?.isWithdrawal !== true)
    return client.counted(loneBegin, 'statement_refused');
  if (!statements.some(isSetting)) return undefined;
  const pragma = unusedSettings(statements.map(roleOf)).find((one) =>
    stream.connection.wouldChange(one),
  );
  if (pragma === undefined) return undefined;
  const { reason, hint } = unusedSettingRefusal(pragma, 'stream');
  return client.counted(new Failure('SQLITE_AUTH', `${reason}; ${hint}`), 'statement_refused');
};

const isSetting = (sql: ClassifiedSql | undefined): boolean => sql?.sets !== undefined;

const roleOf = (sql: ClassifiedSql | undefined): Role =>
  sql?.sets ?? (sql && isTransactionControl(sql) ? 'control' : 'use');
