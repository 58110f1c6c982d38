// A table's structure, and the statements that browse and edit its rows.
import { keywordOf, tokensOf } from '#db/sql/tokenizer.ts';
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
  readonly mayHaveTriggers: boolean;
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
    query(`SELECT l.type, l.wr, s.sql, EXISTS (SELECT 1 FROM sqlite_schema
        WHERE type = 'trigger' AND tbl_name = l.name COLLATE NOCASE)
      FROM pragma_table_list(${table}) l, sqlite_schema s
      WHERE s.name = l.name AND s.type <> 'trigger' AND l.schema = 'main'`),
    query(`SELECT name, type, "notnull", dflt_value, pk, hidden FROM pragma_table_xinfo(${table})
      WHERE hidden <> 1`),
    query(`SELECT l.name, l."unique", l.origin,
        json_group_array(json_object('name', x.name, 'collation', x.coll) ORDER BY x.seqno)
      FROM pragma_index_list(${table}) l, pragma_index_xinfo(l.name) x WHERE x.key GROUP BY l.name`),
  ]);
  if (about === undefined) throw new Error(`There is no table ${name}.`);
  const [kind, isWithoutRowid, sql, hasTriggers] = about;
  return {
    name,
    kind: kind as Table['kind'],
    hasRowid: kind === 'table' && !isWithoutRowid,
    sql: String(sql),
    mayHaveTriggers: Boolean(hasTriggers),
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
  return { name, kind, hasRowid, sql: '', mayHaveTriggers: true, columns, indexes: [] };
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
 * @param withBytes adds the bytes of each column; see `hasDamagedText`
 * @throws Error if `sort` names no column of the table
 */
export const selectSql = (
  table: Table,
  conditions: readonly string[],
  sort: Sort | undefined,
  withBytes = false,
): string => {
  const rowid = [rowidNameOf(table) ?? []].flat();
  const names = table.columns.map(({ name }) => quoteName(name));
  const bytes = names.map((name) => `iif(typeof(${name}) = 'text', CAST(${name} AS BLOB), NULL)`);
  const columns = [...names, ...rowid, ...(withBytes ? bytes : [])];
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

type Row = readonly Value[];

/**
 * Whether a value may be invalid UTF-8, which does not reach the browser intact. To find such a row
 * again, select it `withBytes`.
 */
export const hasDamagedText = (value: Value): boolean =>
  typeof value === 'string' && value.includes('\ufffd');

/** The stored bytes of a text in a row of `selectSql`, if they are not those of its value. */
export const damagedBytesOf = (table: Table, row: Row, at: number): Uint8Array | undefined => {
  const value = row[at] ?? null;
  const bytes = row[table.columns.length + (rowidNameOf(table) === undefined ? 0 : 1) + at];
  if (!hasDamagedText(value) || !(bytes instanceof Uint8Array)) return undefined;
  return literalOf(bytes) === literalOf(new TextEncoder().encode(String(value)))
    ? undefined
    : bytes;
};

const storedLiteralOf = (table: Table, row: Row, column: Column): string => {
  const at = table.columns.indexOf(column);
  const bytes = damagedBytesOf(table, row, at);
  return bytes ? `CAST(${literalOf(bytes)} AS TEXT)` : literalOf(row[at] ?? null);
};

/** A guessed table, without `sql`, may have any clause. */
const mayCollate = ({ sql }: Table): boolean => sql === '' || /\bCOLLATE\b/i.test(sql);

/** The key of a row, unless a part of it is NULL, which many rows may have. */
const keyColumnsOf = ({ columns }: Table, row: Row): readonly Column[] =>
  columns.some(({ isKey }, at) => isKey && row[at] === null)
    ? []
    : columns.filter(({ isKey }) => isKey);

/** Finds the row that now has the key or rowid of a row of `selectSql`. */
const keyConditionsOf = (table: Table, row: Row): readonly string[] => {
  const keys = keyColumnsOf(table, row);
  if (keys.length === 0)
    return [`${rowidNameOf(table)} = ${literalOf(row[table.columns.length] ?? null)}`];
  const index = table.indexes.find(({ isPrimaryKey }) => isPrimaryKey);
  return keys.map((column) => {
    // The key is unique by the collation of its index, which may not be that of the column.
    const collation = index?.columns.find(({ name }) => name === column.name)?.collation;
    const collate = collation && mayCollate(table) ? ` COLLATE ${quoteName(collation)}` : '';
    return `${quoteName(column.name)} = ${storedLiteralOf(table, row, column)}${collate}`;
  });
};

/**
 * Matches a row of `selectSql` only while all of it is as it was read. Its key alone does not
 * suffice, because a new row can get the key of a deleted one.
 */
const rowConditionsOf = (table: Table, row: Row): readonly string[] => {
  const keys = keyColumnsOf(table, row);
  const pairs = table.columns.flatMap((column, at) => {
    const collate = typeof row[at] === 'string' && mayCollate(table) ? ' COLLATE BINARY' : '';
    if (column.isGenerated || (keys.includes(column) && collate === '')) return [];
    return [[quoteName(column.name), storedLiteralOf(table, row, column) + collate]];
  });
  // A comparison for each column of a wide table would exceed SQLite's limit on depth.
  const [names, values] = [0, 1].map((side) => pairs.map((pair) => pair[side]).join(', '));
  const isUnchanged = pairs.length > 1 ? `(${names}) IS (${values})` : `${names} IS ${values}`;
  return [...keyConditionsOf(table, row), ...(pairs.length > 0 ? [isUnchanged] : [])];
};

/** Whether a key has `ON CONFLICT REPLACE`, which would delete another row. */
const mayReplaceRows = ({ sql }: Table): boolean => {
  const keywords = tokensOf(sql).map((token) => keywordOf(sql, token));
  return sql === '' || /(?<!NULL) ON CONFLICT REPLACE\b/.test(keywords.join(' '));
};

const mayBeUnique = ({ sql, columns, indexes }: Table, changes: Changes): boolean => {
  const unique = indexes.filter(({ isUnique }) => isUnique).flatMap((index) => index.columns);
  const isUnique = (column: Column) =>
    column.isKey || unique.some(({ name }) => name === column.name);
  return (
    sql === '' ||
    columns.some((column) => (changes.has(column.name) || column.isGenerated) && isUnique(column))
  );
};

/** `OR ABORT` also overrides the `OR IGNORE` of a trigger, so it is added only if it is needed. */
export const updateSql = (table: Table, row: Row, changes: Changes): string => {
  const verb = mayReplaceRows(table) && mayBeUnique(table, changes) ? 'UPDATE OR ABORT' : 'UPDATE';
  const assignments = [...changes].map(
    ([name, value]) => `${quoteName(name)} = ${literalOf(value)}`,
  );
  const where = rowConditionsOf(table, row).join('\n  AND ');
  return `${verb} ${quoteName(table.name)}\nSET ${assignments.join(',\n    ')}\nWHERE ${where}`;
};

/** Finds these rows of `selectSql`, of which there is at least one, by their keys. */
export const rowsConditionOf = (table: Table, rows: readonly Row[]): string =>
  rows.map((row) => keyConditionsOf(table, row).join(' AND ')).join(' OR ');

export const deleteSql = (table: Table, rows: readonly Row[]): string => {
  const where = rows.map((row) => rowConditionsOf(table, row).join(' AND ')).join('\n   OR ');
  return `DELETE FROM ${quoteName(table.name)}\nWHERE ${where}`;
};

/** Replaces no row. `DO NOTHING` leaves triggers alone, but `OR ABORT` names the conflict. */
export const insertSql = (table: Table, changes: Changes): string => {
  const mayReplace = mayReplaceRows(table);
  const skipsConflict = mayReplace && table.mayHaveTriggers && changes.size > 0;
  const verb = mayReplace && !skipsConflict ? 'INSERT OR ABORT' : 'INSERT';
  const into = `${verb} INTO ${quoteName(table.name)}`;
  if (changes.size === 0) return `${into} DEFAULT VALUES`;
  const names = [...changes.keys()].map(quoteName).join(', ');
  const values = [...changes.values()].map(literalOf).join(', ');
  return `${into} (${names})\nVALUES (${values})${skipsConflict ? '\nON CONFLICT DO NOTHING' : ''}`;
};
