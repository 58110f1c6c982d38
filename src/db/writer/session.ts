// Makes one log entry behave like a short-lived SQLite connection, inside the writer's transaction.
// The user's BEGIN and savepoints become the writer's savepoints, COMMIT probes the deferred
// foreign keys, and pragmas are reset at the end. Leader and followers run the same code.
import type { SqlError } from '#db/sqlite/connection.ts';
import { formatErrorResult, formatWriteResult, truncateMessage } from '#db/sqlite/results.ts';
import { OutcomeChain } from '#db/storage/outcome-chain.ts';
import type { RecordedFailure } from '#protocol/proposal.ts';
import { isPragmaOn } from '#sql/pragmas.ts';
import { affectsAuthorization, type ParsedStatement, touchesSchema } from '#sql/statement-text.ts';
import { keywordOf, nameOf } from '#sql/tokenizer.ts';
import { isRead, type Plan, type Unit } from './plan.ts';
import type { StatementOutcome, StatementRunner } from './statement-runner.ts';
import type { Transactions } from './transaction-state.ts';

export interface SessionOptions {
  /** `atomic`: the request has `transaction`. `interactive`: it consists of steps. */
  readonly mode: 'autocommit' | 'atomic' | 'interactive';
  /** PRAGMA foreign_keys at the start, as the user sees it. */
  readonly foreignKeys: boolean;
  /** See `Job.needsKeysOff`. */
  readonly needsKeysOff: boolean;
  /** The leader has executed the entry, so reads and checks that only it makes are skipped. */
  readonly isReplay: boolean;
  /** Recorded failures by statement number. The session adds those that it finds. */
  readonly failures: Map<number, Omit<RecordedFailure, 'statement'>>;
}

/** What the statements of a plan did. */
export interface PlanResult {
  /** The elements of `results`. */
  readonly texts: readonly string[];
  /** The message of the last statement that failed; undefined if none did. */
  readonly failure: string | undefined;
}

/** A statement needs the other value of PRAGMA foreign_keys, which takes a new transaction. */
export class ForeignKeysConflict extends Error {
  override readonly name = 'ForeignKeysConflict';
}

/** A point to roll back to. */
interface Level {
  /** The user's name for it; undefined for BEGIN and for the session's own. */
  readonly name: string | undefined;
  readonly depth: number;
  readonly schemaChanged: boolean;
}

/** What to restore when an atomic plan fails. */
interface RestorePoint {
  readonly level: Level;
  readonly levels: readonly Level[];
  readonly prefixLength: number;
}

export const foreignKeyError: SqlError = {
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

const countersAfter = (before: Counters, { parsed, at }: Unit, outcome: Counters): Counters => {
  if (at === 0 || parsed?.verb === 'ROLLBACK') return outcome;
  if (parsed?.access !== 'write') return before;
  const lastInsertId = outcome.lastInsertId === 0n ? before.lastInsertId : outcome.lastInsertId;
  return { lastInsertId, rowsAffected: outcome.rowsAffected };
};

/** As in rqlite, a text such as `BEGIN; INSERT ...; COMMIT` reports the counters of its writes. */
const resultOf = (
  unit: Unit,
  outcome: StatementOutcome,
  counters: Counters,
  render: number,
): string =>
  outcome.code === '' && unit.parsed?.access === 'connection'
    ? formatWriteResult(render, counters.lastInsertId, counters.rowsAffected, 0)
    : outcome.text;

/** One entry's connection state. Every method may throw MachineError. */
export class Session {
  /** The outcome of each statement. */
  readonly chain = new OutcomeChain();
  readonly #runner: StatementRunner;
  readonly #transactions: Transactions;
  readonly #options: SessionOptions;
  /** Surrounds everything, except in autocommit mode. */
  readonly #outer: Level | undefined;
  /** The user's transaction and savepoints, outermost first. */
  #levels: Level[] = [];
  #restorePoint: RestorePoint | undefined;
  /** How many savepoints SQLite has open for this session. */
  #depth = 0;
  #prefix: ParsedStatement[] = [];
  #foreignKeys: boolean;
  #schemaChanged = false;
  #schemaTouched = false;
  #hasDeferredAll = false;

  /** Starts within the writer's open transaction. */
  constructor(runner: StatementRunner, transactions: Transactions, options: SessionOptions) {
    this.#runner = runner;
    this.#transactions = transactions;
    this.#options = options;
    this.#foreignKeys = options.foreignKeys;
    this.#outer = options.mode === 'autocommit' ? undefined : this.#openLevel();
  }

  /** A change of the schema or the statistics has succeeded and was not undone. */
  get schemaChanged(): boolean {
    return this.#schemaChanged;
  }

  /** The statements that the authorizer must replay before an interactive transaction's next. */
  get prefix(): readonly string[] {
    return this.#prefix.map(({ text }) => text);
  }

  /**
   * Executes a request or a step. If a statement makes SQLite roll the writer's transaction back,
   * its failure is recorded and this returns at once: the caller starts over with a new session.
   *
   * @throws ForeignKeysConflict
   */
  run(plan: Plan, render: number): PlanResult {
    const { units, command } = plan;
    const { mode, failures } = this.#options;
    this.#runner.startPlan(plan, mode === 'interactive');
    if (command.transaction) this.#markRestore(mode === 'atomic' ? this.#outer : undefined);
    const texts: string[] = [];
    let failure: string | undefined;
    let counters = noCounters;
    for (let at = 0, unit = units[0]; unit !== undefined; unit = units[at]) {
      const merged = this.#runMerged(plan, at, render, texts);
      at += Math.max(1, merged);
      if (merged > 0) continue;
      const hadLevels = this.#levels.length > 0;
      const outcome = this.#runUnit(unit, render);
      this.chain.record(outcome.code, outcome.rowsAffected, outcome.lastInsertId);
      counters = countersAfter(counters, unit, outcome);
      if (render !== 0 && (outcome.code !== '' || unit.last)) {
        texts.push(resultOf(unit, outcome, counters, render));
      }
      if (outcome.code === '') continue;
      failure = truncateMessage(outcome.message ?? '', 1);
      const transactionAborted = !this.#transactions.open;
      const { code, unprepared } = outcome;
      if (transactionAborted || isRead(unit)) failures.set(unit.number, { code, message: failure });
      else if (unprepared) failures.set(unit.number, { code, message: failure, unprepared });
      if (transactionAborted) return { texts, failure };
      if (this.#restorePoint !== undefined) {
        this.#undoPlan(this.#restorePoint);
        break;
      }
      // As in sqlite3_exec(), the rest of the text is skipped.
      const failedAt = at - 1;
      while (units[at - 1]?.last === false) at += 1;
      const rolledBack = hadLevels && this.#levels.length === 0;
      if (this.#mustStop(plan, units.slice(failedAt, at), rolledBack)) {
        const text = formatErrorResult(render, notRunMessage, false);
        for (const { last } of units.slice(at)) if (last && render !== 0) texts.push(text);
        break;
      }
    }
    this.#restorePoint = undefined;
    this.#releaseUnused();
    return { texts, failure };
  }

  /** Executes a read-only step. It leaves no trace in the session. */
  read(plan: Plan, render: number): PlanResult {
    this.#runner.startPlan(plan, true);
    const texts: string[] = [];
    let failure: string | undefined;
    let failedUnit: Unit | undefined;
    for (const unit of plan.units) {
      if (unit.statement === failedUnit?.statement) continue;
      const outcome = this.#runRead(unit, render);
      if (outcome.code !== '' || unit.last) texts.push(outcome.text);
      if (outcome.code === '') continue;
      [failedUnit, failure] = [unit, outcome.message];
      if (plan.command.transaction || !this.#transactions.open) break;
    }
    return { texts, failure };
  }

  /** Closes the connection. Returns the error for which its transaction was rolled back. */
  end(): SqlError | undefined {
    const level = this.#outer ?? this.#levels[0];
    let error: SqlError | undefined;
    if (level !== undefined) {
      if (this.#levels.length > 0 && this.#options.mode !== 'interactive')
        error = unfinishedTransactionError;
      else if (this.#violatesKeys()) error = foreignKeyError;
      if (error !== undefined) {
        this.#rollBackTo(level);
        this.chain.record(error.code, 0, 0n);
      }
      this.#transactions.nested(1).end(true);
    }
    this.#runner.resetPragmas();
    return error;
  }

  /** Returns how many statements ran as one INSERT. */
  #runMerged(plan: Plan, at: number, render: number, texts: string[]): number {
    if (this.#schemaTouched || this.#hasDeferredAll || this.#keySettingDiffers) return 0;
    const outcomes = this.#runner.runMerged(plan, at, render);
    if (outcomes === undefined) return 0;
    for (const { code, rowsAffected, lastInsertId, text } of outcomes) {
      this.chain.record(code, rowsAffected, lastInsertId);
      if (render !== 0) texts.push(text);
    }
    return outcomes.length;
  }

  #runUnit(unit: Unit, render: number): StatementOutcome {
    const { parsed } = unit;
    if (parsed === undefined || (unit.cached.refusal ?? parsed.refusal) !== undefined) {
      return this.#runner.run(unit, render);
    }
    const recorded = this.#options.failures.get(unit.number);
    let outcome: StatementOutcome;
    if (isRead(unit)) {
      const isSkipped = this.#options.isReplay || recorded !== undefined;
      outcome = isSkipped
        ? this.#runner.report(render, recorded, true)
        : this.#runRead(unit, render);
    } else if (recorded?.unprepared === true) {
      this.#schemaTouched ||= touchesSchema(parsed);
      outcome = this.#runner.report(render, recorded);
    } else if (recorded !== undefined && !this.#isOrphanFailure(recorded)) {
      this.#rollBackTransaction();
      this.#runner.counters.set({ ...this.#runner.counters.read(), changes: 0n });
      outcome = this.#runner.report(render, recorded);
    } else if (parsed.access === 'connection') {
      outcome = this.#runner.report(render, this.#runControl(unit, parsed));
    } else outcome = this.#runWrite(unit, parsed, render);
    // SQLite resets this pragma when a transaction ends, including an implicit one.
    if (this.#hasDeferredAll && this.#isAutocommit && parsed.pragma === undefined) {
      this.#runner.setPragma('defer_foreign_keys', false);
    }
    return outcome;
  }

  #runRead(unit: Unit, render: number): StatementOutcome {
    const runner = this.#runner;
    if (unit.parsed?.explained === true) {
      // EXPLAIN of a write sets changes().
      return runner.counters.preserve(() => runner.run(unit, render));
    }
    if (unit.parsed?.pragma?.name !== 'foreign_keys') return runner.run(unit, render);
    const cached = runner.texts.get(`SELECT ${Number(this.#foreignKeys)} AS foreign_keys`);
    return runner.run({ ...unit, cached, parsed: cached.statements[0], at: 0 }, render);
  }

  #runWrite(unit: Unit, parsed: ParsedStatement, render: number): StatementOutcome {
    const runner = this.#runner;
    const toCheck = this.#keySettingDiffers ? this.#tablesToCheck(parsed) : undefined;
    const changesRows = parsed.access === 'write' || parsed.verb === 'DROP';
    const mayFailLate = this.#keysUnenforced || (this.#isAutocommit && this.#mayDeferKeys);
    const level = changesRows && mayFailLate ? this.#openLevel() : undefined;
    this.#schemaTouched ||= touchesSchema(parsed);
    // TEMP objects and a needless IF NOT EXISTS leave other requests' authorizations valid.
    const mayChangeNothing = parsed.verb === 'CREATE' || parsed.verb === 'DROP';
    const version = mayChangeNothing ? runner.schemaVersion() : undefined;
    let outcome = runner.run(unit, render);
    if (!this.#transactions.open) return outcome;
    if (level !== undefined && (this.#violatesKeys() || this.#leftOrphans(unit, toCheck))) {
      this.#rollBackTo(level);
      runner.counters.set({ ...runner.counters.read(), changes: 0n });
      outcome = runner.report(render, foreignKeyError);
    } else if (outcome.code !== '') runner.afterRollback(this.#schemaTouched);
    else if (touchesSchema(parsed)) {
      this.#schemaChanged ||= !mayChangeNothing || runner.schemaVersion() !== version;
      if (affectsAuthorization(parsed)) this.#prefix.push(parsed);
    }
    if (level !== undefined) this.#releaseUnused();
    return outcome;
  }

  /** For a write under the other value of PRAGMA foreign_keys. @throws ForeignKeysConflict */
  #tablesToCheck(parsed: ParsedStatement): readonly string[] | undefined {
    const { isReplay, needsKeysOff } = this.#options;
    if (isReplay || !this.#runner.dependsOnKeys(parsed)) return undefined;
    const tables = needsKeysOff ? this.#runner.keys.tablesToCheck(parsed) : undefined;
    if (tables === undefined) throw new ForeignKeysConflict();
    return tables;
  }

  /** The leader looks for orphans, and records the failure for the other nodes. */
  #leftOrphans({ number }: Unit, tables: readonly string[] | undefined): boolean {
    const { keys } = this.#runner;
    const { failures } = this.#options;
    if (tables !== undefined && keys.haveOrphans(tables)) {
      // A deferred key might still be satisfied before COMMIT.
      const mayBeDeferred = !this.#isAutocommit && (this.#hasDeferredAll || keys.hasDeferred);
      if (mayBeDeferred) throw new ForeignKeysConflict();
      failures.set(number, foreignKeyError);
    }
    return failures.has(number);
  }

  /** Such a write runs and is undone on every node, because it can set `last_insert_rowid()`. */
  #isOrphanFailure({ code }: SqlError): boolean {
    return this.#keysUnenforced && code === foreignKeyError.code;
  }

  /** Emulates transaction control or a request-scoped pragma, and returns its error. */
  #runControl(unit: Unit, parsed: ParsedStatement): SqlError | undefined {
    const { pragma } = parsed;
    const restore = this.#restorePoint;
    if (pragma === undefined) {
      const error = this.#runner.syntaxErrorOf(unit) ?? this.#controlTransaction(parsed);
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
    const isInteractive = this.#options.mode === 'interactive';
    const isActive = isInteractive || this.#levels.length > 0;
    if (verb === 'BEGIN') {
      if (isActive) return sqlError('cannot start a transaction within a transaction');
      this.#levels.push(this.#openLevel());
      return undefined;
    }
    const action = verb === 'ROLLBACK' ? 'rollback' : 'commit';
    if (isInteractive)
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
    return undefined;
  }

  #rollBackTransaction(): void {
    const [outermost] = this.#levels;
    if (outermost === undefined || this.#options.mode === 'interactive') return;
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

  #undoPlan({ level, levels, prefixLength }: RestorePoint): void {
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
    return { name, depth: this.#depth, schemaChanged: this.#schemaChanged };
  }

  #rollBackTo({ depth, schemaChanged }: Level): void {
    this.#transactions.nested(depth).rollBack();
    this.#depth = depth;
    this.#schemaChanged = schemaChanged;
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

  get #keySettingDiffers(): boolean {
    return this.#foreignKeys !== this.#runner.keys.enforced;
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
   * @param unfinishedUnits the failed statement and the skipped rest of its text
   * @param rolledBack the failure rolled the user's transaction back
   */
  #mustStop(
    { command, units }: Plan,
    unfinishedUnits: readonly Unit[],
    rolledBack: boolean,
  ): boolean {
    const deviates =
      rolledBack ||
      unfinishedUnits.some(({ parsed }) => parsed !== undefined && affectsAuthorization(parsed));
    if (!deviates) return false;
    if (command.changesSchema) return true;
    if (this.#options.mode === 'interactive' && this.#schemaTouched) return true;
    return units.some(({ parsed }) => isRequestPragma(parsed));
  }
}
