// The shell's connection on a libSQL stream. It adds what sqlite3 has and a stream lacks: a
// savepoint that begins a transaction, and pragmas that outlive a lost transaction.

import { CodedError } from '#base/errors.ts';
import type { CallKind } from '#base/repeat-rule.ts';
import { atOnce } from '#base/sliced.ts';
import { type ApiClient, workTimeoutMs } from '#cli/client/api-client.ts';
import { quoteName } from '#db/sql/names.ts';
import { type Control, controlFrom, followControl } from '#db/sql/transaction-levels.ts';
import { type ClassifiedSql, noOperation, splitSql } from '#service/sql-text.ts';
import {
  type ReportedLimits,
  type RunOptions,
  type ShellConnection,
  type TransactionState,
  transactionLost,
} from './connection.ts';
import { atomicRequest, executeRequest, type PipelineResponse, resultFrom } from './pipeline.ts';
import { type PipelineSender, RepeatingSender } from './pipeline-sender.ts';
import type { ShellResult } from './results.ts';
import { temporaryNameOf, usesPreviousStatement } from './script.ts';
import { SingleStatements } from './single-statements.ts';

/** The server rolls back by itself later, so an unreachable one is hardly waited for. */
const rollbackTimeoutMs = 5000;

const plainOptions: RunOptions = { level: 'weak' };
const failed = (message: string): ShellResult => ({ kind: 'failed', message });

const untilRollback = 'Nothing runs until ROLLBACK.';

interface StreamOptions {
  readonly sender?: PipelineSender;
  /** The deadline of each statement. */
  readonly timeoutMs?: number;
}

/**
 * In a transaction, each response has a baton, a token with which the next request continues the
 * stream. Outside one, each request begins a new stream from the state that the last one has left.
 */
export class StreamConnection implements ShellConnection {
  readonly keepsState = true;
  transaction: TransactionState = 'none';
  limits: ReportedLimits = {};
  readonly #client: ApiClient;
  readonly #mayWrite: boolean;
  readonly #sender: PipelineSender;
  readonly #timeoutMs: number;
  /** The pragmas and counters. They never expire, and outlast a lost transaction. */
  #idleState: string | undefined;
  /** What `#idleState` becomes if the open transaction commits. */
  #stateAfterCommit: string | undefined;
  /** The baton for the next request of the open transaction. It can be used only once. */
  #transactionBaton: string | null = null;
  /** The BEGIN and the savepoints of the open transaction, as the user has typed them. */
  #levels: readonly Control[] = [];
  /** The names that the transaction may have given to TEMP tables and views. */
  readonly #temporaryNames = new Set<string>();

  constructor(client: ApiClient, mayWrite: boolean, options: StreamOptions = {}) {
    this.#sender = options.sender ?? new RepeatingSender(client);
    this.#timeoutMs = options.timeoutMs ?? workTimeoutMs;
    this.#client = client;
    this.#mayWrite = mayWrite;
  }

  async run(statement: string, options: RunOptions): Promise<ShellResult> {
    const [sql = noOperation] = atOnce(splitSql(statement));
    if (sql.kind === 'rollback' && this.transaction !== 'none') return this.#rollback();
    if (this.transaction === 'lost') throw transactionLost();
    if (sql.kind === 'savepoint') return this.#runSavepoint(sql, options);
    if (sql.kind === 'begin' && this.transaction === 'none') return this.#begin(statement, options);
    if (sql.kind === 'commit' && this.transaction === 'open') return this.#commit();
    const name = this.transaction === 'open' ? temporaryNameOf(statement) : undefined;
    if (name !== undefined) this.#temporaryNames.add(name);
    const result = await this.#send(
      executeRequest(statement),
      options,
      sql.kind === 'read' ? 'read' : 'write',
    );
    const isTooLarge = result.kind === 'failed' && result.code === 'RESPONSE_TOO_LARGE';
    const isPlainRead = sql.kind === 'read' && this.transaction === 'none';
    // BLOBs and whole reals take fewer bytes in the JSON of /db/query, so they may fit. That runs
    // the statement again outside the stream, which is only right for a read that needs no state.
    if (isTooLarge && isPlainRead && !usesPreviousStatement(statement))
      return new SingleStatements(this.#client, '/db/query').run(statement, options);
    return result;
  }

  async writeAtomically(
    statement: string,
    values: readonly (string | null)[],
  ): Promise<ShellResult> {
    if (this.transaction === 'lost') throw transactionLost();
    if (this.transaction === 'none') return this.#send(atomicRequest(statement, values));
    // ON CONFLICT FAIL would keep the rows before the bad one. The savepoint undoes them.
    const saved = await this.#send(executeRequest('SAVEPOINT shell_write'));
    if (saved.kind === 'failed') return saved;
    const result = await this.#send(executeRequest(statement, values));
    const closingVerbs = result.kind === 'failed' ? ['ROLLBACK TO', 'RELEASE'] : ['RELEASE'];
    for (const verb of closingVerbs) {
      if (this.transaction !== 'open') break;
      const ended = await this.#send(executeRequest(`${verb} shell_write`));
      if (ended.kind === 'failed') return ended;
    }
    return result;
  }

  async #begin(statement: string, options: RunOptions): Promise<ShellResult> {
    this.#temporaryNames.clear();
    const request = executeRequest(this.#mayWrite ? statement : 'BEGIN READONLY');
    return this.#send(request, options, 'begin');
  }

  async #commit(): Promise<ShellResult> {
    // TEMP tables disappear at COMMIT, which a script for sqlite3 does not expect. If it has copied
    // rows into one, it could go on to drop the original and lose them. So COMMIT is refused.
    for (const name of this.#temporaryNames) {
      const found = await this.#send(
        executeRequest(`SELECT 1 FROM temp.${quoteName(name)} LIMIT 0`),
      );
      if (found.kind !== 'failed')
        return failed(`temporary objects cannot outlast their transaction\n  DROP ${name} first`);
      if (this.transaction === 'lost') return found;
    }
    try {
      return await this.#send(executeRequest('COMMIT'), plainOptions, 'commit');
    } catch (error) {
      if (!(error instanceof CodedError) || !mayHaveRun(error)) throw error;
      const hint = `The transaction may or may not have been committed. ${untilRollback}`;
      throw new CodedError(error.code, error.message, { hint, cause: error });
    }
  }

  /**
   * Succeeds even if the server cannot be reached. The shell forgets the baton, without which the
   * transaction can never be committed.
   */
  async #rollback(): Promise<ShellResult> {
    await this.#abandon();
    this.transaction = 'none';
    return { kind: 'done', changes: 0 };
  }

  /** Marks the transaction `lost`, and tries to roll it back so that other writes need not wait. */
  async #abandon(): Promise<void> {
    const baton = this.#transactionBaton;
    this.#transactionBaton = null;
    this.transaction = 'lost';
    if (baton === null) return;
    const response = await this.#sender
      .send({
        ...plainOptions,
        kind: 'step',
        baton,
        state: undefined,
        requests: [executeRequest('ROLLBACK')],
        timeoutMs: Math.min(rollbackTimeoutMs, this.#timeoutMs),
      })
      .catch(() => undefined);
    if (response?.transaction?.state === 'none')
      this.#idleState = response.state ?? this.#idleState;
  }

  /** As in SQLite, SAVEPOINT outside a transaction begins one, and its RELEASE commits. */
  async #runSavepoint(sql: ClassifiedSql, options: RunOptions): Promise<ShellResult> {
    const beginsTransaction = this.transaction === 'none';
    const levels = beginsTransaction ? [] : [...this.#levels];
    const error = followControl(levels, controlFrom(sql.text));
    if (levels.length === 0) return error === undefined ? this.#commit() : failed(error);
    if (beginsTransaction) {
      const begun = await this.#begin('BEGIN', options);
      if (begun.kind === 'failed') return begun;
    }
    const result = await this.#send(executeRequest(sql.text), options);
    if (result.kind === 'failed') return beginsTransaction ? this.#lose(result) : result;
    this.#levels = levels;
    return result;
  }

  /**
   * Sends one request on the stream, and updates `transaction` and the state from the response.
   * @throws CodedError if the request fails as a whole. A transaction is then `lost`, because the
   *   baton for its next request would have been in the response.
   */
  async #send(
    request: object,
    { level, signal } = plainOptions,
    purpose: 'read' | 'write' | 'begin' | 'commit' = 'write',
  ): Promise<ShellResult> {
    const isOpen = this.transaction === 'open';
    const isTransactional = isOpen || purpose === 'begin';
    const kindWhileIdle: CallKind = purpose === 'write' ? 'write' : 'read';
    const kindWhileOpen: CallKind = purpose === 'commit' ? 'commit' : 'step';
    let response: PipelineResponse;
    try {
      response = await this.#sender.send({
        kind: isOpen ? kindWhileOpen : kindWhileIdle,
        baton: isOpen ? this.#transactionBaton : null,
        state: this.#idleState,
        requests: [request],
        timeoutMs: this.#timeoutMs,
        level,
        signal,
      });
    } catch (error) {
      if (!isTransactional || !(error instanceof CodedError)) throw error;
      await this.#abandon();
      const hint = `The transaction was rolled back. ${untilRollback}`;
      const message =
        error.details.condition === 'stream-expired'
          ? 'the transaction was idle for too long, a response was lost, or the leader has changed'
          : error.message;
      throw new CodedError(error.code, message, { ...error.details, hint, cause: error });
    }
    const result = resultFrom(response);
    const { state, ...limits } = response.transaction ?? { state: 'none' };
    // The shell must not wrongly believe that it is outside a transaction, or the next statements
    // would commit at once. So a transaction ends cleanly only if this request was meant to end it,
    // and one that the server reports as open counts even if the shell did not expect it.
    const hasEndedAsExpected = state === 'none' && purpose === 'commit' && result.kind !== 'failed';
    const isOutsideTransaction = isTransactional ? hasEndedAsExpected : state !== 'open';
    if (isOutsideTransaction) {
      // No state follows a COMMIT or a write with an unknown outcome, which close the stream.
      const lastState = isOpen ? this.#stateAfterCommit : this.#idleState;
      if (state === 'none') this.#idleState = response.state ?? lastState;
      this.#transactionBaton = null;
      this.transaction = 'none';
      return result;
    }
    this.#transactionBaton = response.baton;
    if (state !== 'open' || response.baton === null) return this.#lose(result);
    this.#stateAfterCommit = response.state ?? (isOpen ? this.#stateAfterCommit : this.#idleState);
    if (!isOpen) {
      this.limits = limits;
      this.#levels = [controlFrom('BEGIN')];
    }
    this.transaction = 'open';
    return result;
  }

  /** Abandons the transaction, and reports that with the error in `result`, or else by throwing. */
  async #lose(result: ShellResult): Promise<ShellResult> {
    await this.#abandon();
    if (result.kind !== 'failed') throw transactionLost();
    return { ...result, message: `${result.message}\n  ${untilRollback}` };
  }
}

/** Whether the server may have applied a request that failed as a whole, as with a proxy's 5xx. */
export const mayHaveRun = ({ code, details: { applied } }: CodedError): boolean =>
  applied === undefined
    ? code === 'unreachable' || code === 'internal' || code === 'not_ready'
    : applied !== 'no';
