// Refuses two kinds of DDL with which SQLite would corrupt an index: indexed calls of functions
// that build JSON, and REAL columns added with a large integer default.
import { definitionsOf, generatedColumnsOf } from '#sql/generated-columns.ts';
import { closingParenIndex, createdKind, tableConstraints } from '#sql/schema-rules.ts';
import type { Refusal } from '#sql/statement-class.ts';
import type { ParsedStatement } from '#sql/statement-text.ts';
import { keywordOf, nameOf, type Token } from '#sql/tokenizer.ts';
import type { SchemaDb } from './schema-database.ts';

const subtypeFunction =
  /\b(?:subtype|jsonb?_(?:quote|array|object|set|insert|replace|array_insert))\b/i;

const callsSubtypeFunction = (text: string, tokens: readonly Token[]): boolean =>
  tokens.some(
    (token, at) => tokens[at + 1]?.kind === 'open' && subtypeFunction.test(nameOf(text, token)),
  );

const beforeNames = new Set(['open', 'comma', 'dot']);

/** Possible column names. Includes strings in positions where SQLite accepts them as names. */
const columnsIn = (text: string, tokens: readonly Token[]): readonly string[] =>
  tokens
    .filter(({ kind }, at) =>
      kind === 'string'
        ? beforeNames.has(tokens[at - 1]?.kind ?? '')
        : tokens[at + 1]?.kind !== 'open',
    )
    .map((token) => nameOf(text, token));

const mentionsAnyColumn = (
  text: string,
  tokens: readonly Token[],
  names: ReadonlySet<string>,
): boolean => columnsIn(text, tokens).some((name) => names.has(name));

/** Generated columns that depend on subtypes, directly or through another column. */
const unstableColumns = (sql: string): ReadonlySet<string> => {
  const unstable = new Set<string>();
  if (!subtypeFunction.test(sql)) return unstable;
  const dependents = new Map<string, string[]>();
  for (const { name: column, expression } of generatedColumnsOf(sql)) {
    if (callsSubtypeFunction(sql, expression)) unstable.add(column);
    for (const name of new Set(columnsIn(sql, expression))) {
      if (dependents.get(name)?.push(column) === undefined) dependents.set(name, [column]);
    }
  }
  // Iterating over a Set also visits the elements added meanwhile.
  for (const name of unstable)
    for (const dependent of dependents.get(name) ?? []) unstable.add(dependent);
  return unstable;
};

const indexDependsOnSubtype = (schemaDb: SchemaDb, { text, tokens }: ParsedStatement): boolean => {
  const onIndex = tokens.findIndex((token) => keywordOf(text, token) === 'ON');
  const terms = tokens.slice(onIndex + 2);
  const sql = schemaDb.textOfTable(nameOf(text, tokens[onIndex + 1]));
  return callsSubtypeFunction(text, terms) || mentionsAnyColumn(text, terms, unstableColumns(sql));
};

const uniqueKeyDependsOnSubtype = ({ text, tokens }: ParsedStatement): boolean => {
  const unstable = unstableColumns(text);
  return (unstable.size > 0 ? definitionsOf(tokens) : []).some(
    (definition) =>
      definition.some((token) => keywordOf(text, token) === 'UNIQUE') &&
      (tableConstraints.has(keywordOf(text, definition[0]))
        ? mentionsAnyColumn(text, definition, unstable)
        : unstable.has(nameOf(text, definition[0]))),
  );
};

/**
 * Refuses an index that depends on the JSON subtype. A value has the subtype while it is written
 * but not when it is read back, so functions that build JSON give two different results. This
 * includes STORED columns, which every UPDATE recomputes without updating their indexes.
 */
export const refuseJsonSubtype = (
  schemaDb: SchemaDb,
  parsed: ParsedStatement,
): Refusal | undefined => {
  const kind = createdKind(parsed);
  if (
    !(kind === 'INDEX'
      ? indexDependsOnSubtype(schemaDb, parsed)
      : kind === 'TABLE' && uniqueKeyDependsOnSubtype(parsed))
  )
    return undefined;
  return {
    reason: 'a function that builds JSON would corrupt this index',
    hint: 'index an ordinary column that holds the value, not a generated one',
  };
};

const afterType = /^(?:CONSTRAINT|DEFAULT|NULL|NOT|PRIMARY|UNIQUE|CHECK|REFERENCES|COLLATE|AS)$/;

/** Whether the tokens after a column's name may give it REAL affinity. */
const mayHaveRealAffinity = (text: string, tokens: readonly Token[]): boolean => {
  const end = tokens.findIndex((token) => afterType.test(keywordOf(text, token)));
  // SQLite includes comments inside the type name.
  const type = end < 1 ? '' : text.slice(tokens[0]?.start, tokens[end - 1]?.end);
  return /real|floa|doub/i.test(type);
};

const integerPattern = /^['"`[]?\s*[+-]?(0x[\da-f]+|\d+(?![\d.]))/i;

const mayBeLargeInteger = (text: string, token: Token): boolean => {
  if (token.kind === 'blob' || nameOf(text, token) === 'cast') return true;
  const digits = integerPattern.exec(text.slice(token.start, token.end).replaceAll('_', ''))?.[1];
  return Number(digits) > Number.MAX_SAFE_INTEGER;
};

/** The tokens of each DEFAULT: a parenthesised expression, or a signed value. */
const defaultsIn = (text: string, tokens: readonly Token[]): readonly Token[] =>
  tokens.flatMap((token, at) => {
    if (keywordOf(text, token) !== 'DEFAULT') return [];
    return tokens.slice(
      at + 1,
      tokens[at + 1]?.kind === 'open' ? closingParenIndex(tokens, at + 1) : at + 3,
    );
  });

/**
 * Refuses adding a REAL column whose default may be an integer above 2^53. For existing rows SQLite
 * indexes the exact integer, but rounds it when DROP COLUMN rewrites them.
 */
export const refuseLargeRealDefault = ({
  verb,
  text,
  tokens,
}: ParsedStatement): Refusal | undefined => {
  const addIndex =
    verb === 'ALTER' ? tokens.findIndex((token) => keywordOf(text, token) === 'ADD') : -1;
  if (addIndex < 0) return undefined;
  const rest = tokens.slice(
    addIndex + (keywordOf(text, tokens[addIndex + 1]) === 'COLUMN' ? 3 : 2),
  );
  if (
    !mayHaveRealAffinity(text, rest) ||
    !defaultsIn(text, rest).some((token) => mayBeLargeInteger(text, token))
  ) {
    return undefined;
  }
  return {
    reason:
      'the default of an added REAL column may be an integer beyond 2^53: SQLite would corrupt its indexes',
    hint: 'write it as a number with a decimal point',
  };
};
