// The statements with which an undo script checks that the database is still as expected. One that
// fails names the table and the row, and undoes the whole script.
import { exactLiteral } from '#db/backup/dump-sql.ts';
import { foldCase } from '#db/sql/names.ts';
import type { Engine } from '#db/sqlite/connection.ts';
import {
  type Batch,
  columnSql,
  inRange,
  isItsRow,
  keySql,
  rowsTable,
  tableSql,
} from './batches.ts';
import type { OrphanCheck } from './orphans.ts';
import { shownKeyOf, type Table } from './schema.ts';

/** It fails if `query` selects the ID of a reversal, which then conflicts for this `reason`. */
export interface RowGuard {
  readonly kind: 'guard';
  readonly sql: string;
  readonly query: string;
  readonly reason: string;
}

const guardTable = 'stockade_undo_guard';
const advice = '; run stockade undo again';
const shownValueCharactersMax = 60;

/** An insert into this table fails with the inserted message. RAISE works only in a trigger. */
export const guardDefinitions: readonly string[] = [
  `CREATE TABLE temp.${guardTable}(message)`,
  `CREATE TEMP TRIGGER stockade_undo_stop BEFORE INSERT ON ${guardTable}
  BEGIN SELECT RAISE(ABORT, new.message || '${advice}'); END`,
];

/** It covers a changed table, its triggers, and the tables that refer to it. */
export const schemaGuard = (table: Table, engine: Engine): string => {
  const name = exactLiteral(foldCase(table.name));
  const definitions = `SELECT group_concat(o.sql, char(10) ORDER BY o.type, o.name) FROM sqlite_schema AS o
  WHERE o.type IN ('table', 'trigger') AND (lower(o.tbl_name) = ${name}
    OR EXISTS (SELECT 1 FROM pragma_foreign_key_list(o.name) AS k WHERE lower(k."table") = ${name}))`;
  const message = `a table or trigger has changed since the file was written: ${table.name}, or a table that refers to it`;
  return `INSERT INTO temp.${guardTable} SELECT ${exactLiteral(message)}
  WHERE (${definitions}) IS NOT\n${exactLiteral(engine.value(definitions))}`;
};

/** By itself, SQLite would take 1 for 1.0, and in a NOCASE column 'a' for 'A'. */
export const valuesGuard = (batch: Batch): RowGuard => {
  const { table, compared } = batch;
  const exactly = (values: readonly string[]): string =>
    `(${values.map((value) => `typeof(${value}), +${value} COLLATE BINARY`).join(', ')})`;
  const query = `SELECT s.id FROM ${rowsTable} AS s WHERE ${inRange(batch)} AND NOT EXISTS (
    SELECT 1 FROM ${tableSql(table)} AS t WHERE ${isItsRow(batch)}
    AND ${exactly(compared.map((at) => `t.${columnSql(table, at)}`))}
    IS ${exactly(compared.map((at) => `s.now_${at}`))})`;
  const reason = 'it has changed in an entry that could not be compared';
  return rowGuard('a row has changed since the file was written', { batch, query, reason });
};

/** They run just before the rows of a batch are inserted, whose error would not name the row. */
export const keyGuards = (batch: Batch): readonly RowGuard[] => {
  const { table } = batch;
  const hasRowid = table.locator.some(({ collation }) => collation === undefined);
  return [...(hasRowid ? [table.locator] : []), ...table.uniqueKeys].map((key) => {
    const query = `SELECT s.id FROM ${rowsTable} AS s CROSS JOIN ${tableSql(table)} AS t ON ${inRange(batch)}
    AND (${keySql(table, key, 't').join(', ')}) = (${key.map(({ at }) => `s.old_${at}`).join(', ')})`;
    const names = key.map(({ at }) => `${table.name}.${table.columns[at]}`).join(', ');
    const reason = `UNIQUE constraint failed: ${names}`;
    return rowGuard(`the UNIQUE value ${names} of a row has been taken`, { batch, query, reason });
  });
};

export const orphanGuard = (check: OrphanCheck): RowGuard =>
  rowGuard(`a row cannot be undone, because ${check.reason}`, check);

const rowGuard = (
  problem: string,
  { batch: { table, action }, query, reason }: Omit<OrphanCheck, 'preparation'>,
): RowGuard => {
  const message = shownKeyOf(table).map((at, part) => {
    const label = `${part === 0 ? `${problem}: ${table.name}` : ''}, ${table.columns[at]} = `;
    const value = action === 'insert' ? `r.old_${at}` : `r.now_${at}`;
    return `${exactLiteral(label)} || substr(quote(${value}), 1, ${shownValueCharactersMax})`;
  });
  const sql = `INSERT INTO temp.${guardTable} SELECT ${message.join(' || ')}
  FROM ${rowsTable} AS r WHERE r.id IN (\n  ${query})`;
  return { kind: 'guard', sql, query, reason };
};
