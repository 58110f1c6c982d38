// Runs one statement of a command on the writer and says what it did. It knows nothing of
// transactions: whoever calls it has opened one and decides what an error means for it.
import { faithfulLevel, firstLevel, guardedLevel } from '#command/feature-level.ts';
import { renderBits } from '#command/outcome.ts';
import { AddedObjects } from './added-objects.ts';
import type { CommandWork, Unit } from './apply-work.ts';
import { bindParameters } from './bind-parameters.ts';
import { ConnectionCounters } from './connection-counters.ts';
import { watchCrowding } from './crowded-index.ts';
import type { DeterministicFunctions } from './deterministic-functions.ts';
import type { Bindings, Engine, EngineStatement, SqlValue } from './engine.ts';
import { explain } from './explain.ts';
import { objectSeesCounters, schemaSeesCounters } from './leftover-counters.ts';
import { statementErrorFrom, unlessFailing } from './machine-errors.ts';
import { MergedInserts } from './merged-inserts.ts';
import { isPlainCreate } from './plain-create.ts';
import {
  errorText,
  nothingRead,
  type ResultBounds,
  ResultError,
  RowsText,
  shortened,
  withinBytes,
  writeText,
} from './result-text.ts';
import {
  guardAddedRowids,
  guardRowids,
  rowidError,
  rowidErrorFrom,
  rowidsExhausted,
  watchGuards,
} from './rowid-space.ts';
import { forgetShadowStatistics } from './shadow-tables.ts';
import { type Piece, touchesSchema } from './statement-text.ts';
import { type PreparedPiece, TextCache } from './text-cache.ts';
import type { Transactions } from './transactions.ts';
import { writesLast } from './writes-last.ts';

/** What a statement did. */
export interface PieceOutcome {
  /** Result code by name; '' for success. */
  readonly code: string;
  readonly rowsAffected: number;
  readonly lastInsertId: bigint;
  /** Element of `results`; '' when nobody wants it. */
  readonly text: string;
}

/** What statements are run with. */
export interface PieceContext {
  readonly engine: Engine;
  readonly transactions: Transactions;
  readonly functions: DeterministicFunctions;
  readonly bounds: ResultBounds;
  readonly nowMs: () => number;
}

/** Runs statements on one connection. */
export class PieceRunner {
  readonly texts: TextCache;
  readonly #engine: Engine;
  readonly #transactions: Transactions;
  readonly #functions: DeterministicFunctions;
  readonly #bounds: ResultBounds;
  #bytesLeft = 0;
  readonly #nowMs: () => number;
  readonly #counters: ConnectionCounters;
  readonly #merged: MergedInserts;
  readonly #added: AddedObjects;
  /**
   * A virtual table keeps rows in memory until a savepoint or the COMMIT, and how it stores them
   * depends on how many came together: while there is one each write gets a savepoint.
   */
  #virtual = false;
  #seesCounters = true;
  #stale = false;
  /** Of the command in work: nothing but this undoes a statement that fails. */
  #undoesFailed = false;
  #keepsCounters = false;
  #level = firstLevel;
  readonly #guardHasRefused: () => boolean;
  #crowding: ReturnType<typeof watchCrowding> | undefined;

  constructor({ engine, transactions, functions, bounds, nowMs }: PieceContext) {
    this.texts = new TextCache(engine);
    this.#engine = engine;
    this.#transactions = transactions;
    this.#functions = functions;
    this.#bounds = bounds;
    this.#nowMs = nowMs;
    this.#counters = new ConnectionCounters(engine);
    this.#merged = new MergedInserts(engine, transactions);
    this.#added = new AddedObjects(engine);
    this.#guardHasRefused = watchGuards(engine);
    this.forgetSchema();
  }

  /** Before the statements of a command: its results share one bound, of so many bytes at most. */
  startCommand(work: CommandWork, bytesMax = this.#bounds.bytesMax): void {
    this.#level = work.level;
    this.#undoesFailed = work.level >= faithfulLevel && !work.command.transaction;
    this.#keepsCounters = work.asksForCounters;
    this.#bytesLeft = Math.min(bytesMax, this.#bounds.bytesMax);
    this.#merged.startCommand();
  }

  /**
   * A write was undone, and virtual tables keep settings in memory that do not follow: the schema
   * is to be read anew before the next command.
   */
  get stale(): boolean {
    return this.#stale;
  }

  /** Statements that had succeeded are undone, or may be. */
  undone(): void {
    this.#stale = this.#virtual;
  }

  /** Whether it could change a setting of a full-text index: those go through the column `rank`. */
  maySetIndex({ cached, at }: Unit): boolean {
    if (!this.#virtual) return false;
    return (
      /\brank\b/i.test(cached.pieces[at]?.text ?? '') || this.#engine.value(ranksInTriggers) === 1
    );
  }

  /** After a change of the schema, or one that was undone. */
  forgetSchema(): void {
    this.#forgetStatements();
    guardRowids(this.#engine);
    this.#virtual = this.#engine.value(virtualTables) === 1;
    this.#crowding = this.#virtual ? watchCrowding(this.#engine) : undefined;
    this.#seesCounters = schemaSeesCounters(this.#engine);
  }

  /** Whether these could see what ran before them; see leftover-counters.ts. */
  seesCounters(units: readonly Unit[]): boolean {
    return this.#seesCounters || units.some(({ cached }) => cached.seesCounters);
  }

  /**
   * Runs one unit; `render` says how its result is written, 0 that nobody wants it.
   *
   * @throws MachineError
   */
  run(unit: Unit, render: number): PieceOutcome {
    const { cached, at } = unit;
    const piece = cached.pieces[at];
    const refusal = cached.refusal ?? piece?.refusal;
    if (refusal !== undefined) return this.#failed(render, 'REFUSED', refusal.reason);
    // A comment, or nothing but semicolons.
    if (piece === undefined) {
      const asRead = (render & renderBits.rows) !== 0;
      const text = asRead ? nothingRead(render, 0) : writeText(render, 0n, 0, 0);
      return { code: '', ...noEffect, text };
    }
    let prepared: PreparedPiece;
    try {
      const clockReads = this.#functions.clockReads();
      prepared = this.texts.prepare(cached, at);
      // With statistics a plan may follow from 'now': replicas must not keep those of other times.
      if (this.#functions.clockReads() !== clockReads) cached.prepared[at] = undefined;
    } catch (thrown) {
      const { code, message } = statementErrorFrom(thrown);
      return this.#failed(render, code, message);
    }
    if (piece.access === 'unknown')
      return this.#failed(render, 'REFUSED', 'unknown kind of statement');
    const bound = bindParameters(piece, unit.statement, unit.taken);
    if (bound.kind === 'error') return this.#failed(render, 'PARAMETERS', bound.message);
    this.#functions.startStatement(unit.number);
    if (piece.access === 'write' && (this.#virtual || this.#mayLeaveHalf(piece, prepared))) {
      return this.#runWithin(piece, prepared, bound.bindings, render);
    }
    const mark = isPlainCreate(piece) ? this.#added.mark() : undefined;
    const mayCascade = piece.verb === 'DROP' && this.#virtual && this.#level >= guardedLevel;
    const outcome = mayCascade
      ? this.#runWithin(piece, prepared, bound.bindings, render)
      : this.#runPrepared(piece, prepared, bound.bindings, render);
    if (outcome.code === '' && touchesSchema(piece)) this.#schemaTouched(piece, mark);
    return outcome;
  }

  /**
   * Runs several units from `from` on at once, where merged-inserts.ts can: all of them succeeded.
   * Undefined: none was run.
   *
   * @throws MachineError
   */
  runMerged(
    work: CommandWork,
    from: number,
    until: number,
    render: number,
  ): readonly PieceOutcome[] | undefined {
    // To undo a merge would make either read anew what it has in memory.
    if (this.#virtual || work.touchesSchema) return undefined;
    const started = this.#startedMs(render);
    const rowids = this.#merged.run(work.units, from, until);
    if (rowids === undefined) return undefined;
    const seconds = this.#secondsSince(started) / rowids.length;
    return rowids.map((lastInsertId) => {
      const text = render === 0 ? '' : writeText(render, lastInsertId, 1, seconds);
      return { code: '', rowsAffected: 1, lastInsertId, text };
    });
  }

  /**
   * Within a transaction SQLite undoes a statement only where it has foreseen the failure: not for
   * a wrong type in a STRICT table, broken JSON in json_each, or a sum that overflows. The guards
   * of rowids have it foresee one for each INSERT, unless the schema has something without them.
   */
  #mayLeaveHalf(piece: Piece, prepared: PreparedPiece): boolean {
    if (!this.#undoesFailed || prepared.writesLast === true) return false;
    if (!this.#seesCounters && plainInsertStart.test(piece.text)) return false;
    prepared.runs += 1;
    if (prepared.runs === runsBeforeLook) {
      // EXPLAIN of a write sets changes(), and replicas come here at different times.
      const counters = this.#counters.read();
      prepared.writesLast = unlessFailing(() => writesLast(explain(this.#engine, piece)));
      this.#counters.set(counters);
    }
    return true;
  }

  /** Within a savepoint of its own. */
  #runWithin(
    piece: Piece,
    prepared: PreparedPiece,
    bindings: Bindings,
    render: number,
  ): PieceOutcome {
    this.#transactions.statement.begin();
    this.#guardHasRefused();
    const outcome = this.#runPrepared(piece, prepared, bindings, render);
    // RAISE(ROLLBACK) takes the savepoint along with the transaction.
    if (!this.#transactions.open) return outcome;
    // What virtual tables write as they are flushed sets them.
    const counters = this.#virtual && this.#keepsCounters ? this.#counters.read() : undefined;
    // Left to the next statement or the COMMIT it would be nobody's error.
    const flushed = this.#virtual ? this.#transactions.statement.flush() : undefined;
    const isWatched = this.#level > firstLevel && piece.verb !== 'DROP';
    const refused = this.#level >= guardedLevel && this.#guardHasRefused() ? rowidError : undefined;
    const error = refused ?? flushed ?? (isWatched ? this.#crowding?.() : undefined);
    const { code } = outcome;
    const stands = this.#undoesFailed ? leavesWhatItShould(code) : code !== rowidsExhausted;
    this.#transactions.statement.end(error === undefined && stands);
    if (counters !== undefined && counters.changes !== this.#counters.read().changes) {
      this.#counters.set(counters);
    }
    return error === undefined ? outcome : this.#failed(render, error.code, error.message);
  }

  #schemaTouched({ verb }: Piece, mark: number | undefined): void {
    if (verb === 'ANALYZE') forgetShadowStatistics(this.#engine);
    const added = mark === undefined ? undefined : this.#added.since(mark);
    if (added === undefined) {
      this.forgetSchema();
      return;
    }
    // The same, without a look at the objects that were there before.
    this.#forgetStatements();
    guardAddedRowids(this.#engine, added);
    this.#seesCounters ||= added.some(objectSeesCounters);
  }

  #forgetStatements(): void {
    this.#stale = false;
    this.texts.forgetPrepared();
    this.#merged.forgetSchema();
  }

  #runPrepared(
    piece: Piece,
    prepared: PreparedPiece,
    bindings: Bindings,
    render: number,
  ): PieceOutcome {
    try {
      return prepared.shape === undefined
        ? this.#runForEffect(piece, prepared.statement, bindings, render)
        : this.#runForRows(piece, prepared, bindings, render);
    } catch (thrown) {
      const { code, message } = rowidErrorFrom(statementErrorFrom(thrown, piece.verb));
      // The number counts what this connection has opened, and results may be kept under a key.
      const told = message.replace(/^(no such cursor): \d+$/, '$1');
      return this.#failed(render, code, told, piece.access === 'read');
    }
  }

  #runForEffect(
    piece: Piece,
    statement: EngineStatement,
    bindings: Bindings,
    render: number,
  ): PieceOutcome {
    const started = this.#startedMs(render);
    const { changes, lastInsertRowid } = statement.run(bindings);
    const rowsAffected = piece.access === 'write' ? changes : 0;
    const lastInsertId = inserts(piece) && changes > 0 ? lastInsertRowid : 0n;
    const text =
      render === 0
        ? ''
        : writeText(render, lastInsertId, rowsAffected, this.#secondsSince(started));
    return { code: '', rowsAffected, lastInsertId, text };
  }

  #runForRows(
    piece: Piece,
    { statement, shape }: PreparedPiece,
    bindings: Bindings,
    render: number,
  ): PieceOutcome {
    const started = this.#startedMs(render);
    const show = render !== 0 && (piece.returning || (render & renderBits.rows) !== 0);
    // As in rqlite, what RETURNING gives keeps its plain names.
    const named = piece.access === 'write' ? render & ~renderBits.qualifyColumns : render;
    const rows =
      show && shape !== undefined
        ? new RowsText(shape, named, { ...this.#bounds, bytesMax: this.#bytesLeft })
        : undefined;
    // To the last row, whoever waits: a later row may hold an error, which undoes the statement on
    // every replica alike.
    let tooMuch: ResultError | undefined;
    for (const row of statement.iterate(bindings, true)) {
      if (rows !== undefined && tooMuch === undefined) tooMuch = addRow(rows, row);
    }
    const effect = piece.access === 'write' ? this.#effect(piece) : noEffect;
    const seconds = this.#secondsSince(started);
    // The write stands; only its rows cannot be shown.
    if (tooMuch !== undefined) {
      return { code: '', ...effect, text: errorText(render, tooMuch.message, true) };
    }
    const plain = render === 0 ? '' : writeText(render, 0n, 0, seconds);
    return {
      code: '',
      ...effect,
      text: rows === undefined ? plain : this.#element(rows, render, seconds),
    };
  }

  #element(rows: RowsText, render: number, seconds: number): string {
    const text = withinBytes(rows.finish(render, seconds), this.#bytesLeft, render);
    this.#bytesLeft = Math.max(0, this.#bytesLeft - Buffer.byteLength(text));
    return text;
  }

  #failed(render: number, code: string, message: string, asRead = false): PieceOutcome {
    const text = render === 0 ? '' : errorText(render, shortened(message, this.#bytesLeft), asRead);
    this.#bytesLeft = Math.max(0, this.#bytesLeft - Buffer.byteLength(text));
    return { code, ...noEffect, text };
  }

  #effect(piece: Piece): Effect {
    const { changes, rowid } = this.#counters.read();
    const inserted = inserts(piece) && changes > 0n;
    return { rowsAffected: Number(changes), lastInsertId: inserted ? rowid : 0n };
  }

  #startedMs(render: number): number {
    return (render & renderBits.timings) === 0 ? 0 : this.#nowMs();
  }

  #secondsSince(startedMs: number): number {
    return startedMs === 0 ? 0 : (this.#nowMs() - startedMs) / 1000;
  }
}

type Effect = Pick<PieceOutcome, 'rowsAffected' | 'lastInsertId'>;

const noEffect: Effect = { rowsAffected: 0, lastInsertId: 0n };

/** To look at a program costs as much as so many savepoints. */
const runsBeforeLook = 16;

const plainInsertStart = /^\s*insert\s+into\s/i;

/** Of a constraint SQLite has undone the statement, or kept its first rows as `FAIL` wants it. */
const leavesWhatItShould = (code: string): boolean =>
  code === '' || (code.startsWith('SQLITE_CONSTRAINT') && code !== 'SQLITE_CONSTRAINT_DATATYPE');

const virtualTables = "SELECT 1 FROM sqlite_schema WHERE type = 'table' AND rootpage = 0";

const ranksInTriggers = `SELECT 1 FROM sqlite_schema
  WHERE type = 'trigger' AND lower(sql) GLOB '*[^a-z0-9_]rank[^a-z0-9_]*'`;

const inserts = (piece: Piece): boolean => piece.verb === 'INSERT' || piece.verb === 'REPLACE';

const addRow = (rows: RowsText, row: readonly SqlValue[]): ResultError | undefined => {
  try {
    rows.add(row);
    return undefined;
  } catch (thrown) {
    if (thrown instanceof ResultError) return thrown;
    throw thrown;
  }
};
