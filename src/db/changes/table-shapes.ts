// Derives each table's record layout from the pages of sqlite_schema in a given version of the
// database, without using the writer's connection.

import { foldCase, quoteName } from '#db/sql/names.ts';
import { tokensOf } from '#db/sql/tokenizer.ts';
import { type Engine, noBindings, openEngine, type SqlValue } from '#db/sqlite/connection.ts';
import { type SchemaObject, tablesAmong } from '#db/sqlite/schema-objects.ts';
import type { PageReader } from './page-versions.ts';
import { decodeRecord, readPayload, type TextDecoding, walkTree } from './tree-page.ts';

export interface ShapeColumn {
  readonly name: string;
  /** Position in the record; undefined for a virtual column, which is not reported. */
  readonly at: number | undefined;
  /** The column has REAL affinity. SQLite stores its whole values as integers. */
  readonly real: boolean;
  /** The value in rows that predate the column. */
  readonly defaultValue: SqlValue;
}

/** The record layout of a table. */
export interface TableShape {
  readonly name: string;
  readonly root: number;
  readonly sql: string;
  /** Undefined if the definition cannot be parsed. Rows are then reported without values. */
  readonly columns: readonly ShapeColumn[] | undefined;
  /** Record position of the INTEGER PRIMARY KEY, which aliases the rowid; -1 for none. */
  readonly rowidAt: number;
  /** The number of leading primary key values in a WITHOUT ROWID record; otherwise 0. */
  readonly keyColumnCount: number;
}

/** The tables of one version of a database. */
export interface Shapes {
  /** The serialized schema, for comparison. */
  readonly text: string;
  /** The captured tables, by name. */
  readonly tables: ReadonlyMap<string, TableShape>;
  /** Root page of _stockade_meta; 0 if it does not exist yet. */
  readonly metaRoot: number;
}

/** The first page is the root of the schema. */
export const schemaRoot = 1;

const internalName = /^(?:sqlite_|_stockade_)/i;

interface SchemaRow extends SchemaObject {
  readonly root: number;
}

const schemaRows = (reader: PageReader): readonly SchemaRow[] => {
  const rows: SchemaRow[] = [];
  for (const [, page] of walkTree(reader, schemaRoot)) {
    for (const cell of page.cells()) {
      const [type, name, , root, sql] = decodeRecord(readPayload(reader, cell));
      rows.push({
        type: String(type),
        name: String(name),
        root: Number(root),
        sql: String(sql ?? ''),
      });
    }
  }
  return rows;
};

/** The affinity of a declared type, in upper case. */
export const affinityOf = (type: string): string => {
  const upper = type.replaceAll(/[a-z]+/g, (part) => part.toUpperCase());
  if (upper.includes('INT')) return 'INTEGER';
  if (/CHAR|CLOB|TEXT/.test(upper)) return 'TEXT';
  if (upper === '' || upper.includes('BLOB')) return 'BLOB';
  if (/REAL|FLOA|DOUB/.test(upper)) return 'REAL';
  return 'NUMERIC';
};

// Values of `hidden` in pragma_table_xinfo.
const ordinaryColumn = 0;
const virtualColumn = 2;

const columnsSql = `SELECT x.name, x.type, x.dflt_value, x.hidden, x.pk,
    (SELECT strict FROM temp.pragma_table_list(?) WHERE schema = 'main')
  FROM temp.pragma_table_xinfo(?) AS x ORDER BY x.cid`;

/** A WITHOUT ROWID table is stored in its primary key index, with the key columns first. */
const primaryKeySql = `SELECT x.cid, x.key FROM temp.pragma_table_list(?) AS t
  JOIN temp.pragma_index_list(t.name) AS l JOIN temp.pragma_index_xinfo(l.name) AS x
  WHERE t.schema = 'main' AND t.wr = 1 AND l.origin = 'pk' ORDER BY x.seqno`;

/** The clause for a `dflt_value` of `pragma_table_info`. A bare word is a string. */
export const defaultClauseOf = (text: string): string =>
  `DEFAULT ${tokensOf(text).length === 1 ? text : `(${text}\n)`}`;

/** The value of an added column in older rows. SQLite requires it to be constant. */
const evaluateDefault = (engine: Engine, type: string, text: SqlValue): SqlValue => {
  if (typeof text !== 'string') return null;
  try {
    // ADD COLUMN is needed because SQLite reads a missing value differently from how it stores a
    // default.
    engine.execute(`CREATE TEMP TABLE "a default" AS SELECT 1 AS older;
      ALTER TABLE temp."a default" ADD x ${type} ${defaultClauseOf(text)}`);
    return engine.prepare('SELECT x FROM temp."a default"').all(noBindings, true)[0]?.[0] ?? null;
  } catch {
    // The default is not constant, so no row predates the column.
    return null;
  } finally {
    engine.execute('DROP TABLE IF EXISTS temp."a default"');
  }
};

/** Finds a table's layout by creating it in a scratch database. */
const shapeOf = (engine: Engine, { name, root, sql }: SchemaRow): TableShape => {
  let rowidAt = -1;
  let keyColumnCount = 0;
  try {
    engine.execute(sql);
    const indexColumns = engine.prepare(primaryKeySql).all({ anonymous: [name] }, false);
    keyColumnCount = indexColumns.filter(([, key]) => Number(key) === 1).length;
    const positionByColumn = new Map(
      indexColumns.map(([column], at) => [Number(column), at] as const).toReversed(),
    );
    const rows = engine.prepare(columnsSql).all({ anonymous: [name, name] }, false);
    const keys = rows.filter((row) => Number(row[4]) > 0);
    let position = 0;
    const columns = rows.map(([column, type, text, hidden, pk, strict], number): ShapeColumn => {
      const declaredType = String(type);
      const affinity = strict === 1 && declaredType === 'ANY' ? 'BLOB' : affinityOf(declaredType);
      const at = hidden === virtualColumn ? undefined : (positionByColumn.get(number) ?? position);
      if (at !== undefined) position += 1;
      const isKey = keys.length === 1 && pk === 1 && foldCase(declaredType) === 'integer';
      if (isKey && at !== undefined && keyIsRowid(engine, name)) rowidAt = at;
      const defaultValue =
        hidden === ordinaryColumn ? evaluateDefault(engine, affinity, text ?? null) : null;
      return { name: String(column), at, real: affinity === 'REAL', defaultValue };
    });
    return { name, root, sql, columns, rowidAt, keyColumnCount };
  } catch {
    return { name, root, sql, columns: undefined, rowidAt, keyColumnCount };
  } finally {
    engine.execute(`DROP TABLE IF EXISTS ${quoteName(name)}`);
  }
};

/** `INTEGER PRIMARY KEY DESC` is a key with an index of its own, not the rowid. */
const keyIsRowid = (engine: Engine, name: string): boolean =>
  engine
    .prepare("SELECT count(*) FROM temp.pragma_index_list(?) WHERE origin = 'pk'")
    .all({ anonymous: [name] }, false)[0]?.[0] === 0;

/** Reads the schema of a version, reusing the shapes of unchanged tables from `previous`. */
export const readShapes = (reader: PageReader, previous?: Shapes): Shapes => {
  const rows = schemaRows(reader);
  const text = JSON.stringify(rows);
  if (text === previous?.text) return previous;
  using engine = openEngine(':memory:', { readonly: false });
  // Each table is created and dropped without the tables that it references.
  engine.execute('PRAGMA foreign_keys = OFF');
  const tables = new Map<string, TableShape>();
  for (const row of tablesAmong(rows)) {
    if (row.kind !== 'table' || internalName.test(row.name)) continue;
    const previousShape = previous?.tables.get(row.name);
    const isUnchanged = previousShape?.sql === row.sql && previousShape.root === row.root;
    tables.set(row.name, isUnchanged ? previousShape : shapeOf(engine, row));
  }
  const meta = rows.find(({ type, name }) => type === 'table' && name === '_stockade_meta');
  return { text, tables, metaRoot: meta?.root ?? 0 };
};

/**
 * A row's values by column name, without virtual columns.
 *
 * @param decodeText converts every text value; by default as `decodeRecord` does
 */
export const decodeRow = (
  { columns, rowidAt }: TableShape,
  rowid: bigint | undefined,
  payload: Buffer,
  decodeText?: TextDecoding,
): ReadonlyMap<string, SqlValue> => {
  const row = new Map<string, SqlValue>();
  if (columns === undefined) return row;
  const values = decodeRecord(payload, decodeText);
  const decodeDefault = (value: SqlValue): SqlValue =>
    typeof value === 'string' && decodeText ? decodeText(Buffer.from(value)) : value;
  for (const { name, at, real, defaultValue } of columns) {
    if (at === undefined) continue;
    const stored = at < values.length ? values[at] : decodeDefault(defaultValue);
    const value = (at === rowidAt ? rowid : stored) ?? null;
    row.set(name, real && typeof value === 'bigint' ? Number(value) : value);
  }
  return row;
};
