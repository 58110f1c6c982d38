// Runs statements that may write, each of which is applied at most once.
import type { CallKind } from '#base/repeat-rule.ts';
import type { StatementKind } from '#console/sql/script.ts';
import {
  columnsFrom,
  type Outcome,
  resultRowsMax,
  runRead,
  valueFromWire,
  type WireColumns,
  type WireError,
  type WireValue,
} from './hrana.ts';
import { rollBack, sendPipeline } from './repeatable.ts';
import { ApiError } from './session.ts';

type ExecuteResult =
  | { readonly type: 'error'; readonly error: WireError }
  | {
      readonly type: 'ok';
      readonly response: {
        readonly result: {
          readonly cols: WireColumns;
          readonly rows: readonly (readonly WireValue[])[];
          readonly affected_row_count: number;
        };
      };
    };

/** The response to `execute`, and then `close` or `get_autocommit`. */
interface Results {
  readonly results: readonly [ExecuteResult, { response?: { is_autocommit?: boolean } }];
  readonly baton: string | null;
  readonly state?: string;
}

/** With any other code, a statement was not applied, except as `FAIL` asks. See script.ts. */
const appliedByCode: Readonly<Record<string, string>> = {
  RESULT_LOST: 'yes',
  OUTCOME_UNKNOWN: 'unknown',
  RESPONSE_TOO_LARGE: 'unknown',
};

/** The error of a statement, in a response with status 200. */
export const statementErrorFrom = ({ message, code }: WireError, mayCommit: boolean): ApiError =>
  new ApiError(200, message, { code, applied: (mayCommit && appliedByCode[code]) || 'no' });

/** @throws ApiError */
const outcomeFrom = ({ results: [result] }: Results, mayCommit: boolean): Outcome => {
  if (result.type === 'error') throw statementErrorFrom(result.error, mayCommit);
  const { cols, rows, affected_row_count: changes } = result.response.result;
  const values = rows.map((row) => row.map(valueFromWire));
  return { ...columnsFrom(cols), rows: values, changes, isTruncated: false };
};

const execute = (sql: string) => ({ type: 'execute', stmt: { sql } });

/** A write cannot be called back, so after a cancel it gets this long to report its outcome. */
const graceMs = 3000;

/** Like a connection to SQLite: a transaction or a pragma lasts from one statement to the next. */
export class ClientStream {
  readonly #cancelled: AbortSignal;
  readonly #graceOver = new AbortController();
  /** The pragmas and counters. See "Scripts on this route" in docs/reference/libsql.md. */
  #state = 'initial';
  #transaction: { readonly baton: string; isUsed: boolean } | undefined;
  #rollback = Promise.resolve();

  /** When `cancelled` aborts, a read stops, and an open transaction is rolled back at once. */
  constructor(cancelled: AbortSignal) {
    this.#cancelled = cancelled;
    cancelled.addEventListener('abort', () => {
      setTimeout(() => this.#graceOver.abort(), graceMs);
      void this.close();
    });
  }

  /** False also after an error that has ended the transaction. */
  get isInTransaction(): boolean {
    return this.#transaction !== undefined;
  }

  /**
   * Runs one statement. After an error, only `close` may follow.
   *
   * @throws Error with SQLite's or the server's message; ApiError unless the statement is a read
   */
  async run(sql: string, statement: StatementKind): Promise<Outcome> {
    const transaction = this.#transaction;
    const isRead = statement.kind === 'read';
    if (transaction === undefined) {
      if (isRead) return await runRead(sql, this.#cancelled, { state: this.#state });
      const kind = statement.kind === 'write' ? 'write' : 'read';
      return await this.#send(`s~${this.#state}`, sql, kind, this.#graceOver.signal);
    }
    if (statement.kind === 'commit') {
      this.#transaction = undefined;
      try {
        return await this.#send(
          transaction.baton,
          statement.text,
          'commit',
          this.#graceOver.signal,
        );
      } catch (error) {
        // If the COMMIT was refused before it ran, the transaction still holds the writer.
        this.#rollback = rollBack(transaction.baton, true);
        throw error;
      }
    }
    transaction.isUsed = true;
    const outcome = await this.#send(transaction.baton, sql, 'step', this.#cancelled);
    if (!isRead || outcome.rows.length <= resultRowsMax) return outcome;
    return { ...outcome, rows: outcome.rows.slice(0, resultRowsMax), isTruncated: true };
  }

  /** Rolls back an open transaction. Never rejects. */
  close(): Promise<void> {
    const transaction = this.#transaction;
    this.#transaction = undefined;
    if (transaction) this.#rollback = rollBack(transaction.baton, transaction.isUsed);
    return this.#rollback;
  }

  async #send(baton: string, sql: string, kind: CallKind, signal: AbortSignal): Promise<Outcome> {
    const requests = [execute(sql), { type: kind === 'commit' ? 'close' : 'get_autocommit' }];
    const body = await sendPipeline<Results>({ baton, requests }, { kind, signal });
    const isOpen = body.results[1].response?.is_autocommit === false;
    this.#transaction = isOpen && body.baton ? { baton: body.baton, isUsed: false } : undefined;
    this.#state = body.state ?? this.#state;
    return outcomeFrom(body, kind === 'write' || kind === 'commit');
  }
}

/** The message of a failed write, which says so if it may have been applied all the same. */
export const describeWriteFailure = (error: unknown): string => {
  if (!(error instanceof ApiError)) return String(error);
  if (error.applied !== 'unknown') return error.message;
  return `It may have been applied, or may still be, so check the data before you repeat it. ${error.message}`;
};
