// Tries an undo script on the replayed database, and rolls it back. SQLite itself thereby finds the
// rows that a constraint or a foreign key forbids, whatever their collations and expressions.
import { exactLiteral, exactTextLiteral } from '#db/backup/dump-sql.ts';
import { type Engine, noBindings, type SqlValue, sqlErrorFrom } from '#db/sqlite/connection.ts';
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
import { mayMoveRowids, type RowsStep, scriptSteps } from './script.ts';
import { findStaleIndexes } from './virtual-tables.ts';

export type TrialResult =
  | { readonly kind: 'exact'; readonly staleIndexes: readonly string[] }
  /** Without these rows, others may conflict too. */
  | { readonly kind: 'conflicts'; readonly conflicts: readonly Conflict[] }
  | { readonly kind: 'inexact'; readonly reason: string };

/** Foreign keys must be off. @throws SQLite's error if a statement fails for another reason */
export const tryScript = (
  engine: Engine,
  batches: readonly Batch[],
  schema: Schema,
): TrialResult => {
  const expectedCounts = tablesIn(batches).map((table) => ({
    table,
    count: countRows(engine, table) + addedRows(batches, table),
  }));
  let staleIndexes: readonly string[];
  engine.execute('BEGIN');
  try {
    const conflicts = runSteps(engine, batches, schema);
    if (conflicts.length > 0) return { kind: 'conflicts', conflicts };
    const wrong =
      expectedCounts.find(({ table, count }) => countRows(engine, table) !== count) ??
      batches.find((batch) => batch.action !== 'delete' && !hasOldValues(engine, batch));
    if (wrong !== undefined)
      return { kind: 'inexact', reason: `${wrong.table.name} would not get its earlier rows` };
    staleIndexes = findStaleIndexes(engine, schema);
  } finally {
    if (engine.inTransaction) engine.execute('ROLLBACK');
  }
  // An index of only some rows always differs from its content.
  const staleBefore = staleIndexes.length === 0 ? [] : findStaleIndexes(engine, schema);
  const stale = staleIndexes.find((name) => !staleBefore.includes(name));
  if (stale === undefined) return { kind: 'exact', staleIndexes };
  return { kind: 'inexact', reason: `the full-text index ${stale} would be out of date` };
};

const runSteps = (engine: Engine, batches: readonly Batch[], schema: Schema): Conflict[] => {
  const violations = new Map<number, string>();
  const orphans = new Map<number, string>();
  for (const step of scriptSteps(batches, schema, engine)) {
    if (step.kind === 'plain') engine.execute(step.sql);
    else if (step.kind === 'rows') runOrSplit(engine, step, step.range, violations);
    else {
      for (const [id] of engine.prepare(step.check.query).iterate(noBindings, false))
        orphans.set(Number(id), step.check.reason);
    }
  }
  // A row that could not be inserted again is missing only in this trial, and leaves false orphans.
  const reasons = violations.size > 0 ? violations : orphans;
  return batches.flatMap(({ first, reversals }) =>
    reversals.flatMap((reversal, offset) => {
      const reason = reasons.get(first + offset);
      return reason === undefined ? [] : { reversal, reason };
    }),
  );
};

/** Halves a range until it has found each row that violates a constraint. */
const runOrSplit = (
  engine: Engine,
  step: RowsStep,
  { first, last }: IdRange,
  violations: Map<number, string>,
): void => {
  try {
    engine.execute(step.sqlFor({ first, last }));
  } catch (thrown) {
    const error = sqlErrorFrom(thrown);
    if (!error?.code.startsWith('SQLITE_CONSTRAINT') || !engine.inTransaction) throw thrown;
    if (first === last) {
      violations.set(first, error.message);
      return;
    }
    const middle = Math.floor((first + last) / 2);
    runOrSplit(engine, step, { first, last: middle }, violations);
    runOrSplit(engine, step, { first: middle + 1, last }, violations);
  }
};

const countRows = (engine: Engine, table: Table): number =>
  Number(engine.value(`SELECT count(*) FROM ${tableSql(table)}`));

const addedRows = (batches: readonly Batch[], table: Table): number => {
  const { inserts, deletes } = countActions(batches, table);
  return inserts - deletes;
};

/** Compares with the values from the pages, and so also checks how SQLite has read the literals. */
const hasOldValues = (engine: Engine, batch: Batch): boolean => {
  const { table, first, reversals } = batch;
  const positions = [...table.columns.keys()].slice(mayMoveRowids(batch) ? 1 : 0);
  // The binding would replace invalid UTF-8.
  const values = positions
    .map((at) => `t.${columnSql(table, at)}`)
    .map((value) => `iif(typeof(${value}) = 'text', hex(${value}), ${value})`);
  const query = engine.prepare(`SELECT s.id, ${values.join()} FROM ${joinedRows(batch)}`);
  let matches = 0;
  for (const [id, ...row] of query.iterate(noBindings, true)) {
    const old = reversals[Number(id) - first]?.old;
    if (positions.every((at, column) => old?.[at] === literalOf(row[column]))) matches += 1;
  }
  return matches === reversals.length;
};

const literalOf = (value: SqlValue = null): string =>
  typeof value === 'string' ? exactTextLiteral(Buffer.from(value, 'hex')) : exactLiteral(value);
