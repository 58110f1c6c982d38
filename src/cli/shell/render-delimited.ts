// The modes that put a separator between values. Scripts use them, and they need no widths.
import { quoteName } from '#db/sql/names.ts';
import type { SqlValue } from '#db/sqlite/connection.ts';
import type { Format, Mode } from './format.ts';
import { literalOf, textOf } from './render-values.ts';
import type { RowsResult } from './results.ts';

export const isDelimited = (mode: Mode): mode is 'list' | 'tabs' | 'quote' | 'csv' =>
  mode === 'list' || mode === 'tabs' || mode === 'quote' || mode === 'csv';

export const formatDelimited = ({ columns, rows }: RowsResult, format: Format): string => {
  const { style, mode, headers, separator = '|', rowSeparator = '\n' } = format;
  if (rows.length === 0 && style === 'sqlite3') return '';
  const plainFieldOf = mode === 'quote' ? literalOf : textOf;
  const fieldOf = mode === 'csv' ? csvField : plainFieldOf;
  const lineOf = (row: readonly SqlValue[]): string =>
    row.map((value) => fieldOf(value, format)).join(separator) + rowSeparator;
  const heading = headers ? lineOf(columns) : '';
  return heading + rows.map(lineOf).join('');
};

/** Both styles quote an empty text, which could otherwise not be told from NULL. */
const needsQuotes = {
  // What RFC 4180 requires, and a space that would seem to belong to the separator.
  stockade: /^$|^ |["\r\n]/,
  // Both kinds of quote, and all that is not visible ASCII.
  sqlite3: /^$|[^!#-&(-~]/,
};

const csvField = (value: SqlValue, format: Format): string => {
  const text = textOf(value, format);
  if (value === null) return text;
  const isQuoted =
    (typeof value !== 'bigint' && needsQuotes[format.style].test(text)) ||
    text.includes(format.separator ?? ',') ||
    text === format.nullValue;
  return isQuoted ? quoteName(text) : text;
};
