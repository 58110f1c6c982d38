// Replaces the literals of a statement with parameters, so that texts that differ only in their
// values are authorized and prepared once. The result is what is both authorized and run, so no
// permission depends on this module.
//
// A literal stays where a parameter could change a column name, a result or the query plan. Where
// SQLite allows no parameter, as in `SET 'name' = 1`, the result cannot be prepared, and the caller
// must use the original text.
import { keywordOf, type Token, tokensOf } from './tokenizer.ts';

type LiteralValue = bigint | number | string | Uint8Array;

/** A statement with `?` in place of literals, and their values in order. */
export interface Parameterized {
  readonly text: string;
  readonly values: readonly LiteralValue[];
}

/**
 * - `search`: FROM and WHERE, whose literals the query planner examines.
 * - `rows`, `assignments`: the values of INSERT and of UPDATE.
 * - `verbatim`: its text names result columns, or is matched with that of another clause.
 * - `nested`: anything in parentheses within a `verbatim` clause, or in a call within `search`.
 */
type Clause = 'search' | 'rows' | 'assignments' | 'verbatim' | 'nested';

/** By first keyword. These are reserved words, except WINDOW, for which a mistake is harmless. */
const clauses: ReadonlyMap<string, Clause> = new Map([
  ['FROM', 'search'],
  ['WHERE', 'search'],
  ['ON', 'search'],
  ['SET', 'assignments'],
  ['VALUES', 'rows'],
  ['SELECT', 'verbatim'],
  ['RETURNING', 'verbatim'],
  ['GROUP', 'verbatim'],
  ['HAVING', 'verbatim'],
  ['WINDOW', 'verbatim'],
  ['ORDER', 'verbatim'],
  ['LIMIT', 'verbatim'],
]);

const supportedVerbs = new Set(['SELECT', 'WITH', 'INSERT', 'REPLACE', 'UPDATE', 'DELETE']);
const insertVerbs = new Set(['INSERT', 'REPLACE']);
const beforeOperand = new Set(['BETWEEN', 'AND', 'LIKE', 'GLOB', 'MATCH', 'WHEN', 'THEN', 'ELSE']);
const nullTests = new Set(['IS', 'ISNULL', 'NOTNULL', 'NOT']);

/** A statement with more values is unlikely to be repeated with the same number of them. */
const valuesMax = 2000;
/** A longer statement would keep an API server busy for too long. */
const tokensMax = 40_000;

/** Statements on SQLite's own tables have special rules, and a NUL is refused. */
const excludedText = /sqlite_|pragma_|dbstat|\0/i;

/**
 * Returns undefined if there is nothing to replace, or the text is not one query or data change
 * without parameters.
 *
 * @param indexLiterals the {@link literalsOf} all indexes. SQLite uses a partial or expression
 *   index only for a statement that repeats its literals.
 * @param doubleQuotedStrings whether "text" is a string where no column has that name
 */
export const parameterize = (
  text: string,
  indexLiterals: ReadonlySet<string>,
  doubleQuotedStrings = false,
): Parameterized | undefined => {
  if (excludedText.test(text) || !text.isWellFormed()) return undefined;
  const tokens = tokensOf(text, tokensMax);
  if (tokens.length === tokensMax || !isPlainStatement(text, tokens)) return undefined;
  const repeated = repeatedAcrossOr(text, tokens);
  const affectsPlan = (key: string): boolean => indexLiterals.has(key) || repeated.has(key);
  const hasQuotedValues = doubleQuotedStrings && insertVerbs.has(keywordOf(text, tokens[0]));
  const values: LiteralValue[] = [];
  const outer: Clause[] = [];
  let clause: Clause = 'search';
  let result = '';
  let copied = 0;
  for (let at = 0, token = tokens[0]; token !== undefined; token = tokens[++at]) {
    // No column is in scope in the rows of an INSERT, outside of subqueries.
    const isQuotedString =
      hasQuotedValues &&
      clause === 'rows' &&
      outer.length === 1 &&
      isDoubleQuotedItem(text, tokens, at);
    if (token.kind === 'open') {
      outer.push(clause);
      if (clause === 'verbatim' || (clause === 'search' && isCall(text, tokens, at)))
        clause = 'nested';
    } else if (token.kind === 'close') clause = outer.pop() ?? 'nested';
    else if (token.kind === 'word' && clause !== 'nested') {
      clause = clauseAt(text, tokens, at, outer.length) ?? clause;
    } else if (isQuotedString || (isLiteral(token) && isReplaceable(text, tokens, at, clause))) {
      if (clause === 'search' && affectsPlan(keyOf(text, token))) continue;
      const sign = signOf(text, tokens, at);
      if (clause === 'search' && followsSign(text, tokens, sign === undefined ? at : at - 1))
        continue;
      const value = literalValue(text, token, sign !== undefined);
      if (value === undefined) continue;
      if (values.push(value) > valuesMax) return undefined;
      result += `${text.slice(copied, (sign ?? token).start)}?`;
      copied = token.end;
    }
  }
  return values.length === 0 ? undefined : { text: result + text.slice(copied), values };
};

/** The literals of a text, in a form that is equal for all spellings of a value. */
export const literalsOf = (text: string): readonly string[] =>
  tokensOf(text)
    .filter(isLiteral)
    .map((token) => keyOf(text, token));

const isLiteral = ({ kind }: Token): boolean =>
  kind === 'number' || kind === 'string' || kind === 'blob';

/** Long literals are compared by their start. */
const keyCharactersMax = 64;

const keyOf = (text: string, { kind, start, end }: Token): string =>
  kind === 'number'
    ? String(Number(text.slice(start, end).replaceAll('_', '')))
    : text.slice(start, Math.min(end, start + keyCharactersMax)).toLowerCase();

/**
 * The keys of literals that occur on both sides of an OR. SQLite turns the pagination condition
 * `a > 5 OR (a = 5 AND id > 9)` into an index range only if it sees that the values are equal.
 */
const repeatedAcrossOr = (text: string, tokens: readonly Token[]): ReadonlySet<string> => {
  const repeated = new Set<string>();
  if (!/\bor\b/i.test(text)) return repeated;
  const branches = new Map<string, number>();
  let branch = 0;
  for (const token of tokens) {
    if (keywordOf(text, token) === 'OR') branch += 1;
    if (!isLiteral(token)) continue;
    const key = keyOf(text, token);
    if ((branches.get(key) ?? branch) !== branch) repeated.add(key);
    branches.set(key, branch);
  }
  return repeated;
};

const isPlainStatement = (text: string, tokens: readonly Token[]): boolean =>
  supportedVerbs.has(keywordOf(text, tokens[0])) &&
  tokens.every(({ kind }, at) =>
    kind === 'semicolon' ? at === tokens.length - 1 : kind !== 'parameter' && kind !== 'illegal',
  );

/** The clause that the word at `at` begins, if any. */
const clauseAt = (
  text: string,
  tokens: readonly Token[],
  at: number,
  depth: number,
): Clause | undefined => {
  const keyword = keywordOf(text, tokens[at]);
  if (keyword === 'FROM' && keywordOf(text, tokens[at - 1]) === 'DISTINCT') return undefined;
  // The types of its literals decide the affinity of a compound subquery's columns.
  if (keyword === 'VALUES' && depth > 0) return 'verbatim';
  return clauses.get(keyword);
};

const beforePlainParenthesis = /^(?:AND|AS|BETWEEN|EXISTS|FROM|IN|JOIN|NOT|ON|OR|WHERE)$/;

/**
 * The planner does not look at parameters in the arguments of a call. It needs the escape of
 * `like('a%', name, '!')`, and computes `lower('A')` or a CAST to look it up in the statistics.
 */
const isCall = (text: string, tokens: readonly Token[], open: number): boolean => {
  const name = tokens[open - 1];
  if (name?.kind !== 'word' && name?.kind !== 'name') return false;
  const isTable = ['FROM', 'JOIN'].includes(keywordOf(text, tokens[open - 2]));
  return !isTable && !beforePlainParenthesis.test(keywordOf(text, name));
};

const precedesOperand = (text: string, token: Token | undefined): boolean =>
  token?.kind === 'operator' ||
  token?.kind === 'open' ||
  token?.kind === 'comma' ||
  beforeOperand.has(keywordOf(text, token));

/** SQLite reduces the optional filter `5 IS NULL OR id = 5` to a term that can use an index. */
const isTestedForNull = (text: string, tokens: readonly Token[], at: number): boolean => {
  let distance = 1;
  while (tokens[at - distance]?.kind === 'open' && tokens[at + distance]?.kind === 'close') {
    distance += 1;
  }
  return nullTests.has(keywordOf(text, tokens[at + distance]));
};

/** Whether the token at `at` is in double quotes and is a complete item of a list. */
const isDoubleQuotedItem = (text: string, tokens: readonly Token[], at: number): boolean => {
  const [before, token, after] = [tokens[at - 1]?.kind, tokens[at], tokens[at + 1]?.kind];
  if (token?.kind !== 'name' || text[token.start] !== '"') return false;
  return (before === 'open' || before === 'comma') && (after === 'close' || after === 'comma');
};

const isReplaceable = (
  text: string,
  tokens: readonly Token[],
  at: number,
  clause: Clause,
): boolean => {
  const [before, token, after] = [tokens[at - 1], tokens[at], tokens[at + 1]];
  // The syntax error `'a'1` must not become `?1`.
  if (token === undefined || after?.kind === 'number' || clause === 'nested') return false;
  // The index decides which table the query reads.
  if (keywordOf(text, tokens[at - 2]) === 'VECTOR_TOP_K') return false;
  if (clause === 'verbatim') return keywordOf(text, before) === 'OFFSET';
  if (!precedesOperand(text, before) || isTestedForNull(text, tokens, at)) return false;
  if (!/^0*[01]$/.test(text.slice(token.start, token.end))) return true;
  // SQLite takes 0 and 1 for truth values: it expects more matches, and simplifies AND and OR.
  const isLogic = [before, after].some((next) => ['AND', 'OR'].includes(keywordOf(text, next)));
  return clause !== 'search' && !isLogic;
};

/** The unary minus of the number at `at`. The planner would not know the value of `-?`. */
const signOf = (text: string, tokens: readonly Token[], at: number): Token | undefined => {
  const sign = tokens[at - 1];
  const isMinus = tokens[at]?.kind === 'number' && text[sign?.start ?? 0] === '-';
  return isMinus && precedesOperand(text, tokens[at - 2]) ? sign : undefined;
};

/** Whether a unary sign precedes the token. The planner cannot evaluate `+?` or `-(?)` either. */
const followsSign = (text: string, tokens: readonly Token[], at: number): boolean => {
  let before = at - 1;
  while (tokens[before]?.kind === 'open') before -= 1;
  const isSign = /^[+-]$/.test(text.slice(tokens[before]?.start, tokens[before]?.end));
  return isSign && precedesOperand(text, tokens[before - 1]);
};

const integerMax = 2n ** 63n - 1n;

/** SQLite and JavaScript round up to 19 digits alike. */
const numberCharactersMax = 20;

/** Undefined for the numbers that only SQLite should convert. */
const literalValue = (
  text: string,
  { kind, start, end }: Token,
  isNegative: boolean,
): LiteralValue | undefined => {
  if (kind === 'string') return text.slice(start + 1, end - 1).replaceAll("''", "'");
  if (kind === 'name') return text.slice(start + 1, end - 1).replaceAll('""', '"');
  if (kind === 'blob') return Buffer.from(text.slice(start + 2, end - 1), 'hex');
  const digits = text.slice(start, end);
  if (digits.length > numberCharactersMax || !/^[\d.]+$/.test(digits)) return undefined;
  const value = digits.includes('.') ? Number(digits) : BigInt(digits);
  // `-(0.0)` is a negative zero, but `-(?)` never is.
  if (value === 0 || value > integerMax) return undefined;
  return isNegative ? -value : value;
};
