// A table's structure, and the statements that browse and edit its rows.
import { literalOf, quoteName, type StorageClass, type Value } from './values.ts';

export interface Column {
  readonly name: string;
  /** As declared. */
  readonly type: string;
  readonly isNotNull: boolean;
  readonly defaultSql: string | null;
  readonly isKey: boolean;
  readonly isGenerated: boolean;
}

export interface Index {
  readonly name: string;
  readonly isUnique: boolean;
  readonly isPrimaryKey: boolean;
  /** The name is null for an expression. */
  readonly columns: readonly { readonly name: string | null; readonly collation: string }[];
}

export interface Table {
  readonly name: string;
  readonly kind: 'table' | 'view' | 'virtual';
  readonly hasRowid: boolean;
  /** Its CREATE statement. */
  readonly sql: string;
  readonly columns: readonly Column[];
  readonly indexes: readonly Index[];
}

/** Returns the rows of a query. */
export type Query = (sql: string) => Promise<readonly (readonly Value[])[]>;

/** The names of the tables and views, without those that SQLite and virtual tables maintain. */
export const listTables = async (
  query: Query,
): Promise<readonly Pick<Table, 'name' | 'kind'>[]> => {
  const rows = await query(`SELECT name, type FROM pragma_table_list
    WHERE schema = 'main' AND type <> 'shadow' AND name NOT GLOB 'sqlite_*' AND name NOT GLOB '_stockade_*'
    ORDER BY name COLLATE NOCASE`);
  return rows.map(([name, kind]) => ({ name: String(name), kind: kind as Table['kind'] }));
};

/** @throws Error if there is no such table */
export const readTable = async (query: Query, name: string): Promise<Table> => {
  const table = literalOf(name);
  const [[about], columns, indexes] = await Promise.all([
    query(`SELECT l.type, l.wr, s.sql FROM pragma_table_list(${table}) l, sqlite_schema s
      WHERE s.name = l.name AND s.type <> 'trigger' AND l.schema = 'main'`),
    query(`SELECT name, type, "notnull", dflt_value, pk, hidden FROM pragma_table_xinfo(${table})
      WHERE hidden <> 1`),
    query(`SELECT l.name, l."unique", l.origin,
        json_group_array(json_object('name', x.name, 'collation', x.coll) ORDER BY x.seqno)
      FROM pragma_index_list(${table}) l, pragma_index_xinfo(l.name) x WHERE x.key GROUP BY l.name`),
  ]);
  if (about === undefined) throw new Error(`There is no table ${name}.`);
  const [kind, isWithoutRowid, sql] = about;
  return {
    name,
    kind: kind as Table['kind'],
    hasRowid: kind === 'table' && !isWithoutRowid,
    sql: String(sql),
    columns: columns.map(([column, type, notNull, defaultSql, key, hidden]) => ({
      name: String(column),
      type: String(type),
      isNotNull: Boolean(notNull),
      defaultSql: defaultSql as string | null,
      isKey: Boolean(key),
      isGenerated: Boolean(hidden),
    })),
    indexes: indexes.map(([index, unique, origin, keys]) => ({
      name: String(index),
      isUnique: Boolean(unique),
      isPrimaryKey: origin === 'pk',
      columns: JSON.parse(String(keys)),
    })),
  };
};

/** What queries of the table itself show. Without a rowid its rows are read-only, as in a view. */
export const guessTable = async (
  describe: (sql: string) => Promise<Record<'columns' | 'types', readonly string[]>>,
  name: string,
): Promise<Table> => {
  const select = (what: string) => describe(`SELECT ${what} FROM ${quoteName(name)} LIMIT 0`);
  const hasRowid = await select('_rowid_').then(Boolean, () => false);
  const unknown = {
    isNotNull: false,
    defaultSql: null,
    isKey: false,
    isGenerated: false,
  };
  const { columns: names, types } = await select('*');
  const columns = names.map((column, at) => ({ name: column, type: types[at] ?? '', ...unknown }));
  const kind = hasRowid ? 'table' : 'view';
  return { name, kind, hasRowid, sql: '', columns, indexes: [] };
};

/** What a form proposes for a column (https://sqlite.org/datatype3.html, section 3.1). */
export const usualClassOf = ({ type }: Column): StorageClass => {
  if (/INT|BOOL/i.test(type)) return 'integer';
  if (/BLOB/i.test(type)) return 'blob';
  return /REAL|FLOA|DOUB|NUM|DEC/i.test(type) ? 'real' : 'text';
};

/** A column may hide each of the rowid's names. */
const rowidNameOf = ({ hasRowid, columns }: Table): string | undefined =>
  ['rowid', '_rowid_', 'oid'].find(
    (alias) => hasRowid && columns.every(({ name }) => name.toLowerCase() !== alias),
  );

/** Whether each row can be told from all others. */
export const isEditable = (table: Table): boolean =>
  table.kind === 'table' && (!table.hasRowid || rowidNameOf(table) !== undefined);

export interface Sort {
  readonly column: string;
  readonly isDescending: boolean;
}

/** @throws Error if there is no such column */
export const columnOf = (table: Table, name: string): Column => {
  const column = table.columns.find((each) => each.name === name);
  if (column === undefined) throw new Error(`${table.name} has no column ${quoteName(name)}.`);
  return column;
};

const fromSql = (table: string, conditions: readonly string[]): string =>
  `FROM ${quoteName(table)}${conditions.length === 0 ? '' : ` WHERE ${conditions.join(' AND ')}`}`;

/** Counting reads every row, so it stops here unless the user asks for more. */
export const countedRowsMax = 1_000_000;
const countsPerQuery = 100;

export const countSql = (table: string, conditions: readonly string[], isBounded = true): string =>
  isBounded
    ? `SELECT count(*) FROM (SELECT 1 ${fromSql(table, conditions)} LIMIT ${countedRowsMax})`
    : `SELECT count(*) ${fromSql(table, conditions)}`;

/** Runs statements from `countSql` in few requests, and returns their counts in order. */
export const countRows = async (query: Query, selects: readonly string[]): Promise<number[]> => {
  const counts: number[] = [];
  for (let from = 0; from < selects.length; from += countsPerQuery) {
    const batch = selects.slice(from, from + countsPerQuery);
    const [row = []] = await query(`SELECT ${batch.map((select) => `(${select})`).join(', ')}`);
    counts.push(...row.map(Number));
  }
  return counts;
};

/**
 * Selects the columns in their order, and then the rowid if the table has one.
 *
 * @throws Error if `sort` names no column of the table
 */
export const selectSql = (
  table: Table,
  conditions: readonly string[],
  sort: Sort | undefined,
): string => {
  const rowid = [rowidNameOf(table) ?? []].flat();
  const columns = [...table.columns.map(({ name }) => quoteName(name)), ...rowid];
  const keys = table.columns.filter(({ isKey }) => isKey).map(({ name }) => quoteName(name));
  const order = [
    ...(sort === undefined
      ? []
      : [quoteName(columnOf(table, sort.column).name) + (sort.isDescending ? ' DESC' : '')]),
    // Pages must not overlap.
    ...(table.hasRowid ? rowid : keys),
  ];
  return [
    `SELECT ${columns.join(', ')} ${fromSql(table.name, conditions)}`,
    ...(order.length === 0 ? [] : [`ORDER BY ${order.join(', ')}`]),
  ].join(' ');
};

/** New values by column name. */
export type Changes = ReadonlyMap<string, Value>;

/** A large value would bury the statement, and invalid UTF-8 has not reached the browser intact. */
const isComparable = (value: Value): boolean =>
  (typeof value !== 'string' && !(value instanceof Uint8Array)) ||
  (value.length <= 1000 && !(typeof value === 'string' && value.includes('\ufffd')));

/**
 * Matches the row of `selectSql` and no other, and only if the columns `unchanged` still have their
 * values.
 */
const rowConditionsOf = (
  table: Table,
  row: readonly Value[],
  unchanged: readonly string[],
): readonly string[] => {
  const names = table.columns.map(({ name }) => name);
  const oldValue = (name: string): Value => row[names.indexOf(name)] ?? null;
  const keys = table.columns.filter(({ isKey }) => isKey).map(({ name }) => name);
  const index = table.indexes.find(({ isPrimaryKey }) => isPrimaryKey);
  const equals = (name: string): string => {
    // The key is unique by the collation of its index, which may not be that of the column.
    const collation = index?.columns.find((column) => column.name === name)?.collation;
    const mayDiffer = collation !== undefined && /\bCOLLATE\b/i.test(table.sql);
    return `${quoteName(name)} = ${literalOf(oldValue(name))}${mayDiffer ? ` COLLATE ${quoteName(collation)}` : ''}`;
  };
  const is = (name: string): string => `${quoteName(name)} IS ${literalOf(oldValue(name))}`;
  const guards = (columns: readonly string[]) =>
    columns.filter((name) => isComparable(oldValue(name))).map(is);
  // A primary key may be NULL. A rowid may be reused or renumbered, so the other values must fit.
  return keys.length > 0 && keys.every((name) => oldValue(name) !== null)
    ? [...keys.map(equals), ...guards(unchanged.filter((name) => !keys.includes(name)))]
    : [`${rowidNameOf(table)} = ${literalOf(row[names.length] ?? null)}`, ...guards(names)];
};

/** `ON CONFLICT REPLACE` would delete another row. A guessed table, without `sql`, may have it. */
const onConflictOf = ({ sql }: Table): string =>
  sql === '' || /\bREPLACE\b/i.test(sql) ? ' OR ABORT' : '';

export const updateSql = (table: Table, row: readonly Value[], changes: Changes): string => {
  const assignments = [...changes].map(
    ([name, value]) => `${quoteName(name)} = ${literalOf(value)}`,
  );
  const where = rowConditionsOf(table, row, [...changes.keys()]).join('\n  AND ');
  return `UPDATE${onConflictOf(table)} ${quoteName(table.name)}\nSET ${assignments.join(',\n    ')}\nWHERE ${where}`;
};

/** Matches these rows of `selectSql`, of which there is at least one, and no others. */
export const rowsConditionOf = (table: Table, rows: readonly (readonly Value[])[]): string =>
  rows.map((row) => rowConditionsOf(table, row, []).join(' AND ')).join('\n   OR ');

export const deleteSql = (table: Table, rows: readonly (readonly Value[])[]): string =>
  `DELETE FROM ${quoteName(table.name)}\nWHERE ${rowsConditionOf(table, rows)}`;

export const insertSql = (table: Table, changes: Changes): string => {
  const into = `INSERT${onConflictOf(table)} INTO ${quoteName(table.name)}`;
  if (changes.size === 0) return `${into} DEFAULT VALUES`;
  const names = [...changes.keys()].map(quoteName).join(', ');
  return `${into} (${names})\nVALUES (${[...changes.values()].map(literalOf).join(', ')})`;
};
