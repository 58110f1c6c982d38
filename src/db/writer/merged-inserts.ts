// Runs repeated single-row INSERTs as one multi-row INSERT, at a third of the cost. Rows, rowids,
// results and counters are the same as without merging. A failed merge is undone and left to the
// caller. As a safeguard, what is merged depends only on the command and the schema.

import { sqlValue } from '#db/sqlite/bind-parameters.ts';
import type { Engine, EngineStatement, SqlValue } from '#db/sqlite/connection.ts';
import { statementErrorFrom } from '#db/sqlite/machine-errors.ts';
import { invariant } from '#invariant.ts';
import type { ParsedStatement } from '#sql/statement-text.ts';
import { analyzePlainInsert, type PlainInsert } from './plain-insert.ts';
import type { Unit } from './plan.ts';
import type { Transactions } from './transaction-state.ts';

/** Rows per merged statement. Sizes outside this range gain little. */
const rowsMin = 8;
const rowsMax = 32;
/** Cached texts, of up to about 130 kB each. */
const textsMax = 256;
const textLengthMax = 1024;

interface MergePlan extends PlainInsert {
  /** By number of rows. */
  readonly statements: Map<number, EngineStatement>;
}

/** The unit's explicit rowid; null if SQLite assigns it. */
const keyOf = (unit: Unit | undefined, { keyAt }: MergePlan): unknown =>
  keyAt === undefined ? null : unit?.statement.positional[keyAt];

/** Counts consecutive units with the same text whose rowids are all explicit or all assigned. */
const countMergeable = (
  units: readonly Unit[],
  from: number,
  until: number,
  plan: MergePlan,
): number => {
  const first = units[from];
  const hasExplicitRowid = keyOf(first, plan) !== null;
  for (let at = from; at < until; at++) {
    const unit = units[at];
    const key = keyOf(unit, plan);
    const isMergeable =
      unit?.statement.text === first?.statement.text &&
      unit?.statement.positional.length === plan.width &&
      unit.statement.named.length === 0 &&
      (hasExplicitRowid ? typeof key === 'bigint' : key === null);
    if (!isMergeable) return at - from;
  }
  return until - from;
};

/** Merges on one connection, within a transaction that is open. */
export class MergedInserts {
  readonly #engine: Engine;
  readonly #transactions: Transactions;
  readonly #plans = new Map<string, MergePlan | undefined>();
  #failed = false;

  constructor(engine: Engine, transactions: Transactions) {
    this.#engine = engine;
    this.#transactions = transactions;
  }

  /** After a failed merge, no other is tried until the next command. */
  startCommand(): void {
    this.#failed = false;
  }

  /** Call after a schema change. */
  invalidateSchema(): void {
    this.#plans.clear();
  }

  /**
   * Merges a prefix of the units in [from, until) and returns their rowids; undefined if none ran.
   *
   * @throws MachineError
   */
  run(units: readonly Unit[], from: number, until: number): readonly bigint[] | undefined {
    if (this.#failed || until - from <= rowsMin) return undefined;
    const previous = from > 0 ? units[from - 1] : undefined;
    if (previous === undefined || previous.statement.text !== units[from]?.statement.text) {
      return undefined;
    }
    if (previous.statement.text !== units[from + rowsMin]?.statement.text) return undefined;
    const { cached } = previous;
    const [parsed] = cached.statements;
    // The first of the run was executed alone. If that did not prepare it, it is invalid.
    if (parsed === undefined || cached.statements.length > 1 || cached.prepared[0] === undefined) {
      return undefined;
    }
    const plan = this.#planOf(parsed);
    if (plan === undefined) return undefined;
    // The last one also runs alone, so that changes() is right for the next statement.
    const count = countMergeable(units, from, Math.min(until, from + rowsMax + 1), plan) - 1;
    if (count < rowsMin) return undefined;
    return this.#insert(plan, units.slice(from, from + (count < rowsMax ? rowsMin : rowsMax)));
  }

  #planOf(parsed: ParsedStatement): MergePlan | undefined {
    const plans = this.#plans;
    if (parsed.verb !== 'INSERT' || parsed.text.length > textLengthMax) return undefined;
    if (!plans.has(parsed.text)) {
      if (plans.size >= textsMax) plans.clear();
      const insert = analyzePlainInsert(this.#engine, parsed);
      plans.set(parsed.text, insert && { ...insert, statements: new Map() });
    }
    return plans.get(parsed.text);
  }

  #insert(plan: MergePlan, units: readonly Unit[]): readonly bigint[] | undefined {
    const anonymous: SqlValue[] = [];
    for (const { statement } of units) {
      for (const value of statement.positional) anonymous.push(sqlValue(value));
    }
    let rowid = 0n;
    this.#transactions.statement.begin();
    try {
      const { changes, lastInsertRowid } = this.#statementOf(plan, units.length).run({ anonymous });
      invariant(changes === units.length, 'a plain INSERT leaves out no row');
      rowid = lastInsertRowid - BigInt(changes);
    } catch (thrown) {
      // A statement's error will recur when the caller runs that statement alone.
      statementErrorFrom(thrown);
      this.#failed = true;
    }
    this.#transactions.statement.end(!this.#failed);
    if (this.#failed) return undefined;
    return units.map((unit) => {
      const key = keyOf(unit, plan);
      rowid += 1n;
      return typeof key === 'bigint' ? key : rowid;
    });
  }

  #statementOf({ statements, text, row }: MergePlan, rows: number): EngineStatement {
    const statement =
      statements.get(rows) ?? this.#engine.prepare(text + `,${row}`.repeat(rows - 1));
    statements.set(rows, statement);
    return statement;
  }
}
