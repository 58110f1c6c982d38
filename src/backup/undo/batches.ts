// An undo script first copies all its values into a TEMP table, so that each appears only once and
// each later statement can handle many rows. This module lays out that table.
//
// Each reversal has a row there. `now_N` is the value that column N of its table must have, and
// `old_N` the value that it gets. The columns have no affinity, so no value is converted.
import { quoteName } from '#db/sql/names.ts';
import { differences, type Reversal } from './net-changes.ts';
import type { Table, UniqueKey } from './schema.ts';

export const rowsTable = 'temp.stockade_undo_row';

/** Rows of {@link rowsTable}, inclusive. */
export interface IdRange {
  readonly first: number;
  readonly last: number;
}

/** Reversals that the same statements handle. */
export interface Batch extends IdRange {
  /**
   * `reinsert` is an update that deletes its rows and inserts them again. SQLite checks a unique
   * index after each row, so an UPDATE could not give two rows each other's values.
   */
  readonly action: 'delete' | 'update' | 'reinsert' | 'insert';
  readonly table: Table;
  /** The positions of the columns that change, and of those that have a `now_N` and an `old_N`. */
  readonly changed: readonly number[];
  readonly compared: readonly number[];
  readonly restored: readonly number[];
  readonly reversals: readonly Reversal[];
}

/** A statement that fills {@link rowsTable} ends at about this length. */
const statementCharacters = 64 * 1024;

/** IDs count from 1, through all batches. */
export const batchesOf = (all: readonly Reversal[]): readonly Batch[] => {
  const groups = Map.groupBy(all, ({ table, old, now }) =>
    JSON.stringify([table.name, old === undefined, differences(old, now)]),
  );
  const batches: Batch[] = [];
  for (const reversals of groups.values()) {
    const [sample] = reversals;
    if (sample === undefined) continue;
    const { table, old, now } = sample;
    const changed = differences(old, now);
    // All columns of these rows are kept.
    if (changed.length === 0) continue;
    const lastId = batches.at(-1)?.last ?? 0;
    batches.push({
      first: lastId + 1,
      last: lastId + reversals.length,
      action: actionOf(sample, changed),
      table,
      changed,
      compared: now === undefined ? [] : [...new Set([...table.identity, ...changed])],
      restored: old === undefined ? [] : changed,
      reversals,
    });
  }
  return batches;
};

const actionOf = ({ table, old, now }: Reversal, changed: readonly number[]): Batch['action'] => {
  if (old === undefined) return 'delete';
  if (now === undefined) return 'insert';
  return changed.some((at) => table.unique.includes(at)) ? 'reinsert' : 'update';
};

/** The distinct tables of batches. */
export const tablesIn = (batches: readonly Batch[]): readonly Table[] => [
  ...new Map(batches.map(({ table }) => [table.name, table])).values(),
];

/** The number of rows that batches change in one table. */
export const countActions = (batches: readonly Batch[], { name }: Table) => {
  const count = (...actions: readonly Batch['action'][]): number =>
    batches
      .filter(({ table, action }) => table.name === name && actions.includes(action))
      .reduce((sum, { reversals }) => sum + reversals.length, 0);
  return {
    inserts: count('insert'),
    updates: count('update', 'reinsert'),
    deletes: count('delete'),
  };
};

/** The statements that create and fill {@link rowsTable}. */
export function* fillStatements(batches: readonly Batch[]): Generator<string> {
  const length = Math.max(1, ...tablesIn(batches).map(({ columns }) => columns.length));
  const pairs = Array.from({ length }, (_, at) => `now_${at}, old_${at}`);
  yield `CREATE TABLE ${rowsTable}(id INTEGER PRIMARY KEY, ${pairs.join(', ')})`;
  for (const { first, compared, restored, reversals } of batches) {
    const names = [...compared.map((at) => `now_${at}`), ...restored.map((at) => `old_${at}`)];
    const rows: string[] = [];
    let characters = 0;
    for (const [offset, { now, old }] of reversals.entries()) {
      const values = [...compared.map((at) => now?.[at]), ...restored.map((at) => old?.[at])];
      const row = `(${first + offset},${values.join()})`;
      rows.push(row);
      characters += row.length;
      if (characters < statementCharacters && offset < reversals.length - 1) continue;
      yield `INSERT INTO ${rowsTable}(id, ${names.join(', ')}) VALUES\n${rows.splice(0).join(',\n')}`;
      characters = 0;
    }
  }
}

// In these fragments of SQL, `s` is a row of `rowsTable`, and `t` a row of the user's table.

export const tableSql = ({ name }: Table): string => `main.${quoteName(name)}`;

export const columnSql = ({ columns }: Table, at: number): string => quoteName(columns[at] ?? '');

export const inRange = ({ first, last }: IdRange): string => `s.id BETWEEN ${first} AND ${last}`;

/** The expressions that are unique for each row of a table with this alias. */
export const locatorSql = (table: Table, alias: string): readonly string[] =>
  keySql(table, table.locator, alias);

export const keySql = (table: Table, key: UniqueKey, alias: string): readonly string[] =>
  key.map(({ at, collation }) => {
    const column = `${alias}.${columnSql(table, at)}`;
    return collation === undefined ? column : `${column} COLLATE ${quoteName(collation)}`;
  });

/** The values of `s` that correspond to {@link locatorSql}. */
export const locatorValues = ({ table, action }: Batch): readonly string[] =>
  table.locator.map(({ at }) => (action === 'insert' ? `s.old_${at}` : `s.now_${at}`));

/** The condition that `t` is the row of `s`. */
export const isItsRow = (batch: Batch): string =>
  `(${locatorSql(batch.table, 't').join(', ')}) = (${locatorValues(batch).join(', ')})`;

/** Each `s` of a batch with its `t`, for a FROM clause. */
export const joinedRows = (batch: Batch): string =>
  `${rowsTable} AS s CROSS JOIN ${tableSql(batch.table)} AS t ON ${inRange(batch)} AND ${isItsRow(batch)}`;
