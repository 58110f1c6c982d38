// Detects a LIMIT without an ORDER BY that determines the selected rows. All replicas select the
// same rows because their query plans are equal, but a new index or an ANALYZE can change the
// selection. The client gets a warning; nothing is refused.
import type { ParsedStatement } from './statement-text.ts';
import { keywordOf, nameOf, type Token } from './tokenizer.ts';

/** Whether no two rows of a table can be equal in all of these columns. */
export type IsUnique = (table: string, columns: readonly string[]) => boolean;

/** A SELECT or a pair of parentheses, with the token index of each clause (-1 if absent). */
interface Scope {
  from: number;
  /** A second FROM was seen, so the rows come from several tables. */
  compound: boolean;
  order: number;
  /** Under EXISTS it does not matter which row is selected. */
  readonly exists: boolean;
}

const createScope = (exists: boolean): Scope => ({ from: -1, compound: false, order: -1, exists });

const clauses = new Set(['WHERE', 'GROUP', 'HAVING', 'WINDOW', 'ORDER', 'LIMIT', 'UNION']);

const isName = (token: Token | undefined): boolean =>
  token?.kind === 'word' || token?.kind === 'name';

/** The table in the FROM clause; undefined unless it is a single named table. */
const singleTable = (
  { text, tokens }: ParsedStatement,
  { from, compound }: Scope,
): string | undefined => {
  if (compound) return undefined;
  const qualified = tokens[from + 2]?.kind === 'dot';
  const table = tokens[qualified ? from + 3 : from + 1];
  if (!isName(table)) return undefined;
  for (let at = from + 1; at < tokens.length; at += 1) {
    const token = tokens[at];
    if (clauses.has(keywordOf(text, token))) return nameOf(text, table);
    // A second table, a table-valued function, a subquery.
    if (keywordOf(text, token) === 'JOIN') return undefined;
    if (token?.kind === 'comma' || token?.kind === 'open') return undefined;
  }
  return nameOf(text, table);
};

/** The ORDER BY terms that are plain columns. */
const orderByColumns = (
  { text, tokens }: ParsedStatement,
  order: number,
  end: number,
): readonly string[] => {
  const columns: string[] = [];
  let depth = 0;
  let termStart = order + 2;
  for (let at = termStart; at <= end; at += 1) {
    if (tokens[at]?.kind === 'open') depth += 1;
    if (tokens[at]?.kind === 'close') depth -= 1;
    if (at < end && !(tokens[at]?.kind === 'comma' && depth === 0)) continue;
    const column = tokens[termStart + 1]?.kind === 'dot' ? termStart + 2 : termStart;
    const nextKeyword = column + 1 < at ? keywordOf(text, tokens[column + 1]) : 'ASC';
    if (isName(tokens[column]) && ['ASC', 'DESC', 'NULLS'].includes(nextKeyword)) {
      columns.push(nameOf(text, tokens[column]));
    }
    termStart = at + 1;
  }
  return columns;
};

const isUnordered = (
  parsed: ParsedStatement,
  scope: Scope,
  limit: number,
  isUnique: IsUnique,
): boolean => {
  if (scope.exists || scope.from < 0) return false;
  if (scope.order < 0) return true;
  const table = singleTable(parsed, scope);
  return table === undefined || !isUnique(table, orderByColumns(parsed, scope.order, limit));
};

/** Whether any LIMIT of the statement takes rows in no fixed order. */
export const hasUnorderedLimit = (parsed: ParsedStatement, isUnique: IsUnique): boolean => {
  const { text, tokens } = parsed;
  let scope = createScope(false);
  const outer: Scope[] = [];
  for (const [at, token] of tokens.entries()) {
    if (token.kind === 'open') {
      outer.push(scope);
      scope = createScope(keywordOf(text, tokens[at - 1]) === 'EXISTS');
    } else if (token.kind === 'close') scope = outer.pop() ?? scope;
    // The next statement of a trigger.
    else if (token.kind === 'semicolon') scope = createScope(false);
    const keyword = keywordOf(text, token);
    if (keyword === 'FROM') {
      scope.compound ||= scope.from >= 0;
      scope.from = at;
    } else if (keyword === 'ORDER') scope.order = at;
    else if (keyword === 'LIMIT' && isUnordered(parsed, scope, at, isUnique)) return true;
  }
  return false;
};
