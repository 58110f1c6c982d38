// Runs single statements on the writer's connection, and keeps its caches and check triggers
// consistent with the schema. The caller opens the transaction and decides what an error undoes.

import { CodedError } from '#base/errors.ts';
import { operatorExtensions } from '#base/io/extension-list.ts';
import { payloadBytesMax } from '#base/limits.ts';
import { AddedObjects } from '#db/authorizer/added-objects.ts';
import type { DeterministicFunctions } from '#db/determinism/deterministic-functions.ts';
import {
  addCheckTriggers,
  dropCheckTriggers,
  rowidError,
  rowidErrorFrom,
  rowidsExhausted,
  syncCheckTriggers,
  watchCheckTriggers,
  withRowidCheck,
} from '#db/determinism/rowid-space.ts';
import { dropColumnTriggers, storesTime } from '#db/determinism/stored-times.ts';
import { createdKind, isPlainCreate } from '#db/sql/schema-rules.ts';
import { isSchemaEdit } from '#db/sql/statement-class.ts';
import { mayChangeNothing, type ParsedStatement, touchesSchema } from '#db/sql/statement-text.ts';
import { withVisibleSchema } from '#db/sql/visible-schema.ts';
import { columnChangeOf } from '#db/sqlite/alter-column.ts';
import { bindParameters } from '#db/sqlite/bind-parameters.ts';
import type {
  Bindings,
  Engine,
  EngineStatement,
  SqlError,
  SqlValue,
} from '#db/sqlite/connection.ts';
import {
  ConnectionCounters,
  objectSeesCounters,
  schemaSeesCounters,
} from '#db/sqlite/connection-counters.ts';
import { refuseKeyActions } from '#db/sqlite/key-actions.ts';
import { MachineError, runInternal, statementErrorFrom } from '#db/sqlite/machine-errors.ts';
import {
  enforceByteLimit,
  formatEmptyResult,
  formatErrorResult,
  formatWriteResult,
  ResultError,
  type ResultLimits,
  RowsEncoder,
  truncateMessage,
} from '#db/sqlite/results.ts';
import { deletePrivateStatistics } from '#db/sqlite/schema-objects.ts';
import { type CachedStatement, TextCache } from '#db/sqlite/text-cache.ts';
import { prepareSegmentChecks } from '#db/storage/fts-segments.ts';
import { renderBits, resultTooLargePrefix } from '#protocol/outcome.ts';
import { CostMeter } from '#protocol/statement-cost.ts';
import { ForeignKeys } from './foreign-keys.ts';
import { isRead, type ParsedCommand, type SingleStatement } from './parsed-command.ts';
import { RowDigest } from './row-digest.ts';
import { alterColumn, editSchema, UnfitRows } from './schema-edit.ts';
import type { TransactionControl } from './transactions.ts';
import { VirtualReach } from './virtual-reach.ts';

/** The outcome of a statement. */
export interface StatementOutcome {
  /** Result code by name; '' for success. */
  readonly code: string;
  /** Set if it failed. */
  readonly message?: string;
  /** It failed without a trace, as when SQLite cannot prepare it. Other nodes skip it. */
  readonly unprepared?: boolean;
  /** It failed, and was undone here although a replay would keep a part. Other nodes skip it. */
  readonly isUndoneByLeader?: boolean;
  /** It succeeded, but its rows exceed a limit. `text` is an error. */
  readonly hasDroppedRows?: boolean;
  readonly rowsAffected: number;
  readonly rowsReturned?: number;
  readonly lastInsertId: bigint;
  /** Element of `results`; '' if no client waits for it. */
  readonly text: string;
}

export interface RunnerDependencies {
  readonly engine: Engine;
  readonly transactions: TransactionControl;
  readonly functions: DeterministicFunctions;
  readonly limits: ResultLimits;
  readonly nowMs: () => number;
}

/** Runs statements on one connection. */
export class StatementRunner {
  readonly texts: TextCache;
  readonly counters: ConnectionCounters;
  readonly keys: ForeignKeys;
  readonly rows: RowDigest;
  /** The result of total_changes(), which the session keeps. SQLite's differs between nodes. */
  totalChanges = 0;
  readonly #engine: Engine;
  readonly #transactions: TransactionControl;
  readonly #functions: DeterministicFunctions;
  readonly #limits: ResultLimits;
  #bytesLeft = 0;
  readonly #nowMs: () => number;
  readonly #addedObjects: AddedObjects;
  /**
   * Whether the schema has a virtual table. Those buffer rows until a savepoint or COMMIT, and
   * their storage depends on the grouping, so each write then gets a savepoint.
   */
  #hasVirtualTables = false;
  #virtualReach: VirtualReach | undefined;
  /** A write of the open transaction may have reached a virtual table. */
  #hasReachedVirtual = false;
  #seesCounters = true;
  #needsReset = false;
  /** The request-scoped pragmas that are on. All are off between entries. */
  readonly #pragmas = new Set<string>();
  /** The command is not atomic, so a failed statement must be undone here. */
  #undoesFailed = false;
  #keepsCounters = false;
  /** The leader has executed the entry, so checks that only it makes are skipped. */
  #isReplay = false;
  /** The request commits a transaction with writes, which a failed read would roll back. */
  #readsDecideWrites = false;
  readonly #checkTriggerFired: () => boolean;
  #checkSegments: ReturnType<typeof prepareSegmentChecks> | undefined;

  constructor({ engine, transactions, functions, limits, nowMs }: RunnerDependencies) {
    this.texts = new TextCache(engine, (parsed) =>
      createdKind(parsed) === 'TRIGGER' && !parsed.explained
        ? withRowidCheck(parsed)
        : withVisibleSchema(parsed) + (parsed.access === 'read' ? parsed.trailing : ''),
    );
    this.#engine = engine;
    this.#transactions = transactions;
    this.#functions = functions;
    this.#limits = limits;
    this.#nowMs = nowMs;
    this.counters = new ConnectionCounters(engine);
    this.keys = new ForeignKeys(engine, this.counters);
    engine.define('total_changes', 0, {
      deterministic: false,
      call: () => BigInt(this.totalChanges),
    });
    this.rows = new RowDigest(engine);
    this.#addedObjects = new AddedObjects(engine);
    this.#checkTriggerFired = watchCheckTriggers(engine);
    this.#invalidateSchema();
  }

  startSession(isReplay: boolean): void {
    this.#isReplay = isReplay;
    this.totalChanges = 0;
  }

  /** The results of a command share one limit. `isStep`: later steps may ask for the counters. */
  startCommand({ transaction, statements }: ParsedCommand, isStep: boolean): void {
    this.#undoesFailed = !transaction;
    this.#readsDecideWrites =
      !isStep &&
      statements.some(isRead) &&
      (transaction ? !statements.every(isRead) : statements.some(beginsTransaction));
    this.#keepsCounters = isStep || statements.some(({ cached }) => cached.callsCounters);
    this.resetResultLimit();
  }

  resetResultLimit(): void {
    this.#bytesLeft = this.#limits.bytesMax;
  }

  newMeter(): CostMeter {
    return new CostMeter(this.#nowMs);
  }

  /** The transaction must end after the current entry, so that `reset` can reload the schema. */
  get needsReset(): boolean {
    return this.#needsReset;
  }

  /**
   * Between transactions: makes the connection equal to a newly opened one. The order in which
   * objects were created, and undone statistics, would otherwise live on in memory and show in
   * query plans and in the order of triggers.
   */
  reset(): void {
    this.resetPragmas();
    this.#hasReachedVirtual = false;
    if (!this.#needsReset) return;
    runInternal(() => {
      if (this.#engine.value(temporaryObjectsSql) !== null) {
        // Changing temp_store discards the TEMP database, including tables that cannot be dropped.
        this.#engine.execute('PRAGMA temp_store = MEMORY; PRAGMA temp_store = FILE');
        ConnectionCounters.createTable(this.#engine);
        this.keys.createTables();
      }
      this.#engine.reloadSchema();
      this.#invalidateSchema();
    });
    this.#needsReset = false;
  }

  /** Call after a rollback. `withSchema` means that it may have undone schema changes. */
  afterRollback(withSchema: boolean): void {
    // Virtual tables keep settings in memory that a rollback does not restore.
    this.#needsReset ||= this.#hasReachedVirtual;
    if (!withSchema) return;
    this.#engine.reloadSchema();
    this.#invalidateSchema();
  }

  /** Turns foreign key enforcement on or off. No transaction may be open. */
  enforceKeys(enforced: boolean): void {
    if (enforced === this.keys.enforced) return;
    this.keys.enforce(enforced);
    this.texts.invalidatePrepared();
  }

  /** Turns the digest of changed rows on or off. No transaction may be open. */
  digestRows(isOn: boolean): void {
    if (isOn === this.rows.isOn) return;
    this.rows.isOn = isOn;
    // Should this fail, the next rollback tries again.
    this.#needsReset = true;
    this.reset();
  }

  /** Changes with the schema. Its value differs between replicas. */
  schemaVersion(database: 'main' | 'temp' = 'main'): SqlValue {
    return runInternal(() => this.#engine.value(`PRAGMA ${database}.schema_version`));
  }

  dependsOnKeys(parsed: ParsedStatement): boolean {
    return this.keys.mayAffect(parsed, this.#pragmas.has('legacy_alter_table'));
  }

  /** See key-actions.ts. */
  refuseKeyActions(parsed: ParsedStatement): SqlError | undefined {
    return refuseKeyActions(this.#engine, parsed);
  }

  /** Sets a request-scoped pragma other than foreign_keys. */
  setPragma(name: string, isOn: boolean): void {
    if (this.#pragmas.has(name) === isOn) return;
    this.#engine.execute(`PRAGMA ${name} = ${Number(isOn)}`);
    if (isOn) this.#pragmas.add(name);
    else this.#pragmas.delete(name);
    this.texts.invalidatePrepared();
  }

  resetPragmas(): void {
    for (const name of this.#pragmas) this.setPragma(name, false);
  }

  /** Prepares transaction control without running it. */
  syntaxErrorOf({ cached, at }: SingleStatement): SqlError | undefined {
    try {
      this.texts.prepare(cached, at);
      return undefined;
    } catch (thrown) {
      return statementErrorFrom(thrown);
    }
  }

  /** The outcome of a statement that was emulated or skipped. */
  report(render: number, error: SqlError | undefined, asRead = false): StatementOutcome {
    if (error !== undefined) return this.#failureOutcome(render, error.code, error.message, asRead);
    return { code: '', ...noEffect, text: render === 0 ? '' : formatWriteResult(render, 0n, 0, 0) };
  }

  #invalidateSchema(): void {
    const engine = this.#engine;
    this.#invalidateStatements();
    this.counters.preserve(() => syncCheckTriggers(engine, this.rows.followSchema()));
    // Preparing RETURNING can grow the hash table of TEMP triggers, which reorders them. Do that
    // now on every node, because only the leader runs a user's EXPLAIN.
    engine.prepare('DELETE FROM temp._stockade_counters RETURNING 1');
    this.#hasVirtualTables = engine.value(virtualTablesSql) === 1;
    this.#checkSegments = this.#hasVirtualTables ? prepareSegmentChecks(engine) : undefined;
    this.#seesCounters = schemaSeesCounters(engine) || engine.value(temporaryObjectsSql) !== null;
  }

  /** Whether it could observe the counters of earlier commands; see connection-counters.ts. */
  seesCounters({ statements }: ParsedCommand): boolean {
    return this.#seesCounters || statements.some(({ cached }) => cached.seesCounters);
  }

  /**
   * Runs one statement. `render` selects the result's format; 0 omits the result.
   *
   * @throws MachineError; on the leader also CodedError `result_too_large`. After either, the
   *   command must be discarded.
   */
  run(single: SingleStatement, render: number): StatementOutcome {
    const { parsed } = single;
    const outcome =
      this.rows.isOn && parsed !== undefined
        ? this.rows.cover(parsed, () => this.#run(single, render))
        : this.#run(single, render);
    if (!this.#isReplay) this.#requireDeliverable(single, outcome);
    return outcome;
  }

  /**
   * A client takes rows that cannot be returned for the failure of its write, so that must not be
   * kept. Other nodes cannot undo it, because the limits and format of results are the leader's.
   */
  #requireDeliverable({ last, parsed }: SingleStatement, outcome: StatementOutcome): void {
    // Only the last statement of a text has a result.
    if (!last || !(parsed?.returning === true || this.#readsDecideWrites)) return;
    const { rowsMax, bytesMax } = this.#limits;
    // More could not be passed to a node that has forwarded the request.
    const deliverableBytes = Math.min(bytesMax, payloadBytesMax);
    if (outcome.hasDroppedRows !== true && bytesMax - this.#bytesLeft <= deliverableBytes) return;
    throw new CodedError(
      'result_too_large',
      `${resultTooLargePrefix}a request that writes can return at most ${rowsMax} rows (db.maxRows) and ${deliverableBytes} bytes, so it was rolled back; return less, or change fewer rows at a time`,
    );
  }

  #run(single: SingleStatement, render: number): StatementOutcome {
    const { cached, parsed, at } = single;
    const refusal = cached.refusal ?? parsed?.refusal;
    if (refusal !== undefined) return this.#failureOutcome(render, 'REFUSED', refusal.reason);
    // A comment, or nothing but semicolons.
    if (parsed === undefined) {
      const asRead = (render & renderBits.rows) !== 0;
      const text = asRead ? formatEmptyResult(render, 0) : formatWriteResult(render, 0n, 0, 0);
      return { code: '', ...noEffect, text };
    }
    if (this.#hasVirtualTables && !this.#hasReachedVirtual) this.#noteVirtualReach(parsed);
    const neededReset = this.#needsReset;
    this.#needsReset ||= touchesSchema(parsed);
    const buildsIndex =
      touchesSchema(parsed) && (parsed.verb === 'REINDEX' || createdKind(parsed) === 'INDEX');
    const alters = parsed.verb === 'ALTER' && !parsed.explained;
    // Before preparing, which may call a function to choose a plan.
    this.#functions.startStatement(single.number, buildsIndex || alters);
    // The triggers are recreated whether or not ALTER succeeds.
    if (alters) this.counters.preserve(() => dropColumnTriggers(this.#engine));
    if (isSchemaEdit(parsed) || columnChangeOf(parsed) !== undefined)
      return this.#editSchema(single, parsed, render);
    let prepared: CachedStatement;
    try {
      const clockReads = this.#functions.clockReads();
      prepared = this.texts.prepare(cached, at);
      // Do not cache a plan that depends on 'now' through statistics, or a PRAGMA, which does much
      // of its work while it is prepared.
      if (this.#functions.clockReads() !== clockReads || parsed.verb === 'PRAGMA') {
        cached.prepared[at] = undefined;
      }
    } catch (thrown) {
      const { code, message } = statementErrorFrom(thrown);
      return { ...this.#failureOutcome(render, code, message), unprepared: true };
    }
    if (parsed.access === 'unknown')
      return this.#failureOutcome(render, 'REFUSED', 'unknown kind of statement');
    const bound = bindParameters(parsed, single.element, single.parameterOffset);
    if (bound.kind === 'error') return this.#failureOutcome(render, 'PARAMETERS', bound.message);
    if (parsed.access === 'write' && (this.#hasVirtualTables || this.#mayWritePartially(parsed))) {
      return this.#runInSavepoint(parsed, prepared, bound.bindings, render);
    }
    if (
      parsed.access === 'read' &&
      parsed.pragma === undefined &&
      operatorExtensions().length > 0
    ) {
      return this.#runReadOnly(parsed, prepared, bound.bindings, render);
    }
    const mark = isPlainCreate(parsed) ? this.#addedObjects.mark() : undefined;
    const versions = mayChangeNothing(parsed) ? this.#schemaVersions() : undefined;
    const mayCascade = parsed.verb === 'DROP' && this.#hasVirtualTables;
    const outcome = mayCascade
      ? this.#runInSavepoint(parsed, prepared, bound.bindings, render)
      : this.#runPrepared(parsed, prepared, bound.bindings, render);
    if (outcome.code !== '' || !touchesSchema(parsed)) return outcome;
    if (versions === this.#schemaVersions()) this.#needsReset = neededReset;
    else this.#afterSchemaChange(parsed, mark);
    return outcome;
  }

  #noteVirtualReach(parsed: ParsedStatement): void {
    this.#virtualReach ??= new VirtualReach(this.#engine);
    this.#hasReachedVirtual =
      parsed.access === 'write' ? this.#virtualReach.includes(parsed) : parsed.access !== 'read';
  }

  #schemaVersions(): string {
    return [this.schemaVersion('main'), this.schemaVersion('temp')].join();
  }

  /**
   * Within a transaction, SQLite undoes a statement only for failures that it anticipated. A wrong
   * type in a STRICT table, malformed JSON or an overflowing sum can leave partial writes. The
   * rowid triggers make it anticipate failure for every INSERT, if all tables have them.
   */
  #mayWritePartially({ text }: ParsedStatement): boolean {
    return this.#undoesFailed && (this.#seesCounters || !plainInsertStart.test(text));
  }

  #editSchema(single: SingleStatement, parsed: ParsedStatement, render: number): StatementOutcome {
    const bound = bindParameters(parsed, single.element, single.parameterOffset);
    if (bound.kind === 'error') return this.#failureOutcome(render, 'PARAMETERS', bound.message);
    const change = columnChangeOf(parsed);
    let rowsAffected = 0;
    const counters = this.counters.read();
    this.#transactions.statement.begin();
    try {
      if (change !== undefined) alterColumn(this.#engine, change, !this.#isReplay);
      else rowsAffected = editSchema(this.#engine, parsed, bound.bindings, !this.#isReplay);
    } catch (thrown) {
      const { code, message } = statementErrorFrom(thrown);
      this.#transactions.statement.end(false);
      const failure = this.#failureOutcome(render, code, message);
      if (!(thrown instanceof UnfitRows)) return failure;
      this.counters.set(counters);
      return { ...failure, unprepared: true };
    } finally {
      // The rowids of sqlite_schema differ between nodes.
      if (change !== undefined) this.counters.set(counters);
    }
    this.#transactions.statement.end(true);
    this.#afterSchemaChange(parsed, undefined);
    const text = render === 0 ? '' : formatWriteResult(render, 0n, rowsAffected, 0);
    return { code: '', rowsAffected, lastInsertId: 0n, text };
  }

  /** Only the leader runs a read, so an extension's function must not write from within one. */
  #runReadOnly(
    parsed: ParsedStatement,
    prepared: CachedStatement,
    bindings: Bindings,
    render: number,
  ): StatementOutcome {
    this.#engine.execute('PRAGMA query_only = ON');
    try {
      return this.#runPrepared(parsed, prepared, bindings, render);
    } catch (thrown) {
      if (!(thrown instanceof MachineError && thrown.code === 'SQLITE_READONLY')) throw thrown;
      return this.#failureOutcome(render, thrown.code, thrown.message, true);
    } finally {
      this.#engine.execute('PRAGMA query_only = OFF');
    }
  }

  /** Runs a statement in its own savepoint. */
  #runInSavepoint(
    parsed: ParsedStatement,
    prepared: CachedStatement,
    bindings: Bindings,
    render: number,
  ): StatementOutcome {
    this.#transactions.statement.begin();
    this.#checkTriggerFired();
    const outcome = this.#runPrepared(parsed, prepared, bindings, render);
    // RAISE(ROLLBACK) has ended the transaction, including the savepoint.
    if (!this.#transactions.open) return outcome;
    // Flushing virtual tables changes the counters.
    const counters =
      this.#hasVirtualTables && this.#keepsCounters ? this.counters.read() : undefined;
    // Flush now, so that an error is attributed to this statement.
    const flushError = this.#hasVirtualTables ? this.#transactions.statement.flush() : undefined;
    const checksSegments = parsed.verb !== 'DROP';
    const rowidFailure = this.#checkTriggerFired() ? rowidError : undefined;
    const error =
      rowidFailure ?? flushError ?? (checksSegments ? this.#checkSegments?.() : undefined);
    const { code } = outcome;
    const keepChanges = this.#undoesFailed ? isHandledBySqlite(outcome) : code !== rowidsExhausted;
    const isUndoneByLeader = error === undefined && this.#mustUndoViolation(parsed, outcome);
    this.#transactions.statement.end(error === undefined && keepChanges && !isUndoneByLeader);
    if (counters !== undefined && counters.changes !== this.counters.read().changes) {
      this.counters.set(counters);
    }
    if (error !== undefined) return this.#failureOutcome(render, error.code, error.message);
    return isUndoneByLeader ? { ...outcome, isUndoneByLeader } : outcome;
  }

  /** No conflict clause keeps rows after a violated key. Old logs did, so a replay undoes none. */
  #mustUndoViolation(parsed: ParsedStatement, { code }: StatementOutcome): boolean {
    if (code !== 'SQLITE_CONSTRAINT_FOREIGNKEY' || this.#isReplay) return false;
    return this.#undoesFailed && parsed.access === 'write' && this.keys.mayHaveKeptChanges(parsed);
  }

  #afterSchemaChange({ verb }: ParsedStatement, mark: number | undefined): void {
    if (verb === 'ANALYZE') deletePrivateStatistics(this.#engine);
    const temporary = this.#engine.value(temporaryObjectsSql);
    // ALTER TABLE reloads the schema, and SQLite then skips the check triggers of shadow tables.
    if (verb === 'ALTER' && this.#hasVirtualTables) this.#engine.reloadSchema();
    if (temporary === 1) {
      // The firing order of TEMP triggers depends on when each check trigger was created.
      this.counters.preserve(() => dropCheckTriggers(this.#engine));
      this.#engine.reloadSchema();
    }
    const added =
      mark === undefined || temporary !== null ? undefined : this.#addedObjects.since(mark);
    if (added === undefined || this.rows.isOn || added.some(storesTime)) {
      this.#invalidateSchema();
      return;
    }
    // Like #invalidateSchema, but examines only the new objects.
    this.#invalidateStatements();
    addCheckTriggers(this.#engine, added);
    this.#seesCounters ||= added.some(objectSeesCounters);
  }

  #invalidateStatements(): void {
    this.keys.invalidateSchema();
    this.#virtualReach = undefined;
    this.texts.invalidatePrepared();
  }

  #runPrepared(
    parsed: ParsedStatement,
    prepared: CachedStatement,
    bindings: Bindings,
    render: number,
  ): StatementOutcome {
    try {
      return prepared.shape === undefined
        ? this.#runForEffect(parsed, prepared.statement, bindings, render)
        : this.#runForRows(parsed, prepared, bindings, render);
    } catch (thrown) {
      const { code, message } = rowidErrorFrom(statementErrorFrom(thrown, parsed.verb));
      // The cursor number differs between replicas, and the message may be stored.
      const stableMessage = message.replace(/^(no such cursor): \d+$/, '$1');
      return this.#failureOutcome(render, code, stableMessage, parsed.access === 'read');
    }
  }

  #runForEffect(
    parsed: ParsedStatement,
    statement: EngineStatement,
    bindings: Bindings,
    render: number,
  ): StatementOutcome {
    const startedMs = this.#startedMs(render);
    const { changes, lastInsertRowid } = statement.run(bindings);
    const rowsAffected = parsed.access === 'write' ? changes : 0;
    const lastInsertId = isInsert(parsed) && changes > 0 ? lastInsertRowid : 0n;
    const text =
      render === 0
        ? ''
        : formatWriteResult(render, lastInsertId, rowsAffected, this.#secondsSince(startedMs));
    return { code: '', rowsAffected, lastInsertId, text };
  }

  #runForRows(
    parsed: ParsedStatement,
    { statement, shape }: CachedStatement,
    bindings: Bindings,
    render: number,
  ): StatementOutcome {
    const startedMs = this.#startedMs(render);
    const returnsRows = render !== 0 && (parsed.returning || (render & renderBits.rows) !== 0);
    // As in rqlite, RETURNING columns are never qualified.
    const rowRender = parsed.access === 'write' ? render & ~renderBits.qualifyColumns : render;
    const rows =
      returnsRows && shape !== undefined
        ? new RowsEncoder(shape, rowRender, { ...this.#limits, bytesMax: this.#bytesLeft })
        : undefined;
    // Always step to the end: a later row may fail, which must undo the statement on every replica.
    let limitError: ResultError | undefined;
    let rowsReturned = 0;
    for (const row of statement.iterate(bindings, true)) {
      rowsReturned += 1;
      if (rows !== undefined && limitError === undefined) limitError = addRow(rows, row);
    }
    const effect = parsed.access === 'write' ? this.#readEffect(parsed) : noEffect;
    const seconds = this.#secondsSince(startedMs);
    if (limitError !== undefined) {
      const text = formatErrorResult(render, limitError.message, true, limitError.code);
      return { code: '', ...effect, hasDroppedRows: true, text };
    }
    if (rows === undefined) {
      const text = render === 0 ? '' : formatWriteResult(render, 0n, 0, seconds);
      return { code: '', ...effect, rowsReturned, text };
    }
    const fullText = rows.finish(render, seconds, effect.rowsAffected, effect.lastInsertId);
    const text = enforceByteLimit(fullText, { ...this.#limits, bytesMax: this.#bytesLeft }, render);
    this.#bytesLeft = Math.max(0, this.#bytesLeft - Buffer.byteLength(text));
    return { code: '', ...effect, rowsReturned, hasDroppedRows: text !== fullText, text };
  }

  #failureOutcome(render: number, code: string, message: string, asRead = false): StatementOutcome {
    const text =
      render === 0
        ? ''
        : formatErrorResult(render, truncateMessage(message, this.#bytesLeft), asRead, code);
    this.#bytesLeft = Math.max(0, this.#bytesLeft - Buffer.byteLength(text));
    return { code, message, ...noEffect, text };
  }

  #readEffect(parsed: ParsedStatement): Effect {
    const { changes, rowid } = this.counters.read();
    const inserted = isInsert(parsed) && changes > 0n;
    return { rowsAffected: Number(changes), lastInsertId: inserted ? rowid : 0n };
  }

  #startedMs(render: number): number {
    return (render & renderBits.timings) === 0 ? 0 : this.#nowMs();
  }

  #secondsSince(startedMs: number): number {
    return startedMs === 0 ? 0 : (this.#nowMs() - startedMs) / 1000;
  }
}

type Effect = Pick<StatementOutcome, 'rowsAffected' | 'lastInsertId'>;

const noEffect: Effect = { rowsAffected: 0, lastInsertId: 0n };

const plainInsertStart = /^\s*insert\s+into\s/i;

/**
 * After a constraint error SQLite has undone the statement, or kept rows as `FAIL` requires. The
 * exceptions are wrong types: in a STRICT table, and in a vec0 table, which keeps half the row.
 * For foreign keys, see `#mustUndoViolation`.
 */
const isHandledBySqlite = ({ code, message = '' }: StatementOutcome): boolean =>
  code === '' ||
  (code.startsWith('SQLITE_CONSTRAINT') &&
    code !== 'SQLITE_CONSTRAINT_DATATYPE' &&
    !message.startsWith('Auxiliary column type mismatch'));

const virtualTablesSql = "SELECT 1 FROM sqlite_schema WHERE type = 'table' AND rootpage = 0";

/** NULL if the user has no TEMP object, 1 if one of them is a trigger, otherwise 0. */
const temporaryObjectsSql = `SELECT max(type = 'trigger') FROM temp.sqlite_schema
  WHERE name NOT GLOB '_stockade_*'`;

const beginsTransaction = ({ parsed }: SingleStatement): boolean =>
  parsed?.verb === 'BEGIN' || parsed?.verb === 'SAVEPOINT';

const isInsert = (parsed: ParsedStatement): boolean =>
  parsed.verb === 'INSERT' || parsed.verb === 'REPLACE';

const addRow = (rows: RowsEncoder, row: readonly SqlValue[]): ResultError | undefined => {
  try {
    rows.add(row);
    return undefined;
  } catch (thrown) {
    if (thrown instanceof ResultError) return thrown;
    throw thrown;
  }
};
