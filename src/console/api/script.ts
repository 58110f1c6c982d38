// Runs a script statement by statement, and keeps track of what became of each.
import { kindOf, PendingWrites } from '#console/sql/script.ts';
import type { Outcome } from './hrana.ts';
import { ApiError } from './session.ts';
import { ClientStream, describeWriteFailure } from './stream.ts';

/**
 * - `done`: it ran, and what it wrote is committed
 * - `unknown`: what it wrote may be committed
 * - `result-lost`: it is committed, but its result did not arrive
 */
export type Fate = 'done' | 'failed' | 'cancelled' | 'rolled-back' | 'unknown' | 'result-lost';

export interface Result {
  readonly sql: string;
  readonly ms: number;
  /** A string is an error. */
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

const failureFrom = (
  error: unknown,
  isRead: boolean,
  isCancelled: boolean,
): Pick<Result, 'outcome' | 'fate'> => {
  const applied = error instanceof ApiError && !isRead ? error.applied : 'no';
  if (applied === 'unknown') {
    const cause = isCancelled ? new ApiError(0, 'Cancel does not stop a write.') : error;
    return { outcome: describeWriteFailure(cause), fate: 'unknown' };
  }
  const outcome = error instanceof Error ? error.message : String(error);
  if (applied === 'yes') return { outcome, fate: 'result-lost' };
  return isCancelled
    ? { outcome: 'Cancelled. This statement changed nothing.', fate: 'cancelled' }
    : { outcome, fate: 'failed' };
};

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
    const startMs = performance.now();
    const { outcome, fate } = await stream.run(sql, statement).then(
      (outcome) => ({ outcome, fate: 'done' }) as const,
      (error: unknown) => failureFrom(error, statement.kind === 'read', signal.aborted),
    );
    onProgress(results.push({ sql, outcome, fate, ms: performance.now() - startMs }));
    isStopped = typeof outcome === 'string' || outcome.isTruncated || signal.aborted;
    if (statement.kind === 'commit' && (fate === 'done' || fate === 'unknown')) {
      settle(pending.take(), fate);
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
