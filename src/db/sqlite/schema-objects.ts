// Lists schema objects from sqlite_schema. `PRAGMA table_list` is avoided because it prepares every
// view, which can take arbitrarily long.
import { foldCase, rowidNames } from '#db/sql/names.ts';
import { keywordOf, tokensOf } from '#db/sql/tokenizer.ts';
import { parseVirtualTable, type VirtualTable } from '#db/sql/virtual-tables.ts';
import { type Engine, noBindings } from './connection.ts';

/** A row of sqlite_schema. */
export interface SchemaObject {
  readonly type: string;
  readonly name: string;
  readonly sql: string;
  /** The table or view that it belongs to, if that is known. */
  readonly table?: string;
}

/** An object of a database. */
export interface StoredObject extends SchemaObject {
  readonly table: string;
}

export interface TableKind {
  /** `shadow` means that a virtual table reserves the name for its storage. */
  readonly kind: 'table' | 'virtual' | 'shadow';
  readonly virtual: VirtualTable | undefined;
}

/** The casts are for loaded files, which may store other types in these columns. */
const objectsSql = `SELECT lower(type), CAST(name AS TEXT), CAST(tbl_name AS TEXT),
  CAST(sql AS TEXT) FROM main.sqlite_schema WHERE sql IS NOT NULL ORDER BY rowid`;

/** All objects that have SQL, oldest first, including Stockade's own. */
export const objectsOf = (engine: Engine): readonly StoredObject[] =>
  engine
    .prepare(objectsSql)
    .all(noBindings, false)
    .map(([type, name, table, sql]) => ({
      type: String(type),
      name: String(name),
      table: String(table),
      sql: String(sql),
    }));

/** The tables among all objects of a schema. */
export const tablesAmong = <Row extends SchemaObject>(
  objects: readonly Row[],
): readonly (Row & TableKind)[] => {
  const tables = objects.filter(({ type }) => type === 'table');
  const virtuals = tables.map(({ name, sql }) => parseVirtualTable(name, sql));
  const reserved = new Set(virtuals.flatMap((virtual) => virtual?.reserved ?? []));
  return tables.map((table, at) => {
    const virtual = virtuals[at];
    const stored = reserved.size > 0 && reserved.has(foldCase(table.name)) ? 'shadow' : 'table';
    return { ...table, kind: virtual === undefined ? stored : 'virtual', virtual };
  });
};

/** The tables of a database. */
export const tablesOf = (engine: Engine): readonly (StoredObject & TableKind)[] =>
  tablesAmong(objectsOf(engine));

/** False for a WITHOUT ROWID table. */
export const hasRowids = ({ sql }: SchemaObject): boolean => {
  if (!/without/i.test(sql)) return true;
  const tokens = tokensOf(sql);
  const options = tokens.slice(tokens.findLastIndex(({ kind }) => kind === 'close'));
  return !options.some((token) => keywordOf(sql, token) === 'WITHOUT');
};

/** Names of a table's columns. */
export interface Columns {
  /** Columns that are neither generated nor hidden. */
  readonly stored: readonly string[];
  /** Generated ones that are computed when they are read, which may fail. */
  readonly computed: readonly string[];
  /** A name for the rowid that no column has taken. */
  readonly rowid: string | undefined;
}

const columnsSql = "SELECT name, hidden FROM temp.pragma_table_xinfo(?, 'main') ORDER BY cid";
const hiddenFlag = { stored: 0, computed: 2 };

/** Lists a table's columns. @throws SQLite's error for a virtual table that it cannot open */
export const columnsOf = (engine: Engine, table: string): Columns => {
  const rows = engine.prepare(columnsSql).all({ anonymous: [table] }, false);
  const namesOfKind = (kind: number): readonly string[] =>
    rows.filter(([, hidden]) => hidden === kind).map(([name]) => String(name));
  const columnNames = new Set(rows.map(([name]) => foldCase(String(name))));
  const rowid = rowidNames.find((name) => !columnNames.has(name));
  return {
    stored: namesOfKind(hiddenFlag.stored),
    computed: namesOfKind(hiddenFlag.computed),
    rowid,
  };
};

const loadOrder = ['table', 'index', 'view', 'trigger'];

/** Whether an object is a virtual table. */
export const isVirtual = ({ type, name, sql }: SchemaObject): boolean =>
  type === 'table' && parseVirtualTable(name, sql) !== undefined;

/** Sorts objects for creation. Virtual tables come first: they create their shadow tables. */
export const inLoadOrder = (objects: readonly SchemaObject[]): readonly SchemaObject[] => [
  ...objects.filter(isVirtual),
  ...loadOrder.flatMap((type) =>
    objects.filter((object) => object.type === type && !isVirtual(object)),
  ),
];

const statisticsTablesSql = `SELECT name FROM sqlite_schema
  WHERE type = 'table' AND name IN ('sqlite_stat1', 'sqlite_stat4')`;

/**
 * Deletes the statistics that users must not get. Call it after ANALYZE, in the same transaction.
 * Those of Stockade's own tables hold samples of user names and idempotency keys. The segments of a
 * full-text index depend on rolled-back changes, so replicated state must not be derived from the
 * statistics of shadow tables.
 */
export const deletePrivateStatistics = (engine: Engine): void => {
  const shadows = tablesOf(engine).filter(({ kind }) => kind === 'shadow');
  const names = { anonymous: [JSON.stringify(shadows.map(({ name }) => name))] };
  for (const [table] of engine.prepare(statisticsTablesSql).all(noBindings, false)) {
    const text = `DELETE FROM ${String(table)}
      WHERE tbl GLOB '_stockade_*' OR tbl IN (SELECT value FROM temp.json_each(?))`;
    engine.prepare(text).run(names);
  }
};
