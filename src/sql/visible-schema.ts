// Hides Stockade's own tables from schema queries, so that tools see only user objects.
//
// A query that names sqlite_schema or pragma_table_list is prefixed with a filtered common table
// expression (CTE) of the same name. A query that names a rowid is left alone, because a CTE has
// none. The temp schema, which Rails and SQLAlchemy query, appears empty.

import { literal, rowidNames } from './names.ts';
import { selectedText } from './schema-rules.ts';
import { type ParsedStatement, parseText } from './statement-text.ts';
import { keywordOf, nameOf, type Token } from './tokenizer.ts';

const objects = 'SELECT type, name, tbl_name, rootpage, sql FROM main.sqlite_schema';
const userObjects = `${objects} WHERE substr(lower(tbl_name), 1, 10) <> '_stockade_'`;
const noObjects = `${objects} WHERE false`;
const tableList = `SELECT schema, name, type, ncol, wr, strict FROM temp.pragma_table_list
  WHERE (name = 'sqlite_temp_schema' OR schema = 'main' AND substr(lower(name), 1, 10) <> '_stockade_')`;

/** For each table, the query that replaces it and the column names that prevent replacement. */
const replacements: ReadonlyMap<string, readonly [query: string, unless: readonly string[]]> =
  new Map([
    ['sqlite_schema', [userObjects, rowidNames]],
    ['sqlite_master', [userObjects, rowidNames]],
    ['sqlite_temp_schema', [noObjects, []]],
    ['sqlite_temp_master', [noObjects, []]],
    ['pragma_table_list', [tableList, [...rowidNames, 'arg']]],
  ]);

/** Rewrites `PRAGMA table_list`, with or without an argument. Other pragmas are unchanged. */
const pragmaText = ({ text, tokens }: ParsedStatement): string => {
  const name = (token: Token | undefined): string => (token ? nameOf(text, token) : '');
  const at = tokens[2]?.kind === 'dot' ? 3 : 1;
  if (name(tokens[at]) !== 'table_list' || (at === 3 && name(tokens[1]) !== 'main')) return text;
  const table = tokens[at + 2];
  if (table === undefined) return tableList;
  return `${tableList} AND lower(name) = ${literal(name(table))}`;
};

/** Where the text names one of these tables. */
interface Mention {
  readonly table: string;
  readonly start: number;
  readonly end: number;
  /** It is called with an argument, or the query has a common table of that name. */
  readonly isOwn: boolean;
  /** A single token is not rewritten: it may be a string or the name of a result column. */
  readonly isAlone: boolean;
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
    isOwn: isDefined || (next?.kind === 'open' && !isEmptyCall),
    isAlone: qualifier === undefined && !isEmptyCall,
    qualifies: next?.kind === 'dot',
  };
};

/** As column qualifiers, sqlite_schema and sqlite_master are interchangeable; CTEs are not. */
const asInFrom = (mentions: readonly Mention[]): readonly Mention[] => {
  const read = new Set(mentions.filter(({ qualifies }) => !qualifies).map(({ table }) => table));
  const queryOf = (table: string) => replacements.get(table)?.[0];
  return mentions.map((mention) => {
    const table = [...read].find((other) => queryOf(other) === queryOf(mention.table));
    const stays = table === undefined || read.has(mention.table);
    return stays ? mention : { ...mention, table, isAlone: false };
  });
};

/** The text to prepare for a statement. Views and triggers are stored as they are written. */
export const withVisibleSchema = (parsed: ParsedStatement): string => {
  const { text, tokens } = parsed;
  if (parsed.explained || !/sqlite_|table_list/i.test(text)) return text;
  if (parsed.access !== 'read' && parsed.access !== 'write') {
    const [query] = parseText(selectedText(parsed)?.select ?? '').statements;
    if (query === undefined || !text.endsWith(query.text)) return text;
    return text.slice(0, -query.text.length) + withVisibleSchema(query);
  }
  if (parsed.verb === 'PRAGMA') return pragmaText(parsed);
  const mentions = asInFrom(tokens.flatMap((token, at) => mentionAt(parsed, at, token) ?? []));
  if (mentions.length === 0) return text;
  const names = tokens.map((token) => (token.kind === 'string' ? '' : nameOf(text, token)));
  const common = [...replacements].filter(([table, [, unless]]) => {
    const own = mentions.filter((mention) => mention.table === table);
    const isWanted = own.length > 0 && !own.some(({ isOwn }) => isOwn);
    return isWanted && !unless.some((column) => names.includes(column));
  });
  if (common.length === 0) return text;
  const tables = common.map(([table, [query]]) => `${table} AS NOT MATERIALIZED (${query})`).join();
  const hasWith = keywordOf(text, tokens[0]) === 'WITH';
  const last = keywordOf(text, tokens[1]) === 'RECURSIVE' ? tokens[1] : tokens[0];
  let copied = hasWith ? (last?.end ?? 0) : 0;
  let result = hasWith ? `${text.slice(0, copied)} ${tables},` : `WITH ${tables} `;
  for (const { table, start, end, isAlone } of mentions) {
    if (isAlone || start < copied || !common.some(([name]) => name === table)) continue;
    result += `${text.slice(copied, start)} ${table} `;
    copied = end;
  }
  return result + text.slice(copied);
};
