// Hides this program's own tables from queries about the schema: tools that list tables, copy or
// drop them should see what users made. A query that names sqlite_schema, or asks for the list of
// tables, reads a view in its place, whose name nobody can guess; a query for rowids is left as it
// is, a view has none. Of temporary objects there are none to see: Rails and SQLAlchemy look there.

import type { Engine } from './engine.ts';
import { rowidNames } from './names.ts';
import type { Piece } from './statement-text.ts';
import { keywordOf, nameOf, type Token } from './tokenizer.ts';

/** Names of the views. */
export interface VisibleSchema {
  readonly schema: string;
  readonly temporary: string;
  readonly tables: string;
}

/** Makes the views, temporary ones; before the connection is closed to such things. */
export const makeVisibleSchema = (engine: Engine, views: VisibleSchema): void => {
  const { schema, temporary, tables } = views;
  engine.execute(`CREATE TEMP VIEW ${schema} AS SELECT type, name, tbl_name, rootpage, sql
    FROM main.sqlite_schema WHERE substr(lower(tbl_name), 1, 10) <> '_stockade_'`);
  engine.execute(`CREATE TEMP VIEW ${temporary} AS SELECT type, name, tbl_name, rootpage, sql
    FROM main.sqlite_schema WHERE false`);
  engine.execute(`CREATE TEMP VIEW ${tables} AS SELECT schema, name, type, ncol, wr, strict
    FROM temp.pragma_table_list WHERE name = 'sqlite_temp_schema'
      OR schema = 'main' AND substr(lower(name), 1, 10) <> '_stockade_'`);
};

/** The schema of temporary objects, by its own names. */
const temporarySchemas = new Set(['sqlite_temp_schema', 'sqlite_temp_master']);

/** Whether a table (lower case) is the schema of temporary objects. */
export const isTemporarySchema = (table: string): boolean => temporarySchemas.has(table);

/** The view that is read in the place of a table; `database` is empty where none is named. */
const viewFor = (name: string, database: string, views: VisibleSchema): string | undefined => {
  const isSchema = name === 'sqlite_schema' || name === 'sqlite_master';
  if (database === 'temp') {
    return isSchema || isTemporarySchema(name) ? views.temporary : undefined;
  }
  if (database !== '' && database !== 'main') return undefined;
  if (isSchema) return views.schema;
  if (database === '' && isTemporarySchema(name)) return views.temporary;
  return name === 'pragma_table_list' ? views.tables : undefined;
};

/** `PRAGMA table_list`, perhaps of one table; other PRAGMAs as they are. */
const pragmaText = ({ text, tokens }: Piece, { tables }: VisibleSchema): string => {
  const name = (token: Token | undefined): string => (token ? nameOf(text, token) : '');
  const at = tokens[2]?.kind === 'dot' ? 3 : 1;
  if (name(tokens[at]) !== 'table_list' || (at === 3 && name(tokens[1]) !== 'main')) return text;
  const table = tokens[at + 2];
  const only = table === undefined ? '' : name(table).replaceAll("'", "''");
  return `SELECT * FROM temp.${tables}${table === undefined ? '' : ` WHERE lower(name) = '${only}'`}`;
};

/** The text to prepare for a query: that of the piece, or one that reads the views. */
export const withVisibleSchema = (piece: Piece, views: VisibleSchema): string => {
  const { text, tokens } = piece;
  if (piece.access !== 'read' || piece.explained) return text;
  if (piece.verb === 'PRAGMA') return pragmaText(piece, views);
  const names = tokens.map((token) => (token.kind === 'string' ? '' : nameOf(text, token)));
  const wantsRowids = names.some((name) => rowidNames.includes(name));
  let result = '';
  let copied = 0;
  for (const [at, token] of tokens.entries()) {
    const isQualified = tokens[at - 1]?.kind === 'dot';
    const view = viewFor(names[at] ?? '', isQualified ? (names[at - 2] ?? '') : '', views);
    if (view === undefined || (wantsRowids && view !== views.temporary)) continue;
    // With an argument it is a function, which a view is not.
    const isCall = tokens[at + 1]?.kind === 'open' && view === views.tables;
    if (isCall || keywordOf(text, tokens[at - 1]) === 'AS') continue;
    const start = isQualified ? (tokens[at - 2]?.start ?? token.start) : token.start;
    result += `${text.slice(copied, start)}temp.${view}`;
    copied = token.end;
  }
  return result + text.slice(copied);
};
