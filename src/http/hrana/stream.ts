// A Hrana stream: the protocol's version of a SQLite connection. It has stored SQL texts, a few
// pragmas and at most one transaction. Between HTTP requests the leader keeps what a baton cannot
// carry, under a random key that serves one user once. A stream that can read without the leader is
// kept by the API server that serves its reads. See docs/guides/orms.md.
//
// A stream that is resumed from the baton of a transaction does not ask the leader first. Its calls
// carry a claim instead, until one succeeds. Nothing else runs, and no response is sent, before the
// leader has accepted that claim.

import { randomUUID } from 'node:crypto';
import { CodedError, type ErrorCode } from '#errors.ts';
import { isDenial } from '#http/service/caller.ts';
import { type SqlRequest, TextTable } from '#http/service/data-request.ts';
import { unreachable } from '#invariant.ts';
import { type Awaitable, andThen } from '#io/awaitable.ts';
import { cryptoRandom } from '#io/random.ts';
import { firstStepBytesMax } from '#limits.ts';
import type { Sql, Statement, Value } from '#protocol/command.ts';
import { type BatonClaim, firstBatonToken, holderOf, newRoutedId } from '#protocol/forward.ts';
import { Pace, type Sliced } from '#protocol/sliced.ts';
import type { WriteRefusal } from '#protocol/write-request.ts';
import {
  type Baton,
  type CarriedTransaction,
  fitsInBaton,
  type IdleState,
  initialPragmas,
} from './batons.ts';
import {
  type StreamCounters,
  countersAfter,
  initialCounters,
  withCounters,
  withOriginalColumnNames,
} from './counters.ts';
import { type DataReply, type DataClient, failureOf } from './data-client.ts';
import { Failure, type JsonOrFailure } from './messages.ts';
import { decodeOutputs, emptyOutput, type Output } from './results.ts';
import { firstKeyword, noOperation, type ClassifiedSql } from './sql-text.ts';

/** A statement with the values of its parameters, by position. */
export interface BoundSql {
  readonly sql: ClassifiedSql;
  readonly args: readonly Value[];
}

/** Values for `for await`. */
export type Series<Item> = AsyncIterable<Item> | Iterable<Awaitable<Item>>;

interface Transaction {
  readonly id: string;
  readonly readOnly: boolean;
  /** total_changes() at BEGIN. */
  readonly totalBefore: string;
  /** For its next baton; absent until one was used. See transactions/baton-tokens.ts. */
  readonly token?: string;
}

/**
 * In the last two states, statements fail with `reason` until ROLLBACK. Otherwise those meant for
 * the transaction would commit one by one.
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
  /** BEGIN failed, or SQL rolled back. This also ends with `noteAutocommit`. */
  | { readonly kind: 'failed'; readonly reason: Failure };

/** A stream between requests, as JSON. A node of the previous release may resume it. */
interface SavedStream extends IdleState {
  readonly stored?: readonly (readonly [number, string])[];
  readonly transaction?: Transaction | undefined;
  readonly aborted?: { readonly code: string; readonly message: string } | undefined;
}

/** `ended`: the transaction was lost, or could not begin. Only BEGIN reports the limits. */
export interface TransactionStatus {
  readonly state: 'none' | 'open' | 'ended';
  readonly idle_ms?: number;
  readonly total_ms?: number;
  readonly block_ms?: number;
}

type TransactionLimits = Omit<TransactionStatus, 'state'>;

/** The part of a read that one reply holds. */
interface Chunk {
  readonly outputs: readonly Output[];
  readonly rest?: Extract<DataReply, { readonly kind: 'results' }>['rest'];
}

/** A step of a batch that has yet to run. */
export interface PendingStep {
  readonly sql: ClassifiedSql;
  readonly isConditional: boolean;
}

const initialState: IdleState = { pragmas: initialPragmas, counters: initialCounters };
const autocommit: State = { kind: 'autocommit' };

const stateFrom = ({ transaction, aborted }: SavedStream): State => {
  if (aborted === undefined) return transaction ? { kind: 'open', transaction } : autocommit;
  const reason = new Failure(aborted.code, aborted.message);
  return transaction ? { kind: 'lost', transaction, reason } : { kind: 'failed', reason };
};

/** `@libsql/client` stores at most 30 texts of 5,000 characters. */
const storedTextsMax = 150;
const storedCharactersMax = 1024 * 1024;
const smallStateLength = 32 * 1024;

/** A COMMIT whose response was lost is repeated until the next leader knows its outcome. */
const commitRetryMs = 200;
const commitRetryMsMax = 20_000;

const sqlError = (message: string): Failure => new Failure('SQLITE_ERROR', message);
const syntaxError = (sql: ClassifiedSql): Failure => sqlError(`syntax error in ${firstKeyword(sql)}`);
const readOnlyViolation = new Failure('SQLITE_READONLY', 'attempt to write a readonly database');
const foreignKeyViolation = new Failure('SQLITE_CONSTRAINT', 'FOREIGN KEY constraint failed');
const databaseLocked = new Failure('SQLITE_BUSY', 'database is locked');
const streamClosed = new Failure('STREAM_CLOSED', 'The stream is closed; open a new one');
const tooLarge = new Failure(
  'RESPONSE_TOO_LARGE',
  'Too many large results are unread; select fewer rows, or try again later',
);
const rolledBack = new Failure(
  'TRANSACTION_CLOSED',
  'A statement has rolled the transaction back, so this one did not run; roll back and start again',
);
const bareSavepoint = sqlError('savepoints need a transaction here; send BEGIN first');

/** The baton is unknown, used or another user's. Nothing of its request has taken effect. */
export class ExpiredBaton extends Error {}

const notResumed = ({ code, message }: WriteRefusal): CodedError =>
  new CodedError(
    code,
    `The stream could not be resumed, so nothing of this request ran (${message})`,
  );

/** After `resume`, any method that calls the leader may throw what `checkBaton` does. */
export class Stream {
  #client: DataClient;
  readonly #storedTexts: Map<number, string>;
  /** The request-scoped pragmas that are on. */
  #pragmas: readonly string[];
  #counters: StreamCounters;
  #state: State;
  #isClosed = false;
  /** Set until the leader is known to have accepted the baton. */
  #claim: BatonClaim | undefined;

  private constructor(client: DataClient, saved: SavedStream) {
    this.#client = client;
    this.#storedTexts = new Map(saved.stored);
    this.#pragmas = saved.pragmas;
    this.#counters = saved.counters;
    this.#state = stateFrom(saved);
  }

  static create(client: DataClient): Stream {
    const pragmas = client.startsWithoutForeignKeys ? [] : initialPragmas;
    return new Stream(client, { pragmas, counters: initialCounters });
  }

  /** @throws ExpiredBaton; CodedError if the leader cannot be asked */
  static async resume(client: DataClient, { key, state, transaction }: Baton): Promise<Stream> {
    let stream = key === undefined ? undefined : await Stream.#take(client, key);
    stream ??= transaction
      ? Stream.#carriedIn(client, transaction)
      : state && new Stream(client, state);
    if (stream === undefined) throw new ExpiredBaton();
    // The user may have been given table rules since it turned foreign keys off.
    if (!stream.#foreignKeys && client.checkForeignKeysOff() !== undefined)
      throw new ExpiredBaton();
    return stream;
  }

  static #carriedIn(client: DataClient, carried: CarriedTransaction): Stream {
    const { id, token, totalBefore, pragmas, counters } = carried;
    const nextToken = randomUUID();
    const transaction = { id, readOnly: false, totalBefore, token: nextToken };
    const stored = carried.stored.map((text) => [text.id, text.sql] as const);
    const stream = new Stream(client, { pragmas, counters, stored, transaction });
    stream.#claim = { token, nextToken, repeatsCommit: false };
    return stream;
  }

  static async #take(client: DataClient, key: string): Promise<Stream | undefined> {
    const reply = await client.send({ kind: 'stream-resume', baton: key });
    if (reply.kind === 'refused' && reply.code === 'transaction_ended') return undefined;
    if (reply.kind === 'refused') throw notResumed(reply);
    if (reply.json.length === 0) return undefined;
    const stream = new Stream(client, JSON.parse(reply.json.toString()) as SavedStream);
    // A few bytes of baton can bring a megabyte of stored SQL into memory.
    if (reply.json.length > smallStateLength && !client.charge.keep(reply.json.length)) {
      await stream.close();
      throw new CodedError('queue_full', 'Too many large streams are in use; open a new one');
    }
    return stream;
  }

  /**
   * Has the leader accept the baton, unless a call has shown that already.
   *
   * @throws ExpiredBaton; CodedError if the leader cannot be asked. The stream is then closed.
   */
  async checkBaton(): Promise<void> {
    if (this.#claim === undefined) return;
    const reply = await this.#sendControl('transaction-claim');
    if (reply.kind === 'results') return;
    // No rollback, because the transaction may go on with a later baton.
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
  async suspend(sentBaton?: Baton): Promise<Baton | null> {
    // Otherwise each BEGIN that a crashed application left waiting would block writes in turn.
    const isAbandoned = !this.isAutocommit && this.#client.isHalfClosed;
    if (isAbandoned || this.closedError !== undefined) {
      await this.close();
      return null;
    }
    if (this.#claim !== undefined) await this.checkBaton();
    // By its next request the client knows that BEGIN failed, but not that a statement rolled back.
    if (this.#abortReason?.code !== rolledBack.code) this.noteAutocommit();
    const baton = sentBaton ?? this.#transactionBaton() ?? this.batonBefore([]);
    if (baton.key === undefined) return baton;
    const saved: SavedStream = {
      stored: [...this.#storedTexts],
      pragmas: this.#pragmas,
      counters: this.#counters,
      transaction: this.#transaction,
      aborted: this.#abortReason,
    };
    const state = JSON.stringify(saved);
    const reply = await this.#client.send({ kind: 'stream-save', baton: baton.key, state });
    // The results must still be delivered. The next request will find the stream expired.
    if (reply.kind === 'refused') this.#releaseWriter();
    return baton;
  }

  /** Undefined unless the stream holds the writer, and a baton can carry all of its state. */
  #transactionBaton(): Baton | undefined {
    if (this.#state.kind !== 'open' || !this.#client.mayIssueTransactionBatons) return undefined;
    const { id, readOnly, totalBefore, token = firstBatonToken } = this.#state.transaction;
    if (readOnly) return undefined;
    const stored = Array.from(this.#storedTexts, ([sqlId, sql]) => ({ id: sqlId, sql }));
    const pragmas = [...this.#pragmas];
    const transaction = { id, token, totalBefore, pragmas, counters: this.#counters, stored };
    return fitsInBaton(transaction) ? { transaction } : undefined;
  }

  /** Continues with another request of the same WebSocket. */
  servedBy(client: DataClient): this {
    this.#client = client;
    return this;
  }

  /** The baton for the state that the stream will have after these steps. */
  batonBefore(steps: readonly PendingStep[]): Baton {
    let isIdle = this.#state === autocommit;
    const staysUnchanged = isIdle && steps.every(({ sql }) => sql.kind === 'read');
    for (const { sql, isConditional } of steps) {
      if (sql.kind === 'begin') isIdle = false;
      if (sql.kind === 'commit' || sql.kind === 'rollback') isIdle ||= !isConditional;
    }
    const setsPragma = steps.some(({ sql }) => sql.kind === 'setting' && sql.isOn !== undefined);
    if (!isIdle || setsPragma || this.#storedTexts.size > 0) return { key: this.#newKey() };
    const pragmas = this.#pragmas;
    if (staysUnchanged) return { state: { pragmas, counters: this.#counters } };
    // A step may insert a row, and the present rowid would then name the wrong one.
    return { key: this.#newKey(), state: { pragmas, counters: initialCounters } };
  }

  #newKey(): string {
    const id = this.#transaction?.id;
    const holder = id === undefined ? this.#client.localHolder : holderOf(id);
    return holder === undefined ? randomUUID() : newRoutedId(holder, cryptoRandom);
  }

  /** Rolls back an open transaction. */
  close(): Awaitable<unknown> {
    this.#isClosed = true;
    return this.isAutocommit ? undefined : this.#rollback();
  }

  get closedError(): Failure | undefined {
    return this.#isClosed || this.#client.isDisconnected ? streamClosed : undefined;
  }

  get isAutocommit(): boolean {
    return this.#transaction === undefined;
  }

  /** `isAutocommit`, for a client that asks or sends BEGIN, and so expects no transaction. */
  noteAutocommit(): boolean {
    if (this.#state.kind === 'failed') this.#state = autocommit;
    return this.isAutocommit;
  }

  get holdsWriter(): boolean {
    return this.#state.kind === 'open' && !this.#state.transaction.readOnly;
  }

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

  storedSql(id: number): string | Failure {
    return (
      this.#storedTexts.get(id) ?? new Failure('SQL_NOT_FOUND', `No SQL text has the id ${id}`)
    );
  }

  storeSql(id: number, text: string): Failure | undefined {
    if (this.#storedTexts.has(id)) return new Failure('SQL_EXISTS', `The SQL id ${id} is in use`);
    let characters = text.length;
    for (const other of this.#storedTexts.values()) characters += other.length;
    if (this.#storedTexts.size >= storedTextsMax || characters > storedCharactersMax) {
      const limits = `${storedTextsMax} SQL texts and ${storedCharactersMax} characters`;
      return new Failure('SQL_STORE_TOO_MANY', `A stream stores at most ${limits}; send close_sql`);
    }
    this.#storedTexts.set(id, text);
    return undefined;
  }

  closeSql(id: number): void {
    this.#storedTexts.delete(id);
  }

  /** Runs one statement. */
  execute(statement: BoundSql): Series<Output> {
    const result = this.#resultUnlessRead(statement);
    if (result !== undefined) return [result];
    return this.#read([statement], this.isAutocommit);
  }

  /**
   * Runs a BEGIN that takes the writer and, if it can, the statement after it in the same call.
   * Yields the output of BEGIN, and that of `first` only if it has run.
   */
  async *beginWith(begin: BoundSql, first: BoundSql): AsyncGenerator<Output> {
    const canBegin = this.noteAutocommit() && this.closedError === undefined;
    if (!canBegin || !mayGoWithBegin(first) || this.#pragmaStatements().length > 0)
      return yield* this.execute(begin);
    yield* await this.#beginAndRun(first);
  }

  async #beginAndRun(first: BoundSql): Promise<readonly Output[]> {
    const isAlone = this.#counters.changes !== '0';
    const reply = await this.#send('transaction-open', [first], { isAlone });
    if (reply.kind === 'refused') return [this.#abort(beginFailure(reply))];
    const { json, error } = reply;
    const newline = json.indexOf('\n');
    this.#enterTransaction(newline < 0 ? json : json.subarray(0, newline), false);
    if (newline < 0) return [emptyOutput];
    return [emptyOutput, await this.#outputOfStep(first.sql, json.subarray(newline + 1), error)];
  }

  /** Runs a statement, unless that is for a reader to do. */
  #resultUnlessRead(statement: BoundSql): Awaitable<Output> | undefined {
    const { sql } = statement;
    if (sql.kind === 'begin') this.noteAutocommit();
    const failure = this.closedError ?? (sql.kind === 'rollback' ? undefined : this.#abortReason);
    if (failure !== undefined) return failure;
    const { holdsWriter } = this;
    switch (sql.kind) {
      case 'begin':
        return this.#begin(sql.readOnly);
      case 'commit':
        return this.#commit();
      case 'rollback':
        return this.#rollback();
      case 'malformed':
        return syntaxError(sql);
      case 'setting':
        if (this.isAutocommit && sql.isOn !== undefined) return this.#setPragma(sql.name, sql.isOn);
        return holdsWriter ? this.#runStep(statement) : undefined;
      case 'savepoint':
        if (this.isAutocommit) return bareSavepoint;
        return holdsWriter ? this.#runStep(statement) : emptyOutput;
      case 'write':
        if (this.isAutocommit) return this.#write([statement], false).then(onlyOutputOf);
        return holdsWriter ? this.#runStep(statement) : readOnlyViolation;
      case 'read':
        return holdsWriter ? this.#runStep(statement) : undefined;
      default:
        return unreachable(sql);
    }
  }

  /**
   * Runs a whole transaction as one request, which does not hold the writer. Yields the results
   * of BEGIN, the statements and COMMIT, up to the one that failed.
   */
  async *executeAtomically(
    statements: readonly BoundSql[],
    isReadOnly: boolean,
  ): AsyncGenerator<Output> {
    this.noteAutocommit();
    if (this.closedError !== undefined) return yield this.closedError;
    if (statements.some(({ sql }) => sql.kind === 'write'))
      return yield* isReadOnly ? [readOnlyViolation] : await this.#writeAtomically(statements);
    yield emptyOutput;
    try {
      for await (const output of this.#read(statements, isReadOnly)) {
        yield output;
        if (output instanceof Failure) return;
      }
    } finally {
      this.#endTransaction();
    }
    yield emptyOutput;
  }

  async #writeAtomically(statements: readonly BoundSql[]): Promise<readonly Output[]> {
    const results = await this.#write(statements, true);
    // The writer discards the results when a deferred key fails the commit.
    if (results === foreignKeyViolation)
      return [emptyOutput, ...statements.map(() => emptyOutput), results];
    if (results instanceof Failure) return [results];
    // A statement whose rows cannot be delivered has succeeded, and so has the commit.
    const failedIndex = results.findIndex(
      (result) => result instanceof Failure && result.code !== tooLarge.code,
    );
    return failedIndex < 0
      ? [emptyOutput, ...results, emptyOutput]
      : [emptyOutput, ...results.slice(0, failedIndex + 1)];
  }

  /** Returns a DescribeResult. */
  async describe(sql: ClassifiedSql, parameters: readonly (string | null)[]): Promise<JsonOrFailure> {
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
      for await (const output of this.execute({ sql, args: [] })) {
        if (output instanceof Failure) return output;
        return JSON.parse(output.cols ?? '[]') as readonly unknown[];
      }
    }
    if (this.#abortReason !== undefined) return this.#abortReason;
    const asSent = { texts: [sql.text], statements: [{ text: 0, positional: [], named: [] }] };
    const reply = await this.#sendSql('describe', asSent, false, this.isAutocommit && reads);
    if (reply.kind === 'refused') return this.#handleReadRefusal(reply);
    const columns = JSON.parse(reply.json.toString()) as readonly unknown[] | string;
    return typeof columns === 'string' ? sqlError(columns) : columns;
  }

  get #foreignKeys(): boolean {
    return this.#pragmas.includes('foreign_keys');
  }

  /** Undefined leaves them off as the cluster has them, which table rules do not forbid. */
  get #foreignKeysOverride(): boolean | undefined {
    return this.#foreignKeys || (this.#client.startsWithoutForeignKeys ? undefined : false);
  }

  #setPragma(name: string, isOn: boolean): Output {
    const denial =
      name === 'foreign_keys' && !isOn ? this.#client.checkForeignKeysOff() : undefined;
    if (denial !== undefined) return denial;
    const others = this.#pragmas.filter((other) => other !== name);
    this.#pragmas = isOn ? [...others, name] : others;
    return emptyOutput;
  }

  /** Every log entry starts with default pragmas, so the stream's own have to precede its SQL. */
  #pragmaStatements(): BoundSql[] {
    const names = this.#pragmas.filter((name) => name !== 'foreign_keys');
    return names.map((name) => ({ sql: { kind: 'read', text: `PRAGMA ${name} = ON` }, args: [] }));
  }

  /** Returns the text to send, and records a pragma that is set inside a transaction. */
  #translateSetting(sql: Extract<ClassifiedSql, { readonly kind: 'setting' }>): string {
    const { name, isOn } = sql;
    if (isOn === undefined) return `SELECT ${Number(this.#pragmas.includes(name))} AS ${name}`;
    // As in SQLite, this one does nothing inside a transaction.
    if (name === 'foreign_keys') return noOperation.text;
    this.#setPragma(name, isOn);
    return sql.text;
  }

  /** @param isAlone see `withCounters` */
  *#translateAll(bound: readonly BoundSql[], isAlone: boolean): Sliced<Sql> {
    const { rowid, changes, total } = this.#counters;
    const counters = { rowid, changes, total: this.#transaction?.totalBefore ?? total };
    // A batch can name one large stored text many times.
    const indexes = new Map<ClassifiedSql, number>();
    const table = new TextTable();
    const statements: Statement[] = [];
    const pace = new Pace();
    for (const { sql, args } of bound) {
      const text =
        sql.kind === 'setting'
          ? table.indexOf(this.#translateSetting(sql))
          : (indexes.get(sql) ?? table.indexOf(yield* withCounters(sql, counters, isAlone)));
      indexes.set(sql, text);
      statements.push({ text, positional: args, named: [] });
      if (pace.isDue(1 + (sql.text.length >> 2))) yield;
    }
    return { texts: table.texts, statements };
  }

  /** Yields the results of reads in one snapshot, and fetches rows only as they are taken. */
  async *#read(statements: readonly BoundSql[], hasUserLevel: boolean): AsyncGenerator<Output> {
    let chunk = await this.#chunkOf(this.#send('query', statements, { hasUserLevel }));
    const { rest } = chunk;
    try {
      for (;;) {
        for (const output of chunk.outputs) yield output;
        // The rest belongs to the last result, which may not have fitted.
        if (chunk.rest === undefined || chunk.outputs.at(-1) instanceof Failure) return;
        chunk = await this.#chunkOf(chunk.rest.next());
      }
    } finally {
      rest?.close();
    }
  }

  /**
   * Keeps the reply out of `#read`, which may stay suspended and must hold only what is charged.
   */
  async #chunkOf(call: Promise<DataReply>): Promise<Chunk> {
    const reply = await call;
    if (reply.kind === 'refused') return { outputs: [this.#handleReadRefusal(reply)] };
    const { json, error, rest } = reply;
    if (error !== '') return { outputs: [sqlError(error)], rest };
    return andThen(this.#outputsOf(json, false), (outputs) => ({ outputs, rest }));
  }

  #outputsOf(json: Buffer, isWrite: boolean): Awaitable<readonly Output[]> {
    return this.#client.inSlices(decodeOutputs(json, (output) => this.#admit(output, isWrite)));
  }

  /** Runs statements, of which at least one writes, outside a transaction. */
  async #write(
    statements: readonly BoundSql[],
    atomic: boolean,
  ): Promise<readonly Output[] | Failure> {
    const pragmas = this.#pragmaStatements();
    const isAlone = statements.length === 1;
    const reply = await this.#send('request', pragmas.concat(statements), { atomic, isAlone });
    this.#endTransaction();
    if (reply.kind === 'refused')
      return reply.applied === 'unknown' ? this.#outcomeUnknown(reply) : writeFailure(reply);
    if (reply.rest !== undefined) {
      // A reader ran it: it was a read after all, in a form that `splitSql` does not recognize.
      reply.rest.close();
      return tooLarge;
    }
    if (reply.error === foreignKeyViolation.message) return foreignKeyViolation;
    const outputs = await this.#outputsOf(reply.json, true);
    const results = outputs.slice(pragmas.length);
    await this.#client.inSlices(this.#updateCounters(statements, results));
    if (reply.error === '') return results;
    // A script that fails inside its transaction also leaves that unfinished.
    return results.find((result) => result instanceof Failure) ?? sqlError(reply.error);
  }

  async #runStep(statement: BoundSql): Promise<Output> {
    // Until the transaction changes a row, its connection does not know the stream's changes().
    const isUnchanged = this.#counters.total === this.#transaction?.totalBefore;
    const isAlone = isUnchanged && this.#counters.changes !== '0';
    const reply = await this.#send('transaction-run', [statement], { isAlone });
    if (reply.kind === 'refused') return this.#handleStepRefusal(reply);
    return this.#outputOfStep(statement.sql, reply.json, reply.error);
  }

  async #outputOfStep(sql: ClassifiedSql, json: Buffer, error: string): Promise<Output> {
    const output = onlyOutputOf(await this.#outputsOf(json, sql.kind === 'write'));
    this.#counters = countersAfter(this.#counters, sql, output);
    if (error !== '') this.#endTransaction({ kind: 'failed', reason: rolledBack });
    return output;
  }

  *#updateCounters(statements: readonly BoundSql[], results: readonly Output[]): Sliced<void> {
    const pace = new Pace();
    for (const [at, { sql }] of statements.entries()) {
      const result = results[at];
      if (result !== undefined) this.#counters = countersAfter(this.#counters, sql, result);
      if (pace.isDue()) yield;
    }
  }

  /** Reserves memory for an output, or replaces it with an error. */
  #admit(output: Output, isWrite: boolean): Output {
    const note = isWrite ? '; the statement was executed, and this error undoes nothing' : '';
    if (output instanceof Failure) {
      const { code, message } = output;
      if (code === tooLarge.code) return new Failure(code, message + note);
      return this.#client.reserve(message.length)
        ? output
        : new Failure(code, 'The error message is too large');
    }
    const { cols, rows, counts } = output;
    if (!this.#client.reserve(rows.length + (cols?.length ?? 0)))
      return new Failure(tooLarge.code, tooLarge.message + note);
    return { cols: cols && withOriginalColumnNames(cols), rows, counts };
  }

  async #begin(isReadOnly: boolean): Promise<Output> {
    if (!this.isAutocommit) return sqlError('cannot start a transaction within a transaction');
    const reply = await (isReadOnly
      ? this.#client.send({ kind: 'read-begin' }, true)
      : this.#client.send({ kind: 'transaction-open', foreignKeys: this.#foreignKeysOverride }));
    if (reply.kind === 'refused') return this.#abort(beginFailure(reply));
    this.#enterTransaction(reply.json, isReadOnly);
    const pragmas = this.#pragmaStatements();
    if (isReadOnly || pragmas.length === 0) return emptyOutput;
    const pragmaReply = await this.#send('transaction-run', pragmas);
    return pragmaReply.kind === 'refused' ? this.#abort(transactionLost(pragmaReply)) : emptyOutput;
  }

  #enterTransaction(opened: Buffer, isReadOnly: boolean): void {
    const { id, ...limits } = JSON.parse(opened.toString()) as {
      readonly id: string;
    } & TransactionLimits;
    const transaction = { id, readOnly: isReadOnly, totalBefore: this.#counters.total };
    this.#state = { kind: 'open', transaction, limits };
  }

  async #commit(): Promise<Output> {
    if (this.isAutocommit) return sqlError('cannot commit - no transaction is active');
    let reply = await this.#sendControl('transaction-commit');
    if (reply.kind === 'refused' && reply.code === 'permission_denied') return failureOf(reply);
    if (reply.kind === 'refused' && reply.applied !== 'no') {
      const outcome = await this.#retryCommit();
      if (outcome === undefined) return this.#outcomeUnknown(reply);
      reply = outcome;
    }
    if (reply.kind === 'refused') {
      await this.checkBaton();
      const failure = this.#abort(transactionLost(reply));
      return reply.message.endsWith(foreignKeyViolation.message) ? foreignKeyViolation : failure;
    }
    this.#endTransaction();
    return emptyOutput;
  }

  /** A commit may be repeated. Refusals other than `transaction_ended` concern only the repeat. */
  async #retryCommit(): Promise<DataReply | undefined> {
    const untilMs = performance.now() + commitRetryMsMax;
    const claim = this.#claim && { ...this.#claim, repeatsCommit: true };
    while (performance.now() < untilMs && !this.#client.isDisconnected) {
      await new Promise((resolve) => setTimeout(resolve, commitRetryMs));
      const reply = await this.#sendControl('transaction-commit', claim);
      if (reply.kind === 'results') return reply;
      if (reply.code === 'transaction_ended' && reply.applied === 'no') return reply;
      if (isDenial(reply.code) || reply.code === 'killed') break;
    }
    return undefined;
  }

  /** With a valid baton it succeeds whatever the leader responds: no baton can commit now. */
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
    this.#setPragma('defer_foreign_keys', false);
  }

  #handleReadRefusal(refusal: WriteRefusal): Failure {
    return this.isAutocommit ? failureOf(refusal) : this.#handleStepRefusal(refusal);
  }

  /** Unless the authorizer refused it, the step may have run, and must not be committed later. */
  #handleStepRefusal(refusal: WriteRefusal): Failure {
    const ranNothing = refusal.code === 'statement_refused' || refusal.code === 'permission_denied';
    return ranNothing ? failureOf(refusal) : this.#abort(transactionLost(refusal));
  }

  #abort(reason: Failure): Failure {
    this.#releaseWriter();
    const transaction = this.#transaction;
    this.#state = transaction ? { kind: 'lost', transaction, reason } : { kind: 'failed', reason };
    return reason;
  }

  /** Does not wait, because the leader may be gone. */
  #releaseWriter(): void {
    if (!this.isAutocommit) void this.#sendControl('transaction-rollback');
  }

  #outcomeUnknown({ message }: WriteRefusal): Failure {
    this.#isClosed = true;
    const advice = 'The write may or may not have been committed; check before sending it again';
    const failure = this.#abort(new Failure('OUTCOME_UNKNOWN', `${advice} (${message})`));
    // Nothing more runs, and a check that fails now must not report that nothing ran.
    this.#claim = undefined;
    return failure;
  }

  async #sendControl(
    kind: 'transaction-commit' | 'transaction-rollback' | 'transaction-claim',
    claim = this.#claim,
  ): Promise<DataReply> {
    const reply = await this.#client.send({
      kind,
      transactionId: this.#transaction?.id ?? '',
      claim,
    });
    if (reply.kind === 'results') this.#claim = undefined;
    return reply;
  }

  #send(
    kind: SqlRequest['kind'],
    bound: readonly BoundSql[],
    { atomic = false, hasUserLevel = false, isAlone = bound.length === 1 } = {},
  ): Promise<DataReply> {
    const translation = this.#client.inSlices(this.#translateAll(bound, isAlone));
    return andThen(translation, (sql) => this.#sendSql(kind, sql, atomic, hasUserLevel));
  }

  #sendSql(kind: SqlRequest['kind'], sql: Sql, transaction: boolean, hasUserLevel: boolean) {
    const { texts, statements } = sql;
    const transactionId = this.#transaction?.id;
    const foreignKeys = this.#foreignKeysOverride;
    const request = { kind, texts, statements, transaction, transactionId, foreignKeys };
    return this.#claim === undefined
      ? this.#client.send(request, hasUserLevel)
      : this.#sendWithClaim(request);
  }

  async #sendWithClaim(request: SqlRequest): Promise<DataReply> {
    const reply = await this.#client.send({ ...request, claim: this.#claim });
    if (reply.kind === 'results') this.#claim = undefined;
    // A refusal may be due to the baton, or may have come before the leader saw that.
    else await this.checkBaton();
    return reply;
  }
}

const onlyOutputOf = (results: readonly Output[] | Failure): Output =>
  results instanceof Failure ? results : (results[0] ?? emptyOutput);

const mayGoWithBegin = ({ sql, args }: BoundSql): boolean => {
  if (sql.kind !== 'read' && sql.kind !== 'write' && sql.kind !== 'savepoint') return false;
  let size = sql.text.length;
  for (const value of args)
    size += typeof value === 'string' || value instanceof Uint8Array ? value.length : 1;
  return size <= firstStepBytesMax;
};

/** A write or BEGIN that has waited too long for the writer fails as it would in SQLite. */
const writeFailure = (refusal: WriteRefusal): Failure =>
  refusal.code === 'timeout' && refusal.applied === 'no' ? databaseLocked : failureOf(refusal);

const beginFailure = (refusal: WriteRefusal): Failure => {
  // The first statement gets the error that a later one would.
  if (refusal.code === 'statement_too_expensive') return transactionLost(refusal);
  // Even if it has begun, nothing can commit a transaction whose ID was lost.
  return writeFailure({ ...refusal, applied: 'no' });
};

const lossCodes: Partial<Record<ErrorCode, string>> = {
  timeout: 'TRANSACTION_TIMEOUT',
  unauthenticated: 'UNAUTHORIZED',
};

const transactionLost = ({ code, message }: WriteRefusal): Failure =>
  new Failure(
    lossCodes[code] ?? 'TRANSACTION_CLOSED',
    `Nothing of this transaction was committed; roll back and start again (${message})`,
  );
