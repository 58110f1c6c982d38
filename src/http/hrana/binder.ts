// Parses the SQL of one request and binds its arguments, within the limits on a request's size.

import { statementsMax } from '#base/limits.ts';
import { Pace, type Sliced } from '#base/sliced.ts';
import type { Value } from '#protocol/command.ts';
import {
  type BoundSql,
  type ClassifiedSql,
  keysSetBy,
  noOperation,
  parameterNames,
  splitSql,
} from '#service/sql-text.ts';
import { type BoundStep, endsItsTransactionEarly, sqlOf } from './batch-plan.ts';
import { refuseAtClose } from './closing.ts';
import type { DataClient } from './data-client.ts';
import { refuseIgnoredKeysOff } from './keys-pragma.ts';
import { type BatchStep, Failure, type HranaStatement, type SqlSource } from './messages.ts';
import type { Stream } from './stream.ts';

const manyStatements = new Failure(
  'SQL_MANY_STATEMENTS',
  'The SQL text has more than one statement; use batch() or executeMultiple()',
);
const endedEarly = new Failure(
  'TRANSACTION_CLOSED',
  'A COMMIT or ROLLBACK among the statements would end the transaction of the batch, so nothing was run; remove it',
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

export class Binder {
  readonly #stream: Stream;
  readonly #client: DataClient;
  /** A stored text can be used many times, and is tokenized once. */
  readonly #parsed = new Map<string, readonly ClassifiedSql[]>();
  #parameters: Map<ClassifiedSql, readonly (string | null)[]> | undefined;
  #statementCount = 0;
  #sqlCharacters = 0;
  /** Set once the request has exceeded a limit on its size. */
  #tooLarge: Failure | undefined;

  constructor(stream: Stream, client: DataClient) {
    this.#stream = stream;
    this.#client = client;
  }

  /** Parses and binds all steps first, so that a batch beyond a limit fails before any has run. */
  *bindBatch(
    batchSteps: readonly BatchStep[],
    closesNext: boolean,
  ): Sliced<readonly BoundStep[] | Failure> {
    const steps: BoundStep[] = [];
    const pace = new Pace();
    for (const { condition, statement } of batchSteps) {
      const charactersBefore = this.#sqlCharacters;
      const bound = yield* this.bind(statement);
      steps.push({ condition, statement: bound, wantRows: statement.wantRows });
      const estimatedTokens = (this.#sqlCharacters - charactersBefore) >> 2;
      if (pace.isDue(1 + estimatedTokens + statement.namedArgs.length)) yield;
      if (this.#tooLarge !== undefined) return this.#tooLarge;
    }
    if (endsItsTransactionEarly(steps)) return this.#client.counted(endedEarly, 'bad_request');
    // A denied `PRAGMA foreign_keys=OFF` fails the whole batch. If only its own step failed, a
    // migration would continue with foreign keys on, and its deletes would cascade.
    const needsForeignKeysOff = steps.some((step) => keysSetBy(sqlOf(step)) === false);
    const denial = needsForeignKeysOff
      ? (this.#client.checkForeignKeysOff() ?? refuseIgnoredKeysOff(this.#stream, steps.map(sqlOf)))
      : undefined;
    if (denial !== undefined) return denial;
    if (!closesNext) return steps;
    // Our Python client repeats its connection's pragmas before each statement, whatever that is.
    const last = sqlOf(steps.at(-1));
    const statements = last?.kind === 'read' ? [last] : steps.map(sqlOf);
    return refuseAtClose(this.#stream, this.#client, statements) ?? steps;
  }

  /** Returns the statements of a text, and counts them against the limits of the request. */
  *parse(source: SqlSource): Sliced<readonly ClassifiedSql[] | Failure> {
    if (this.#tooLarge !== undefined) return this.#tooLarge;
    const text = typeof source === 'string' ? source : this.#stream.connection.storedSql(source);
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

  *parametersOf(sql: ClassifiedSql): Sliced<readonly (string | null)[]> {
    this.#parameters ??= new Map();
    const names = this.#parameters.get(sql) ?? (yield* parameterNames(sql));
    this.#parameters.set(sql, names);
    return names;
  }

  /** Parses one statement, and puts its named arguments in the order of its parameters. */
  *bind({ sql: source, args, namedArgs }: HranaStatement): Sliced<BoundSql | Failure> {
    const sql = onlyStatementOf(yield* this.parse(source));
    if (sql instanceof Failure) return this.#client.counted(sql, 'bad_request');
    if (namedArgs.length === 0) return { sql, args };
    const byName = new Map(namedArgs);
    const values: Value[] = [];
    for (const [at, name] of (yield* this.parametersOf(sql)).entries()) {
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

export const onlyStatementOf = (
  statements: readonly ClassifiedSql[] | Failure,
): ClassifiedSql | Failure => {
  if (statements instanceof Failure) return statements;
  return statements.length > 1 ? manyStatements : (statements[0] ?? noOperation);
};
