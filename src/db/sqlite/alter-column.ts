// `ALTER TABLE t ALTER COLUMN c TO c DEFINITION`, libSQL's extension, which drizzle-kit generates.
// It replaces the column's part of the stored CREATE TABLE. The authorizer and the writer compute
// the new text here, and store it themselves.
import { definitionsOf, generatedColumnsOf } from '#db/sql/generated-columns.ts';
import { foldCase, quoteString } from '#db/sql/names.ts';
import { tableConstraints } from '#db/sql/schema-rules.ts';
import type { ParsedStatement } from '#db/sql/statement-text.ts';
import { keywordOf, nameOf, type Token, tokensOf } from '#db/sql/tokenizer.ts';
import { noBindings, openEngine, type SqlValue, StatementError } from './connection.ts';
import { type SchemaObject, tablesAmong } from './schema-objects.ts';

/** Names are in lower case. */
export interface ColumnChange {
  readonly table: string;
  readonly column: string;
  /** Begins with the column's name. */
  readonly definition: string;
}

/** Undefined for any other statement, including SQLite's own forms of ALTER COLUMN. */
export const columnChangeOf = (parsed: ParsedStatement): ColumnChange | undefined => {
  const { text, tokens } = parsed;
  if (parsed.verb !== 'ALTER' || parsed.explained) return undefined;
  const isQualified = nameOf(text, tokens[2]) === 'main' && tokens[3]?.kind === 'dot';
  const [table, alter, keyword, column, to, first] = tokens.slice(isQualified ? 4 : 2);
  const words = [tokens[1], alter, keyword, to].map((token) => keywordOf(text, token));
  if (words.join(' ') !== 'TABLE ALTER COLUMN TO' || first === undefined) return undefined;
  const definition = text.slice(first.start);
  return { table: nameOf(text, table), column: nameOf(text, column), definition };
};

export interface AlteredTable {
  readonly name: string;
  /** The new CREATE TABLE. */
  readonly sql: string;
  /** The column's new declared type, in upper case. */
  readonly type: string;
  readonly changesDefault: boolean;
  /** The type or the collation may differ, so values may be stored or ordered differently. */
  readonly changesValues: boolean;
}

const sqlError = (message: string): StatementError => new StatementError('SQLITE_ERROR', message);

/**
 * As in libSQL, whatever decides the table's b-trees and record layout must stay as it is.
 *
 * @param objects the main schema
 * @throws StatementError, or SQLite's error for an invalid definition
 */
export const alteredTable = (
  objects: readonly SchemaObject[],
  { table, column, definition }: ColumnChange,
): AlteredTable => {
  const found = tablesAmong(objects).find(({ name }) => foldCase(name) === table);
  if (found === undefined) throw sqlError(`no such table: ${table}`);
  const { name, sql: before } = found;
  if (found.kind !== 'table' || /^(?:sqlite_|_stockade_)/.test(table))
    throw sqlError(`table ${name} may not be altered`);
  const old = columnsOf(before).find(([first]) => nameOf(before, first) === column);
  if (old === undefined) throw sqlError(`no such column: "${column}"`);
  const sql = before.slice(0, old[0]?.start) + definition + before.slice(old.at(-1)?.end);
  const [wasShape, shape] = [shapeOf(name, before, column), shapeOf(name, sql, column)];
  const isOneDefinition =
    definitionsOf(tokensOf(`(${definition})`))[0]?.length === tokensOf(definition).length;
  if (!isOneDefinition || nameOf(definition, tokensOf(definition)[0]) !== column)
    throw sqlError(
      `TO must be followed by one definition of ${column}; to rename it, use RENAME COLUMN`,
    );
  if (shape.structure !== wasShape.structure) {
    throw sqlError(
      `PRIMARY KEY, UNIQUE and GENERATED cannot be altered; keep them in the definition of ${column}, or create a new table and copy the rows`,
    );
  }
  return {
    name,
    sql,
    type: String(shape.type),
    changesDefault: shape.defaultValue !== wasShape.defaultValue,
    changesValues:
      shape.type !== wasShape.type || /collate/i.test(textOf(before, old) + definition),
  };
};

const textOf = (sql: string, tokens: readonly Token[]): string =>
  sql.slice(tokens[0]?.start, tokens.at(-1)?.end);

const columnsOf = (sql: string): readonly (readonly Token[])[] =>
  definitionsOf(tokensOf(sql)).filter(([first]) => !tableConstraints.has(keywordOf(sql, first)));

interface Shape {
  readonly structure: string;
  readonly type: SqlValue | undefined;
  readonly defaultValue: SqlValue | undefined;
}

/** The columns, the automatic indexes, and whether AUTOINCREMENT has created its table. */
const structureSql = `
  SELECT lower(name), pk, hidden, NULL FROM temp.pragma_table_xinfo(:name)
  UNION ALL SELECT i.name || i.origin, c.cid, c."desc", lower(c.coll)
    FROM temp.pragma_index_list(:name) i, temp.pragma_index_xinfo(i.name) c
  UNION ALL SELECT name, NULL, NULL, NULL FROM sqlite_schema`;
const columnSql = `SELECT upper(type), dflt_value FROM temp.pragma_table_xinfo(:name)
  WHERE lower(name) = :column`;

/** Asks SQLite what a CREATE TABLE means. */
const shapeOf = (name: string, sql: string, column: string): Shape => {
  using scratch = openEngine(':memory:', { readonly: false });
  scratch.prepare(sql).run(noBindings);
  const rows = (query: string, named: Record<string, string>) =>
    scratch.prepare(query).all({ anonymous: [], named }, false);
  const generated = generatedColumnsOf(sql).map(({ expression }) => textOf(sql, expression));
  const [type, defaultValue] = rows(columnSql, { name, column })[0] ?? [];
  return {
    structure: JSON.stringify([rows(structureSql, { name }), generated]),
    type,
    defaultValue,
  };
};

/** Stores a table's new definition. The connection must then reload its schema. */
export const storeTableSql = ({ name, sql }: Pick<AlteredTable, 'name' | 'sql'>): string =>
  `PRAGMA writable_schema = ON;
  UPDATE main.sqlite_schema SET sql = ${quoteString(sql)} WHERE type = 'table' AND name = ${quoteString(name)}`;
