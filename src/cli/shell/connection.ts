// What the shell needs of its connection to the database.
import { CodedError } from '#base/errors.ts';
import type { TransactionStatus } from '#http/hrana/stream.ts';
import type { ShellResult } from './results.ts';

/** Read levels of the API. */
export const levels = ['none', 'weak', 'linearizable', 'strong', 'auto'] as const;
export type ShellLevel = (typeof levels)[number];

/**
 * `lost`: the user has begun a transaction, but the server has ended it or did not begin it. Only
 * ROLLBACK runs then, because the remaining statements would otherwise commit one by one.
 */
export type TransactionState = 'none' | 'open' | 'lost';

/**
 * The time limits that the server reports at BEGIN, in milliseconds. A read-only transaction keeps
 * no write waiting, so it has no `block_ms`.
 */
export type ReportedLimits = Omit<TransactionStatus, 'state'>;

/** A number is a real. Integers are sent as text, which their column converts. */
export type BoundValue = string | number | Uint8Array | null;

export interface RunOptions {
  readonly level: ShellLevel;
  /** Stops waiting for the result. The server then ends a read, but not a write. */
  readonly signal?: AbortSignal | undefined;
}

/** Runs one statement at a time. Wait for a result before the next call. */
export interface ShellConnection {
  /** Whether a statement sees the transaction, pragmas and counters of the one before it. */
  readonly keepsState: boolean;
  readonly transaction: TransactionState;
  /** The limits of the latest transaction. Empty before the first. */
  readonly limits: ReportedLimits;
  /**
   * Runs one statement. An error of the statement itself is a result of the kind `failed`.
   * @throws CodedError if the request fails as a whole, or the transaction is `lost`
   */
  run(statement: string, options: RunOptions): Promise<ShellResult>;
  /**
   * Runs a write that leaves nothing behind if it fails, even with ON CONFLICT FAIL.
   *
   * @throws CodedError if the request fails as a whole
   */
  writeAtomically(statement: string, values: readonly BoundValue[]): Promise<ShellResult>;
}

/** The error for input other than ROLLBACK while the transaction is `lost`. */
export const transactionLost = (): CodedError =>
  new CodedError('transaction_ended', 'the transaction has ended, so nothing runs until ROLLBACK');
