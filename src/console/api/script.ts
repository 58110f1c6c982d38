// Runs a script statement by statement, and keeps track of what became of each.
import {
  failSchemaSql,
  hasFailClause,
  kindOf,
  PendingWrites,
  reachesFailClause,
  type StatementKind,
} from '#console/sql/script.ts';
import { type Outcome, queryWith } from './hrana.ts';
import { ApiError, mayReadSchema } from './session.ts';
import { ClientStream, describeWriteFailure } from './stream.ts';

/**
 * - `done`: it ran, and what it wrote is committed
 * - `failed-midway`: it failed, and what it wrote until then may be committed
 * - `unknown`: what it wrote may be committed
 * - `result-lost`: it is committed, but its result did not arrive
 */
export type Fate =
  'done' | 'failed' | 'failed-midway' | 'cancelled' | 'rolled-back' | 'unknown' | 'result-lost';

export interface Result {
  readonly sql: string;
  readonly statement: StatementKind;
  readonly ms: number;
  /** A string is an error. The `changes` of a COMMIT are those of its transaction. */
  readonly outcome: Outcome | string;
  readonly fate: Fate;
}

export interface Run {
  readonly results: readonly Result[];
  /** The statements at the end that did not run. */
  readonly skipped: number;
  /** Why the last transaction was rolled back, unless the script asked for that. */
  readonly rollback: 'stopped' | 'left-open' | undefined;
}

const schemaTimeoutMs = 3000;

/**
 * Whether a write that has violated a constraint may have kept rows. SQLite's error is the same in
 * both cases, but it keeps them only for a `FAIL` in the statement, or in what that reaches.
 */
const mayKeepRows = async (sql: string): Promise<boolean> => {
  if (hasFailClause(sql) || !mayReadSchema()) return true;
  const query = queryWith(AbortSignal.timeout(schemaTimeoutMs));
  return await query(failSchemaSql).then(
    (rows) => reachesFailClause(sql, rows),
    () => true,
  );
};

/** @param loneWrite the statement, if it is a write outside a transaction */
const failureFrom = async (
  error: unknown,
  isRead: boolean,
  isCancelled: boolean,
  loneWrite: string | undefined,
): Promise<Pick<Result, 'outcome' | 'fate'>> => {
  const {
    applied = 'no',
    status = 0,
    code = '',
  } = error instanceof ApiError && !isRead ? error : {};
  if (applied === 'unknown') {
    const cause = isCancelled ? new ApiError(0, 'Cancel does not stop a write.') : error;
    return { outcome: describeWriteFailure(cause), fate: 'unknown' };
  }
  const outcome = error instanceof Error ? error.message : String(error);
  if (applied === 'yes') return { outcome, fate: 'result-lost' };
  if (code === 'SQLITE_CONSTRAINT' && loneWrite !== undefined && (await mayKeepRows(loneWrite)))
    return { outcome, fate: 'failed-midway' };
  // With status 200, the statement has failed by itself before the cancel could stop it.
  return isCancelled && status !== 200
    ? { outcome: 'Cancelled. This statement changed nothing.', fate: 'cancelled' }
    : { outcome, fate: 'failed' };
};

const changesOf = (result: Result | undefined): number =>
  typeof result?.outcome === 'object' &&
  result.statement.kind === 'write' &&
  result.statement.countsRows
    ? result.outcome.changes
    : 0;

/** Runs the statements in order, until one fails or `signal` aborts. Never rejects. */
export const runScript = async (
  statements: readonly string[],
  signal: AbortSignal,
  onProgress: (done: number) => void,
): Promise<Run> => {
  const stream = new ClientStream(signal);
  const pending = new PendingWrites();
  const results: Result[] = [];
  const settle = (writes: readonly number[], fate: Fate): void => {
    for (const at of writes) results[at] = { ...(results[at] as Result), fate };
  };
  let isInTransaction = false;
  let isStopped = false;
  for (const sql of statements) {
    const statement = kindOf(sql);
    const loneWrite = statement.kind === 'write' && !isInTransaction ? sql : undefined;
    const startMs = performance.now();
    const { outcome, fate } = await stream.run(sql, statement).then(
      (outcome) => ({ outcome, fate: 'done' }) as const,
      (error: unknown) => failureFrom(error, statement.kind === 'read', signal.aborted, loneWrite),
    );
    const result: Result = { sql, statement, outcome, fate, ms: performance.now() - startMs };
    onProgress(results.push(result));
    isStopped = typeof outcome === 'string' || outcome.isTruncated || signal.aborted;
    if (statement.kind === 'commit' && (fate === 'done' || fate === 'unknown')) {
      const writes = pending.take();
      settle(writes, fate);
      const changes = writes.reduce((sum, at) => sum + changesOf(results[at]), 0);
      if (typeof outcome !== 'string')
        results.splice(-1, 1, { ...result, outcome: { ...outcome, changes } });
      isInTransaction = false;
    } else if (fate === 'done') {
      if (isInTransaction) settle(pending.add(statement, results.length - 1), 'rolled-back');
      isInTransaction = stream.isInTransaction;
      if (!isInTransaction) settle(pending.take(), 'rolled-back');
    }
    if (isStopped) break;
  }
  await stream.close();
  settle(pending.take(), 'rolled-back');
  const cause = isStopped ? 'stopped' : 'left-open';
  const skipped = statements.length - results.length;
  return { results, skipped, rollback: isInTransaction ? cause : undefined };
};
