// A Hrana stream: the protocol's version of a SQLite connection. It runs statements, and follows
// the state of its transaction, of which it has at most one. See docs/reference/libsql.md.
//
// A baton that carries a transaction may have been used before, and only the leader can tell. To
// ask first would cost a round trip while the writer is held. The stream's calls carry a *claim* to
// the baton instead, which the leader checks before it runs them
// (replication/transactions/baton-tokens.ts). No response is sent until it has accepted the claim,
// or a used baton would appear to be valid.

import { randomUUID } from 'node:crypto';
import { CodedError } from '#base/errors.ts';
import { unreachable } from '#base/invariant.ts';
import { type Awaitable, andThen, inOrder } from '#base/io/awaitable.ts';
import { firstStepBytesMax } from '#base/limits.ts';
import { describeUnknownOutcome } from '#base/repeat-rule.ts';
import { findUnsetCounter, mayCallCounters, type UnsetCounter } from '#db/sql/counter-calls.ts';
import type { Concurrency, Sql } from '#protocol/command.ts';
import type { BatonClaim } from '#protocol/forward.ts';
import { refused, type WriteRefusal } from '#protocol/write-request.ts';
import { isDenial, isUnauthorizedSql } from '#service/caller.ts';
import type { DataResult, Opened, RestOfResult, SqlRequest } from '#service/data-request.ts';
import {
  type BoundSql,
  type ClassifiedSql,
  estimatedBytesOf,
  firstKeyword,
} from '#service/sql-text.ts';
import { type Baton, type IdleState, initialPragmas } from './batons.ts';
import { ConnectionState, defaultPragmasOf } from './connection-state.ts';
import {
  type ChangesSource,
  countersAfter,
  initialCounters,
  mayChangeRows,
  writtenOf,
} from './counters.ts';
import type { Answer, DataClient } from './data-client.ts';
import {
  bareSavepoint,
  beginFailure,
  failureOf,
  foreignKeyViolation,
  hasEnded,
  readOnlyViolation,
  rolledBack,
  sqlError,
  streamClosed,
  syntaxError,
  tooLarge,
  transactionLost,
  writeFailure,
} from './failures.ts';
import { Failure, type JsonOrFailure } from './messages.ts';
import { type Chunk, drain, onlyOutputOf, outputsOf, outputsOfTransaction } from './outputs.ts';
import { emptyOutput, type Output, type OutputSink } from './results.ts';
import {
  batonCarrying,
  type PendingStep,
  predictedBaton,
  type SavedStream,
  savedIn,
  type Transaction,
} from './saved-stream.ts';

/**
 * In the states `lost` and `failed`, statements fail with `reason` until ROLLBACK. If the stream
 * simply returned to autocommit, those that were meant for the transaction would commit one by one.
 */
type State =
  | { readonly kind: 'autocommit' }
  | {
      readonly kind: 'open';
      readonly transaction: Transaction;
      readonly limits?: TransactionLimits;
    }
  /** The server has ended the transaction, and the client still takes it to be open. */
  | { readonly kind: 'lost'; readonly transaction: Transaction; readonly reason: Failure }
  /**
   * BEGIN failed, or a statement rolled back. SQLite would be in autocommit mode, where a client
   * owes no ROLLBACK, so `noteAutocommit` ends this state too.
   */
  | { readonly kind: 'failed'; readonly reason: Failure };

/**
 * The `transaction` of a response to the shell. `ended` means that it was lost, or could not
 * begin. The limits are the leader's `db.transaction*` settings, and come only with BEGIN.
 */
export interface TransactionStatus {
  readonly state: 'none' | 'open' | 'ended';
  readonly idle_ms?: number;
  readonly total_ms?: number;
  readonly block_ms?: number | undefined;
}

type TransactionLimits = Omit<TransactionStatus, 'state'>;

interface SendOptions {
  /** A statement that fails undoes the others. */
  readonly atomic?: boolean;
  /** See `DataClient.send`. */
  readonly hasUserLevel?: boolean;
  /** For the first statement. After one that changes rows, the connection has the value. */
  readonly changesFrom?: ChangesSource;
  readonly isBulk?: boolean;
  readonly concurrency?: Concurrency | undefined;
}

const initialState: IdleState = { pragmas: initialPragmas, counters: initialCounters };
const autocommit: State = { kind: 'autocommit' };

const stateFrom = ({ transaction, aborted }: SavedStream): State => {
  if (aborted === undefined) return transaction ? { kind: 'open', transaction } : autocommit;
  const reason = new Failure(aborted.code, aborted.message, aborted.extended_code);
  return transaction ? { kind: 'lost', transaction, reason } : { kind: 'failed', reason };
};

/** A saved stream of up to this many bytes is resumed without a charge to the memory account. */
const smallStateLength = 32 * 1024;

/** A COMMIT whose response was lost is repeated until the next leader knows its outcome. */
const commitRetryMs = 200;
const commitRetryMsMax = 20_000;

/** An atomic request must leave no savepoint open, and its COMMIT fails if none is. */
const releaseAllSavepoints: BoundSql = {
  sql: { kind: 'savepoint', text: 'SAVEPOINT last; COMMIT' },
  args: [],
};

/** The baton is unknown, used or another user's. Nothing of its request has taken effect. */
export class ExpiredBaton extends Error {}

const notResumed = ({ code, message }: WriteRefusal): CodedError =>
  new CodedError(
    code,
    `The stream could not be resumed, so nothing of this request ran (${message})`,
  );

/**
 * Runs one statement or batch at a time. Errors of SQL and refusals are returned as a `Failure`.
 * After `resume`, any method that calls the leader may also throw what `checkBaton` does.
 */
export class Stream {
  readonly connection: ConnectionState;
  #state: State;
  #isClosed = false;
  /** Set until the leader is known to have accepted the baton. */
  #claim: BatonClaim | undefined;

  private constructor(client: DataClient, saved: SavedStream) {
    this.connection = new ConnectionState(client, saved, saved.stored);
    this.#state = stateFrom(saved);
  }

  /** A new stream in autocommit mode. It takes no call to the leader. */
  static create(client: DataClient): Stream {
    return new Stream(client, { pragmas: defaultPragmasOf(client), counters: initialCounters });
  }

  /**
   * Continues the stream of a baton. One that carries a transaction is checked only later.
   *
   * @throws ExpiredBaton; CodedError if the server with the state cannot be asked, or `queue_full`
   *   if there is no memory for that state
   */
  static async resume(client: DataClient, { key, state, transaction }: Baton): Promise<Stream> {
    let stream = key === undefined ? undefined : await Stream.#take(client, key);
    if (stream === undefined && transaction !== undefined) {
      const nextToken = randomUUID();
      stream = new Stream(client, savedIn(transaction, nextToken));
      stream.#claim = { token: transaction.token, nextToken, repeatsCommit: false };
    }
    if (state !== undefined) stream ??= new Stream(client, state);
    if (stream === undefined) throw new ExpiredBaton();
    // The user may have been given table rules since it turned foreign keys off.
    if (!stream.connection.foreignKeys && client.checkForeignKeysOff() !== undefined)
      throw new ExpiredBaton();
    return stream;
  }

  /** Fetches a saved stream, which uses up its key. Undefined if the key is unknown. */
  static async #take(client: DataClient, key: string): Promise<Stream | undefined> {
    const reply = await client.send({ kind: 'stream-resume', baton: key });
    if (reply.kind === 'refused' && reply.code === 'transaction_ended') return undefined;
    if (reply.kind === 'refused') throw notResumed(reply);
    const { state } = reply;
    if (state === '') return undefined;
    const stream = new Stream(client, JSON.parse(state) as SavedStream);
    // The request was charged for a few bytes of baton, which can bring a megabyte of stored SQL.
    const bytes = Buffer.byteLength(state);
    if (bytes > smallStateLength && !client.charge.keep(bytes)) {
      await stream.close();
      throw new CodedError('queue_full', 'Too many large streams are in use; open a new one');
    }
    return stream;
  }

  /**
   * Makes sure that the leader has accepted the baton. It costs a call only if none has succeeded
   * since `resume`.
   *
   * @throws ExpiredBaton; CodedError if the leader cannot be asked. The stream is then closed.
   */
  async checkBaton(): Promise<void> {
    if (this.#claim === undefined) return;
    const reply = await this.#sendControl('transaction-claim');
    if (reply.kind !== 'refused') return;
    // Forget the transaction, so that `close` sends no rollback. This request may be a duplicate,
    // and the client may be continuing the transaction with a later baton.
    this.#state = autocommit;
    this.#isClosed = true;
    throw reply.code === 'transaction_ended' ? new ExpiredBaton() : notResumed(reply);
  }

  /** Stands in for a stream that has expired. Nothing succeeds on it before ROLLBACK. */
  static expired(client: DataClient, reason: Failure): Stream {
    return new Stream(client, { ...initialState, aborted: reason });
  }

  /**
   * Ends the HTTP request. Returns the next baton, or null if the stream is closed.
   *
   * @param sentBaton from {@link batonBefore}, if the response could not wait for this call
   */
  suspend(sentBaton?: Baton): Awaitable<Baton | null> {
    // A client that has exited will never commit. Without a rollback here, each BEGIN that it left
    // waiting would get the writer in turn, and block all writes until its time is up.
    const isAbandoned = !this.isAutocommit && this.#client.isHalfClosed;
    if (isAbandoned || this.closedError !== undefined) return andThen(this.close(), () => null);
    if (this.#claim === undefined) return this.#save(sentBaton);
    return this.checkBaton().then(() => this.#save(sentBaton));
  }

  #save(sentBaton: Baton | undefined): Awaitable<Baton> {
    // A client that sees its BEGIN fail expects no transaction, so the stream returns to
    // autocommit. But if a statement has rolled back, as with OR ROLLBACK, its error does not say
    // so. The client still expects a transaction then, so its later statements must go on failing.
    const wasRolledBackBySql = this.#abortReason?.code === rolledBack.code;
    if (!wasRolledBackBySql) this.noteAutocommit();
    const open = this.#state.kind === 'open' ? this.#state.transaction : undefined;
    const baton =
      sentBaton ?? (open && batonCarrying(this.connection, open)) ?? this.batonBefore([]);
    if (baton.key === undefined) return baton;
    const saved: SavedStream = {
      stored: [...this.connection.storedTexts],
      pragmas: this.connection.pragmas,
      counters: this.connection.counters,
      transaction: this.#transaction,
      aborted: this.#abortReason,
    };
    const state = JSON.stringify(saved);
    return this.#client.send({ kind: 'stream-save', baton: baton.key, state }).then((reply) => {
      // Throwing would withhold the results of writes that have committed. The next request will
      // find the stream expired, so its transaction can never commit, and need not block others.
      if (reply.kind === 'refused') this.#releaseWriter();
      return baton;
    });
  }

  /** The pragmas and counters as they are now. */
  get idleState(): IdleState {
    return { pragmas: this.connection.pragmas, counters: this.connection.counters };
  }

  get storedLength(): number {
    return this.connection.storedLength;
  }

  /** Continues with another request of the same WebSocket. */
  servedBy(client: DataClient): this {
    this.connection.client = client;
    return this;
  }

  get #client(): DataClient {
    return this.connection.client;
  }

  /** A baton that will be right after `steps`. Pass it to `suspend` once they have run. */
  batonBefore(steps: readonly PendingStep[]): Baton {
    return predictedBaton(this.connection, this.#transaction, this.#state === autocommit, steps);
  }

  /** Rolls back an open transaction, and makes later statements fail with STREAM_CLOSED. */
  close(): Awaitable<unknown> {
    this.#isClosed = true;
    return this.isAutocommit ? undefined : this.#rollback();
  }

  /** STREAM_CLOSED if the stream is closed or its client has gone, so that nothing more runs. */
  get closedError(): Failure | undefined {
    return this.#isClosed || this.#client.isDisconnected ? streamClosed : undefined;
  }

  /** Like sqlite3_get_autocommit(). A lost transaction counts as open until its ROLLBACK. */
  get isAutocommit(): boolean {
    return this.#transaction === undefined;
  }

  /**
   * Returns `isAutocommit`, and ends the state `failed`. Call it when the client asks for the mode
   * or sends BEGIN: from then on, its statements are not meant for the failed transaction.
   */
  noteAutocommit(): boolean {
    if (this.#state.kind === 'failed') this.#state = autocommit;
    return this.isAutocommit;
  }

  /**
   * Whether a transaction that may write is open. A concurrent one counts, because any of its steps
   * may take the writer. The leader may have ended it since its last step.
   */
  get holdsWriter(): boolean {
    return this.#state.kind === 'open' && !this.#state.transaction.readOnly;
  }

  /** The ID of the transaction, if it `holdsWriter`. */
  get writerTransactionId(): string | undefined {
    return this.holdsWriter ? this.#transaction?.id : undefined;
  }

  /** Whether statements fail because their transaction has ended, or could not begin. */
  get isAborted(): boolean {
    return this.#abortReason !== undefined;
  }

  get transactionStatus(): TransactionStatus {
    if (this.#state.kind === 'open') return { state: 'open', ...this.#state.limits };
    return { state: this.isAborted ? 'ended' : 'none' };
  }

  get #transaction(): Transaction | undefined {
    return 'transaction' in this.#state ? this.#state.transaction : undefined;
  }

  get #abortReason(): Failure | undefined {
    return 'reason' in this.#state ? this.#state.reason : undefined;
  }

  /** Runs one statement. A read may have many outputs. */
  execute(statement: BoundSql, sink: OutputSink): Awaitable<unknown> {
    const result = this.#resultUnlessRead(statement);
    if (result !== undefined) return andThen(result, sink);
    return this.#read([statement], this.isAutocommit, sink);
  }

  /**
   * Runs a BEGIN that takes the writer and, if it can, the statement after it in the same call.
   * Returns the output of BEGIN, and that of `first` only if it has run.
   */
  beginWith(begin: BoundSql, first: BoundSql): Awaitable<readonly Output[]> {
    const canBegin = this.noteAutocommit() && this.closedError === undefined;
    const beginAlone = async () => [(await this.#resultUnlessRead(begin)) ?? emptyOutput];
    // The stream's pragmas have to run between BEGIN and the first statement.
    if (!canBegin || !mayGoWithBegin(first) || this.connection.pragmaStatements().length > 0)
      return beginAlone();
    // If the stream refused `first`, BEGIN would get the error.
    return andThen(this.#findUnsetCounter([first]), (unset) =>
      unset === undefined ? this.#beginAndRun(begin, first) : beginAlone(),
    );
  }

  async #beginAndRun({ sql }: BoundSql, first: BoundSql): Promise<readonly Output[]> {
    const concurrency = sql.kind === 'begin' ? sql.concurrency : undefined;
    const reply = await this.#send('transaction-open', [first], { concurrency });
    if (reply.kind === 'refused') return [this.abort(beginFailure(reply))];
    this.#enterTransaction(reply, false);
    // The statement has not run if it was denied, for example.
    if (reply.first === undefined) return [emptyOutput];
    return andThen(this.#outputOfStep(first.sql, reply.first), (output) => [emptyOutput, output]);
  }

  /**
   * Runs a statement, or returns undefined if a reader has to. While the stream holds the writer,
   * reads go there too, because a reader would not see the transaction's changes.
   */
  #resultUnlessRead(statement: BoundSql): Awaitable<Output> | undefined {
    const { sql } = statement;
    if (sql.kind === 'begin') this.noteAutocommit();
    const failure = this.closedError ?? (sql.kind === 'rollback' ? undefined : this.#abortReason);
    if (failure !== undefined) return failure;
    const { holdsWriter } = this;
    switch (sql.kind) {
      case 'begin':
        return this.#begin(sql.readOnly, sql.concurrency);
      case 'commit':
        return this.#commit();
      case 'rollback':
        return this.#rollback();
      case 'malformed':
        return this.#client.counted(syntaxError(sql));
      case 'setting':
        if (this.isAutocommit && sql.isOn !== undefined)
          return this.connection.setPragma(sql.name, sql.isOn);
        return holdsWriter ? this.#runStep(statement) : undefined;
      case 'savepoint':
        if (this.isAutocommit) return this.#client.counted(bareSavepoint);
        // A read-only transaction has no changes that a savepoint could undo.
        return holdsWriter ? this.#runStep(statement) : emptyOutput;
      case 'write':
        if (this.isAutocommit) return this.#write([statement], false).then(onlyOutputOf);
        return holdsWriter ? this.#runStep(statement) : this.#client.counted(readOnlyViolation);
      case 'read':
        return holdsWriter ? this.#runStep(statement) : undefined;
      default:
        return unreachable(sql);
    }
  }

  /**
   * Runs a whole transaction as one request, so that the writer never waits for a round trip.
   * Its outputs are those of BEGIN, the statements and COMMIT, up to the one that failed. A refusal
   * of all the writes takes the place of BEGIN's result.
   */
  async executeAtomically(
    statements: readonly BoundSql[],
    isReadOnly: boolean,
    sink: OutputSink,
  ): Promise<unknown> {
    this.noteAutocommit();
    if (this.closedError !== undefined) return sink(this.closedError);
    if (statements.some(({ sql }) => sql.kind === 'write' || sql.kind === 'savepoint')) {
      if (isReadOnly) return sink(this.#client.counted(readOnlyViolation));
      const hasSavepoints = statements.some(({ sql }) => sql.kind === 'savepoint');
      const sent = hasSavepoints ? [...statements, releaseAllSavepoints] : statements;
      return inOrder(outputsOfTransaction(await this.#write(sent, true), statements.length), sink);
    }
    await sink(emptyOutput);
    let hasFailed = false;
    try {
      await this.#read(statements, isReadOnly, (output) => {
        hasFailed = output instanceof Failure;
        return sink(output);
      });
    } finally {
      this.#endTransaction();
    }
    return hasFailed ? undefined : sink(emptyOutput);
  }

  /** Returns Hrana's DescribeResult as JSON. `parameters` are from `parameterNames`. */
  async describe(
    sql: ClassifiedSql,
    parameters: readonly (string | null)[],
  ): Promise<JsonOrFailure> {
    const cols = await this.#columnsOf(sql);
    if (cols instanceof Failure) return cols;
    const json = JSON.stringify({
      params: parameters.map((name) => ({ name })),
      cols,
      is_explain: firstKeyword(sql) === 'EXPLAIN',
      is_readonly: sql.kind !== 'write',
    });
    return this.#client.reserve(json.length) ? json : tooLarge;
  }

  async #columnsOf(sql: ClassifiedSql): Promise<readonly unknown[] | Failure> {
    const reads = sql.kind === 'read' || (sql.kind === 'setting' && sql.isOn === undefined);
    if (sql.kind === 'malformed') return syntaxError(sql);
    if (!reads && sql.kind !== 'write') return [];
    if (reads && firstKeyword(sql) === 'PRAGMA') {
      // The authorizer does not prepare pragmas, so only running one reveals its columns.
      const output = await this.#firstOutputOf({ sql, args: [] });
      if (output instanceof Failure) return output;
      if (output !== undefined) return JSON.parse(output.cols ?? '[]') as readonly unknown[];
    }
    if (this.#abortReason !== undefined) return this.#abortReason;
    const asSent = { texts: [sql.text], statements: [{ text: 0, positional: [], named: [] }] };
    const reply = await this.#sendSql('describe', asSent, {
      hasUserLevel: this.isAutocommit && reads,
    });
    if (reply.kind === 'refused') return this.#handleReadRefusal(reply);
    const { description } = reply;
    return typeof description === 'string' ? sqlError(description) : description;
  }

  async #firstOutputOf(statement: BoundSql): Promise<Output | undefined> {
    const result = this.#resultUnlessRead(statement);
    if (result !== undefined) return result;
    const reply = await this.#send('query', [statement], { hasUserLevel: this.isAutocommit });
    const { outputs, rest } = await this.#chunkOf(reply);
    rest?.close();
    return outputs[0];
  }

  /** Runs reads in one snapshot, up to the first that fails. Fetches rows as they are taken. */
  #read(statements: readonly BoundSql[], hasUserLevel: boolean, sink: OutputSink) {
    // Only the outputs are charged, so nothing that waits for a slow client may keep a reply.
    const chunkOf = (reply: Answer<'query'>) => this.#chunkOf(reply);
    const fetch = (rest: RestOfResult) => this.#client.fetch(rest).then(chunkOf);
    return this.#send('query', statements, { hasUserLevel }).then((reply) =>
      andThen(chunkOf(reply), (chunk) =>
        chunk.rest === undefined ? inOrder(chunk.outputs, sink) : drain(chunk, fetch, sink),
      ),
    );
  }

  #chunkOf(reply: Answer<'query'>): Awaitable<Chunk> {
    const rest = reply.kind === 'refused' ? undefined : reply.rest;
    return andThen(this.#outputsOfRead(reply), (outputs) => {
      const failure = outputs.find((output) => output instanceof Failure);
      if (failure === undefined) return { outputs, rest };
      if (this.isAutocommit) this.#client.attempt?.noteFailedRead(failure.message);
      // The next chunk continues the last result. If a lack of memory has replaced that with a
      // failure, its remaining rows would be taken for the result of the next statement.
      rest?.close();
      return { outputs: outputs.slice(0, outputs.indexOf(failure) + 1) };
    });
  }

  #outputsOfRead(reply: Answer<'query'>): Awaitable<readonly Output[]> {
    if (reply.kind === 'refused') return [this.#handleReadRefusal(reply)];
    return reply.error === '' ? outputsOf(this.#client, reply, false) : [sqlError(reply.error)];
  }

  /** Runs statements, of which at least one writes, outside a transaction. */
  #write(statements: readonly BoundSql[], atomic: boolean): Promise<readonly Output[] | Failure> {
    const pragmas = this.connection.pragmaStatements();
    return this.#send('request', pragmas.concat(statements), { atomic }).then((reply) =>
      this.#outputsOfWrite(statements, pragmas.length, reply),
    );
  }

  #outputsOfWrite(
    statements: readonly BoundSql[],
    pragmaCount: number,
    reply: Answer<'request'>,
  ): Awaitable<readonly Output[] | Failure> {
    this.#endTransaction();
    if (reply.kind === 'refused')
      return reply.applied === 'unknown' ? this.#outcomeUnknown(reply) : writeFailure(reply);
    if (reply.rest !== undefined) {
      // Only readers send chunks, so this was a read that sql-text.ts took for a write. This path
      // cannot stream, and the first chunk alone would be an incomplete result.
      reply.rest.close();
      return tooLarge;
    }
    const { error, condition } = reply;
    if (condition === 'foreign-key') return foreignKeyViolation;
    return andThen(outputsOf(this.#client, reply, true), (outputs) => {
      const results = outputs.slice(pragmaCount);
      return andThen(
        this.#client.inSlices(this.connection.updateCounters(statements, results)),
        () => {
          if (error === '') return results;
          // A script that fails between its BEGIN and COMMIT has two errors: that of the statement,
          // and that of the unfinished transaction. The first is the cause.
          return results.find((result) => result instanceof Failure) ?? sqlError(error);
        },
      );
    });
  }

  /** Runs a statement in the transaction that holds the writer. */
  #runStep(statement: BoundSql): Promise<Output> {
    const changesFrom = this.#changesSource;
    return this.#send('transaction-run', [statement], { changesFrom }).then((reply) =>
      reply.kind === 'refused'
        ? this.#handleStepRefusal(reply)
        : this.#outputOfStep(statement.sql, reply),
    );
  }

  /** Until the transaction changes a row, its connection does not know the stream's changes(). */
  get #changesSource(): ChangesSource {
    const isUnchanged = this.connection.counters.total === this.#transaction?.totalBefore;
    return isUnchanged && !this.#transaction?.hasRunScript ? 'stream' : 'connection';
  }

  /**
   * Runs data statements as a bulk step (protocol/bulk-step.ts), while the stream `holdsWriter`.
   * Returns the outputs of those that ran: at least one, and no failure before the last.
   */
  async executeInBulk(all: readonly BoundSql[]): Promise<readonly Output[]> {
    if (this.closedError !== undefined) return [this.closedError];
    // The statements before one that will be refused must run.
    const unset = await this.#findUnsetCounter(all);
    const statements = unset === undefined ? all : all.slice(0, Math.max(1, unset.at));
    const changesFrom = this.#changesSource;
    const reply = await this.#send('transaction-run', statements, { changesFrom, isBulk: true });
    if (reply.kind === 'refused') return [this.#handleStepRefusal(reply)];
    const outputs = await outputsOf(this.#client, reply, true);
    await this.#client.inSlices(this.connection.updateCounters(statements, outputs));
    this.#endStep(statements[outputs.length - 1]?.sql, outputs.at(-1), reply);
    const failedAt = outputs.findIndex((output) => output instanceof Failure);
    if (failedAt < 0 || failedAt === outputs.length - 1) return outputs;
    // An earlier statement has run, but there was no memory for its result. The client would
    // conclude from that error that the later statements did not run, so the transaction must end.
    const reason = this.abort(transactionLost(refused('queue_full', tooLarge.message)));
    return [...outputs.slice(0, failedAt), reason];
  }

  #outputOfStep(sql: ClassifiedSql, reply: DataResult): Awaitable<Output> {
    return andThen(outputsOf(this.#client, reply, sql.kind === 'write'), (outputs) => {
      const output = onlyOutputOf(outputs);
      this.connection.counters = countersAfter(this.connection.counters, sql, output);
      this.#endStep(sql, output, reply);
      return output;
    });
  }

  /** Takes note of the last statement of a step. */
  #endStep(sql: ClassifiedSql | undefined, output: Output | undefined, reply: DataResult): void {
    const mayKeepRows = output instanceof Failure && output.code === 'SQLITE_CONSTRAINT';
    if (this.#state.kind === 'open' && (mayKeepRows || sql?.parts?.some(mayChangeRows))) {
      const transaction = { ...this.#state.transaction, hasRunScript: true };
      this.#state = { ...this.#state, transaction };
    }
    if (reply.hasEndedTransaction) this.#endTransaction({ kind: 'failed', reason: rolledBack });
  }

  async #begin(isReadOnly: boolean, concurrency?: Concurrency): Promise<Output> {
    if (!this.isAutocommit)
      return this.#client.counted(sqlError('cannot start a transaction within a transaction'));
    const reply = await (isReadOnly
      ? this.#client.send({ kind: 'read-begin' }, true)
      : this.#client.send({
          kind: 'transaction-open',
          foreignKeys: this.connection.foreignKeysOverride,
          concurrency,
        }));
    if (reply.kind === 'refused') return this.abort(beginFailure(reply));
    this.#enterTransaction(reply, isReadOnly);
    const pragmas = this.connection.pragmaStatements();
    if (isReadOnly || pragmas.length === 0) return emptyOutput;
    const pragmaReply = await this.#send('transaction-run', pragmas);
    return pragmaReply.kind === 'refused' ? this.abort(transactionLost(pragmaReply)) : emptyOutput;
  }

  #enterTransaction({ id, idleMs, totalMs, blockMs }: Opened, isReadOnly: boolean): void {
    const limits = { idle_ms: idleMs, total_ms: totalMs, block_ms: blockMs };
    const transaction = { id, readOnly: isReadOnly, totalBefore: this.connection.counters.total };
    this.#state = { kind: 'open', transaction, limits };
  }

  async #commit(): Promise<Output> {
    if (this.isAutocommit) return sqlError('cannot commit - no transaction is active');
    let reply = await this.#sendControl('transaction-commit');
    if (reply.kind === 'refused' && reply.code === 'permission_denied') return failureOf(reply);
    // The commit may have succeeded, so reporting a failure could make the client write it twice.
    if (reply.kind === 'refused' && reply.applied !== 'no') {
      const outcome = await this.#retryCommit();
      if (outcome === undefined) return this.#outcomeUnknown(reply);
      reply = outcome;
    }
    if (reply.kind === 'refused') {
      await this.checkBaton();
      const failure = this.abort(transactionLost(reply));
      return reply.condition === 'foreign-key' ? foreignKeyViolation : failure;
    }
    this.#endTransaction();
    return emptyOutput;
  }

  /**
   * Repeats COMMIT until a leader knows its outcome, or returns undefined if none does in time.
   * That is safe, because a leader only looks up a transaction that is no longer open. Of the
   * refusals, only those of `hasEnded` are outcomes: the others say that the repeat has failed.
   */
  async #retryCommit(): Promise<Answer<'transaction-commit'> | undefined> {
    const untilMs = performance.now() + commitRetryMsMax;
    const claim = this.#claim && { ...this.#claim, repeatsCommit: true };
    while (performance.now() < untilMs && !this.#client.isDisconnected) {
      await new Promise((resolve) => setTimeout(resolve, commitRetryMs));
      const reply = await this.#sendControl('transaction-commit', claim);
      if (reply.kind !== 'refused') return reply;
      if (hasEnded(reply.code) && reply.applied === 'no') return reply;
      if (isDenial(reply.code) || reply.code === 'killed') break;
    }
    return undefined;
  }

  /**
   * A refusal by the leader is ignored, unless the baton cannot be confirmed. The stream forgets
   * the transaction, so nothing will commit it, and the leader rolls it back when its time is up.
   */
  async #rollback(): Promise<Output> {
    if (this.#state === autocommit) return sqlError('cannot rollback - no transaction is active');
    if (this.#state.kind === 'open') {
      await this.#sendControl('transaction-rollback');
      await this.checkBaton();
    }
    this.#endTransaction();
    return emptyOutput;
  }

  #endTransaction(next = autocommit): void {
    this.#state = next;
    // SQLite turns this pragma off at the end of every transaction.
    this.connection.setPragma('defer_foreign_keys', false);
  }

  #handleReadRefusal(refusal: WriteRefusal): Failure {
    return this.isAutocommit ? failureOf(refusal) : this.#handleStepRefusal(refusal);
  }

  /**
   * After a denial the transaction goes on, because nothing ran. Any other refusal ends it: the
   * step may have run, and a later COMMIT would include a statement that was reported as failed.
   */
  #handleStepRefusal(refusal: WriteRefusal): Failure {
    const ranNothing = isUnauthorizedSql(refusal.code);
    return ranNothing ? failureOf(refusal) : this.abort(transactionLost(refusal));
  }

  /** Gives up the transaction. Returns `reason`, with which later statements fail too. */
  abort(reason: Failure): Failure {
    this.#releaseWriter();
    const transaction = this.#transaction;
    this.#state = transaction ? { kind: 'lost', transaction, reason } : { kind: 'failed', reason };
    return reason;
  }

  /** Rolls back without waiting: if the leader is gone, that would only delay the response. */
  #releaseWriter(): void {
    if (!this.isAutocommit) void this.#sendControl('transaction-rollback');
  }

  /** Closes the stream, because later statements may depend on whether the write has committed. */
  #outcomeUnknown({ message }: WriteRefusal): Failure {
    this.#isClosed = true;
    const failure = this.abort(new Failure('OUTCOME_UNKNOWN', describeUnknownOutcome(message)));
    // If the claim stayed, a later `checkBaton` could fail and tell the client that nothing of this
    // request ran. Dropping it is safe, because a closed stream runs nothing more.
    this.#claim = undefined;
    return failure;
  }

  async #sendControl<
    Kind extends 'transaction-commit' | 'transaction-rollback' | 'transaction-claim',
  >(kind: Kind, claim = this.#claim): Promise<Answer<Kind>> {
    const transactionId = this.#transaction?.id ?? '';
    const reply = await this.#client.send<Kind>({ kind, transactionId, claim });
    if (reply.kind !== 'refused') this.#claim = undefined;
    return reply;
  }

  #send<Kind extends SqlRequest['kind']>(
    kind: Kind,
    bound: readonly BoundSql[],
    options: SendOptions = {},
  ): Promise<Answer<Kind>> {
    const unset = this.#findUnsetCounter(bound);
    if (unset === undefined) return this.#translateAndSend(kind, bound, options);
    return andThen(unset, (found) => {
      if (found === undefined) return this.#translateAndSend(kind, bound, options);
      const refusal = refused('statement_refused', found.message);
      this.#client.counted(failureOf(refusal), refusal.code);
      if (kind === 'request') this.#client.attempt?.noteRefusal(refusal.message);
      return Promise.resolve(refusal);
    });
  }

  #findUnsetCounter(bound: readonly BoundSql[]): Awaitable<UnsetCounter | undefined> {
    // After a script, the transaction's connection may know more than the stream.
    if (this.#transaction?.hasRunScript || !bound.some(callsCounters)) return undefined;
    const texts = bound.map(({ sql }) => sql.text);
    return this.#client.inSlices(findUnsetCounter(texts, writtenOf(this.connection.counters)));
  }

  #translateAndSend<Kind extends SqlRequest['kind']>(
    kind: Kind,
    bound: readonly BoundSql[],
    options: SendOptions,
  ): Promise<Answer<Kind>> {
    const { changesFrom = 'stream' } = options;
    const total = this.#transaction?.totalBefore ?? this.connection.counters.total;
    const translation = this.#client.inSlices(
      this.connection.translateAll(bound, changesFrom, total),
    );
    return andThen(translation, (sql) => this.#sendSql(kind, sql, options));
  }

  #sendSql<Kind extends SqlRequest['kind']>(
    kind: Kind,
    { texts, statements }: Sql,
    options: SendOptions,
  ): Promise<Answer<Kind>> {
    const { atomic: transaction = false, hasUserLevel = false, isBulk, concurrency } = options;
    const transactionId = this.#transaction?.id;
    const foreignKeys = this.connection.foreignKeysOverride;
    const guardsReplace = this.connection.guardsReplace;
    const claim = this.#claim;
    const request = {
      kind,
      texts,
      statements,
      transaction,
      transactionId,
      claim,
      foreignKeys,
      guardsReplace,
      isBulk,
      concurrency,
    };
    if (claim === undefined) return this.#client.send<Kind>(request, hasUserLevel);
    return this.#client.send<Kind>(request).then((reply) => this.#settleClaim(reply));
  }

  #settleClaim<Reply extends { readonly kind: string }>(reply: Reply): Awaitable<Reply> {
    // A refusal does not tell whether the baton is valid: the leader may have rejected the claim,
    // accepted it and refused the statement, or never seen the call.
    if (reply.kind === 'refused') return this.checkBaton().then(() => reply);
    this.#claim = undefined;
    return reply;
  }
}

const callsCounters = ({ sql }: BoundSql): boolean => mayCallCounters(sql.text);

/**
 * Whether the leader is likely to run a statement with BEGIN. An estimate of the size is enough:
 * the leader skips a statement that is too large, and that is then sent again by itself.
 */
const mayGoWithBegin = (statement: BoundSql): boolean => {
  const { kind } = statement.sql;
  if (kind !== 'read' && kind !== 'write' && kind !== 'savepoint') return false;
  return estimatedBytesOf(statement) <= firstStepBytesMax;
};
