// Parses generated columns, and refuses DDL that would compute them inconsistently.
import { replacedFunctions } from './functions.ts';
import { argumentsOf, closingParenIndex, createdKind } from './schema-rules.ts';
import type { Refusal } from './statement-class.ts';
import type { ParsedStatement } from './statement-text.ts';
import { keywordOf, nameOf, type Token, tokensOf } from './tokenizer.ts';

/** A generated column. Its name is in lower case. */
export interface GeneratedColumn {
  readonly name: string;
  /** Without its parentheses. */
  readonly expression: readonly Token[];
}

/** Columns and constraints of a table. */
export const definitionsOf = (tokens: readonly Token[]): readonly (readonly Token[])[] =>
  argumentsOf(
    tokens,
    tokens.findIndex(({ kind }) => kind === 'open'),
  );

/** The generated columns of a CREATE TABLE, in order. An AS inside a CHECK is not one. */
export const generatedColumnsOf = (sql: string): readonly GeneratedColumn[] =>
  definitionsOf(tokensOf(sql)).flatMap((tokens) => {
    for (let at = 0; at < tokens.length; at++) {
      if (tokens[at]?.kind !== 'open') continue;
      const close = closingParenIndex(tokens, at);
      if (keywordOf(sql, tokens[at - 1]) === 'AS') {
        return [{ name: nameOf(sql, tokens[0]), expression: tokens.slice(at + 1, close) }];
      }
      at = close;
    }
    return [];
  });

const findReplacedFunction = (text: string, tokens: readonly Token[]): string | undefined =>
  tokens
    .filter((_token, at) => tokens[at + 1]?.kind === 'open')
    .map((token) => nameOf(text, token))
    .find((name) => replacedFunctions.has(name));

/**
 * ADD CHECK and SET NOT NULL check existing rows with SQLite's built-in functions, bypassing the
 * deterministic replacements. Refuses them if they would call a replaced function.
 */
export const refuseBuiltins = (
  { verb, text, tokens }: ParsedStatement,
  textOfTable: (name: string) => string,
): Refusal | undefined => {
  if (verb !== 'ALTER') return undefined;
  const table = tokens[3]?.kind === 'dot' ? 4 : 2;
  const [action, next] = [1, 2].map((offset) => keywordOf(text, tokens[table + offset]));
  const addsCheck = action === 'ADD' && (next === 'CHECK' || next === 'CONSTRAINT');
  const setsNotNull =
    action === 'ALTER' && tokens.some((token) => keywordOf(text, token) === 'SET');
  if (!addsCheck && !setsNotNull) return undefined;
  const sql = textOfTable(nameOf(text, tokens[table]));
  const generated = generatedColumnsOf(sql).flatMap(({ expression }) => expression);
  const name = findReplacedFunction(text, tokens) ?? findReplacedFunction(sql, generated);
  if (name === undefined) return undefined;
  return {
    reason: `the rows would be checked with a ${name}() that may differ between nodes`,
    hint: 'recreate the table with this constraint, and copy its rows',
  };
};

/** Such a value can be a REAL while the row is written and an INTEGER once it is stored. */
const hasDependentAnyColumn = (text: string, tokens: readonly Token[]): boolean => {
  const untyped = new Set(
    definitionsOf(tokens)
      .filter(([, type]) => nameOf(text, type) === 'any')
      .map(([name]) => nameOf(text, name)),
  );
  if (untyped.size === 0) return false;
  const columns = generatedColumnsOf(text);
  const names = new Set(columns.map(({ name }) => name));
  return columns.some(
    ({ name, expression }) =>
      untyped.has(name) && expression.some((token) => names.has(nameOf(text, token))),
  );
};

/** The comment becomes part of the column's type when a preceding constraint is dropped. */
const hasCommentBeforeAlways = (text: string, tokens: readonly Token[]): boolean =>
  tokens.some(
    (token, at) =>
      keywordOf(text, token) === 'ALWAYS' &&
      keywordOf(text, tokens[at - 1]) === 'GENERATED' &&
      text.slice(tokens[at - 1]?.end, token.start).trim() !== '',
  );

/** Refuses generated columns whose value in an index could differ from that in the row. */
export const refuseUnstableColumns = (parsed: ParsedStatement): Refusal | undefined => {
  const { verb, text, tokens } = parsed;
  const createsTable = createdKind(parsed) === 'TABLE';
  if (!createsTable && verb !== 'ALTER') return undefined;
  if (hasCommentBeforeAlways(text, tokens)) {
    return { reason: 'a comment is not allowed within GENERATED ALWAYS', hint: 'move the comment' };
  }
  if (!createsTable || !hasDependentAnyColumn(text, tokens)) return undefined;
  return {
    reason:
      'a generated column of type ANY depends on another generated column: SQLite would corrupt its indexes',
    hint: 'give it another type',
  };
};
