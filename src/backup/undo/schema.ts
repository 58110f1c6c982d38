// What an undo needs to know about a schema: how rows are identified, and what links them.
import { affinityOf } from '#db/changes/table-shapes.ts';
import { foldCase } from '#db/sql/names.ts';
import { isInternalName } from '#db/sql/statement-class.ts';
import type { VirtualTable } from '#db/sql/virtual-tables.ts';
import type { Engine } from '#db/sqlite/connection.ts';
import {
  columnsOf,
  hasRowids,
  objectsOf,
  type StoredObject,
  tablesAmong,
} from '#db/sqlite/schema-objects.ts';

/** Columns with the collations under which they are unique. A rowid has none. */
export type UniqueKey = readonly { readonly at: number; readonly collation: string | undefined }[];

/** An ordinary table. Numbers are positions in `columns`. */
export interface Table {
  readonly name: string;
  readonly sql: string;
  /** Those that are not generated. A rowid that no column aliases comes first. */
  readonly columns: readonly string[];
  /** For each column: TEXT, BLOB, or one of the numeric affinities. */
  readonly affinities: readonly string[];
  readonly hasHiddenRowid: boolean;
  /** The declared primary key; empty if there is none. */
  readonly primaryKey: readonly number[];
  /** The primary key, and a hidden rowid. If one of them changes, the row counts as another. */
  readonly identity: readonly number[];
  /** The key of the table's b-tree. */
  readonly locator: UniqueKey;
  /** Those of the unique indexes that cover all rows, and compute nothing. */
  readonly uniqueKeys: readonly UniqueKey[];
  /** The columns on which a unique index may depend. */
  readonly unique: readonly number[];
}

/** One end of a foreign key. Its columns may be generated. */
export interface KeyColumns {
  readonly table: Table;
  readonly names: readonly string[];
}

export interface ForeignKey {
  readonly child: KeyColumns;
  readonly parent: KeyColumns;
}

/** The keys of its maps are names in lower case. */
export interface Schema {
  readonly tables: ReadonlyMap<string, Table>;
  readonly virtualTables: ReadonlyMap<string, VirtualTable>;
  /** Without those whose parent does not exist. */
  readonly foreignKeys: readonly ForeignKey[];
  /** Oldest first. */
  readonly triggers: readonly StoredObject[];
  /** Equal for schemas that behave alike, even if objects were dropped and created again. */
  readonly fingerprint: string;
}

export const readSchema = (engine: Engine): Schema => {
  const objects = objectsOf(engine).filter(
    ({ table }) => !table.startsWith('sqlite_') && !isInternalName(foldCase(table)),
  );
  const tables = new Map<string, Table>();
  const virtualTables = new Map<string, VirtualTable>();
  for (const table of tablesAmong(objects)) {
    if (table.virtual !== undefined) virtualTables.set(foldCase(table.name), table.virtual);
    else if (table.kind === 'table') tables.set(foldCase(table.name), readTable(engine, table));
  }
  // The order of objects matters only among the triggers of one table.
  const groups = Map.groupBy(objects, ({ type, table }) => `${type} ${foldCase(table)}`);
  const definitions = Array.from(groups.values(), (group) => JSON.stringify(group)).sort();
  const header = ['user_version', 'application_id'].map((name) => engine.value(`PRAGMA ${name}`));
  return {
    tables,
    virtualTables,
    foreignKeys: [...tables.values()].flatMap((table) => readForeignKeys(engine, table, tables)),
    triggers: objects.filter(({ type }) => type === 'trigger'),
    fingerprint: JSON.stringify([header, definitions]),
  };
};

/** The columns by which messages name a row. */
export const shownKeyOf = ({ primaryKey, identity }: Table): readonly number[] =>
  primaryKey.length > 0 ? primaryKey : identity;

/** The positions of a key's columns in a row; -1 for a generated column. */
export const positionsOf = ({ table, names }: KeyColumns): readonly number[] =>
  names.map((name) => table.columns.findIndex((column) => foldCase(column) === foldCase(name)));

/** @param name `column`, or `table.column` */
export const positionsNamed = (name: string, table: Table): readonly number[] =>
  table.columns.flatMap((column, at) =>
    [column, `${table.name}.${column}`].map(foldCase).includes(foldCase(name)) ? at : [],
  );

const primaryKeySql = 'SELECT name FROM temp.pragma_table_info(?) WHERE pk > 0 ORDER BY pk';

const typesSql = 'SELECT type FROM temp.pragma_table_info(?) ORDER BY cid';

const uniqueColumnsSql = `SELECT x.name, x.coll, l.origin, l.partial, l.name
  FROM temp.pragma_index_list(?) AS l, temp.pragma_index_xinfo(l.name) AS x
  WHERE l."unique" AND x.key`;

const readTable = (engine: Engine, object: StoredObject): Table => {
  const { name, sql } = object;
  const { stored, rowid = 'rowid' } = columnsOf(engine, name);
  const keyNames = query(engine, primaryKeySql, name).map(([column]) => String(column));
  const indexed = query(engine, uniqueColumnsSql, name);
  const keyIndex = indexed.filter(([, , origin]) => origin === 'pk');
  // A primary key without an index is the rowid.
  const hasHiddenRowid = hasRowids(object) && (keyNames.length === 0 || keyIndex.length > 0);
  const columns = hasHiddenRowid ? [rowid, ...stored] : stored;
  const positionOf = (column: unknown): number =>
    typeof column === 'string' ? columns.indexOf(column) : -1;
  const primaryKey = keyNames.map(positionOf);
  const identity = hasHiddenRowid ? [0, ...primaryKey] : primaryKey;
  const keyOf = (index: typeof indexed): UniqueKey =>
    index.map(([column, collation]) => ({ at: positionOf(column), collation: String(collation) }));
  const locator = hasRowids(object)
    ? identity.slice(0, 1).map((at) => ({ at, collation: undefined }))
    : keyOf(keyIndex);
  // An expression, a generated column or the condition of a partial index can use any column.
  const isComputed = (index: typeof indexed): boolean =>
    index.some(([column, , , partial]) => positionOf(column) < 0 || partial === 1);
  const indexes = [...Map.groupBy(indexed, ([, , , , index]) => index).values()];
  return {
    name,
    sql,
    columns,
    affinities: [...(hasHiddenRowid ? ['INTEGER'] : []), ...readAffinities(engine, object)],
    hasHiddenRowid,
    primaryKey,
    identity,
    locator,
    uniqueKeys: indexes.filter((index) => !isComputed(index)).map(keyOf),
    unique: isComputed(indexed) ? [...columns.keys()] : keyOf(indexed).map(({ at }) => at),
  };
};

const readAffinities = (engine: Engine, { name, sql }: StoredObject): readonly string[] => {
  const isStrict = /\bstrict\b[^)]*$/i.test(sql);
  return query(engine, typesSql, name).map(([type]) =>
    isStrict && type === 'ANY' ? 'BLOB' : affinityOf(String(type)),
  );
};

/** The parent's column is NULL if it does not exist. */
const foreignKeysSql = `SELECT k.id, k."table", k."from",
    (SELECT p.name FROM temp.pragma_table_xinfo(k."table") AS p
      WHERE iif(k."to" IS NULL, p.pk = k.seq + 1, lower(p.name) = lower(k."to")))
  FROM temp.pragma_foreign_key_list(?) AS k ORDER BY k.id, k.seq`;

const readForeignKeys = (engine: Engine, child: Table, tables: Schema['tables']): ForeignKey[] => {
  const keys = Map.groupBy(query(engine, foreignKeysSql, child.name), ([id]) => id);
  return [...keys.values()].flatMap((rows) => {
    const parent = tables.get(foldCase(String(rows[0]?.[1])));
    if (parent === undefined || rows.some(([, , , to]) => to === null)) return [];
    return {
      child: { table: child, names: rows.map(([, , from]) => String(from)) },
      parent: { table: parent, names: rows.map(([, , , to]) => String(to)) },
    };
  });
};

const query = (engine: Engine, sql: string, table: string) =>
  engine.prepare(sql).all({ anonymous: [table] }, false);
