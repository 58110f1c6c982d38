// The statements of an undo script. They check that the database is as expected, change the rows
// while triggers and foreign keys are off, and check for orphans. Any failure undoes them all.
//
// Names and values may be an attacker's. They are always quoted, and never appear in a comment.

import { quoteName } from '#db/sql/names.ts';
import { scriptStatementOf } from '#db/sql/split-sql.ts';
import type { Engine } from '#db/sqlite/connection.ts';
import type { StoredObject } from '#db/sqlite/schema-objects.ts';
import {
  type Batch,
  columnSql,
  fillStatements,
  type IdRange,
  inRange,
  isItsRow,
  locatorSql,
  locatorValues,
  rowsTable,
  tableSql,
  tablesIn,
} from './batches.ts';
import {
  guardDefinitions,
  keyGuards,
  orphanGuard,
  type RowGuard,
  schemaGuard,
  valuesGuard,
} from './guards.ts';
import { orphanChecks } from './orphans.ts';
import type { Schema, Table } from './schema.ts';
import { indexTriggersOn, triggersOn } from './virtual-tables.ts';

/** One statement, without its semicolon. The variants let a trial find the rows that fail it. */
export type Step = { readonly kind: 'plain'; readonly sql: string } | RowsStep | RowGuard;

/** What a script does. */
export interface UndoPlan {
  readonly batches: readonly Batch[];
  /** The names of the tables whose triggers are all off, even those for virtual tables. */
  readonly unindexed: ReadonlySet<string>;
}

/** It may violate a constraint. `sqlFor` gives the same statement for a part of its rows. */
export interface RowsStep {
  readonly kind: 'rows';
  readonly sql: string;
  readonly batch: Batch;
  readonly sqlFor: (range: IdRange) => string;
}

const header = `-- Written by stockade undo. Apply it with: stockade restore FILE --force
-- Other programs may continue after a check has failed.
PRAGMA foreign_keys=OFF;
BEGIN;
`;

/** The text of the file, in chunks. */
export function* scriptText(steps: Iterable<Step>): Generator<string> {
  yield header;
  for (const { sql } of steps) yield `${sql};\n`;
  yield 'COMMIT;\n';
}

/** @param engine the database at the end of the archive, whose schema the script expects */
export function* scriptSteps(
  { batches, unindexed }: UndoPlan,
  schema: Schema,
  engine: Engine,
): Generator<Step> {
  const having = (...actions: readonly Batch['action'][]) =>
    batches.filter(({ action }) => actions.includes(action));
  const tables = tablesIn(batches);
  const checks = orphanChecks(batches, schema.foreignKeys);
  const indexTriggers = tables.flatMap((table) =>
    unindexed.has(table.name) ? [] : indexTriggersOn(table, schema),
  );
  const staysOn = (trigger: StoredObject): boolean => indexTriggers.includes(trigger);
  // Triggers fire in the order of their creation, so all of a table's are created again, or none.
  const triggers = tables
    .map(({ name }) => triggersOn(name, schema))
    .filter((own) => !own.every(staysOn))
    .flat();

  yield* plain([...guardDefinitions, ...tables.map((table) => schemaGuard(table, engine))]);
  yield* plain(fillStatements(batches));
  yield* having('delete', 'update', 'reinsert').map(valuesGuard);
  yield* plain(checks.flatMap(({ preparation }) => preparation));
  yield* plain(triggers.filter((trigger) => !staysOn(trigger)).map(dropTrigger));

  // Deletes come first, because they free the keys that restored rows need.
  yield* plain(having('reinsert').map(copyUnchangedValues));
  yield* having('delete', 'reinsert').map(deleteRows);
  yield* having('update').map(updateRows);
  for (const batch of [...having('reinsert'), ...having('insert')]) {
    if (mayMoveRowids(batch)) yield* plain([moveTakenRowids(batch)]);
    yield* keyGuards(batch);
    yield insertRows(batch);
  }

  yield* checks.map(orphanGuard);
  yield* plain(triggers.filter(staysOn).map(dropTrigger));
  yield* plain(triggers.map(({ sql }) => scriptStatementOf(sql).replace(/;\n$/, '')));
}

/**
 * A new row often takes the hidden rowid of a deleted one. That is no conflict if the table has a
 * primary key, because SQLite does not promise to keep such rowids.
 */
export const mayMoveRowids = ({ action, table }: Batch): boolean =>
  action === 'insert' && table.hasHiddenRowid && table.primaryKey.length > 0;

function* plain(statements: Iterable<string>): Generator<Step> {
  for (const sql of statements) yield { kind: 'plain', sql };
}

const dropTrigger = ({ name }: StoredObject): string => `DROP TRIGGER main.${quoteName(name)}`;

/** They are read when the script runs, because others may change them until then. */
const copyUnchangedValues = (batch: Batch): string => {
  const { table, restored } = batch;
  const unchanged = [...table.columns.keys()].filter((at) => !restored.includes(at));
  const values = unchanged.map((at) => `t.${columnSql(table, at)}`);
  return `UPDATE ${rowsTable} AS s SET (${unchanged.map((at) => `old_${at}`).join(', ')}) =
  (SELECT ${values.join(', ')} FROM ${tableSql(table)} AS t WHERE ${isItsRow(batch)}) WHERE ${inRange(batch)}`;
};

const deleteRows = (batch: Batch): RowsStep =>
  rowsStep(
    batch,
    (range) =>
      `DELETE FROM ${tableSql(batch.table)} AS t WHERE (${locatorSql(batch.table, 't').join(', ')}) IN
  (SELECT ${locatorValues(batch).join(', ')} FROM ${rowsTable} AS s WHERE ${inRange(range)})`,
  );

/**
 * A table's ON CONFLICT clause could replace a newer row. Other tables abort anyway, and there
 * OR ABORT would only override an OR REPLACE in the triggers that stay on.
 */
const orAbort = ({ sql }: Table): string => (/\bconflict\b/i.test(sql) ? ' OR ABORT' : '');

const rowsStep = (batch: Batch, sqlFor: RowsStep['sqlFor']): RowsStep => ({
  kind: 'rows',
  sql: sqlFor(batch),
  batch,
  sqlFor,
});

const updateRows = (batch: Batch): RowsStep => {
  const { table, restored } = batch;
  const assignments = restored.map((at) => `${columnSql(table, at)} = s.old_${at}`).join(', ');
  return rowsStep(
    batch,
    (range) => `UPDATE${orAbort(table)} ${tableSql(table)} AS t SET ${assignments}
  FROM ${rowsTable} AS s WHERE ${inRange(range)} AND ${isItsRow(batch)}`,
  );
};

const insertRows = (batch: Batch): RowsStep => {
  const { table } = batch;
  const target = `${tableSql(table)}(${table.columns.map(quoteName).join(', ')})`;
  const values = table.columns.map((_, at) => `s.old_${at}`).join(', ');
  return rowsStep(
    batch,
    (range) => `INSERT${orAbort(table)} INTO ${target}
  SELECT ${values} FROM ${rowsTable} AS s WHERE ${inRange(range)}`,
  );
};

/** A row with NULL in its primary key is known only by its rowid, and so must keep that. */
const moveTakenRowids = (batch: Batch): string => {
  const { table } = batch;
  const [rowid, tableRows] = [`t.${columnSql(table, 0)}`, `${tableSql(table)} AS t`];
  const batchRows = `${rowsTable} AS s WHERE ${inRange(batch)}`;
  const hasKey = table.primaryKey.map((at) => `s.old_${at} NOTNULL`).join(' AND ');
  return `UPDATE ${rowsTable} AS s SET old_0 = s.id +
    max((SELECT ifnull(max(${rowid}), 0) FROM ${tableRows}), (SELECT max(s.old_0) FROM ${batchRows}))
  WHERE ${inRange(batch)} AND ${hasKey} AND (s.old_0 IN (SELECT ${rowid} FROM ${tableRows})
    OR s.id NOT IN (SELECT min(s.id) FROM ${batchRows} GROUP BY s.old_0))`;
};
