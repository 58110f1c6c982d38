// Makes one log entry behave like a short-lived SQLite connection, inside the writer's transaction.
// The user's BEGIN and savepoints become the writer's savepoints, COMMIT probes the deferred
// foreign keys, and pragmas are reset at the end. Leader and followers run the same code.
import { columnChangeOf } from '#db/sqlite/alter-column.ts';
import type { SqlError } from '#db/sqlite/connection.ts';
import { formatErrorResult, formatWriteResult, truncateMessage } from '#db/sqlite/results.ts';
import { OutcomeChain } from '#db/storage/outcome-chain.ts';
import type { Command } from '#protocol/command.ts';
import type { RecordedFailure } from '#protocol/proposal.ts';
import { isPragmaOn } from '#sql/pragmas.ts';
import {
  affectsAuthorization,
  mayChangeNothing,
  type ParsedStatement,
  touchesSchema,
} from '#sql/statement-text.ts';
import { keywordOf, nameOf } from '#sql/tokenizer.ts';
import { type DroppedParents, noDroppedParents } from './dropped-parents.ts';
import type { KeyEnforcement } from './foreign-keys.ts';
import type { RequestStatus } from './idempotency.ts';
import { isRead, type ParsedCommand, type SingleStatement } from './parsed-command.ts';
import type { StatementOutcome, StatementRunner } from './statement-runner.ts';
import type { Transactions } from './transactions.ts';

/** The failures that an entry records, by statement number. */
export type Failures = Map<number, Omit<RecordedFailure, 'statement'>>;

export interface SessionOptions {
  readonly command: Command;
  /** 'now' in milliseconds since 1970, and the source of randomness. */
  readonly timeMs: number;
  readonly seed: Uint8Array;
  readonly keys: KeyEnforcement;
  /** The leader has executed the entry, so reads and checks that only it makes are skipped. */
  readonly isReplay: boolean;
  /** The session adds those that it finds. */
  readonly failures: Failures;
}

/** What the statements of a request or a step did. */
export interface SessionResult {
  /**
   * Unless they `finished`, the session is over and its work must be discarded.
   * - `rolled-back`: a statement made SQLite roll the writer's transaction back, and is recorded.
   * - `keys-conflict`: a write needs another `KeyEnforcement`, which takes a new transaction.
   */
  readonly ending: 'finished' | 'rolled-back' | 'keys-conflict';
  /** The elements of `results`. */
  readonly texts: readonly string[];
  /** The message of the last statement that failed; undefined if none did. */
  readonly failure: string | undefined;
}

export const noResults: SessionResult = { ending: 'finished', texts: [], failure: undefined };

/** The response to a request. */
export interface SessionEnd {
  /** The elements of `results`, comma separated. */
  readonly results: string;
  /** Why its transaction was rolled back at the end; otherwise empty. */
  readonly error: string;
  readonly status: RequestStatus;
}

const keysConflict = 'keys-conflict';

/** A point to roll back to. */
interface Level {
  /** The user's name for it; undefined for BEGIN and for the session's own. */
  readonly name: string | undefined;
  readonly depth: number;
  readonly schemaChanged: boolean;
  readonly dropped: DroppedParents;
}

/** What to restore when an atomic request or step fails. */
interface RestorePoint {
  readonly level: Level;
  readonly levels: readonly Level[];
  readonly prefixLength: number;
}

const foreignKeyError: SqlError = {
  code: 'SQLITE_CONSTRAINT_FOREIGNKEY',
  message: 'FOREIGN KEY constraint failed',
};

const sqlError = (message: string): SqlError => ({ code: 'SQLITE_ERROR', message });

const unfinishedTransactionError = sqlError(
  'the request ended inside a transaction, which was rolled back: send BEGIN and COMMIT in one request, or use /db/transaction',
);

const notRunMessage = 'not run: an earlier schema change in this request failed';

const isRequestPragma = (parsed: ParsedStatement | undefined): boolean =>
  parsed?.access === 'connection' && parsed.pragma !== undefined;

/** The counters that the statements of one text have left. */
type Counters = Pick<StatementOutcome, 'lastInsertId' | 'rowsAffected'>;

const noCounters: Counters = { lastInsertId: 0n, rowsAffected: 0 };

const countersAfter = (
  before: Counters,
  { parsed, at }: SingleStatement,
  outcome: Counters,
): Counters => {
  if (at === 0 || parsed?.verb === 'ROLLBACK') return outcome;
  if (parsed?.access !== 'write') return before;
  const lastInsertId = outcome.lastInsertId === 0n ? before.lastInsertId : outcome.lastInsertId;
  return { lastInsertId, rowsAffected: outcome.rowsAffected };
};

/** As in rqlite, a text such as `BEGIN; INSERT ...; COMMIT` reports the counters of its writes. */
const resultOf = (
  single: SingleStatement,
  outcome: StatementOutcome,
  counters: Counters,
  render: number,
): string =>
  outcome.code === '' && single.parsed?.access === 'connection'
    ? formatWriteResult(render, counters.lastInsertId, counters.rowsAffected, 0)
    : outcome.text;

/** One entry's connection state. Every method may throw MachineError. */
export class Session {
  /** The outcome of each statement. */
  readonly chain = new OutcomeChain();
  readonly #runner: StatementRunner;
  readonly #transactions: Transactions;
  readonly #options: SessionOptions;
  readonly #isInteractive: boolean;
  /** Surrounds an atomic request or an interactive transaction. */
  readonly #outer: Level | undefined;
  /** The user's transaction and savepoints, outermost first. */
  #levels: Level[] = [];
  #restorePoint: RestorePoint | undefined;
  /** How many savepoints SQLite has open for this session. */
  #depth = 0;
  #prefix: ParsedStatement[] = [];
  /** PRAGMA foreign_keys as the user sees it. */
  #foreignKeys: boolean;
  #returnsRows = false;
  #schemaChanged = false;
  #schemaTouched = false;
  #hasDeferredAll = false;
  /** Of the user's open transaction. */
  #dropped = noDroppedParents;

  /** Starts within the writer's open transaction. */
  constructor(runner: StatementRunner, transactions: Transactions, options: SessionOptions) {
    this.#runner = runner;
    this.#transactions = transactions;
    this.#options = options;
    runner.totalChanges = 0;
    const { interactive, transaction, foreignKeys } = options.command;
    this.#isInteractive = interactive !== undefined;
    this.#foreignKeys = foreignKeys ?? runner.keys.enforcedByDefault;
    this.#outer = this.#isInteractive || transaction ? this.#openLevel() : undefined;
  }

  get keys(): KeyEnforcement {
    return this.#options.keys;
  }

  get failures(): readonly RecordedFailure[] {
    return Array.from(this.#options.failures, ([statement, error]) => ({ ...error, statement }));
  }

  /** A statement was a read or had RETURNING. */
  get returnsRows(): boolean {
    return this.#returnsRows;
  }

  /** A change of the schema or the statistics has succeeded and was not undone. */
  get schemaChanged(): boolean {
    return this.#schemaChanged;
  }

  /** The statements that the authorizer must replay before an interactive transaction's next. */
  get prefix(): readonly string[] {
    return this.#prefix.map(({ text }) => text);
  }

  /** Executes the request, or all steps of an interactive transaction. */
  runAll(steps: readonly ParsedCommand[], render: number): SessionResult {
    const { idempotency } = this.#options.command;
    let result = noResults;
    for (const step of steps) {
      // The client of an interactive transaction has seen its results already.
      result = this.run(step, this.#isInteractive ? 0 : (idempotency?.render ?? render));
      if (result.ending !== 'finished') return result;
    }
    return this.#isInteractive ? noResults : result;
  }

  /** Executes a request or a step. */
  run(command: ParsedCommand, render: number): SessionResult {
    const { statements } = command;
    this.#runner.startCommand(command, this.#isInteractive);
    if (command.transaction) this.#markRestore(this.#isInteractive ? undefined : this.#outer);
    const texts: string[] = [];
    let failure: string | undefined;
    let counters = noCounters;
    /** The rest of a text is skipped after a failure, as in sqlite3_exec(). */
    let nextText = 0;
    for (const [at, single] of statements.entries()) {
      if (at < nextText) continue;
      const hadLevels = this.#levels.length > 0;
      const outcome = this.#runStatement(single, render);
      if (outcome === keysConflict) return { ending: keysConflict, texts, failure };
      this.#returnsRows ||= isRead(single) || single.parsed?.returning === true;
      this.chain.record(outcome.code, outcome.rowsAffected, outcome.lastInsertId);
      if (single.parsed?.access === 'write') this.#runner.totalChanges += outcome.rowsAffected;
      counters = countersAfter(counters, single, outcome);
      if (render !== 0 && (outcome.code !== '' || single.last)) {
        texts.push(resultOf(single, outcome, counters, render));
      }
      if (outcome.code === '') continue;
      failure = truncateMessage(outcome.message ?? '', 1);
      this.#maybeRecord(single, outcome, failure);
      if (!this.#transactions.open) return { ending: 'rolled-back', texts, failure };
      if (this.#restorePoint !== undefined) {
        this.#restore(this.#restorePoint);
        break;
      }
      nextText = at - single.at + Math.max(1, single.cached.statements.length);
      const rolledBack = hadLevels && this.#levels.length === 0;
      if (this.#mustStop(command, statements.slice(at, nextText), rolledBack)) {
        const text = formatErrorResult(render, notRunMessage, false);
        for (const { last } of statements.slice(nextText))
          if (last && render !== 0) texts.push(text);
        break;
      }
    }
    this.#restorePoint = undefined;
    this.#releaseUnused();
    return { ending: 'finished', texts, failure };
  }

  /** Executes a read-only step. It leaves no trace in the session. */
  read(command: ParsedCommand, render: number): SessionResult {
    this.#runner.startCommand(command, true);
    const texts: string[] = [];
    let failure: string | undefined;
    let failed: SingleStatement | undefined;
    for (const single of command.statements) {
      if (single.element === failed?.element) continue;
      const outcome = this.#runRead(single, render);
      if (outcome.code !== '' || single.last) texts.push(outcome.text);
      if (outcome.code === '') continue;
      [failed, failure] = [single, outcome.message];
      if (command.transaction || !this.#transactions.open) break;
    }
    return { ending: this.#transactions.open ? 'finished' : 'rolled-back', texts, failure };
  }

  /** Closes the connection, and completes the result of the request. */
  end({ texts, failure }: SessionResult): SessionEnd {
    const commitError = this.#endTransaction();
    this.#runner.resetPragmas();
    // A failure usually is why COMMIT was never reached, and some clients show only this error.
    const cause = failure === undefined ? '' : `${failure}; `;
    const failedStatus = this.#options.command.transaction ? 'rolled-back' : 'failed';
    return {
      // As in rqlite, a failed COMMIT replaces the results.
      results: commitError === foreignKeyError ? '' : texts.join(','),
      error: commitError === undefined ? '' : cause + commitError.message,
      status: failure === undefined && commitError === undefined ? 'succeeded' : failedStatus,
    };
  }

  /** Records a failure that other nodes cannot, or need not, find by running the statement. */
  #maybeRecord(
    single: SingleStatement,
    { code, unprepared }: StatementOutcome,
    message: string,
  ): void {
    const { failures } = this.#options;
    if (!this.#transactions.open || isRead(single)) failures.set(single.number, { code, message });
    else if (unprepared) failures.set(single.number, { code, message, unprepared });
  }

  /** Returns the error for which the transaction was rolled back, if it was. */
  #endTransaction(): SqlError | undefined {
    const level = this.#outer ?? this.#levels[0];
    if (level === undefined) return undefined;
    let error: SqlError | undefined;
    if (this.#levels.length > 0 && !this.#isInteractive) error = unfinishedTransactionError;
    else if (this.#violatesKeys()) error = foreignKeyError;
    if (error !== undefined) {
      this.#rollBackTo(level);
      this.chain.record(error.code, 0, 0n);
    }
    this.#transactions.nested(1).end(true);
    return error;
  }

  #runStatement(single: SingleStatement, render: number): StatementOutcome | typeof keysConflict {
    const { parsed } = single;
    if (parsed === undefined || (single.cached.refusal ?? parsed.refusal) !== undefined) {
      return this.#runner.run(single, render);
    }
    const recorded = this.#options.failures.get(single.number);
    let outcome: StatementOutcome | typeof keysConflict;
    if (isRead(single)) {
      const isSkipped = this.#options.isReplay || recorded !== undefined;
      outcome = isSkipped
        ? this.#runner.report(render, recorded, true)
        : this.#runRead(single, render);
    } else if (recorded?.unprepared === true) {
      this.#schemaTouched ||= touchesSchema(parsed);
      outcome = this.#runner.report(render, recorded);
    } else if (recorded !== undefined && !this.#isOrphanFailure(recorded)) {
      this.#rollBackTransaction();
      this.#runner.counters.set({ ...this.#runner.counters.read(), changes: 0n });
      outcome = this.#runner.report(render, recorded);
    } else if (parsed.access === 'connection') {
      outcome = this.#runner.report(render, this.#runControl(single, parsed));
    } else outcome = this.#runWrite(single, parsed, render);
    // SQLite resets this pragma when a transaction ends, including an implicit one.
    if (this.#hasDeferredAll && this.#isAutocommit && parsed.pragma === undefined) {
      this.#runner.setPragma('defer_foreign_keys', false);
    }
    return outcome;
  }

  #runRead(single: SingleStatement, render: number): StatementOutcome {
    const runner = this.#runner;
    if (single.parsed?.explained === true) {
      // EXPLAIN of a write sets changes().
      return runner.counters.preserve(() => runner.run(single, render));
    }
    if (single.parsed?.pragma?.name !== 'foreign_keys') return runner.run(single, render);
    const cached = runner.texts.get(`SELECT ${Number(this.#foreignKeys)} AS foreign_keys`);
    return runner.run({ ...single, cached, parsed: cached.statements[0], at: 0 }, render);
  }

  #runWrite(
    single: SingleStatement,
    parsed: ParsedStatement,
    render: number,
  ): StatementOutcome | typeof keysConflict {
    const runner = this.#runner;
    const { failures } = this.#options;
    const toCheck = this.#tablesToCheck(parsed);
    if (toCheck === keysConflict) return keysConflict;
    const changesRows = parsed.access === 'write' || parsed.verb === 'DROP';
    const mayFailLate = this.#keysUnenforced || (this.#isAutocommit && this.#mayDeferKeys);
    // ALTER COLUMN may add a deferred key, and then rewrite the rows.
    const altersColumn = this.#isAutocommit && columnChangeOf(parsed) !== undefined;
    const level = (changesRows && mayFailLate) || altersColumn ? this.#openLevel() : undefined;
    const watchesDrops =
      parsed.access === 'schema' && !this.#isAutocommit && !this.#options.isReplay;
    const dropped = watchesDrops ? runner.droppedParentsAfter(this.#dropped, parsed) : undefined;
    this.#schemaTouched ||= touchesSchema(parsed);
    // TEMP objects and a needless IF NOT EXISTS leave other requests' authorizations valid.
    const version = mayChangeNothing(parsed) ? runner.schemaVersion() : undefined;
    let outcome = runner.run(single, render);
    if (!this.#transactions.open) return outcome;
    if (dropped !== undefined && outcome.code === '') {
      this.#dropped = dropped;
      const error = runner.findRebuildError(dropped);
      // As after RAISE(ROLLBACK), the entry records the failure for the other nodes.
      if (error !== undefined) {
        this.#transactions.rollback();
        return runner.report(render, error);
      }
    }
    if (level !== undefined && runner.keys.haveOrphans(toCheck)) {
      // A deferred key might still be satisfied before COMMIT.
      const mayBeDeferred = this.#hasDeferredAll || runner.keys.hasDeferred;
      if (!this.#isAutocommit && mayBeDeferred) return keysConflict;
      // Only the leader looks for orphans, so it records the failure for the other nodes.
      failures.set(single.number, foreignKeyError);
    }
    if (level !== undefined && (this.#violatesKeys() || failures.has(single.number))) {
      this.#rollBackTo(level);
      runner.counters.set({ ...runner.counters.read(), changes: 0n });
      outcome = runner.report(render, foreignKeyError);
    } else if (outcome.code !== '') runner.afterRollback(this.#schemaTouched);
    else if (touchesSchema(parsed)) {
      this.#schemaChanged ||= runner.schemaVersion() !== version;
      if (affectsAuthorization(parsed)) this.#prefix.push(parsed);
    }
    if (level !== undefined) this.#releaseUnused();
    return outcome;
  }

  /** The tables to search for orphans after a write, if the user has switched foreign keys. */
  #tablesToCheck(parsed: ParsedStatement): readonly string[] | typeof keysConflict {
    const { isReplay, keys } = this.#options;
    const isSwitched = this.#foreignKeys !== this.#runner.keys.enforced;
    if (!isSwitched || isReplay || !this.#runner.dependsOnKeys(parsed)) return [];
    if (keys !== 'checked') return keysConflict;
    return this.#runner.keys.tablesToCheck(parsed) ?? keysConflict;
  }

  /** Such a write runs and is undone on every node, because it can set `last_insert_rowid()`. */
  #isOrphanFailure({ code }: SqlError): boolean {
    return this.#keysUnenforced && code === foreignKeyError.code;
  }

  /** Emulates transaction control or a request-scoped pragma, and returns its error. */
  #runControl(single: SingleStatement, parsed: ParsedStatement): SqlError | undefined {
    const { pragma } = parsed;
    const restore = this.#restorePoint;
    if (pragma === undefined) {
      const error = this.#runner.syntaxErrorOf(single) ?? this.#controlTransaction(parsed);
      if (error !== undefined) return error;
    } else {
      const isOn = isPragmaOn(pragma.argument ?? '');
      if (pragma.name === 'foreign_keys') this.#foreignKeys = isOn;
      else this.#runner.setPragma(pragma.name, isOn);
      this.#hasDeferredAll ||= pragma.name === 'defer_foreign_keys';
    }
    this.#prefix.push(parsed);
    // A step has rolled back past its own start, and that cannot be undone.
    if (restore !== undefined && restore.level.depth > this.#depth) this.#markRestore(undefined);
    this.#releaseUnused();
    return undefined;
  }

  #controlTransaction({ verb, text, tokens }: ParsedStatement): SqlError | undefined {
    const last = tokens.at(-1);
    const name = nameOf(text, last);
    if (verb === 'SAVEPOINT') {
      this.#levels.push(this.#openLevel(name));
      return undefined;
    }
    if (verb === 'RELEASE' || tokens.some((token) => keywordOf(text, token) === 'TO')) {
      const at = this.#levels.findLastIndex((level) => level.name === name);
      const level = this.#levels[at];
      if (level === undefined) {
        return sqlError(
          `no such savepoint: ${last?.kind === 'word' ? text.slice(last.start) : name}`,
        );
      }
      if (verb === 'RELEASE') return this.#release(at);
      this.#rollBackTo(level);
      this.#levels.length = at + 1;
      return undefined;
    }
    const isActive = this.#isInteractive || this.#levels.length > 0;
    if (verb === 'BEGIN') {
      if (isActive) return sqlError('cannot start a transaction within a transaction');
      this.#levels.push(this.#openLevel());
      return undefined;
    }
    const action = verb === 'ROLLBACK' ? 'rollback' : 'commit';
    if (this.#isInteractive)
      return sqlError(`use the ${action} request to end an interactive transaction`);
    if (!isActive) return sqlError(`cannot ${action} - no transaction is active`);
    if (action === 'commit') return this.#release(0);
    this.#rollBackTransaction();
    return undefined;
  }

  /** Releasing the outermost level commits. If that fails, the transaction stays open. */
  #release(at: number): SqlError | undefined {
    if (at === 0 && this.#outer === undefined && this.#violatesKeys()) return foreignKeyError;
    this.#levels.length = at;
    if (this.#isAutocommit) this.#dropped = noDroppedParents;
    return undefined;
  }

  #rollBackTransaction(): void {
    const [outermost] = this.#levels;
    if (outermost === undefined || this.#isInteractive) return;
    this.#rollBackTo(outermost);
    this.#levels = [];
    this.#releaseUnused();
  }

  #markRestore(level: Level | undefined): void {
    const prefixLength = this.#prefix.length;
    this.#restorePoint = {
      level: level ?? this.#openLevel(),
      levels: [...this.#levels],
      prefixLength,
    };
  }

  #restore({ level, levels, prefixLength }: RestorePoint): void {
    this.#rollBackTo(level);
    this.#levels = [...levels];
    // Pragmas are not transactional.
    this.#prefix = this.#prefix.filter(
      (parsed, at) => at < prefixLength || isRequestPragma(parsed),
    );
  }

  #openLevel(name?: string): Level {
    this.#depth += 1;
    this.#transactions.nested(this.#depth).begin();
    return { name, depth: this.#depth, schemaChanged: this.#schemaChanged, dropped: this.#dropped };
  }

  #rollBackTo({ depth, schemaChanged, dropped }: Level): void {
    this.#transactions.nested(depth).rollBack();
    this.#depth = depth;
    this.#schemaChanged = schemaChanged;
    this.#dropped = dropped;
    this.#runner.afterRollback(this.#schemaTouched);
  }

  /** Releases SQLite's savepoints above the innermost one that can still be rolled back to. */
  #releaseUnused(): void {
    const innermost = this.#levels.at(-1) ?? this.#outer;
    const needed = Math.max(innermost?.depth ?? 0, this.#restorePoint?.level.depth ?? 0);
    if (this.#depth > needed) this.#transactions.nested(needed + 1).end(true);
    this.#depth = needed;
  }

  get #isAutocommit(): boolean {
    return this.#outer === undefined && this.#levels.length === 0;
  }

  /** The user has turned foreign keys on, but the connection does not enforce them. */
  get #keysUnenforced(): boolean {
    return this.#foreignKeys && !this.#runner.keys.enforced;
  }

  get #mayDeferKeys(): boolean {
    const { keys } = this.#runner;
    return keys.enforced && (this.#hasDeferredAll || this.#schemaTouched || keys.hasDeferred);
  }

  #violatesKeys(): boolean {
    return this.#mayDeferKeys && this.#runner.keys.isViolated();
  }

  /**
   * Whether the rest of a request must not run after a failure. The authorizer assumed that its
   * DDL, pragmas and transaction control succeed, so later statements could now mean something
   * else.
   *
   * @param unfinished the failed statement and the skipped rest of its text
   * @param rolledBack the failure rolled the user's transaction back
   */
  #mustStop(
    { changesSchema, statements }: ParsedCommand,
    unfinished: readonly SingleStatement[],
    rolledBack: boolean,
  ): boolean {
    const deviates =
      rolledBack ||
      unfinished.some(({ parsed }) => parsed !== undefined && affectsAuthorization(parsed));
    if (!deviates) return false;
    if (changesSchema) return true;
    if (this.#isInteractive && this.#schemaTouched) return true;
    return statements.some(({ parsed }) => isRequestPragma(parsed));
  }
}
