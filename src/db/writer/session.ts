// Makes one log entry behave like a short-lived SQLite connection, inside the writer's transaction.
// The user's BEGIN and savepoints become the writer's savepoints, COMMIT probes the deferred
// foreign keys, and pragmas are reset at the end. Leader and followers run the same code.

import { isPragmaOn } from '#db/sql/pragmas.ts';
import {
  affectsAuthorization,
  mayChangeNothing,
  type ParsedStatement,
  touchesSchema,
} from '#db/sql/statement-text.ts';
import { keywordOf, nameOf } from '#db/sql/tokenizer.ts';
import type { SqlError } from '#db/sqlite/connection.ts';
import { formatErrorResult, formatWriteResult, truncateMessage } from '#db/sqlite/results.ts';
import { OutcomeChain } from '#db/storage/outcome-chain.ts';
import { bulkResultsLengthMax } from '#protocol/bulk-step.ts';
import type { Command } from '#protocol/command.ts';
import { isHranaError, renderBits } from '#protocol/outcome.ts';
import type { RecordedFailure } from '#protocol/proposal.ts';
import { addFailure, type CostMeter, type StatementCost } from '#protocol/statement-cost.ts';
import type { KeyEnforcement } from './foreign-keys.ts';
import type { RequestStatus } from './idempotency.ts';
import { foreignKeyError, KeyChecker, keysConflict } from './key-checker.ts';
import { isRead, type ParsedCommand, type SingleStatement } from './parsed-command.ts';
import { type Level, SavepointStack } from './savepoint-stack.ts';
import { SessionCounters } from './session-counters.ts';
import type { StatementOutcome, StatementRunner } from './statement-runner.ts';
import type { TransactionControl } from './transactions.ts';

type Failure = Omit<RecordedFailure, 'statement'>;

/** The failures that an entry records, by statement number. */
export type Failures = Map<number, Failure>;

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

/** A statement that is not a read, and that no rollback has undone. It may have failed. */
export interface KeptWrite {
  readonly parsed: ParsedStatement;
  readonly outcome: StatementOutcome;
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
  /** Absent in a replay. */
  readonly costs?: readonly StatementCost[] | undefined;
  /** The position of the first statement that did not run, if a bulk step has stopped early. */
  readonly stoppedAt?: number | undefined;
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

const sqlError = (message: string): SqlError => ({ code: 'SQLITE_ERROR', message });

const unfinishedTransactionError = sqlError(
  'the request ended inside a transaction, which was rolled back: send BEGIN and COMMIT in one request, or use /db/transaction',
);

const notRunMessage = 'not run: an earlier schema change in this request failed';

const skippedMessage = 'not run: a transaction in this request failed';

const failedTransactionMessage =
  'its transaction was rolled back, and the rest of the request did not run; with compat.rqlite it would continue';

/** Without a message, because an entry may record one for each of its statements. */
const skipped: Failure = { code: 'SKIPPED', message: '', unprepared: true };

const controlVerb = /^(?:BEGIN|SAVEPOINT|COMMIT|END|ROLLBACK|RELEASE)$/;
const endingVerb = /^(?:COMMIT|END|ROLLBACK|RELEASE)$/;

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

/** The statements of one text are one call. */
const costOf = (
  meter: CostMeter | undefined,
  { at, element }: SingleStatement,
  previous: StatementCost | undefined,
): StatementCost | undefined => (at === 0 ? meter?.start(element.text) : previous);

const addOutcome = (cost: StatementCost | undefined, outcome: StatementOutcome): void => {
  if (cost === undefined) return;
  cost.rows += Math.max(outcome.rowsAffected, outcome.rowsReturned ?? 0);
  if (outcome.code !== '') addFailure(cost, outcome.code);
};

/** Decides, before each statement of a bulk step, whether the step ends there. */
class BulkLimit {
  #resultsLength = 0;

  /** @param results those of the statements so far, of which the last is new */
  isReached(results: readonly string[]): boolean {
    const last = results.at(-1) ?? '';
    this.#resultsLength += last.length;
    // Rows that cannot be returned are an error for the client too, although the statement ran.
    return isHranaError(last) || this.#resultsLength >= bulkResultsLengthMax;
  }
}

/** One entry's connection state. Every method may throw MachineError. */
export class Session {
  /** The outcome of each statement. */
  readonly chain = new OutcomeChain();
  /** The leader has rolled back, and not SQL: another session can do the same work. */
  mustRunAgain = false;
  readonly #runner: StatementRunner;
  readonly #transactions: TransactionControl;
  readonly #options: SessionOptions;
  readonly #isInteractive: boolean;
  readonly #savepoints: SavepointStack;
  readonly #keyChecker: KeyChecker;
  readonly #counters: SessionCounters;
  readonly #keptWrites: KeptWrite[] | undefined;
  #returnsRows = false;
  #schemaChanged = false;
  #schemaTouched = false;
  /** The rest of the request is skipped. Only the leader knows; see `#skipAfterTransaction`. */
  #hasFailedTransaction = false;
  /** Where the last search for transaction control ended, so that many failures cost one pass. */
  #nextControl = 0;

  /** Starts within the writer's open transaction. It empties `keptWrites`, and lists its own. */
  constructor(
    runner: StatementRunner,
    transactions: TransactionControl,
    options: SessionOptions,
    keptWrites?: KeptWrite[],
  ) {
    this.#keptWrites = keptWrites;
    keptWrites?.splice(0);
    this.#runner = runner;
    this.#transactions = transactions;
    this.#options = options;
    runner.startSession(options.isReplay);
    this.#counters = new SessionCounters(runner.counters);
    const { interactive, transaction, foreignKeys } = options.command;
    this.#isInteractive = interactive !== undefined;
    this.#keyChecker = new KeyChecker(runner, {
      isOn: foreignKeys,
      enforcement: options.keys,
      isReplay: options.isReplay,
      isSchemaTouched: () => this.#schemaTouched,
    });
    this.#savepoints = new SavepointStack(transactions, {
      hasOuter: this.#isInteractive || transaction,
      saveState: () => this.#saveState(),
    });
  }

  get keys(): KeyEnforcement {
    return this.#options.keys;
  }

  get failures(): readonly RecordedFailure[] {
    const { failures } = this.#options;
    if (failures.size === 0) return [];
    return Array.from(failures, ([statement, error]) => ({ ...error, statement }));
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
    return this.#savepoints.prefix.textsWith(this.#savepoints.userLevels);
  }

  /** Executes the request, or all steps of an interactive transaction. */
  runAll(steps: readonly ParsedCommand[], render: number): SessionResult {
    const { idempotency } = this.#options.command;
    // Only rows have times, and the entry holds the stored results of a request that returns rows.
    const format = (idempotency?.render ?? render) | (render & renderBits.times);
    let result = noResults;
    for (const step of steps) {
      // The client of an interactive transaction has seen its results already.
      result = this.run(step, this.#isInteractive ? 0 : format);
      if (result.ending !== 'finished') return result;
    }
    return this.#isInteractive ? noResults : result;
  }

  /** Executes a request or a step. */
  run(command: ParsedCommand, render: number, isBulk = false): SessionResult {
    const meter = this.#options.isReplay ? undefined : this.#runner.newMeter();
    const { statements } = command;
    this.#runner.startCommand(command, this.#isInteractive);
    if (command.transaction) this.#savepoints.startAtomic(this.#isInteractive ? 'step' : 'request');
    const texts: string[] = [];
    let failure: string | undefined;
    let counters = noCounters;
    let cost: StatementCost | undefined;
    /** The rest of a text is skipped after a failure, as in sqlite3_exec(). */
    let nextText = 0;
    let ending: SessionResult['ending'] = 'finished';
    const bulk = isBulk ? new BulkLimit() : undefined;
    let stoppedAt: number | undefined;
    let at = -1;
    for (const single of statements) {
      if (++at < nextText) continue;
      if (this.#stopsBefore(single, texts, bulk)) {
        stoppedAt = at;
        break;
      }
      const hadLevels = this.#savepoints.hasUserLevels;
      const isSkipped = this.#hasFailedTransaction;
      cost = isSkipped ? undefined : costOf(meter, single, cost);
      if (single.isUnlogged === true) {
        const outcome = this.#runRead(single, render);
        addOutcome(cost, outcome);
        texts.push(outcome.text);
        if (this.#transactions.open) continue;
        ending = 'rolled-back';
        break;
      }
      const outcome = this.#runStatement(single, render);
      if (outcome === keysConflict) return { ending: keysConflict, texts, failure };
      addOutcome(cost, outcome);
      if (!this.#options.isReplay) this.#counters.note(single.parsed, outcome);
      this.#returnsRows ||= isRead(single) || single.parsed?.returning === true;
      this.chain.record(outcome.code, outcome.rowsAffected, outcome.lastInsertId);
      if (single.parsed?.access === 'write') this.#runner.totalChanges += outcome.rowsAffected;
      counters = countersAfter(counters, single, outcome);
      if (render !== 0 && (outcome.code !== '' || single.last)) {
        texts.push(isSkipped ? this.#notRun(render) : resultOf(single, outcome, counters, render));
      }
      if (outcome.code === '') continue;
      if (!isSkipped) {
        failure = truncateMessage(outcome.message ?? '', 1);
        this.#maybeRecord(single, outcome, failure);
      }
      if (!this.#transactions.open) ending = 'rolled-back';
      if (ending !== 'finished' || this.#savepoints.undoAtomic()) break;
      nextText = at - single.at + Math.max(1, single.cached.statements.length);
      if (!isSkipped) this.#skipAfterTransaction(statements, nextText, hadLevels);
      const rolledBack = hadLevels && !this.#savepoints.hasUserLevels;
      if (this.#mustStop(command, statements.slice(at, nextText), rolledBack)) {
        const text = this.#notRun(render);
        for (const { last } of statements.slice(nextText))
          if (last && render !== 0) texts.push(text);
        break;
      }
    }
    if (ending === 'finished') this.#savepoints.endCommand();
    meter?.pause();
    return { ending, texts, failure, costs: meter?.costs, stoppedAt };
  }

  /** Executes a read-only step. It leaves no trace in the session. */
  read(command: ParsedCommand, render: number): SessionResult {
    this.#runner.startCommand(command, true);
    const texts: string[] = [];
    let failure: string | undefined;
    let failed: SingleStatement | undefined;
    const meter = this.#runner.newMeter();
    let cost: StatementCost | undefined;
    for (const single of command.statements) {
      if (single.element === failed?.element) continue;
      cost = costOf(meter, single, cost);
      const outcome = this.#runRead(single, render);
      addOutcome(cost, outcome);
      if (outcome.code !== '' || single.last) texts.push(outcome.text);
      if (outcome.code === '') continue;
      [failed, failure] = [single, outcome.message];
      if (command.transaction || !this.#transactions.open) break;
    }
    meter.pause();
    const ending = this.#transactions.open ? 'finished' : 'rolled-back';
    return { ending, texts, failure, costs: meter.costs };
  }

  /** Closes the connection, and completes the result of the request. */
  end({ texts, failure }: SessionResult): SessionEnd {
    const commitError = this.#endTransaction();
    this.#runner.resetPragmas();
    // A failure usually is why COMMIT was never reached, and some clients show only this error.
    const cause = failure === undefined ? '' : `${failure}; `;
    const reason = this.#hasFailedTransaction ? failedTransactionMessage : commitError?.message;
    const failedStatus = this.#options.command.transaction ? 'rolled-back' : 'failed';
    return {
      // As in rqlite, a failed COMMIT replaces the results.
      results: commitError === foreignKeyError ? '' : texts.join(','),
      error: reason === undefined ? '' : cause + reason,
      status: failure === undefined && commitError === undefined ? 'succeeded' : failedStatus,
    };
  }

  /** Undoes an interactive transaction, and leaves the entries before it as they are. */
  discard(): void {
    const level = this.#savepoints.outermost;
    if (level === undefined) return;
    this.#savepoints.rollBackTo(level);
    this.#savepoints.close();
  }

  /** In a bulk step, each statement has the whole limit on results, as if it were sent alone. */
  #stopsBefore({ at }: SingleStatement, texts: readonly string[], bulk?: BulkLimit): boolean {
    if (bulk === undefined || at > 0) return false;
    this.#runner.resetResultLimit();
    return bulk.isReached(texts);
  }

  /**
   * After a failure in the user's transaction, records the later statements as ones that cannot be
   * prepared. Every node then skips them, COMMIT included, and so rolls the transaction back.
   * If a COMMIT is next, a transaction was meant, whose BEGIN was misspelt or skipped.
   */
  #skipAfterTransaction(
    statements: readonly SingleStatement[],
    from: number,
    isOpen: boolean,
  ): void {
    const { command, isReplay, failures } = this.#options;
    if (isReplay || command.endsWithFailedTransaction !== true) return;
    this.#nextControl = Math.max(this.#nextControl, from);
    const verb = (): string => statements[this.#nextControl]?.parsed?.verb ?? '';
    while (this.#nextControl < statements.length && !controlVerb.test(verb())) this.#nextControl++;
    if (!isOpen && !endingVerb.test(verb())) return;
    this.#hasFailedTransaction = true;
    for (const { at, number } of statements.slice(from))
      if (at === 0) failures.set(number, skipped);
  }

  #notRun(render: number): string {
    const message = this.#hasFailedTransaction ? skippedMessage : notRunMessage;
    return formatErrorResult(render, message, false);
  }

  /** Records a failure that other nodes cannot, or need not, find by running the statement. */
  #maybeRecord(
    single: SingleStatement,
    { code, unprepared, isUndoneByLeader }: StatementOutcome,
    message: string,
  ): void {
    const { failures } = this.#options;
    if (isUndoneByLeader === true) this.#recordUndone(single, { code, message });
    else if (!this.#transactions.open || isRead(single))
      failures.set(single.number, { code, message });
    else if (unprepared) failures.set(single.number, { code, message, unprepared });
  }

  /**
   * Makes the other nodes skip a write that the leader has undone. If having run it could still
   * show, the leader's transaction is rolled back, and its next attempt skips the write too.
   */
  #recordUndone({ number }: SingleStatement, error: SqlError): void {
    // Any other kind of recorded failure would end the request's own transaction.
    const unprepared = !this.#isInteractive && this.#savepoints.hasUserLevels;
    this.#options.failures.set(number, unprepared ? { ...error, unprepared } : error);
    // Running it has reset changes(), reloaded a changed schema, and added to the digest of rows.
    this.mustRunAgain = unprepared || this.#schemaTouched || this.#runner.rows.isOn;
    if (this.mustRunAgain) this.#transactions.rollback();
  }

  /** Returns the error for which the transaction was rolled back, if it was. */
  #endTransaction(): SqlError | undefined {
    const level = this.#savepoints.outermost;
    if (level === undefined) return undefined;
    let error: SqlError | undefined;
    if (this.#savepoints.hasUserLevels && !this.#isInteractive) error = unfinishedTransactionError;
    else if (this.#keyChecker.isViolated()) error = foreignKeyError;
    if (error !== undefined) {
      this.#savepoints.rollBackTo(level);
      this.chain.record(error.code, 0, 0n);
    }
    this.#savepoints.close();
    return error;
  }

  #runStatement(single: SingleStatement, render: number): StatementOutcome | typeof keysConflict {
    const { parsed } = single;
    if (parsed === undefined || (single.cached.refusal ?? parsed.refusal) !== undefined) {
      return this.#runner.run(single, render);
    }
    const recorded = this.#options.failures.get(single.number) ?? this.#refuse(single, parsed);
    let outcome: StatementOutcome | typeof keysConflict;
    if (isRead(single)) {
      const isSkipped = this.#options.isReplay || recorded !== undefined;
      outcome = isSkipped
        ? this.#runner.report(render, recorded, true)
        : this.#runRead(single, render);
    } else if (recorded?.unprepared === true) {
      this.#schemaTouched ||= touchesSchema(parsed);
      outcome = this.#runner.report(render, recorded);
    } else if (recorded !== undefined && !this.#keyChecker.isOrphanFailure(recorded)) {
      if (!this.#isInteractive) this.#savepoints.rollBackUserLevels();
      outcome = this.#reportUndone(render, recorded);
    } else if (parsed.access === 'connection') {
      outcome = this.#runner.report(render, this.#runControl(single, parsed));
    } else outcome = this.#runWrite(single, parsed, render);
    // SQLite resets this pragma when a transaction ends, including an implicit one.
    const hasEnded = this.#savepoints.isAutocommit && parsed.pragma === undefined;
    if (hasEnded && this.#keyChecker.hasDeferredAll) {
      this.#runner.setPragma('defer_foreign_keys', false);
    }
    return outcome;
  }

  /** Records the refusal as a statement that cannot be prepared, which every node skips. */
  #refuse(single: SingleStatement, parsed: ParsedStatement): Failure | undefined {
    const error = this.#keyChecker.refuseKeyActions(parsed) ?? this.#counters.refuse(single);
    if (error === undefined) return undefined;
    const failure = { ...error, message: truncateMessage(error.message, 1), unprepared: true };
    this.#options.failures.set(single.number, failure);
    return failure;
  }

  #runRead(single: SingleStatement, render: number): StatementOutcome {
    const runner = this.#runner;
    const refusal = this.#counters.refuse(single);
    if (refusal !== undefined) return runner.report(render, refusal, true);
    if (single.parsed?.explained === true) {
      // EXPLAIN of a write sets changes().
      return runner.counters.preserve(() => runner.run(single, render));
    }
    if (single.parsed?.pragma?.name !== 'foreign_keys') return runner.run(single, render);
    const cached = runner.texts.get(`SELECT ${Number(this.#keyChecker.isOn)} AS foreign_keys`);
    return runner.run({ ...single, cached, parsed: cached.statements[0], at: 0 }, render);
  }

  #runWrite(
    single: SingleStatement,
    parsed: ParsedStatement,
    render: number,
  ): StatementOutcome | typeof keysConflict {
    const runner = this.#runner;
    const { failures } = this.#options;
    const checks = this.#keyChecker.plan(parsed, this.#savepoints.isAutocommit);
    if (checks === keysConflict) return keysConflict;
    const level = checks.mayFailLate ? this.#savepoints.open() : undefined;
    this.#schemaTouched ||= touchesSchema(parsed);
    // TEMP objects and a needless IF NOT EXISTS leave other requests' authorizations valid.
    const version = mayChangeNothing(parsed) ? runner.schemaVersion() : undefined;
    single.beforeRun?.();
    let outcome = runner.run(single, render);
    if (!this.#transactions.open) return outcome;
    this.#keptWrites?.push({ parsed, outcome });
    const hasOrphans = level !== undefined && this.#keyChecker.hasOrphans(checks);
    if (hasOrphans === keysConflict) return keysConflict;
    // Only the leader looks for orphans, so it records the failure for the other nodes.
    if (hasOrphans) failures.set(single.number, foreignKeyError);
    if (level !== undefined && (this.#keyChecker.isViolated() || failures.has(single.number))) {
      this.#savepoints.rollBackTo(level);
      outcome = this.#reportUndone(render, foreignKeyError);
    } else if (outcome.code !== '') runner.afterRollback(this.#schemaTouched);
    else if (touchesSchema(parsed)) {
      this.#schemaChanged ||= runner.schemaVersion() !== version;
      if (affectsAuthorization(parsed)) this.#savepoints.prefix.add(parsed);
    }
    if (level !== undefined) this.#savepoints.releaseUnused();
    return outcome;
  }

  /** The outcome of a write that was undone here, instead of by SQLite. */
  #reportUndone(render: number, error: SqlError): StatementOutcome {
    const { counters } = this.#runner;
    counters.set({ ...counters.read(), changes: 0n });
    return this.#runner.report(render, error);
  }

  /** Emulates transaction control or a request-scoped pragma, and returns its error. */
  #runControl(single: SingleStatement, parsed: ParsedStatement): SqlError | undefined {
    const { pragma } = parsed;
    if (pragma === undefined) {
      const error =
        this.#runner.syntaxErrorOf(single) ??
        this.#checkInnerCommit(single, parsed) ??
        this.#controlTransaction(parsed);
      if (error !== undefined) return error;
    } else {
      const isOn = isPragmaOn(pragma.argument ?? '');
      if (pragma.name === 'foreign_keys') this.#keyChecker.isOn = isOn;
      else this.#runner.setPragma(pragma.name, isOn);
      this.#keyChecker.hasDeferredAll ||= pragma.name === 'defer_foreign_keys';
      this.#savepoints.prefix.add(parsed);
    }
    if (this.#savepoints.hasLostAtomicStart) this.#savepoints.startAtomic('step');
    this.#savepoints.releaseUnused();
    return undefined;
  }

  /**
   * Within an atomic request COMMIT ends nothing, but it checks deferred keys as it would outside.
   * Only the leader checks, because releases before 1.6 did not.
   */
  #checkInnerCommit({ number }: SingleStatement, { verb }: ParsedStatement): SqlError | undefined {
    const { command, isReplay, failures } = this.#options;
    const isInner = command.transaction && !this.#isInteractive && this.#savepoints.hasUserLevels;
    const isCommit = verb === 'COMMIT' || verb === 'END';
    if (isReplay || !isInner || !isCommit || !this.#keyChecker.isViolated()) return undefined;
    failures.set(number, { ...foreignKeyError, unprepared: true });
    return foreignKeyError;
  }

  #controlTransaction({ verb, text, tokens }: ParsedStatement): SqlError | undefined {
    const last = tokens.at(-1);
    const name = nameOf(text, last);
    if (verb === 'SAVEPOINT') {
      this.#savepoints.push(name);
      return undefined;
    }
    if (verb === 'RELEASE' || tokens.some((token) => keywordOf(text, token) === 'TO')) {
      const level = this.#savepoints.find(name);
      if (level === undefined) {
        return sqlError(
          `no such savepoint: ${last?.kind === 'word' ? text.slice(last.start) : name}`,
        );
      }
      if (verb === 'RELEASE') return this.#release(level);
      this.#savepoints.rollBackTo(level);
      return undefined;
    }
    const isActive = this.#isInteractive || this.#savepoints.hasUserLevels;
    if (verb === 'BEGIN') {
      if (isActive) return sqlError('cannot start a transaction within a transaction');
      this.#savepoints.push();
      return undefined;
    }
    const action = verb === 'ROLLBACK' ? 'rollback' : 'commit';
    if (this.#isInteractive)
      return sqlError(`use the ${action} request to end an interactive transaction`);
    const first = this.#savepoints.firstUserLevel;
    if (first === undefined) return sqlError(`cannot ${action} - no transaction is active`);
    if (action === 'commit') return this.#release(first);
    this.#savepoints.rollBackUserLevels();
    return undefined;
  }

  /** Releasing the outermost level commits. If that fails, the transaction stays open. */
  #release(level: Level): SqlError | undefined {
    const commits = level === this.#savepoints.outermost;
    if (commits && this.#keyChecker.isViolated()) return foreignKeyError;
    this.#savepoints.release(level);
    return undefined;
  }

  /** Returns a function that restores what a rollback to this point undoes outside SQLite. */
  #saveState(): () => void {
    const schemaChanged = this.#schemaChanged;
    const writeCount = this.#keptWrites?.length ?? 0;
    const { storedRowid } = this.#counters;
    return () => {
      this.#counters.storedRowid = storedRowid;
      this.#keptWrites?.splice(writeCount);
      this.#schemaChanged = schemaChanged;
      this.#runner.afterRollback(this.#schemaTouched);
    };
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
