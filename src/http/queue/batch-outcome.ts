// Interprets the reply to a batch of queued writes and decides whether to retry it.

import type { Applied, ErrorCode } from '#base/errors.ts';
import { parseJsonSliced } from '#base/json/sliced-json.ts';
import type { Sliced } from '#base/sliced.ts';
import { errorResponseFrom } from '#http/error-response.ts';
import { queueRetryMsMax, queueUnknownOutcomeMsMax } from '#http/limits.ts';
import type { DataResult } from '#service/data-request.ts';
import type { QueueFault } from './queued-write.ts';

/** How a batch ended. */
export type BatchOutcome =
  /** `faults` maps the index of each failed statement to its error. */
  | { readonly kind: 'written'; readonly faults: ReadonlyMap<number, string> }
  /** `rolledBack`: the database confirmed the rollback, whichever attempt it executed. */
  | { readonly kind: 'failed'; readonly fault: QueueFault; readonly rolledBack?: true };

/** Errors that affect every batch until a leader accepts writes again: giving up gains nothing. */
const leaderlessErrors: ReadonlySet<string> = new Set<ErrorCode>([
  'no_leader',
  'not_leader',
  'leadership_lost',
  'unreachable',
  'database_locked',
]);

const transientErrors: ReadonlySet<string> = new Set<ErrorCode>([
  'timeout',
  'queue_full',
  'not_ready',
  'schema_changed',
  'shutting_down',
  'disk_full',
]);

/** Errors that a single write can cause. */
const statementErrors: ReadonlySet<string> = new Set<QueueFault['code']>([
  'statement_failed',
  'statement_refused',
  'statement_too_expensive',
  'permission_denied',
  'unauthenticated',
  'bad_request',
  'body_too_large',
  'result_too_large',
]);

/** Whether a retry may succeed. The idempotency key makes it safe. */
const isTransient = ({ code, applied }: QueueFault): boolean =>
  applied !== 'yes' && (transientErrors.has(code) || leaderlessErrors.has(code));

/**
 * Marks a failure as unknown: it describes the last attempt, but an earlier one may have applied.
 */
const withUnknownOutcome = (outcome: BatchOutcome): BatchOutcome =>
  outcome.kind === 'failed' && outcome.fault.applied === 'no' && outcome.rolledBack !== true
    ? failedOutcome(outcome.fault.code, outcome.fault.message, 'unknown')
    : outcome;

/** Whether the batch's writes should be tried one by one. */
export const isStatementError = ({ code, applied }: QueueFault): boolean =>
  applied === 'no' && statementErrors.has(code);

/** Interprets a result. In a transaction, any failure means that nothing was applied. */
export function* batchOutcomeFrom(
  { json, error, condition, raftIndex }: DataResult,
  transaction: boolean,
): Sliced<BatchOutcome> {
  const faults = yield* parseStatementErrors(json);
  const [firstError] = faults.values();
  if (error !== '') {
    // A batch without a log entry had no effect. Outside a transaction it may be partly applied.
    if (raftIndex === 0) return failedOutcome('statement_failed', error, 'no');
    if (!transaction && condition !== 'rolled-back')
      return failedOutcome('statement_failed', error, 'unknown');
    return { ...failedOutcome('statement_failed', error, 'no'), rolledBack: true };
  }
  if (transaction && firstError !== undefined) {
    return { ...failedOutcome('statement_failed', firstError, 'no'), rolledBack: true };
  }
  return { kind: 'written', faults };
}

/** Interprets an error of the data service. */
export const batchOutcomeFromError = (error: unknown): BatchOutcome => {
  const { code, message, applied = 'no' } = errorResponseFrom(error);
  return failedOutcome(code, message, applied);
};

const failedOutcome = (
  code: QueueFault['code'],
  message: string,
  applied: Applied,
): Extract<BatchOutcome, { kind: 'failed' }> => ({
  kind: 'failed',
  fault: { code, message, applied },
});

const isObject = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === 'object' && value !== null;

const errorKey = Buffer.from('"error":');

/** Parses the results only if they may contain an error, since they are not otherwise used. */
function* parseStatementErrors(json: Uint8Array): Sliced<ReadonlyMap<number, string>> {
  const faults = new Map<number, string>();
  const bytes = Buffer.from(json.buffer, json.byteOffset, json.byteLength);
  if (!bytes.includes(errorKey)) return faults;
  const results = yield* tryParseJson(`[${bytes.toString('utf8')}]`);
  if (!Array.isArray(results)) return faults;
  for (const [at, result] of results.entries()) {
    if (!isObject(result)) continue;
    const { error } = result;
    if (typeof error === 'string') faults.set(at, error);
  }
  return faults;
}

function* tryParseJson(text: string): Sliced<unknown> {
  try {
    return yield* parseJsonSliced(text, { containersMax: Infinity });
  } catch {
    return undefined;
  }
}

/**
 * The retry state of one batch. All attempts share an idempotency key, so at most one is applied
 * for as long as the key is retained.
 */
export class BatchRetryState {
  /** An earlier attempt may have been applied. */
  #inDoubt = false;
  #retryDeadlineMs: number | undefined;
  /**
   * A statement error received while in doubt. The batch may be split only after a probe shows that
   * no attempt was applied.
   */
  #refusal: BatchOutcome | undefined;
  /** The failure of the latest attempt. */
  #lastFailure: BatchOutcome | undefined;

  /** Whether to send a probe instead of the batch. */
  get needsProbe(): boolean {
    return this.#refusal !== undefined;
  }

  /** Records the result of an attempt. Returns the final outcome, or undefined to retry. */
  record(result: BatchOutcome, sentMs: number, nowMs: number): BatchOutcome | undefined {
    // The probe may have found the key unused only because it has expired.
    if (this.needsProbe && this.#isOverdue(nowMs)) return this.outcomeIfOverdue(nowMs);
    if (result.kind === 'written' || this.#isOverdue(nowMs)) return this.finalOutcome(result);
    this.#lastFailure = result;
    const { fault } = result;
    if (
      this.#inDoubt &&
      !this.needsProbe &&
      result.rolledBack !== true &&
      isStatementError(fault)
    ) {
      this.#refusal = result;
      return undefined;
    }
    if (!isTransient(fault)) return this.finalOutcome(result);
    if (fault.applied === 'unknown' && !this.#inDoubt) {
      this.#inDoubt = true;
      this.#retryDeadlineMs = sentMs + queueUnknownOutcomeMsMax;
    }
    if (!this.#inDoubt && leaderlessErrors.has(fault.code)) {
      this.#retryDeadlineMs = undefined;
      return undefined;
    }
    this.#retryDeadlineMs ??= nowMs + queueRetryMsMax;
    return nowMs < this.#retryDeadlineMs ? undefined : this.finalOutcome(result);
  }

  /** Returns the final outcome if it is too late to retry. Call it before each attempt. */
  outcomeIfOverdue(nowMs: number): BatchOutcome | undefined {
    const outcome = this.#refusal ?? this.#lastFailure;
    return outcome !== undefined && this.#isOverdue(nowMs)
      ? withUnknownOutcome(outcome)
      : undefined;
  }

  #isOverdue(nowMs: number): boolean {
    return this.#inDoubt && nowMs >= (this.#retryDeadlineMs ?? 0);
  }

  /** Returns the final outcome, given the result of the last attempt. */
  finalOutcome(result: BatchOutcome): BatchOutcome {
    if (this.#refusal === undefined) return this.#inDoubt ? withUnknownOutcome(result) : result;
    return result.kind === 'written' ? this.#refusal : withUnknownOutcome(this.#refusal);
  }
}
