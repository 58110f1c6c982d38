// Runs an action of the tables page as one atomic batch, which needs no permission for
// transactions. Conditions in the batch make it fail unless it does what its dialog has shown.
import { markAsOwn } from '#console/sql/own-queries.ts';
import type { WireError } from './hrana.ts';
import { sendPipeline } from './repeatable.ts';
import { ApiError } from './session.ts';
import { describeWriteFailure, statementErrorFrom } from './stream.ts';

/** A statement, or an SQL expression that must be true at that point. */
export type EditStep<Name> = string | { readonly name: Name; readonly holds: string };

type BatchResult =
  | { readonly type: 'error'; readonly error: WireError }
  | {
      readonly type: 'ok';
      readonly response: { readonly result: { readonly step_errors: (WireError | null)[] } };
    };

/** An edit has no button that cancels it. */
const editTimeoutMs = 60_000;

/** Only a trigger may call RAISE, so this fails by asking for the magnitude of -2^63. */
const assertionOf = (condition: string): string =>
  markAsOwn(`SELECT abs(iif(${condition}, 0, -9223372036854775808))`);

/** The form that the server runs as one write. See batch-plan.ts. */
const atomicBatchOf = (statements: readonly string[]) => {
  const steps = ['BEGIN', ...statements, 'COMMIT'].map((sql, at) => ({
    stmt: { sql },
    ...(at > 0 && { condition: { type: 'ok', step: at - 1 } }),
  }));
  const condition = { type: 'not', cond: { type: 'ok', step: steps.length - 1 } };
  return { type: 'batch', batch: { steps: [...steps, { stmt: { sql: 'ROLLBACK' }, condition }] } };
};

/**
 * Applies all statements, or none.
 *
 * @returns `applied`, or the name of the condition that did not hold
 * @throws Error that says whether the edit may have been applied
 */
export const runEdit = async <const Name extends string>(
  steps: readonly EditStep<Name>[],
): Promise<Name | 'applied'> => {
  const statements = steps.map((step) =>
    typeof step === 'string' ? step : assertionOf(step.holds),
  );
  try {
    const body = await sendPipeline<{ readonly results: readonly [BatchResult] }>(
      { baton: null, requests: [atomicBatchOf(statements), { type: 'close' }] },
      { kind: 'write', timeoutMs: editTimeoutMs, signal: AbortSignal.timeout(editTimeoutMs) },
    );
    const [result] = body.results;
    const errors = result.type === 'error' ? [result.error] : result.response.result.step_errors;
    const error = errors.find((each) => each !== null);
    if (error === undefined) return 'applied';
    const step = steps[errors.indexOf(error) - 1];
    if (typeof step === 'object' && error.code === 'SQLITE_ERROR') return step.name;
    throw statementErrorFrom(error, true);
  } catch (cause) {
    if (cause instanceof ApiError && cause.applied === 'yes') return 'applied';
    throw new Error(describeEditFailure(cause), { cause });
  }
};

const describeEditFailure = (error: unknown): string => {
  if (!(error instanceof ApiError) || error.applied !== 'no') return describeWriteFailure(error);
  return error.status === 413
    ? 'Nothing was changed, because the values are too large to compare in one request. Select fewer rows, or use the query page.'
    : `Nothing was changed: ${error.message}`;
};
