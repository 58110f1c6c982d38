// The generated columns in the text of a table, and what ALTER TABLE may not compute.
import { replacedFunctions } from './functions.ts';
import { argumentsOf, closeOf, createdKind } from './schema-rules.ts';
import type { Refusal } from './statement-class.ts';
import type { ParsedStatement } from './statement-text.ts';
import { keywordOf, nameOf, type Token, tokensOf } from './tokenizer.ts';

/** One of them; its name in lower case. */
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

/** In their order. An AS within a CHECK is none: SQLite drops subqueries that it never runs. */
export const generatedColumnsOf = (sql: string): readonly GeneratedColumn[] =>
  definitionsOf(tokensOf(sql)).flatMap((tokens) => {
    for (let at = 0; at < tokens.length; at++) {
      if (tokens[at]?.kind !== 'open') continue;
      const close = closeOf(tokens, at);
      if (keywordOf(sql, tokens[at - 1]) === 'AS') {
        return [{ name: nameOf(sql, tokens[0]), expression: tokens.slice(at + 1, close) }];
      }
      at = close;
    }
    return [];
  });

const replacedIn = (text: string, tokens: readonly Token[]): string | undefined =>
  tokens
    .filter((_token, at) => tokens[at + 1]?.kind === 'open')
    .map((token) => nameOf(text, token))
    .find((name) => replacedFunctions.has(name));

/**
 * ADD CHECK and SET NOT NULL go through the rows with SQLite's own functions, whatever the
 * connection has in their place: with the random numbers, zone and mathematics of a machine.
 */
export const refuseBuiltins = (
  { verb, text, tokens }: ParsedStatement,
  textOfTable: (name: string) => string,
): Refusal | undefined => {
  if (verb !== 'ALTER') return undefined;
  const table = tokens[3]?.kind === 'dot' ? 4 : 2;
  const [what, next] = [1, 2].map((behind) => keywordOf(text, tokens[table + behind]));
  const addsCheck = what === 'ADD' && (next === 'CHECK' || next === 'CONSTRAINT');
  const sets = what === 'ALTER' && tokens.some((token) => keywordOf(text, token) === 'SET');
  if (!addsCheck && !sets) return undefined;
  const sql = textOfTable(nameOf(text, tokens[table]));
  const generated = generatedColumnsOf(sql).flatMap(({ expression }) => expression);
  const name = replacedIn(text, tokens) ?? replacedIn(sql, generated);
  if (name === undefined) return undefined;
  return {
    reason: `the rows would be checked with a ${name}() that may differ between nodes`,
    hint: 'make the table again with this constraint, and copy its rows',
  };
};

/** It is a REAL while the row is written, and an INTEGER once it is stored. */
const keepsGeneratedAsAny = (text: string, tokens: readonly Token[]): boolean => {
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

/** It becomes a part of the column's type when a constraint in front of it is dropped. */
const hasCommentBeforeAlways = (text: string, tokens: readonly Token[]): boolean =>
  tokens.some(
    (token, at) =>
      keywordOf(text, token) === 'ALWAYS' &&
      keywordOf(text, tokens[at - 1]) === 'GENERATED' &&
      text.slice(tokens[at - 1]?.end, token.start).trim() !== '',
  );

/** Of a table with columns that would have one value in an index and another one in the row. */
export const refuseUnsteady = (parsed: ParsedStatement): Refusal | undefined => {
  const { verb, text, tokens } = parsed;
  const makesTable = createdKind(parsed) === 'TABLE';
  if (!makesTable && verb !== 'ALTER') return undefined;
  if (hasCommentBeforeAlways(text, tokens)) {
    return { reason: 'a comment stands within GENERATED ALWAYS', hint: 'put it elsewhere' };
  }
  if (!makesTable || !keepsGeneratedAsAny(text, tokens)) return undefined;
  return {
    reason:
      'a generated column of type ANY is made of another generated one: SQLite would spoil its indexes',
    hint: 'give it another type',
  };
};
