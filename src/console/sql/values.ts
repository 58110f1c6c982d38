// SQLite's values as text: for display, in SQL, in forms and in exported files.
import { tokensOf } from '#db/sql/tokenizer.ts';

export type Value = null | bigint | number | string | Uint8Array;

export const storageClasses = ['null', 'integer', 'real', 'text', 'blob'] as const;
export type StorageClass = (typeof storageClasses)[number];

export const storageClassOf = (value: Value): StorageClass => {
  if (value === null) return 'null';
  if (typeof value === 'bigint') return 'integer';
  if (typeof value === 'number') return 'real';
  return typeof value === 'string' ? 'text' : 'blob';
};

const hexOf = (bytes: Uint8Array): string =>
  Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('');

/** What `valueFrom` reads back. NULL is empty, and a blob is hexadecimal. */
export const textOf = (value: Value): string => {
  if (value instanceof Uint8Array) return hexOf(value);
  if (typeof value !== 'number') return String(value ?? '');
  if (!Number.isFinite(value)) return value < 0 ? '-9e999' : '9e999';
  return String(value).replace(/^-?\d+$/, '$&.0');
};

const isInteger = (text: string): boolean =>
  /^[+-]?\d+$/.test(text) && BigInt.asIntN(64, BigInt(text)) === BigInt(text);

/** @throws RangeError that says what is expected */
export const valueFrom = (storageClass: StorageClass, text: string): Value => {
  const trimmed = text.trim();
  switch (storageClass) {
    case 'null':
      return null;
    case 'text':
      return text;
    case 'integer':
      if (isInteger(trimmed)) return BigInt(trimmed);
      throw new RangeError('Enter a whole number that fits in 64 bits, or choose the type real.');
    case 'real':
      // A real would lose digits. As in SQL, the column's affinity decides whether it becomes one.
      if (isInteger(trimmed) && !Number.isSafeInteger(Number(trimmed))) return BigInt(trimmed);
      if (/^[+-]?(?:\d+\.?\d*|\.\d+)(?:e[+-]?\d+)?$/i.test(trimmed)) return Number(trimmed);
      throw new RangeError('Enter a number, such as 1.5 or 2e10.');
    case 'blob':
      if (/[^0-9a-f]/i.test(trimmed) || trimmed.length % 2 === 1)
        throw new RangeError('Enter two hexadecimal digits for each byte.');
      return Uint8Array.from(trimmed.match(/../g) ?? [], (byte) => Number.parseInt(byte, 16));
  }
};

/** A text area has only line feeds. */
export const withLineFeeds = (text: string): string => text.replaceAll(/\r\n?/g, '\n');

/**
 * Applies an edit in a text area to the text that it showed. Line ends outside the edit stay as
 * they were, and new ones are like the first.
 */
export const editedText = (text: string, typed: string): string => {
  const shown = withLineFeeds(text);
  const commonMax = Math.min(shown.length, typed.length);
  let head = 0;
  while (head < commonMax && shown[head] === typed[head]) head++;
  let tail = 0;
  while (head + tail < commonMax && shown.at(-1 - tail) === typed.at(-1 - tail)) tail++;
  const lineEnds = text.match(/\r\n?|\n/g) ?? [];
  const usual = lineEnds[0] ?? '\n';
  const count = (part: string): number => part.split('\n').length - 1;
  const kept = [
    ...lineEnds.slice(0, count(typed.slice(0, head))),
    ...Array<string>(count(typed.slice(head, typed.length - tail))).fill(usual),
    ...lineEnds.slice(lineEnds.length - count(typed.slice(typed.length - tail))),
  ];
  let at = 0;
  return typed.replaceAll('\n', () => kept[at++] ?? usual);
};

export const quoteName = (name: string): string => `"${name.replaceAll('"', '""')}"`;

export const literalOf = (value: Value): string => {
  if (value === null) return 'NULL';
  if (value instanceof Uint8Array) return `X'${hexOf(value)}'`;
  if (typeof value !== 'string') return textOf(value);
  // SQL text ends at a NUL.
  if (value.includes('\0')) return `CAST(${literalOf(new TextEncoder().encode(value))} AS TEXT)`;
  return `'${value.replaceAll("'", "''")}'`;
};

const previewCharactersMax = 200;

/** The beginning of a value, for a cell of the grid, which has one line. */
export const previewOf = (value: Value): string => {
  if (typeof value === 'string')
    return value.slice(0, previewCharactersMax).replaceAll(/\r\n|[\n\v\f\r\x85\u2028\u2029]/g, '↵');
  return literalOf(
    value instanceof Uint8Array ? value.subarray(0, previewCharactersMax / 2) : value,
  );
};

/** A statement for display, which a large value would bury. */
export const abbreviateLiterals = (sql: string): string =>
  tokensOf(sql)
    .filter(
      ({ kind, start, end }) => /string|blob/.test(kind) && end - start > previewCharactersMax,
    )
    .reduceRight(
      (text, { start, end }) =>
        `${text.slice(0, start + previewCharactersMax / 2)}…${text.slice(end - 20)}`,
      sql,
    );

type Row = readonly Value[];

/** Spreadsheets skip blanks before these signs, and some also accept their wide forms. */
const formulaStart = /^(?:[\t\r]|[\s\p{Cc}]*[-=+@－＝＋＠])/u;

/**
 * RFC 4180, for spreadsheets: with a byte order mark, and an apostrophe before text that would be a
 * formula. As in PostgreSQL, NULL is an empty field, and empty text is `""`.
 */
export const toCsv = (columns: readonly string[], rows: readonly Row[]): string => {
  const field = (value: Value): string => {
    const isFormula = typeof value === 'string' && formulaStart.test(value);
    const text = isFormula ? `'${value}` : textOf(value);
    // Spreadsheets may also split at a semicolon or a tab.
    const needsQuotes = value !== null && /^\s*$|[",;\t\r\n]/.test(text);
    return needsQuotes ? `"${text.replaceAll('"', '""')}"` : text;
  };
  // Readers skip the blank line that a lone NULL would be.
  const lines = [columns, ...rows].map((row) => `${row.map(field).join(',') || '""'}\r\n`);
  return `\ufeff${lines.join('')}`;
};

/** An array of objects. Integers keep all digits, and a repeated name gets a suffix, as `id:1`. */
export const toJson = (columns: readonly string[], rows: readonly Row[]): string => {
  const keys = new Set<string>();
  for (const name of columns) {
    let key = name;
    for (let suffix = 1; keys.has(key); suffix++) key = `${name}:${suffix}`;
    keys.add(key);
  }
  const prefixes = [...keys].map((key) => `${JSON.stringify(key)}:`);
  const json = (value: Value): string => {
    if (value === null) return 'null';
    const isNumber = typeof value === 'bigint' || typeof value === 'number';
    return isNumber ? textOf(value) : JSON.stringify(textOf(value));
  };
  const objects = rows.map(
    (row) => `\n{${row.map((value, at) => prefixes[at] + json(value)).join(',')}}`,
  );
  return `[${objects.join(',')}\n]\n`;
};
