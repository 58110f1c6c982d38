// Interprets the requests of one pipeline or cursor on a stream, and renders their responses.
// The conditions of a batch are evaluated here and never enter the log.
import { unreachable } from '#invariant.ts';
import { statementsMax } from '#limits.ts';
import type { Value } from '#protocol/command.ts';
import type { DataClient } from './data-client.ts';
import {
  type BatchStep,
  type Condition,
  emptyResult,
  Failure,
  type HranaStatement,
  type Result,
  type SqlSource,
  type StreamRequest,
} from './messages.ts';
import { joinStatements, noOperation, parameterNames, type Sql, splitSql } from './sql-text.ts';
import type { BoundSql, Stream } from './stream.ts';

/** One result per step of a batch. Skipped steps have none. */
type StepResults = readonly (Result | undefined)[];

interface BoundStep {
  readonly condition: Condition | undefined;
  readonly statement: BoundSql | Failure;
}

const manyStatements = new Failure(
  'SQL_MANY_STATEMENTS',
  'The SQL text has more than one statement; use batch() or executeMultiple()',
);
const tooManyStatements = new Failure(
  'BODY_TOO_LARGE',
  `One HTTP request may run at most ${statementsMax} statements; split it`,
);
const tooMuchSql = (charactersMax: number): Failure =>
  new Failure(
    'BODY_TOO_LARGE',
    `One HTTP request may run at most ${charactersMax} characters of SQL, counting a stored text each time it is used; split it`,
  );
/** `drizzle-kit push` would go on to rebuild a table on other streams, and lose its child rows. */
const foreignKeysOffIneffective = new Failure(
  'SQLITE_AUTH',
  'PRAGMA foreign_keys=OFF ends with its stream, so later statements would still cascade deletes; use migrate(), executeMultiple() or executescript(), or drizzle-kit generate and migrate instead of push',
);

export class Interpreter {
  readonly #stream: Stream;
  readonly #client: DataClient;
  /** A stored text can be used many times, and is tokenized once. */
  readonly #parsed = new Map<string, readonly Sql[]>();
  readonly #parameters = new Map<Sql, readonly (string | null)[]>();
  #statementCount = 0;
  #sqlCharacters = 0;
  /** Set once the request has exceeded a limit on its size. */
  #tooLarge: Failure | undefined;

  constructor(stream: Stream, client: DataClient) {
    this.#stream = stream;
    this.#client = client;
  }

  /** Returns the elements of a pipeline's `results`, as JSON. */
  async runPipeline(requests: readonly StreamRequest[]): Promise<string> {
    const results: string[] = [];
    const lastBeforeClose = lastSqlBeforeClose(requests);
    for (const [at, request] of requests.entries()) {
      await this.#client.yieldTurn();
      const closed = request.type === 'close' ? undefined : this.#stream.closedError;
      const closesNext = at === lastBeforeClose || requests[at + 1]?.type === 'close';
      const fields = closed ?? (await this.#run(request, closesNext));
      results.push(
        fields instanceof Failure
          ? `{"type":"error","error":${JSON.stringify(fields)}}`
          : `{"type":"ok","response":{"type":"${request.type}"${fields}}}`,
      );
    }
    return results.join(',');
  }

  /** Returns the entries of a cursor, one line of JSON each. */
  async runCursor(steps: readonly BatchStep[]): Promise<string> {
    const results = await this.#runBatch(steps, false);
    if (results instanceof Failure) return `${JSON.stringify({ type: 'error', error: results })}\n`;
    return results.map(cursorEntries).join('');
  }

  /** Returns the fields of the response that follow `type`, each with a leading comma. */
  async #run(request: StreamRequest, closesNext: boolean): Promise<Result> {
    const stream = this.#stream;
    switch (request.type) {
      case 'execute': {
        const statement = this.#bind(request.statement);
        if (statement instanceof Failure) return statement;
        if (closesNext && disablesForeignKeys(statement.sql)) return foreignKeysOffIneffective;
        return resultField(applyWantRows(await stream.execute(statement), request.statement));
      }
      case 'batch': {
        const results = await this.#runBatch(request.steps, closesNext);
        return resultField(results instanceof Failure ? results : batchResult(results));
      }
      case 'sequence':
        return (await this.#runSequence(request.sql, closesNext)) ?? '';
      case 'describe': {
        const sql = this.#parseOne(request.sql);
        if (sql instanceof Failure) return sql;
        return resultField(await stream.describe(sql, this.#parametersOf(sql)));
      }
      case 'store_sql':
        return stream.storeSql(request.id, request.sql) ?? '';
      case 'close_sql':
        stream.closeSql(request.id);
        return '';
      case 'get_autocommit':
        // Python's client keeps this value after a failed COMMIT has closed its stream. If it were
        // false, the client would omit its next BEGIN, and each write would commit by itself.
        return `,"is_autocommit":${stream.isAutocommit || (closesNext && stream.isAborted)}`;
      case 'close':
        await stream.close();
        return '';
      default:
        return unreachable(request);
    }
  }

  async #runBatch(
    batchSteps: readonly BatchStep[],
    closesNext: boolean,
  ): Promise<StepResults | Failure> {
    const stream = this.#stream;
    const steps: BoundStep[] = [];
    for (const { condition, statement } of batchSteps) {
      await this.#client.yieldTurn();
      steps.push({ condition, statement: this.#bind(statement) });
      if (this.#tooLarge !== undefined) return this.#tooLarge;
    }
    // If only this step failed, a migration would continue with foreign keys on.
    const needsForeignKeysOff = steps.some((step) => disablesForeignKeys(sqlOf(step)));
    const denial = needsForeignKeysOff ? this.#client.checkForeignKeysOff() : undefined;
    if (denial !== undefined) return denial;
    if (closesNext && disablesForeignKeys(sqlOf(steps.at(-1)))) return foreignKeysOffIneffective;
    const results: (Result | undefined)[] = [];
    for (let step = steps[0]; step !== undefined; step = steps[results.length]) {
      await this.#client.yieldTurn();
      const { condition, statement } = step;
      if (condition !== undefined && !this.#evaluate(condition, results)) results.push(undefined);
      else if (statement instanceof Failure) results.push(statement);
      else {
        const transaction = stream.isAutocommit
          ? batchTransactionAt(steps, results.length)
          : undefined;
        if (transaction === undefined) results.push(await stream.execute(statement));
        else
          for (const result of await this.#runBatchTransaction(transaction)) results.push(result);
      }
    }
    return batchSteps.map(
      ({ statement }, at) => results[at] && applyWantRows(results[at], statement),
    );
  }

  /** Returns the results from BEGIN to ROLLBACK. */
  async #runBatchTransaction({ statements, readOnly }: BatchTransaction): Promise<StepResults> {
    const bindFailure = statements.find((statement) => statement instanceof Failure);
    const bound = statements.filter((statement) => 'sql' in statement);
    const results: (Result | undefined)[] =
      bindFailure === undefined
        ? [...(await this.#stream.executeAtomically(bound, readOnly))]
        : [bindFailure];
    const rollback =
      results.length > 1 && results.at(-1) instanceof Failure ? emptyResult : undefined;
    while (results.length < statements.length + 2) results.push(undefined);
    results.push(rollback);
    return results;
  }

  #evaluate(condition: Condition, results: StepResults): boolean {
    switch (condition.type) {
      case 'ok':
        return typeof results[condition.step] === 'string';
      case 'error':
        return results[condition.step] instanceof Failure;
      case 'not':
        return !this.#evaluate(condition.cond, results);
      case 'and':
        return condition.conds.every((inner) => this.#evaluate(inner, results));
      case 'or':
        return condition.conds.some((inner) => this.#evaluate(inner, results));
      case 'is_autocommit':
        return this.#stream.isAutocommit;
      default:
        return unreachable(condition);
    }
  }

  /** Stops at the first error, like sqlite3_exec(). */
  async #runSequence(source: SqlSource, closesNext: boolean): Promise<Failure | undefined> {
    const statements = this.#parse(source);
    if (statements instanceof Failure) return statements;
    if (closesNext && disablesForeignKeys(statements.at(-1))) return foreignKeysOffIneffective;
    const isSelfContained = closesNext && this.#stream.isAutocommit;
    const script = isSelfContained ? withScriptJoined(statements) : undefined;
    for (const sql of script ?? withWritesJoined(statements)) {
      await this.#client.yieldTurn();
      const result = await this.#stream.execute({ sql, args: [] });
      if (result instanceof Failure) return result;
    }
    return undefined;
  }

  #parse(source: SqlSource): readonly Sql[] | Failure {
    if (this.#tooLarge !== undefined) return this.#tooLarge;
    const text = typeof source === 'string' ? source : this.#stream.storedSql(source);
    if (text instanceof Failure) return text;
    this.#sqlCharacters += text.length;
    if (this.#sqlCharacters > this.#client.sqlCharactersMax) {
      this.#tooLarge = tooMuchSql(this.#client.sqlCharactersMax);
      return this.#tooLarge;
    }
    const statements = this.#parsed.get(text) ?? splitSql(text);
    this.#parsed.set(text, statements);
    this.#statementCount += statements.length;
    if (this.#statementCount > statementsMax) this.#tooLarge = tooManyStatements;
    return this.#tooLarge ?? statements;
  }

  #parseOne(source: SqlSource): Sql | Failure {
    const statements = this.#parse(source);
    if (statements instanceof Failure) return statements;
    return statements.length > 1 ? manyStatements : (statements[0] ?? noOperation);
  }

  #parametersOf(sql: Sql): readonly (string | null)[] {
    const names = this.#parameters.get(sql) ?? parameterNames(sql);
    this.#parameters.set(sql, names);
    return names;
  }

  #bind({ sql: source, args, namedArgs }: HranaStatement): BoundSql | Failure {
    const sql = this.#parseOne(source);
    if (sql instanceof Failure) return sql;
    if (namedArgs.length === 0) return { sql, args };
    const byName = new Map(namedArgs);
    const values: Value[] = [];
    for (const [at, name] of this.#parametersOf(sql).entries()) {
      const key =
        name === null
          ? undefined
          : [name, name.slice(1)].find((candidate) => byName.has(candidate));
      const value = key === undefined ? args[at] : byName.get(key);
      if (value === undefined)
        return new Failure('ARGS_INVALID', `Parameter ${at + 1} has no value`);
      values.push(value);
    }
    return { sql, args: values };
  }
}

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

/** The index of the last request that runs SQL before `close`, or -1 if there is none. */
const lastSqlBeforeClose = (requests: readonly StreamRequest[]): number => {
  const close = requests.findIndex(({ type }) => type === 'close');
  return requests.findLastIndex(
    ({ type }, at) => at < close && (type === 'execute' || type === 'batch' || type === 'sequence'),
  );
};

const disablesForeignKeys = (sql: Sql | undefined): boolean =>
  sql?.kind === 'setting' && sql.name === 'foreign_keys' && sql.isOn === false;

const sqlOf = (step: BoundStep | undefined): Sql | undefined =>
  step === undefined || step.statement instanceof Failure ? undefined : step.statement.sql;

/** A write and the ordinary statements after it become one text, and so one log entry. */
const withWritesJoined = (statements: readonly Sql[]): readonly Sql[] => {
  const groups: Sql[][] = [];
  for (const sql of statements) {
    const last = groups.at(-1);
    if (last?.[0]?.kind === 'write' && (sql.kind === 'write' || sql.kind === 'read'))
      last.push(sql);
    else groups.push([sql]);
  }
  return groups.flatMap((group) => (group.length > 1 ? joinStatements(group) : group));
};

/**
 * A script that ends its stream becomes one write, including its transactions. It keeps its TEMP
 * tables, and does not hold the writer. An entry has one foreign key setting, so that pragma may
 * only precede or follow the writes. Undefined if the script has another shape.
 */
const withScriptJoined = (statements: readonly Sql[]): readonly Sql[] | undefined => {
  const hasEffect = ({ kind }: Sql): boolean => kind !== 'read' && kind !== 'setting';
  const needsStream = (sql: Sql): boolean =>
    sql.kind === 'malformed' ||
    (sql.kind === 'begin' && sql.readOnly) ||
    (sql.kind === 'setting' && sql.name === 'foreign_keys');
  const start = statements.findIndex(hasEffect);
  const boundary = statements.findIndex((sql, at) => at >= start && needsStream(sql));
  const end = boundary < 0 ? statements.length : boundary;
  const body = statements.slice(start, end);
  const rest = statements.slice(end);
  if (!body.some(({ kind }) => kind === 'write') || rest.some(hasEffect)) return undefined;
  return [...statements.slice(0, start), joinStatements(body), ...rest];
};

interface BatchTransaction {
  /** The statements between BEGIN and COMMIT. */
  readonly statements: readonly (BoundSql | Failure)[];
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
    if (kind === undefined || kind === 'read' || kind === 'write' || kind === 'setting') continue;
    const rollbackCondition = steps[at + 1]?.condition;
    if (kind !== 'commit' || sqlOf(steps[at + 1])?.kind !== 'rollback') break;
    if (rollbackCondition?.type !== 'not' || !requiresSuccessOf(at, rollbackCondition.cond)) break;
    const statements = steps.slice(first + 1, at).map(({ statement }) => statement);
    return { statements, readOnly: begin.readOnly };
  }
  return undefined;
};

/** Clients of version 3 add "and not in autocommit mode", which always holds after a success. */
const requiresSuccessOf = (step: number, condition: Condition | undefined): boolean => {
  if (condition?.type !== 'and') return condition?.type === 'ok' && condition.step === step;
  const [first, ...others] = condition.conds;
  return (
    requiresSuccessOf(step, first) &&
    others.every((other) => other.type === 'not' && other.cond.type === 'is_autocommit')
  );
};

const resultField = (result: Result): Result =>
  result instanceof Failure ? result : `,"result":${result}`;

const batchResult = (results: StepResults): string => {
  const successes = results.map((result) => (typeof result === 'string' ? result : 'null'));
  const errors = results.map((result) => (result instanceof Failure ? result : null));
  return `{"step_results":[${successes.join(',')}],"step_errors":${JSON.stringify(errors)}}`;
};

/** Cuts a StmtResult at its keys. They cannot occur inside a string, where quotes are escaped. */
const splitResult = (result: string): { cols: string; rows: string; counts: string } => {
  const rowsKey = ',"rows":[';
  const start = result.indexOf(rowsKey);
  const end = result.lastIndexOf('],"affected_row_count":');
  return {
    cols: result.slice(1, start),
    rows: result.slice(start + rowsKey.length, end),
    counts: result.slice(end + 2, -1),
  };
};

const applyWantRows = (result: Result, { wantRows }: HranaStatement): Result => {
  if (wantRows || result instanceof Failure) return result;
  const { cols, counts } = splitResult(result);
  return `{${cols},"rows":[],${counts}}`;
};

const cursorEntries = (result: Result | undefined, step: number): string => {
  if (result === undefined) return '';
  if (result instanceof Failure)
    return `${JSON.stringify({ type: 'step_error', step, error: result })}\n`;
  const { cols, rows, counts } = splitResult(result);
  const rowTexts = rows === '' ? [] : rows.split(/,(?=\[\{"type":)/);
  const lines = rowTexts.map((row) => `{"type":"row","row":${row}}\n`).join('');
  return `{"type":"step_begin","step":${step},${cols}}\n${lines}{"type":"step_end",${counts}}\n`;
};
