// Filters on the rows of a table. They come from the URL, which any site can choose, so a
// column must exist, and a value reaches SQL only as a literal that was checked or made here.
import { canFollow, childConditionOf, type ForeignKey } from './foreign-keys.ts';
import { columnOf, type Table } from './table.ts';
import { literalOf, quoteName, type Value, valueFrom } from './values.ts';

/** Those that the form offers. */
export const operators = [
  'contains',
  '=',
  '<>',
  '<',
  '<=',
  '>',
  '>=',
  'IS NULL',
  'IS NOT NULL',
] as const;

/**
 * These follow a foreign key, to the parent and to the children. Their text also gives the storage
 * class, as in SQL: `1`, `'1'` and `X'31'` are three keys.
 */
type KeyOperator = 'is' | 'refers to';

export interface Filter {
  readonly column: string;
  readonly operator: (typeof operators)[number] | KeyOperator;
  readonly text: string;
}

export const keyFiltersOf = (
  columns: readonly string[],
  operator: KeyOperator,
  values: readonly Value[],
): readonly Filter[] =>
  columns.map((column, at) => {
    const value = values[at] ?? null;
    return { column, operator, text: typeof value === 'string' ? `'${value}'` : literalOf(value) };
  });

const keyLiteralFrom = (text: string): string => {
  if (/^'.*'$/s.test(text)) return literalOf(text.slice(1, -1));
  try {
    if (/^x'.*'$/i.test(text)) return literalOf(valueFrom('blob', text.slice(2, -1)));
    return literalOf(valueFrom(/^-?\d+$/.test(text) ? 'integer' : 'real', text));
  } catch (cause) {
    throw new Error('A filter has an invalid key.', { cause });
  }
};

const numberPattern = /^-?\d+(?:\.\d+)?(?:e[+-]?\d+)?$/i;
const blobPattern = /^x'(?:[0-9a-f]{2})*'$/i;

/** Whether SQLite converts a text to what the column stores (https://sqlite.org/datatype3.html). */
const hasAffinity = ({ kind }: Table, type: string): boolean =>
  kind === 'table' && !/^(?:ANY)?$|BLOB/i.test(type);

const comparisonOf = (table: Table, { column, operator, text }: Filter): string => {
  const { type } = columnOf(table, column);
  const name = quoteName(column);
  if (operator === 'contains') return `instr(lower(${name}), lower(${literalOf(text)})) > 0`;
  if (operator === 'is' || operator === 'refers to') return `${name} = ${keyLiteralFrom(text)}`;
  if (operator === 'IS NULL' || operator === 'IS NOT NULL') return `${name} ${operator}`;
  const asText = `${name} ${operator} ${literalOf(text)}`;
  const isBlob = blobPattern.test(text);
  if (hasAffinity(table, type) && !isBlob) return asText;
  // The grid shows 7 and '7' alike, so each value is compared in its own class. No number is shown
  // as 007.
  const isCode = /^0\d/.test(text) && (operator === '=' || operator === '<>');
  const other = isBlob || (numberPattern.test(text) && !isCode) ? text : literalOf(text);
  const isText = `typeof(${name}) = 'text'`;
  return `(${isText} AND ${asText} OR NOT ${isText} AND ${name} ${operator} ${other})`;
};

/**
 * The SQL conditions that a row must all meet.
 *
 * @throws Error if a filter names no column of the table, or has an invalid key
 */
export const conditionsOf = (
  table: Table,
  filters: readonly Filter[],
  foreignKeys: readonly ForeignKey[],
): readonly string[] => {
  const references = filters.filter(({ operator }) => operator === 'refers to');
  const columns = JSON.stringify(references.map(({ column }) => column));
  const key = foreignKeys
    .filter(canFollow)
    .find(({ child, from }) => child === table.name && JSON.stringify(from) === columns);
  if (key === undefined) return filters.map((filter) => comparisonOf(table, filter));
  const literals = references.map(({ text }) => keyLiteralFrom(text));
  const others = filters.filter((filter) => !references.includes(filter));
  return [childConditionOf(key, literals), ...others.map((filter) => comparisonOf(table, filter))];
};
