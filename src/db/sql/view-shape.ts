// Recognizes the definitions of views that can be granted without their tables.
//
// SQLite merges a view into the query that uses it, and may then test the query's conditions before
// the view's own. A function that fails on purpose would quote a value from a hidden row. So a view
// must either hide no rows, or be a barrier: SQLite neither merges a subquery that has an OFFSET,
// nor pushes conditions into it (https://sqlite.org/optoverview.html, sections 11 and 15).
import { keywordOf, nameOf, type Token, tokensOf } from './tokenizer.ts';

export type ViewShape =
  | { readonly kind: 'barrier' }
  /** `SELECT expressions FROM source`. The name is in lower case, and may be that of a view. */
  | { readonly kind: 'projection'; readonly source: string }
  /** `lacks` is the text that makes it a barrier when it is appended. */
  | { readonly kind: 'open'; readonly lacks: string };

export const barrierClause = 'LIMIT -1 OFFSET 0';

/** @param sql a valid CREATE VIEW statement */
export const viewShapeOf = (sql: string): ViewShape => {
  const all = tokensOf(sql);
  const query = all.slice(all.findIndex((token) => keywordOf(sql, token) === 'AS') + 1);
  // Keywords in upper case, and for other tokens their kinds, so that no string can pass for one.
  const words = query.map((token) => keywordOf(sql, token) || token.kind);
  const ending = words.slice(-6).join(' ');
  if (/ LIMIT (?:operator )?number OFFSET number$/.test(ending)) return { kind: 'barrier' };
  if (/ LIMIT (?:operator )?number$/.test(ending)) return { kind: 'open', lacks: 'OFFSET 0' };
  const from = words.indexOf('FROM');
  const isPlain = words[0] === 'SELECT' && from > 0 && arePlainExpressions(words.slice(1, from));
  const source = isPlain ? onlyTableIn(sql, query.slice(from + 1)) : undefined;
  return source === undefined
    ? { kind: 'open', lacks: barrierClause }
    : { kind: 'projection', source };
};

/** Quotes each TRUE and FALSE, so that it is an error unless it names a column. */
export const withBooleansAsNames = (sql: string): string => {
  if (!/true|false/i.test(sql)) return sql;
  const tokens = tokensOf(sql);
  const parts = tokens.map((token, at) => {
    const gap = sql.slice(tokens[at - 1]?.end ?? 0, token.start);
    const text = sql.slice(token.start, token.end);
    return gap + (/^(?:TRUE|FALSE)$/.test(keywordOf(sql, token)) ? `[${text}]` : text);
  });
  return parts.join('');
};

const beyondOneRow = new Set(['SELECT', 'VALUES', 'DISTINCT', 'OVER']);

/** `IN table` is a subquery too. */
const arePlainExpressions = (words: readonly string[]): boolean =>
  words.every((word, at) => !beyondOneRow.has(word) && (word !== 'IN' || words[at + 1] === 'open'));

/** The table in `[schema.]table [[AS] alias]`. Every other clause has at least two tokens. */
const onlyTableIn = (sql: string, tokens: readonly Token[]): string | undefined => {
  const [table, ...rest] = tokens.slice(tokens[1]?.kind === 'dot' ? 2 : 0);
  const aliasLength = keywordOf(sql, rest[0]) === 'AS' ? 2 : 1;
  return rest.length <= aliasLength ? nameOf(sql, table) : undefined;
};
