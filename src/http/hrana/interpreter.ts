// Interprets the requests of one pipeline or cursor on a stream, and renders their responses.
// The conditions of a batch are evaluated here and never enter the log.
//
// Responses are generated in pieces. Rows are read only as fast as a transport takes them, and a
// transport that stops early must call the generator's `return`, as `for await` does. Otherwise an
// unfinished read would keep its reader's snapshot.
//
// `closesNext` says that the client closes the stream after a request, with no SQL in between. A
// script can then run as one write, and a pragma at the end of the request would have no effect.

import { unreachable } from '#base/invariant.ts';
import { andThen } from '#base/io/awaitable.ts';
import { statementsMax } from '#base/limits.ts';
import { Pace, type Sliced } from '#base/sliced.ts';
import { isChange, type Role, unusedSettingRefusal, unusedSettings } from '#db/sql/unused-state.ts';
import { responseSliceBytes } from '#http/limits.ts';
import { resultLostCode } from '#http/service/writes.ts';
import { bulkStepTarget } from '#protocol/bulk-step.ts';
import type { Value } from '#protocol/command.ts';
import { initialPragmas } from './batons.ts';
import { isDataStatement } from './counters.ts';
import type { DataClient } from './data-client.ts';
import {
  type BatchStep,
  type Condition,
  Failure,
  type HranaStatement,
  type JsonOrFailure,
  type SqlSource,
  type StreamRequest,
} from './messages.ts';
import {
  emptyOutput,
  interruptedResultEnd,
  isLast,
  type Output,
  renderEntries,
  renderResult,
} from './results.ts';
import { withScriptJoined, withWritesJoined } from './script-joining.ts';
import { type ClassifiedSql, noOperation, parameterNames, splitSql } from './sql-text.ts';
import {
  type BoundSql,
  estimatedBytesOf,
  type PendingStep,
  type Series,
  type Stream,
} from './stream.ts';

/** What a transport puts around the response to a request. */
export interface Envelope {
  /** The first members of the message, each with a trailing comma. */
  readonly members: string;
  /** The `type` of the message after a success, and after a failure. */
  readonly ok: string;
  readonly error: string;
}

const pipelineEnvelope: Envelope = { members: '', ok: 'ok', error: 'error' };

/** An output and the index of its step. Skipped steps have none. */
type StepOutput = readonly [step: number, output: Output];

type Outputs = Series<Output>;

/** How a step of a batch has ended. */
type StepOutcome = 'ok' | 'error' | 'skipped';

interface BoundStep {
  readonly condition: Condition | undefined;
  /** A failure to parse or bind is kept, because it counts only if the step's condition holds. */
  readonly statement: BoundSql | Failure;
  readonly wantRows: boolean;
}

const manyStatements = new Failure(
  'SQL_MANY_STATEMENTS',
  'The SQL text has more than one statement; use batch() or executeMultiple()',
);
const tooManyStatements = new Failure(
  'BODY_TOO_LARGE',
  `One request may run at most ${statementsMax} statements; split it`,
);
const tooManyScripts = new Failure(
  'SQLITE_BUSY',
  'Too many long scripts and unread results are in progress; try again',
);
/**
 * The memory of one parsed statement. Its text may have only two characters, so the charge for the
 * request's body does not cover a script of many.
 */
const parsedStatementBytes = 100;
const tooMuchSql = (charactersMax: number): Failure =>
  new Failure(
    'BODY_TOO_LARGE',
    `One request may run at most ${charactersMax} characters of SQL, counting a stored text each time it is used; split it`,
  );
/**
 * Refuses the pragma as the last statement of a stream. If it succeeded, `drizzle-kit push` would
 * go on to rebuild a table on other streams, and fail half-way if that table has child rows.
 */
const foreignKeysOffIneffective = new Failure(
  'SQLITE_AUTH',
  'PRAGMA foreign_keys=OFF ends with its stream, so later statements would still cascade deletes; use migrate(), executeMultiple() or executescript(), or drizzle-kit generate and migrate instead of push',
);

/**
 * Serves one HTTP request, or one request on a WebSocket. Limits on SQL apply to all of that.
 * Errors of statements become part of the response. Methods throw only what `Stream` does.
 */
export class Interpreter {
  readonly #stream: Stream;
  readonly #client: DataClient;
  /** A stored text can be used many times, and is tokenized once. */
  readonly #parsed = new Map<string, readonly ClassifiedSql[]>();
  #parameters: Map<ClassifiedSql, readonly (string | null)[]> | undefined;
  #statementCount = 0;
  #sqlCharacters = 0;
  /** Set once the request has exceeded a limit on its size. */
  #tooLarge: Failure | undefined;
  /** Shrinks when bulk steps stop early, because their remaining statements are sent in vain. */
  #bulkLengthMax: number = bulkStepTarget.statements;
  #cursorSteps: readonly BoundStep[] = [];
  /** How many of `#cursorSteps` have yielded an entry or were skipped. */
  #begunSteps = 0;

  constructor(stream: Stream, client: DataClient) {
    this.#stream = stream;
    this.#client = client;
  }

  /** Yields the body of a pipeline's response. `tail` gives the members after `results`. */
  runPipeline(
    requests: readonly StreamRequest[],
    tail: () => Promise<string>,
  ): AsyncGenerator<string> {
    const lastBeforeClose = lastSqlBeforeClose(requests);
    const closesNext = (at: number) =>
      lastBeforeClose.has(at) || requests[at + 1]?.type === 'close';
    return this.respond(requests, pipelineEnvelope, closesNext, '{"results":[', tail);
  }

  /**
   * Runs the requests, and yields their JSON messages with commas between them. The `type` of a
   * message comes last, so that a request can still fail after some of its rows were sent. Short
   * pieces are joined, because each `yield` allocates promises.
   *
   * @param closesNext gets the index of a request
   * @param text precedes the first message
   * @param tail for a pipeline: gives the members after the array of messages, once all have run
   */
  async *respond(
    requests: readonly StreamRequest[],
    { members, ok, error }: Envelope,
    closesNext: (at: number) => boolean,
    text = '',
    tail?: () => Promise<string>,
  ): AsyncGenerator<string> {
    for (const [at, request] of requests.entries()) {
      if (this.#client.isTurnOver) await this.#client.yieldTurn();
      text += at === 0 ? `{${members}` : `,{${members}`;
      let hasBegun = false;
      let failure: Failure | undefined;
      for await (const part of this.run(request, closesNext(at))) {
        if (part instanceof Failure) {
          failure = part;
          break;
        }
        text += hasBegun ? part : `"response":{"type":"${request.type}"${part}`;
        hasBegun = true;
        if (text.length < responseSliceBytes) continue;
        yield text;
        text = '';
      }
      if (hasBegun) text += '},';
      text += failure ? `"type":"${error}","error":${JSON.stringify(failure)}}` : `"type":"${ok}"}`;
      if (text.length < responseSliceBytes) continue;
      yield text;
      text = '';
    }
    yield tail === undefined ? text : `${text}],${await tail()}}`;
  }

  /** Yields the entries of a cursor, as JSON, some at a time. */
  async *runCursor(batchSteps: readonly BatchStep[]): AsyncGenerator<readonly string[]> {
    const steps = await this.#client.inSlices(this.#bindBatch(batchSteps, false));
    if (steps instanceof Failure) return yield [JSON.stringify({ type: 'error', error: steps })];
    this.#cursorSteps = steps;
    for await (const [step, output] of this.#runBatch(steps)) {
      this.#begunSteps = step + 1;
      yield this.#client.inSlices(renderEntries(step, output));
    }
  }

  /** The steps of the cursor that have not begun, from which `Stream.batonBefore` predicts. */
  get pendingSteps(): readonly PendingStep[] {
    return this.#cursorSteps.slice(this.#begunSteps).map((step) => ({
      sql: sqlOf(step) ?? noOperation,
      isConditional: step.condition !== undefined,
    }));
  }

  /**
   * Runs a request, and yields the fields of its response that follow `type`, as pieces of JSON.
   * Each field has a leading comma. If a failure follows, the request has failed, whatever came
   * before.
   */
  run(request: StreamRequest, closesNext: boolean): Series<JsonOrFailure> {
    const closed = request.type === 'close' ? undefined : this.#stream.closedError;
    if (closed !== undefined) return [closed];
    if (request.type === 'execute') return this.#runExecute(request.statement, closesNext);
    if (request.type === 'batch') return this.#runBatchRequest(request.steps, closesNext);
    if (request.type === 'close') return [andThen(this.#stream.close(), () => '')];
    return [this.#runWithoutRows(request, closesNext)];
  }

  async *#runBatchRequest(
    batch: readonly BatchStep[],
    closesNext: boolean,
  ): AsyncGenerator<JsonOrFailure> {
    const steps = await this.#client.inSlices(this.#bindBatch(batch, closesNext));
    if (steps instanceof Failure) yield steps;
    else yield* batchField(steps.length, this.#runBatch(steps));
  }

  async *#runExecute(source: HranaStatement, closesNext: boolean): AsyncGenerator<JsonOrFailure> {
    const statement = await this.#client.inSlices(this.#bind(source));
    if (statement instanceof Failure) return yield statement;
    const unused = closesNext ? this.#refuseUnusedSetting([statement.sql]) : undefined;
    if (unused !== undefined) return yield unused;
    let hasBegun = false;
    const outputs = this.#stream.execute(statement);
    const wanted = source.wantRows ? outputs : this.#applyWantRows(outputs, [source]);
    for await (const output of wanted) {
      if (output instanceof Failure) {
        if (hasBegun) yield interruptedResultEnd;
        yield output;
      } else {
        yield hasBegun ? renderResult(output) : `,"result":${renderResult(output)}`;
      }
      hasBegun = true;
    }
  }

  async #runWithoutRows(
    request: Exclude<StreamRequest, { readonly type: 'execute' | 'batch' | 'close' }>,
    closesNext: boolean,
  ): Promise<JsonOrFailure> {
    const stream = this.#stream;
    switch (request.type) {
      case 'sequence':
        return (await this.#runSequence(request.sql, closesNext)) ?? '';
      case 'describe': {
        const sql = onlyStatementOf(await this.#client.inSlices(this.#parse(request.sql)));
        if (sql instanceof Failure) return sql;
        const parameters = await this.#client.inSlices(this.#parametersOf(sql));
        return resultField(await stream.describe(sql, parameters));
      }
      case 'store_sql':
        return stream.storeSql(request.id, request.sql) ?? '';
      case 'close_sql':
        stream.closeSql(request.id);
        return '';
      case 'get_autocommit':
        // Python's client keeps this value after a failed COMMIT has closed its stream. If it were
        // false, the client would omit its next BEGIN, and each write would commit by itself.
        return `,"is_autocommit":${stream.noteAutocommit() || (closesNext && stream.isAborted)}`;
      default:
        return unreachable(request);
    }
  }

  /** Parses and binds all steps first, so that a batch beyond a limit fails before any has run. */
  *#bindBatch(
    batchSteps: readonly BatchStep[],
    closesNext: boolean,
  ): Sliced<readonly BoundStep[] | Failure> {
    const steps: BoundStep[] = [];
    const pace = new Pace();
    for (const { condition, statement } of batchSteps) {
      const charactersBefore = this.#sqlCharacters;
      const bound = yield* this.#bind(statement);
      steps.push({ condition, statement: bound, wantRows: statement.wantRows });
      const estimatedTokens = (this.#sqlCharacters - charactersBefore) >> 2;
      if (pace.isDue(1 + estimatedTokens + statement.namedArgs.length)) yield;
      if (this.#tooLarge !== undefined) return this.#tooLarge;
    }
    // A denied `PRAGMA foreign_keys=OFF` fails the whole batch. If only its own step failed, a
    // migration would continue with foreign keys on, and its deletes would cascade.
    const needsForeignKeysOff = steps.some((step) => disablesForeignKeys(sqlOf(step)));
    const denial = needsForeignKeysOff ? this.#client.checkForeignKeysOff() : undefined;
    if (denial !== undefined) return denial;
    if (!closesNext) return steps;
    // Our Python client repeats its connection's pragmas before each statement, whatever that is.
    const last = sqlOf(steps.at(-1));
    const statements = last?.kind === 'read' ? [last] : steps.map(sqlOf);
    return this.#refuseUnusedSetting(statements) ?? steps;
  }

  /** For the last statements of a stream. One that could not be bound is undefined. */
  #refuseUnusedSetting(statements: readonly (ClassifiedSql | undefined)[]): Failure | undefined {
    if (disablesForeignKeys(statements.at(-1))) return foreignKeysOffIneffective;
    if (!statements.some(isSetting)) return undefined;
    const unused = unusedSettings(statements.map(roleOf));
    const pragma = unused.find((one) => this.#stream.wouldChange(one));
    if (pragma === undefined) return undefined;
    const { reason, hint } = unusedSettingRefusal(pragma, 'stream');
    const failure = new Failure('SQLITE_AUTH', `${reason}; ${hint}`);
    return this.#client.counted(failure, 'statement_refused');
  }

  /**
   * Runs the steps whose conditions hold. One round of the loop can run several (see `#outputsOf`),
   * so the number of outcomes serves as the index of the current step.
   */
  async *#runBatch(steps: readonly BoundStep[]): AsyncGenerator<StepOutput> {
    const outcomes: StepOutcome[] = [];
    for (let step = steps[0]; step !== undefined; step = steps[outcomes.length]) {
      if (this.#client.isTurnOver) await this.#client.yieldTurn();
      if (step.condition !== undefined && !this.#evaluate(step.condition, outcomes)) {
        outcomes.push('skipped');
        continue;
      }

      const first = outcomes.length;
      const transaction = this.#stream.isAutocommit ? batchTransactionAt(steps, first) : undefined;
      const next = stepAfterBegin(steps, first);
      const bulk = this.#stream.holdsWriter ? bulkAt(steps, first, this.#bulkLengthMax) : undefined;
      let outputs = bulk ? await this.#runBulk(bulk) : this.#outputsOf(step, next, transaction);
      if (transaction !== undefined) outputs = this.#applyWantRows(outputs, transaction.steps);
      else if (bulk)
        outputs = this.#applyWantRows(outputs, steps.slice(first, first + bulk.length));
      else if (next !== undefined || !step.wantRows)
        outputs = this.#applyWantRows(outputs, steps.slice(first, first + 2));
      for await (const output of outputs) {
        yield [outcomes.length, output];
        if (isLast(output)) outcomes.push(output instanceof Failure ? 'error' : 'ok');
      }
      if (transaction === undefined) continue;

      // The transaction ran as one request, which has undone itself if it failed. Its ROLLBACK step
      // would find nothing to roll back, so it gets the result that the client expects instead.
      const hasPassedBegin = outcomes.length > first + 1;
      const isRolledBack = hasPassedBegin && outcomes.at(-1) === 'error';
      const rollbackStep = first + transaction.steps.length;
      while (outcomes.length < rollbackStep) outcomes.push('skipped');
      if (isRolledBack) yield [rollbackStep, emptyOutput];
      outcomes.push(isRolledBack ? 'ok' : 'skipped');
    }
  }

  async #runBulk(statements: readonly BoundSql[]): Promise<Outputs> {
    const outputs = await this.#stream.executeInBulk(statements);
    const length = outputs.length < statements.length ? outputs.length : this.#bulkLengthMax;
    this.#bulkLengthMax = Math.min(2 * length, bulkStepTarget.statements);
    return outputs;
  }

  /**
   * Runs as much as one call to the leader can: a whole `transaction`, or BEGIN with the `next`
   * statement, or else the one step. Every further call would keep other writes waiting.
   */
  #outputsOf(
    { statement }: BoundStep,
    next: BoundSql | undefined,
    transaction: BatchTransaction | undefined,
  ): Outputs {
    if (statement instanceof Failure) return [statement];
    if (transaction === undefined)
      return next ? this.#stream.beginWith(statement, next) : this.#stream.execute(statement);
    const statements = transaction.steps.slice(1, -1).map((step) => step.statement);
    const bindFailure = statements.find((inner) => inner instanceof Failure);
    if (bindFailure !== undefined) return [bindFailure];
    const bound = statements.filter((inner) => 'sql' in inner);
    return this.#stream.executeAtomically(bound, transaction.readOnly);
  }

  /**
   * Drops the rows of statements with `want_rows: false`. All parts of such a result become one,
   * with the columns of the first and the counts of the last.
   */
  async *#applyWantRows(
    outputs: Outputs,
    statements: readonly { readonly wantRows: boolean }[],
  ): AsyncGenerator<Output> {
    let at = 0;
    let cols: string | undefined;
    for await (const output of outputs) {
      if (at > 0 && this.#client.isTurnOver) await this.#client.yieldTurn();
      if (output instanceof Failure || statements[at]?.wantRows !== false) yield output;
      else {
        this.#client.release(output.rows.length);
        cols = output.cols ?? cols;
        if (isLast(output)) yield { cols, rows: '', counts: output.counts };
      }
      if (isLast(output)) at += 1;
    }
  }

  #evaluate(condition: Condition, results: readonly StepOutcome[]): boolean {
    switch (condition.type) {
      case 'ok':
      case 'error':
        return results[condition.step] === condition.type;
      case 'not':
        return !this.#evaluate(condition.cond, results);
      case 'and':
        return condition.conds.every((inner) => this.#evaluate(inner, results));
      case 'or':
        return condition.conds.some((inner) => this.#evaluate(inner, results));
      case 'is_autocommit':
        return this.#stream.noteAutocommit();
      default:
        return unreachable(condition);
    }
  }

  /** Runs a script and discards its rows. It stops at the first error, like sqlite3_exec(). */
  async #runSequence(source: SqlSource, closesNext: boolean): Promise<Failure | undefined> {
    const statements = await this.#client.inSlices(this.#parse(source));
    if (statements instanceof Failure) return statements;
    const unused = closesNext ? this.#refuseUnusedSetting(statements) : undefined;
    if (unused !== undefined) return unused;
    const isSelfContained = closesNext && this.#stream.isAutocommit;
    const script = isSelfContained ? withScriptJoined(statements) : undefined;
    for (const sql of script ?? withWritesJoined(statements)) {
      if (this.#client.isTurnOver) await this.#client.yieldTurn();
      for await (const output of this.#stream.execute({ sql, args: [] })) {
        if (!(output instanceof Failure)) this.#client.release(renderResult(output).length);
        else if (output.code !== resultLostCode) return output;
      }
    }
    return undefined;
  }

  /** Returns the statements of a text, and counts them against the limits of the request. */
  *#parse(source: SqlSource): Sliced<readonly ClassifiedSql[] | Failure> {
    if (this.#tooLarge !== undefined) return this.#tooLarge;
    const text = typeof source === 'string' ? source : this.#stream.storedSql(source);
    if (text instanceof Failure) return text;
    this.#sqlCharacters += text.length;
    if (this.#sqlCharacters > this.#client.sqlCharactersMax)
      return this.#refuseRest(tooMuchSql(this.#client.sqlCharactersMax));
    const known = this.#parsed.get(text);
    const statements = known ?? (yield* splitSql(text));
    this.#statementCount += statements.length;
    // Only scripts are charged. One statement for each text is in proportion to the request's body.
    const newBytes = known === undefined ? (statements.length - 1) * parsedStatementBytes : 0;
    if (this.#statementCount > statementsMax) return this.#refuseRest(tooManyStatements);
    if (newBytes > 0 && !this.#client.charge.keep(newBytes))
      return this.#refuseRest(tooManyScripts);
    this.#parsed.set(text, statements);
    const { attempt } = this.#client;
    if (attempt !== undefined) attempt.hasWrite ||= statements.some(({ kind }) => kind === 'write');
    return statements;
  }

  /** Fails all further SQL of the request. */
  #refuseRest(tooLarge: Failure): Failure {
    this.#tooLarge = tooLarge;
    this.#client.attempt?.noteRefusal(tooLarge.message);
    return tooLarge;
  }

  *#parametersOf(sql: ClassifiedSql): Sliced<readonly (string | null)[]> {
    this.#parameters ??= new Map();
    const names = this.#parameters.get(sql) ?? (yield* parameterNames(sql));
    this.#parameters.set(sql, names);
    return names;
  }

  /** Parses one statement, and puts its named arguments in the order of its parameters. */
  *#bind({ sql: source, args, namedArgs }: HranaStatement): Sliced<BoundSql | Failure> {
    const sql = onlyStatementOf(yield* this.#parse(source));
    if (sql instanceof Failure) return this.#client.counted(sql, 'bad_request');
    if (namedArgs.length === 0) return { sql, args };
    const byName = new Map(namedArgs);
    const values: Value[] = [];
    for (const [at, name] of (yield* this.#parametersOf(sql)).entries()) {
      const named = name === null ? undefined : namedValue(byName, name);
      // Not `??`, which would take SQL's NULL for a missing value.
      const value = named === undefined ? args[at] : named;
      if (value === undefined) {
        const failure = new Failure('ARGS_INVALID', `Parameter ${at + 1} has no value`);
        return this.#client.counted(failure, 'bad_request');
      }
      values.push(value);
    }
    return { sql, args: values };
  }
}

/** The argument for a parameter such as `:id`, which a client may also send as `id`. */
const namedValue = (byName: ReadonlyMap<string, Value>, name: string): Value | undefined =>
  byName.has(name) ? byName.get(name) : byName.get(name.slice(1));

/**
 * Recognizes `rollback()` of Python's client. That client keeps its baton after an HTTP error, so
 * this must succeed on an expired stream, or a leader change would break the connection for good.
 */
export const isFinalRollback = ([first, ...others]: readonly StreamRequest[]): boolean => {
  if (first?.type !== 'batch' || first.steps.length !== 1) return false;
  return (
    /^ROLLBACK;?$/.test(String(first.steps[0]?.statement.sql)) &&
    others.map(({ type }) => type).join() === 'get_autocommit,close'
  );
};

/**
 * Whether `closesNext` can change how a request runs. A WebSocket has to wait for the next message
 * to know that value, which would needlessly delay all other requests.
 */
export function* dependsOnClose(request: StreamRequest): Sliced<boolean> {
  if (request.type === 'sequence') return true;
  if (request.type !== 'execute' && request.type !== 'batch') return false;
  // COMMIT and ROLLBACK may follow the last statement of a batch.
  for (const { statement } of request.type === 'batch' ? request.steps.slice(-3) : [request]) {
    const text = String(statement.sql);
    const [sql] = /pragma/i.test(text) ? yield* splitSql(text) : [];
    if (sql?.sets !== undefined && isChange(sql.sets, initialPragmas)) return true;
  }
  return false;
}

/** The indexes of the last request that runs SQL before `close`, and of the settings before it. */
const lastSqlBeforeClose = (requests: readonly StreamRequest[]): ReadonlySet<number> => {
  const indexes = new Set<number>();
  for (let at = requests.findIndex(({ type }) => type === 'close') - 1; at >= 0; at--) {
    const type = requests[at]?.type;
    if (type !== 'execute' && type !== 'batch' && type !== 'sequence') continue;
    const isLoneSetting = isSettingRequest(requests[at]);
    if (indexes.size === 0 || isLoneSetting) indexes.add(at);
    if (!isLoneSetting) break;
  }
  return indexes;
};

const isSettingRequest = (request: StreamRequest | undefined): boolean =>
  request?.type === 'execute' && /^\s*PRAGMA\s+\w+\s*=/i.test(String(request.statement.sql));

const isSetting = (sql: ClassifiedSql | undefined): boolean => sql?.sets !== undefined;

const roleOf = (sql: ClassifiedSql | undefined): Role =>
  sql?.sets ?? (/^(?:begin|commit|rollback|savepoint)$/.test(sql?.kind ?? '') ? 'control' : 'use');

const onlyStatementOf = (
  statements: readonly ClassifiedSql[] | Failure,
): ClassifiedSql | Failure => {
  if (statements instanceof Failure) return statements;
  return statements.length > 1 ? manyStatements : (statements[0] ?? noOperation);
};

const disablesForeignKeys = (sql: ClassifiedSql | undefined): boolean =>
  sql?.kind === 'setting' && sql.name === 'foreign_keys' && sql.isOn === false;

const sqlOf = (step: BoundStep | undefined): ClassifiedSql | undefined =>
  step === undefined || step.statement instanceof Failure ? undefined : step.statement.sql;

interface BatchTransaction {
  /** From BEGIN to COMMIT. */
  readonly steps: readonly BoundStep[];
  readonly readOnly: boolean;
}

/**
 * Recognizes what clients send for `batch()` and `migrate()`: BEGIN, then statements and COMMIT,
 * each if the step before it succeeded, then ROLLBACK unless COMMIT succeeded.
 */
const batchTransactionAt = (
  steps: readonly BoundStep[],
  first: number,
): BatchTransaction | undefined => {
  const begin = sqlOf(steps[first]);
  if (begin?.kind !== 'begin') return undefined;
  for (let at = first + 1; requiresSuccessOf(at - 1, steps[at]?.condition); at++) {
    const kind = sqlOf(steps[at])?.kind;
    // A step that could not be bound has no kind. `#outputsOf` fails the transaction for it.
    if (kind === undefined || kind === 'read' || kind === 'write' || kind === 'setting') continue;
    // A reader has no savepoints. A read-only transaction with one therefore runs step by step, so
    // that the stream can answer those statements itself.
    if (kind === 'savepoint' && !begin.readOnly) continue;
    if (kind !== 'commit' || !isRollbackUnlessSuccessOf(at, steps[at + 1])) return undefined;
    return { steps: steps.slice(first, at + 1), readOnly: begin.readOnly };
  }
  return undefined;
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
  if (first + 1 === steps.length) return undefined;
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

const resultField = (result: JsonOrFailure): JsonOrFailure =>
  result instanceof Failure ? result : `,"result":${result}`;

/**
 * Yields the `result` of a batch. A step cannot have both rows and an error, so one that fails
 * after some of its rows were sent fails the whole request. The other steps still run.
 */
async function* batchField(
  stepCount: number,
  outputs: AsyncIterable<StepOutput>,
): AsyncGenerator<JsonOrFailure> {
  const errors = Array<string>(stepCount).fill('null');
  let interruption: Failure | undefined;
  // The number of elements of `step_results` so far. A skipped or failed step has null there.
  let begunSteps = 0;
  yield ',"result":{"step_results":[';
  for await (const [step, output] of outputs) {
    const hasBegun = step < begunSteps;
    if (output instanceof Failure) {
      errors[step] = JSON.stringify(output);
      if (!hasBegun) continue;
      interruption ??= output;
      yield interruptedResultEnd;
    } else if (hasBegun) yield renderResult(output);
    else {
      const separator = begunSteps > 0 ? ',' : '';
      const nullsBefore = 'null,'.repeat(step - begunSteps);
      yield `${separator}${nullsBefore}${renderResult(output)}`;
      begunSteps = step + 1;
    }
  }
  const nullsAfter = ',null'.repeat(stepCount - begunSteps);
  const lastElements = begunSteps > 0 ? nullsAfter : nullsAfter.slice(','.length);
  yield `${lastElements}],"step_errors":[${errors.join()}]}`;
  if (interruption !== undefined) yield interruption;
}
