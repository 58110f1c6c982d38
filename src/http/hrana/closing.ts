// Recognizes the requests that run differently because their stream ends with them.
//
// `closesNext` says that the client closes the stream after a request, with no SQL in between. A
// script can then run as one write, and a pragma at the end of the request would have no effect.

import type { Sliced } from '#base/sliced.ts';
import { isChange, type Role, unusedSettingRefusal, unusedSettings } from '#db/sql/unused-state.ts';
import { type ClassifiedSql, splitSql } from '#service/sql-text.ts';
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
    const [sql] = /pragma/i.test(text) ? yield* splitSql(text) : [];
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

/** For the last statements of a stream. One that could not be bound is undefined. */
export const refuseUnusedSetting = (
  stream: Stream,
  client: DataClient,
  statements: readonly (ClassifiedSql | undefined)[],
): Failure | undefined => {
  if (disablesForeignKeys(statements.at(-1))) return foreignKeysOffIneffective;
  if (!statements.some(isSetting)) return undefined;
  const pragma = unusedSettings(statements.map(roleOf)).find((one) =>
    stream.connection.wouldChange(one),
  );
  if (pragma === undefined) return undefined;
  const { reason, hint } = unusedSettingRefusal(pragma, 'stream');
  return client.counted(new Failure('SQLITE_AUTH', `${reason}; ${hint}`), 'statement_refused');
};

export const disablesForeignKeys = (sql: ClassifiedSql | undefined): boolean =>
  sql?.kind === 'setting' && sql.name === 'foreign_keys' && sql.isOn === false;

const isSetting = (sql: ClassifiedSql | undefined): boolean => sql?.sets !== undefined;

const roleOf = (sql: ClassifiedSql | undefined): Role =>
  sql?.sets ?? (/^(?:begin|commit|rollback|savepoint)$/.test(sql?.kind ?? '') ? 'control' : 'use');
