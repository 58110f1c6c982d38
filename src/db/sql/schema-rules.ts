// Token-level rules for DDL. SQLite's authorizer is not enough: it reports the functions in
// defaults, views and triggers only when they run, and never a table named by a string.
import { functionRuleOf } from './functions.ts';
import type { Treatment } from './pragmas.ts';
import { isDeniedName, type Refusal } from './statement-class.ts';
import type { ParsedStatement } from './statement-text.ts';
import { keywordOf, nameOf, type Token } from './tokenizer.ts';

type TokenizedText = Pick<ParsedStatement, 'text' | 'tokens'>;

const refusal = (reason: string, hint: string): Refusal => ({ reason, hint });

/** After these keywords, `name(` is a table or a module rather than a function call. */
const beforeNames = new Set(['TABLE', 'EXISTS', 'INTO', 'ON', 'REFERENCES', 'USING']);

/** Whether token `at`, quoted or not, is the name in a function call. */
export const isCall = (
  { text, tokens }: Pick<ParsedStatement, 'text' | 'tokens'>,
  at: number,
): boolean => {
  const before = tokens[at - 1];
  return (
    tokens[at + 1]?.kind === 'open' &&
    before?.kind !== 'dot' &&
    !beforeNames.has(keywordOf(text, before))
  );
};

type TreatmentOf = (functionName: string) => Treatment | undefined;

/** Finds a call of a function that writes may not use. */
const findForbiddenFunction = (
  parsed: ParsedStatement,
  treatmentOf: TreatmentOf,
): string | undefined => {
  for (const [at, token] of parsed.tokens.entries()) {
    if (!isCall(parsed, at)) continue;
    const name = nameOf(parsed.text, token);
    const treatment = treatmentOf(name);
    if (treatment === 'read' || treatment === 'refused') return name;
  }
  return undefined;
};

/** A string can name a table, for example the content table of a full-text index. */
const findForbiddenString = (parsed: ParsedStatement): string | undefined =>
  parsed.tokens
    .filter(({ kind }) => kind === 'string')
    .map((token) => nameOf(parsed.text, token))
    .find(isDeniedName);

/** Index of the parenthesis that closes the one at `open`. */
export const closingParenIndex = (tokens: readonly Token[], open: number): number => {
  let depth = 0;
  for (let at = open; at < tokens.length; at++) {
    if (tokens[at]?.kind === 'open') depth += 1;
    if (tokens[at]?.kind === 'close') depth -= 1;
    if (depth === 0) return at;
  }
  return tokens.length;
};

/** The keywords that start a table constraint. */
export const tableConstraints: ReadonlySet<string> = new Set([
  'CONSTRAINT',
  'PRIMARY',
  'UNIQUE',
  'CHECK',
  'FOREIGN',
]);

/** The arguments of the call whose parenthesis opens at `open`. */
export const argumentsOf = (
  tokens: readonly Token[],
  open: number,
): readonly (readonly Token[])[] =>
  splitAtCommas(tokens.slice(open + 1, closingParenIndex(tokens, open)));

/** Splits tokens at top-level commas. */
export const splitAtCommas = (tokens: readonly Token[]): readonly (readonly Token[])[] => {
  const list: Token[][] = [[]];
  let depth = 0;
  for (const token of tokens) {
    if (token.kind === 'open') depth += 1;
    if (token.kind === 'close') depth -= 1;
    if (token.kind === 'comma' && depth === 0) list.push([]);
    else list.at(-1)?.push(token);
  }
  return list;
};

/** Index of the AS in CREATE TABLE ... AS; -1 when there is none. */
const asKeywordIndex = ({ text, tokens }: TokenizedText): number => {
  let depth = 0;
  for (const [at, token] of tokens.entries()) {
    if (token.kind === 'open') depth += 1;
    else if (token.kind === 'close') depth -= 1;
    else if (depth === 0 && keywordOf(text, token) === 'AS') return at;
  }
  return -1;
};

/** TABLE, INDEX, VIEW, TRIGGER or VIRTUAL for a CREATE statement; empty for any other. */
export const createdKind = ({ text, tokens }: TokenizedText): string => {
  const [first, second = '', third = ''] = tokens
    .slice(0, 3)
    .map((token) => keywordOf(text, token));
  if (first !== 'CREATE') return '';
  return ['TEMP', 'TEMPORARY', 'UNIQUE'].includes(second) ? third : second;
};

/** What CREATE TABLE AS selects. */
export interface TableQuery {
  readonly select: string;
  /** The statement with LIMIT 0, for the schema-only database: the query might never end. */
  readonly withoutRows: string;
}

/** The query in CREATE TABLE AS; undefined for other statements. */
export const tableQueryOf = (parsed: TokenizedText): TableQuery | undefined => {
  if (createdKind(parsed) !== 'TABLE') return undefined;
  const end = parsed.tokens[asKeywordIndex(parsed)]?.end;
  if (end === undefined) return undefined;
  const select = parsed.text.slice(end);
  return {
    select,
    withoutRows: `${parsed.text.slice(0, end)} SELECT * FROM (${select}\n) LIMIT 0`,
  };
};

/** Includes `_stockade`, whose shadow tables would get reserved names. */
const builtinTable = /^(?:_stockade$|pragma_|vec_each$|jsonb?_(?:each|tree)$)/;

/**
 * Refuses a statement that created an object that hides a table-valued function.
 * Internal queries avoid such objects with `temp.`, but table rules match by name.
 */
export const refuseBuiltinShadowing = (
  { text, tokens }: ParsedStatement,
  exists: (table: string) => boolean,
): Refusal | undefined => {
  const name = tokens
    .map((token) => nameOf(text, token))
    .find((candidate) => builtinTable.test(candidate) && exists(candidate));
  if (name === undefined) return undefined;
  return refusal(`the name ${name} is reserved`, 'use another name');
};

const beforeColumns = new Set(['ADD', 'DROP', 'COLUMN', 'TO']);

/** A column named true or false changes the meaning of that word, even in existing indexes. */
export const refuseBooleanColumnName = ({
  verb,
  text,
  tokens,
}: ParsedStatement): Refusal | undefined => {
  const isBooleanName = (token: Token, at: number): boolean =>
    ['true', 'false'].includes(nameOf(text, token)) &&
    beforeColumns.has(keywordOf(text, tokens[at - 1]));
  if (verb !== 'ALTER' || !tokens.some(isBooleanName)) return undefined;
  return refusal('the name true or false would change what the schema means', 'use another name');
};

/** Why this statement may not change the schema; undefined when it may. */
export const refuseSchemaText = (
  parsed: ParsedStatement,
  treatmentOf: TreatmentOf = (name) => functionRuleOf(name)?.treatment,
): Refusal | undefined => {
  const functionName = findForbiddenFunction(parsed, treatmentOf);
  if (functionName !== undefined) {
    return refusal(
      `the function ${functionName}() may differ between nodes`,
      'leave it out of the schema',
    );
  }
  const reservedName = findForbiddenString(parsed);
  if (reservedName !== undefined)
    return refusal(`the name ${reservedName} is reserved`, 'use another name');
  return undefined;
};

const plainKinds: ReadonlySet<string> = new Set(['TABLE', 'INDEX', 'UNIQUE', 'VIEW', 'TRIGGER']);

/**
 * Whether a statement creates an index, a view, a trigger or an empty ordinary table. These have no
 * query plan and fire no trigger, so their effect does not depend on statistics or on the order of
 * objects in memory.
 */
export const isPlainCreate = (parsed: ParsedStatement | undefined): boolean =>
  parsed?.verb === 'CREATE' &&
  !parsed.explained &&
  plainKinds.has(keywordOf(parsed.text, parsed.tokens[1])) &&
  tableQueryOf(parsed) === undefined;
