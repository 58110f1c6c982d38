// What the shell needs of its connection to the database.
import { CodedError } from '#errors.ts';
import type { TransactionStatus } from '#http/hrana/stream.ts';
import type { ShellResult } from './results.ts';

/** Read levels of the API. */
export const levels = ['none', 'weak', 'linearizable', 'strong', 'auto'] as const;
export type ShellLevel = (typeof levels)[number];

/** `lost`: the server ended the transaction, or did not begin it. Only ROLLBACK runs. */
export type TransactionState = 'none' | 'open' | 'lost';

/** A read-only transaction has no `block_ms`. */
export type ReportedLimits = Omit<TransactionStatus, 'state'>;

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
  /** Those of the latest transaction. */
  readonly limits: ReportedLimits;
  /** @throws CodedError if the request fails as a whole */
  run(statement: string, options: RunOptions): Promise<ShellResult>;
  /**
   * Runs a write that leaves nothing behind if it fails, even with ON CONFLICT FAIL.
   *
   * @throws CodedError if the request fails as a whole
   */
  writeAtomically(statement: string, values: readonly string[]): Promise<ShellResult>;
}

/** The statements that were meant for a lost transaction must not commit one by one. */
export const transactionLost = (): CodedError =>
  new CodedError('transaction_ended', 'the transaction has ended, so nothing runs until ROLLBACK');
