// A value is marked as JSON while it is written, and no longer when it is read again. Functions
// that build JSON see the mark, so what they compute from a column is another value the next time:
// no index may hold it, or go by it. That is so for a STORED column too, which each UPDATE computes
// again without a look at its indexes.
import { definitionsOf, generatedColumnsOf } from '#sql/generated-columns.ts';
import { closeOf, createdKind, tableConstraints } from '#sql/schema-rules.ts';
import type { Refusal } from '#sql/statement-class.ts';
import type { ParsedStatement } from '#sql/statement-text.ts';
import { keywordOf, nameOf, type Token } from '#sql/tokenizer.ts';
import type { SchemaDb } from './schema-database.ts';

const seeing = /\b(?:subtype|jsonb?_(?:quote|array|object|set|insert|replace|array_insert))\b/i;

const callsOne = (text: string, tokens: readonly Token[]): boolean =>
  tokens.some((token, at) => tokens[at + 1]?.kind === 'open' && seeing.test(nameOf(text, token)));

const beforeNames = new Set(['open', 'comma', 'dot']);

/** What may be names of columns: no functions, and a text only where SQLite may take it for one. */
const columnsIn = (text: string, tokens: readonly Token[]): readonly string[] =>
  tokens
    .filter(({ kind }, at) =>
      kind === 'string'
        ? beforeNames.has(tokens[at - 1]?.kind ?? '')
        : tokens[at + 1]?.kind !== 'open',
    )
    .map((token) => nameOf(text, token));

const namesOneOf = (text: string, tokens: readonly Token[], names: ReadonlySet<string>): boolean =>
  columnsIn(text, tokens).some((name) => names.has(name));

/** Generated columns that call such a function, or are made of one that does. */
const unsteadyColumns = (sql: string): ReadonlySet<string> => {
  const found = new Set<string>();
  if (!seeing.test(sql)) return found;
  const users = new Map<string, string[]>();
  for (const { name: column, expression } of generatedColumnsOf(sql)) {
    if (callsOne(sql, expression)) found.add(column);
    for (const name of new Set(columnsIn(sql, expression))) {
      if (users.get(name)?.push(column) === undefined) users.set(name, [column]);
    }
  }
  // What is added is visited as well.
  for (const name of found) for (const user of users.get(name) ?? []) found.add(user);
  return found;
};

const isInIndex = (schemaDb: SchemaDb, { text, tokens }: ParsedStatement): boolean => {
  const on = tokens.findIndex((token) => keywordOf(text, token) === 'ON');
  const terms = tokens.slice(on + 2);
  const sql = schemaDb.textOfTable(nameOf(text, tokens[on + 1]));
  return callsOne(text, terms) || namesOneOf(text, terms, unsteadyColumns(sql));
};

const isUnique = ({ text, tokens }: ParsedStatement): boolean => {
  const unsteady = unsteadyColumns(text);
  return (unsteady.size > 0 ? definitionsOf(tokens) : []).some(
    (one) =>
      one.some((token) => keywordOf(text, token) === 'UNIQUE') &&
      (tableConstraints.has(keywordOf(text, one[0]))
        ? namesOneOf(text, one, unsteady)
        : unsteady.has(nameOf(text, one[0]))),
  );
};

/** Of a statement that would make such an index. */
export const refuseJsonMarks = (
  schemaDb: SchemaDb,
  parsed: ParsedStatement,
): Refusal | undefined => {
  const kind = createdKind(parsed);
  if (!(kind === 'INDEX' ? isInIndex(schemaDb, parsed) : kind === 'TABLE' && isUnique(parsed)))
    return undefined;
  return {
    reason: 'a function that builds JSON would corrupt this index',
    hint: 'index an ordinary column that holds the value, not a generated one',
  };
};

// Rows that are older than their column have its default. For a REAL column SQLite puts an integer
// into indexes as it is and rounds it when DROP COLUMN writes the rows again: beyond 2^53 the two
// differ from then on.

const behindType = /^(?:CONSTRAINT|DEFAULT|NULL|NOT|PRIMARY|UNIQUE|CHECK|REFERENCES|COLLATE|AS)$/;

/** By SQLite's rules of affinity, from the tokens behind a column's name. */
const isReal = (text: string, tokens: readonly Token[]): boolean => {
  const end = tokens.findIndex((token) => behindType.test(keywordOf(text, token)));
  // Comments between its words count.
  const type = end < 1 ? '' : text.slice(tokens[0]?.start, tokens[end - 1]?.end);
  return /real|floa|doub/i.test(type);
};

const wholeNumber = /^['"`[]?\s*[+-]?(0x[\da-f]+|\d+(?![\d.]))/i;

const mayBeWide = (text: string, token: Token): boolean => {
  if (token.kind === 'blob' || nameOf(text, token) === 'cast') return true;
  const digits = wholeNumber.exec(text.slice(token.start, token.end).replaceAll('_', ''))?.[1];
  return Number(digits) > Number.MAX_SAFE_INTEGER;
};

/** Of each DEFAULT: what is in its parentheses, or a value and its sign. */
const defaultsIn = (text: string, tokens: readonly Token[]): readonly Token[] =>
  tokens.flatMap((token, at) => {
    if (keywordOf(text, token) !== 'DEFAULT') return [];
    return tokens.slice(at + 1, tokens[at + 1]?.kind === 'open' ? closeOf(tokens, at + 1) : at + 3);
  });

/** Of an ALTER TABLE that would add such a column. */
export const refuseWideDefault = ({ verb, text, tokens }: ParsedStatement): Refusal | undefined => {
  const add = verb === 'ALTER' ? tokens.findIndex((one) => keywordOf(text, one) === 'ADD') : -1;
  if (add < 0) return undefined;
  const rest = tokens.slice(add + (keywordOf(text, tokens[add + 1]) === 'COLUMN' ? 3 : 2));
  if (!isReal(text, rest) || !defaultsIn(text, rest).some((token) => mayBeWide(text, token))) {
    return undefined;
  }
  return {
    reason:
      'the default of an added REAL column may be an integer beyond 2^53: SQLite would spoil its indexes',
    hint: 'write it as a number with a decimal point',
  };
};
