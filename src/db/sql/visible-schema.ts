// Hides Stockade's own tables from schema queries, so that tools see only user objects.
//
// A query that names sqlite_schema or pragma_table_list is prefixed with a filtered common table
// expression (CTE) of the same name. A query that names a rowid is left alone, because a CTE has
// none. The temp schema, which Rails and SQLAlchemy query, appears empty.

import { quoteString, rowidNames } from './names.ts';
import { tableQueryOf } from './schema-rules.ts';
import { type ParsedStatement, parseText } from './statement-text.ts';
import { keywordOf, nameOf, type Token } from './tokenizer.ts';

const objectsSql = 'SELECT type, name, tbl_name, rootpage, sql FROM main.sqlite_schema';
const userObjectsSql = `${objectsSql} WHERE substr(lower(tbl_name), 1, 10) <> '_stockade_'`;
const noObjectsSql = `${objectsSql} WHERE false`;
const tableListSql = `SELECT schema, name, type, ncol, wr, strict FROM temp.pragma_table_list
  WHERE (name = 'sqlite_temp_schema' OR schema = 'main' AND substr(lower(name), 1, 10) <> '_stockade_')`;

/** For each table, the query that replaces it and the column names that prevent replacement. */
const replacements: ReadonlyMap<string, readonly [query: string, unless: readonly string[]]> =
  new Map([
    ['sqlite_schema', [userObjectsSql, rowidNames]],
    ['sqlite_master', [userObjectsSql, rowidNames]],
    ['sqlite_temp_schema', [noObjectsSql, []]],
    ['sqlite_temp_master', [noObjectsSql, []]],
    ['pragma_table_list', [tableListSql, [...rowidNames, 'arg']]],
  ]);

/** Rewrites `PRAGMA table_list`, with or without an argument. Other pragmas are unchanged. */
const rewritePragma = ({ text, tokens }: ParsedStatement): string => {
  const name = (token: Token | undefined): string => (token ? nameOf(text, token) : '');
  const at = tokens[2]?.kind === 'dot' ? 3 : 1;
  if (name(tokens[at]) !== 'table_list' || (at === 3 && name(tokens[1]) !== 'main')) return text;
  const table = tokens[at + 2];
  if (table === undefined) return tableListSql;
  return `${tableListSql} AND lower(name) = ${quoteString(name(table))}`;
};

/** Where the text names one of these tables. */
interface Mention {
  readonly table: string;
  readonly start: number;
  readonly end: number;
  /** It is called with an argument, or the query has a common table of that name. */
  readonly preventsRewrite: boolean;
  /** A single token is not rewritten: it may be a string or the name of a result column. */
  readonly isSingleToken: boolean;
  /** It qualifies a column name. */
  readonly qualifies: boolean;
}

const mentionAt = (
  { text, tokens }: ParsedStatement,
  at: number,
  token: Token,
): Mention | undefined => {
  const name = nameOf(text, token);
  if (!replacements.has(name)) return undefined;
  const qualifier = tokens[at - 1]?.kind === 'dot' ? tokens[at - 2] : undefined;
  const database = qualifier === undefined ? 'main' : nameOf(text, qualifier);
  if (database !== 'main' && database !== 'temp') return undefined;
  const [next, afterNext] = [tokens[at + 1], tokens[at + 2]];
  const isEmptyCall = next?.kind === 'open' && afterNext?.kind === 'close';
  const isDefined =
    keywordOf(text, next) === 'AS' &&
    (afterNext?.kind === 'open' || ['NOT', 'MATERIALIZED'].includes(keywordOf(text, afterNext)));
  return {
    table: database === 'temp' && name.startsWith('sqlite_') ? 'sqlite_temp_schema' : name,
    start: (qualifier ?? token).start,
    end: (isEmptyCall ? afterNext : token).end,
    preventsRewrite: isDefined || (next?.kind === 'open' && !isEmptyCall),
    isSingleToken: qualifier === undefined && !isEmptyCall,
    qualifies: next?.kind === 'dot',
  };
};

/** As column qualifiers, sqlite_schema and sqlite_master are interchangeable; CTEs are not. */
const normalizeQualifiers = (mentions: readonly Mention[]): readonly Mention[] => {
  const readTables = new Set(
    mentions.filter(({ qualifies }) => !qualifies).map(({ table }) => table),
  );
  const queryOf = (table: string) => replacements.get(table)?.[0];
  return mentions.map((mention) => {
    const table = [...readTables].find((other) => queryOf(other) === queryOf(mention.table));
    const isUnchanged = table === undefined || readTables.has(mention.table);
    return isUnchanged ? mention : { ...mention, table, isSingleToken: false };
  });
};

/** The text to prepare for a statement. Views and triggers are stored as they are written. */
export const withVisibleSchema = (parsed: ParsedStatement): string => {
  const { text, tokens } = parsed;
  if (parsed.explained || !/sqlite_|table_list/i.test(text)) return text;
  if (parsed.access !== 'read' && parsed.access !== 'write') {
    const [query] = parseText(tableQueryOf(parsed)?.select ?? '').statements;
    if (query === undefined || !text.endsWith(query.text)) return text;
    return text.slice(0, -query.text.length) + withVisibleSchema(query);
  }
  if (parsed.verb === 'PRAGMA') return rewritePragma(parsed);
  const mentions = normalizeQualifiers(
    tokens.flatMap((token, at) => mentionAt(parsed, at, token) ?? []),
  );
  if (mentions.length === 0) return text;
  const names = tokens.map((token) => (token.kind === 'string' ? '' : nameOf(text, token)));
  const applicable = [...replacements].filter(([table, [, blockingColumns]]) => {
    const tableMentions = mentions.filter((mention) => mention.table === table);
    const isReplaceable =
      tableMentions.length > 0 && !tableMentions.some(({ preventsRewrite }) => preventsRewrite);
    return isReplaceable && !blockingColumns.some((column) => names.includes(column));
  });
  if (applicable.length === 0) return text;
  const tables = applicable
    .map(([table, [query]]) => `${table} AS NOT MATERIALIZED (${query})`)
    .join();
  const hasWith = keywordOf(text, tokens[0]) === 'WITH';
  const last = keywordOf(text, tokens[1]) === 'RECURSIVE' ? tokens[1] : tokens[0];
  let copied = hasWith ? (last?.end ?? 0) : 0;
  let result = hasWith ? `${text.slice(0, copied)} ${tables},` : `WITH ${tables} `;
  for (const { table, start, end, isSingleToken } of mentions) {
    if (isSingleToken || start < copied || !applicable.some(([name]) => name === table)) continue;
    result += `${text.slice(copied, start)} ${table} `;
    copied = end;
  }
  return result + text.slice(copied);
};
