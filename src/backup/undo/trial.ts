// Tries an undo script on the replayed database, and rolls it back. SQLite itself thereby finds the
// rows that a constraint or a foreign key forbids, whatever their collations and expressions.
import { exactLiteral, exactTextLiteral } from '#db/backup/dump-sql.ts';
import { quoteName } from '#db/sql/names.ts';
import { type Engine, noBindings, type SqlValue, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { isMachineError } from '#db/sqlite/machine-errors.ts';
import {
  type Batch,
  columnSql,
  countActions,
  type IdRange,
  joinedRows,
  tableSql,
  tablesIn,
} from './batches.ts';
import type { Conflict } from './net-changes.ts';
import type { Schema, Table } from './schema.ts';
import { mayMoveRowids, type RowsStep, scriptSteps, type UndoPlan } from './script.ts';
import { findStaleIndexes, indexTriggersOn } from './virtual-tables.ts';

export type TrialResult =
  /** The lists name the full-text indexes that differ from their content afterwards. */
  | {
      readonly kind: 'exact';
      readonly stillStale: readonly string[];
      readonly newlyStale: readonly string[];
    }
  /** Without these rows, others may conflict too. */
  | { readonly kind: 'conflicts'; readonly conflicts: readonly Conflict[] }
  /** A row can change only without the triggers that maintain the virtual tables. */
  | { readonly kind: 'index-fails'; readonly table: Table; readonly message: string }
  | { readonly kind: 'inexact'; readonly reason: string };

/** Why rows conflict, by their IDs. */
type Reasons = Map<number, string>;

/** Foreign keys must be off. @throws SQLite's error if a statement fails for another reason */
export const tryScript = (engine: Engine, plan: UndoPlan, schema: Schema): TrialResult => {
  const { batches } = plan;
  const expectedCounts = tablesIn(batches).map((table) => ({
    table,
    count: countRows(engine, table) + addedRows(batches, table),
  }));
  let stale: readonly string[];
  engine.execute('BEGIN');
  try {
    const failure = runSteps(engine, plan, schema) ?? checkValues(engine, batches);
    if (failure !== undefined) return failure;
    const wrong = expectedCounts.find(({ table, count }) => countRows(engine, table) !== count);
    if (wrong !== undefined)
      return { kind: 'inexact', reason: `${wrong.table.name} would not get its earlier rows` };
    stale = findStaleIndexes(engine, schema);
  } finally {
    if (engine.inTransaction) engine.execute('ROLLBACK');
  }
  // An index of only some rows always differs from its content.
  const staleBefore = stale.length === 0 ? [] : findStaleIndexes(engine, schema);
  return {
    kind: 'exact',
    stillStale: stale.filter((name) => staleBefore.includes(name)),
    newlyStale: stale.filter((name) => !staleBefore.includes(name)),
  };
};

const runSteps = (engine: Engine, plan: UndoPlan, schema: Schema): TrialResult | undefined => {
  const violations: Reasons = new Map();
  const guarded: Reasons = new Map();
  for (const step of scriptSteps(plan, schema, engine)) {
    if (step.kind === 'rows') {
      // Rows that are not as expected must not change, because they could fail others.
      if (guarded.size > 0) break;
      const failure = runRows(engine, step, schema, violations);
      if (failure !== undefined) return failure;
    } else if (violations.size > 0) {
      // A row that could not be inserted again is missing only here, and leaves false orphans.
      break;
    } else if (step.kind === 'plain') engine.execute(step.sql);
    else {
      for (const [id] of engine.prepare(step.query).iterate(noBindings, false))
        guarded.set(Number(id), step.reason);
    }
  }
  return conflictsFrom(violations.size > 0 ? violations : guarded, plan.batches);
};

const conflictsFrom = (reasons: Reasons, batches: readonly Batch[]): TrialResult | undefined => {
  if (reasons.size === 0) return undefined;
  const conflicts = batches.flatMap(({ first, reversals }) =>
    reversals.flatMap((reversal, offset) => {
      const reason = reasons.get(first + offset);
      return reason === undefined ? [] : { reversal, reason };
    }),
  );
  return { kind: 'conflicts', conflicts };
};

/** Adds the rows that fail to `violations`, unless a virtual table is at fault. */
const runRows = (
  engine: Engine,
  step: RowsStep,
  schema: Schema,
  violations: Reasons,
): TrialResult | undefined => {
  const { table } = step.batch;
  const triggers = [...indexTriggersOn(table, schema)];
  for (const [id, message] of failingRows(engine, step, step.batch)) {
    if (triggers.length > 0) {
      // The trial has failed in any case, so they can stay off.
      for (const { name } of triggers.splice(0))
        engine.execute(`DROP TRIGGER IF EXISTS main.${quoteName(name)}`);
      if (errorOf(engine, step.sqlFor({ first: id, last: id })) === undefined)
        return { kind: 'index-fails', table, message };
    }
    violations.set(id, message);
  }
  return undefined;
};

/** Halves a range until it has found each row that fails, and changes the others. */
function* failingRows(
  engine: Engine,
  step: RowsStep,
  { first, last }: IdRange,
): Generator<readonly [id: number, message: string]> {
  const message = errorOf(engine, step.sqlFor({ first, last }));
  if (message === undefined) return;
  if (first === last) return yield [first, message];
  const middle = Math.floor((first + last) / 2);
  yield* failingRows(engine, step, { first, last: middle });
  yield* failingRows(engine, step, { first: middle + 1, last });
}

/** Runs a statement. SQLite itself undoes it only after the errors that it has anticipated. */
const errorOf = (engine: Engine, sql: string): string | undefined => {
  try {
    engine.execute(`SAVEPOINT step; ${sql}; RELEASE step`);
    return undefined;
  } catch (thrown) {
    const error = sqlErrorFrom(thrown);
    if (error === undefined || isMachineError(error.code) || !engine.inTransaction) throw thrown;
    engine.execute('ROLLBACK TO step; RELEASE step');
    return error.message;
  }
};

const countRows = (engine: Engine, table: Table): number =>
  Number(engine.value(`SELECT count(*) FROM ${tableSql(table)}`));

const addedRows = (batches: readonly Batch[], table: Table): number => {
  const { inserts, deletes } = countActions(batches, table);
  return inserts - deletes;
};

/** Compares with the values from the pages, and so also checks how SQLite has read the literals. */
const checkValues = (engine: Engine, batches: readonly Batch[]): TrialResult | undefined => {
  const reasons: Reasons = new Map();
  for (const batch of batches.filter(({ action }) => action !== 'delete')) {
    const matching = rowsWithOldValues(engine, batch);
    for (let id = batch.first; id <= batch.last; id++)
      if (!matching.has(id)) reasons.set(id, 'it would not get its earlier values');
  }
  return conflictsFrom(reasons, batches);
};

const rowsWithOldValues = (engine: Engine, batch: Batch): ReadonlySet<number> => {
  const { table, first, restored, reversals } = batch;
  const positions = restored.slice(mayMoveRowids(batch) ? 1 : 0);
  // The binding would replace invalid UTF-8.
  const values = positions
    .map((at) => `t.${columnSql(table, at)}`)
    .map((value) => `iif(typeof(${value}) = 'text', hex(${value}), ${value})`);
  const query = engine.prepare(`SELECT s.id, ${values.join()} FROM ${joinedRows(batch)}`);
  const matching = new Set<number>();
  for (const [id, ...row] of query.iterate(noBindings, true)) {
    const old = reversals[Number(id) - first]?.old;
    if (positions.every((at, column) => old?.[at] === literalOf(row[column])))
      matching.add(Number(id));
  }
  return matching;
};

const literalOf = (value: SqlValue = null): string =>
  typeof value === 'string' ? exactTextLiteral(Buffer.from(value, 'hex')) : exactLiteral(value);
