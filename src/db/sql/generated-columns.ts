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
    action === 'ALTER' &&
    tokens.some(
      (token, at) => keywordOf(text, token) === 'SET' && keywordOf(text, tokens[at + 1]) === 'NOT',
    );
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

/** Such a comment becomes part of the column's type when a preceding constraint is dropped. */
export const refuseCommentInGenerated = (parsed: ParsedStatement): Refusal | undefined => {
  const { verb, text, tokens } = parsed;
  if (createdKind(parsed) !== 'TABLE' && verb !== 'ALTER') return undefined;
  const hasComment = tokens.some(
    (token, at) =>
      keywordOf(text, token) === 'ALWAYS' &&
      keywordOf(text, tokens[at - 1]) === 'GENERATED' &&
      text.slice(tokens[at - 1]?.end, token.start).trim() !== '',
  );
  return hasComment
    ? { reason: 'a comment is not allowed within GENERATED ALWAYS', hint: 'move the comment' }
    : undefined;
};
