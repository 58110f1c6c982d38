// Decides which steps of a batch run next, and which of them share one call to the leader. Every
// further call would keep other writes waiting. Conditions are evaluated here, and never enter the
// log.

import { unreachable } from '#base/invariant.ts';
import { bulkStepTarget } from '#protocol/bulk-step.ts';
import { type BoundSql, type ClassifiedSql, estimatedBytesOf } from '#service/sql-text.ts';
import { isDataStatement } from './counters.ts';
import { type Condition, Failure } from './messages.ts';

/** How a step of a batch has ended. */
export type StepOutcome = 'ok' | 'error' | 'skipped';

export interface BoundStep {
  readonly condition: Condition | undefined;
  /** A failure to parse or bind is kept, because it counts only if the step's condition holds. */
  readonly statement: BoundSql | Failure;
  readonly wantRows: boolean;
}

/** What one call runs. Its outputs belong to consecutive steps. */
export type Plan =
  | { readonly kind: 'single'; readonly statement: BoundSql | Failure }
  | { readonly kind: 'begin'; readonly begin: BoundSql; readonly next: BoundSql }
  | { readonly kind: 'bulk'; readonly statements: readonly BoundSql[] }
  | {
      readonly kind: 'transaction';
      /** Those between BEGIN and COMMIT, or the failure of the first that could not be bound. */
      readonly statements: readonly BoundSql[] | Failure;
      readonly readOnly: boolean;
      readonly rollbackStep: number;
    };

/** Plans the call that begins with `statement`, which is that of step `first`. */
export const planOf = (
  statement: BoundSql | Failure,
  steps: readonly BoundStep[],
  first: number,
  { isAutocommit, holdsWriter }: { readonly isAutocommit: boolean; readonly holdsWriter: boolean },
  bulkLengthMax: number,
): Plan => {
  if (statement instanceof Failure || first + 1 === steps.length)
    return { kind: 'single', statement };
  const statements = holdsWriter ? bulkAt(steps, first, bulkLengthMax) : undefined;
  if (statements !== undefined) return { kind: 'bulk', statements };
  const transaction = isAutocommit ? transactionAt(steps, first) : undefined;
  if (transaction !== undefined) return transaction;
  const next = stepAfterBegin(steps, first);
  return next ? { kind: 'begin', begin: statement, next } : { kind: 'single', statement };
};

/** `stream` is asked only if the result depends on it, because asking changes its state. */
export const holds = (
  condition: Condition,
  outcomes: readonly StepOutcome[],
  stream: { noteAutocommit(): boolean },
): boolean => {
  switch (condition.type) {
    case 'ok':
    case 'error':
      return outcomes[condition.step] === condition.type;
    case 'not':
      return !holds(condition.cond, outcomes, stream);
    case 'and':
      return condition.conds.every((inner) => holds(inner, outcomes, stream));
    case 'or':
      return condition.conds.some((inner) => holds(inner, outcomes, stream));
    case 'is_autocommit':
      return stream.noteAutocommit();
    default:
      return unreachable(condition);
  }
};

export const sqlOf = (step: BoundStep | undefined): ClassifiedSql | undefined =>
  step === undefined || step.statement instanceof Failure ? undefined : step.statement.sql;

/**
 * Recognizes what clients send for `batch()` and `migrate()`: BEGIN, then statements and COMMIT,
 * each if the step before it succeeded, then ROLLBACK unless COMMIT succeeded.
 */
const transactionAt = (steps: readonly BoundStep[], first: number): Plan | undefined => {
  const begin = sqlOf(steps[first]);
  if (begin?.kind !== 'begin') return undefined;
  for (let at = first + 1; requiresSuccessOf(at - 1, steps[at]?.condition); at++) {
    const kind = sqlOf(steps[at])?.kind;
    // A step that could not be bound has no kind. It fails the transaction.
    if (kind === undefined || kind === 'read' || kind === 'write' || kind === 'setting') continue;
    // A reader has no savepoints. A read-only transaction with one therefore runs step by step, so
    // that the stream can answer those statements itself.
    if (kind === 'savepoint' && !begin.readOnly) continue;
    if (kind !== 'commit' || !isRollbackUnlessSuccessOf(at, steps[at + 1])) return undefined;
    const inner = steps.slice(first + 1, at).map((step) => step.statement);
    const statements =
      inner.find((one) => one instanceof Failure) ?? inner.filter((one) => 'sql' in one);
    return { kind: 'transaction', statements, readOnly: begin.readOnly, rollbackStep: at + 1 };
  }
  return undefined;
};

/**
 * Whether a batch of that form ends its transaction before its own COMMIT. That would then fail,
 * although the statements in between had committed one by one.
 */
export const endsItsTransactionEarly = (steps: readonly BoundStep[]): boolean => {
  const commit = steps.findLastIndex(
    (step, at) => sqlOf(step)?.kind === 'commit' && isRollbackUnlessSuccessOf(at, steps[at + 1]),
  );
  for (let at = commit - 1; at >= 0 && requiresSuccessOf(at, steps[at + 1]?.condition); at--) {
    const kind = sqlOf(steps[at])?.kind;
    if (kind === 'begin') return false;
    if (kind === 'commit' || kind === 'rollback') return true;
  }
  return false;
};

const isRollbackUnlessSuccessOf = (commitStep: number, step: BoundStep | undefined): boolean =>
  sqlOf(step)?.kind === 'rollback' &&
  step?.condition?.type === 'not' &&
  requiresSuccessOf(commitStep, step.condition.cond);

/**
 * If step `at` is a BEGIN that takes the writer, returns the statement that can be sent with it.
 * The leader evaluates no conditions, so that statement must be certain to run once BEGIN succeeds.
 */
const stepAfterBegin = (steps: readonly BoundStep[], at: number): BoundSql | undefined => {
  const begin = sqlOf(steps[at]);
  const next = steps[at + 1];
  if (begin?.kind !== 'begin' || begin.readOnly || next === undefined) return undefined;
  const { condition, statement } = next;
  return followsSuccessOf(at, condition) && !(statement instanceof Failure) ? statement : undefined;
};

/**
 * The statements from step `first` on that can form a bulk step, unless those are fewer than two.
 * Only queries and changes of rows do, because others affect how later ones are authorized.
 */
const bulkAt = (
  steps: readonly BoundStep[],
  first: number,
  lengthMax: number,
): readonly BoundSql[] | undefined => {
  const statements: BoundSql[] = [];
  let bytes = 0;
  for (const [offset, { condition, statement }] of steps
    .slice(first, first + lengthMax)
    .entries()) {
    if (statement instanceof Failure) break;
    if (offset > 0 && !followsSuccessOf(first + offset - 1, condition)) break;
    bytes += estimatedBytesOf(statement);
    if (bytes > bulkStepTarget.bytes || !isDataStatement(statement.sql)) break;
    statements.push(statement);
  }
  return statements.length > 1 ? statements : undefined;
};

/** Whether a condition is certain to hold if `step` has succeeded in an open transaction. */
const followsSuccessOf = (step: number, condition: Condition | undefined): boolean =>
  condition === undefined || requiresSuccessOf(step, condition) || requiresTransaction(condition);

const requiresTransaction = (condition: Condition): boolean =>
  condition.type === 'not' && condition.cond.type === 'is_autocommit';

/**
 * Whether a condition means "if `step` has succeeded". Clients of version 3 add "and not in
 * autocommit mode", which changes nothing: after a successful step the transaction is still open.
 */
const requiresSuccessOf = (step: number, condition: Condition | undefined): boolean => {
  if (condition?.type !== 'and') return condition?.type === 'ok' && condition.step === step;
  const [first, ...others] = condition.conds;
  return requiresSuccessOf(step, first) && others.every(requiresTransaction);
};
