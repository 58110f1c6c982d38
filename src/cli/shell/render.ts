// Formats result rows, in the output modes of sqlite3.
import { isUtf8 } from 'node:buffer';
import type { SqlValue } from '#db/sqlite/connection.ts';
import { encodeValue } from '#db/sqlite/results.ts';
import { quoteName, quoteString } from '#sql/names.ts';
import { escapeForTerminal } from '#text/escape.ts';
import type { RowsResult } from './results.ts';

/** An abbreviation stands for the first one that it matches. */
export const modes = [
  ...(['line', 'column', 'list', 'csv', 'tabs', 'insert'] as const),
  ...(['quote', 'markdown', 'table', 'box', 'json'] as const),
];
export type Mode = (typeof modes)[number];

/** The settings that dot commands change. Those that are absent have sqlite3's default. */
export interface Format {
  /**
   * `sqlite3` gives the bytes of that program. `stockade` keeps all digits of a real, shows a BLOB
   * in hexadecimal, prints a result that has no rows, and has the JSON values of the HTTP API.
   */
  readonly style: 'sqlite3' | 'stockade';
  mode: Mode;
  headers?: boolean;
  nullValue?: string;
  separator?: string;
  rowSeparator?: string;
  /** For each column: 0 fits the content, and a negative width aligns right. */
  widths?: readonly number[];
  /** The table of the mode `insert`. */
  table?: string;
}

/** Changes the mode, and the settings that sqlite3 changes with it. */
export const setMode = (format: Format, mode: Mode): void => {
  format.mode = mode;
  if (mode === 'csv' || mode === 'quote') format.separator = ',';
  if (mode === 'list' || mode === 'tabs') format.separator = mode === 'list' ? '|' : '\t';
  if (mode === 'csv') format.rowSeparator = '\r\n';
  if (['list', 'quote', 'line', 'column'].includes(mode)) format.rowSeparator = '\n';
  if (mode === 'column') format.headers ??= true;
};

/** The rows of one statement as text. Modes that are meant for people escape control characters. */
export const formatRows = (result: RowsResult, format: Format): string => {
  const { columns, types, rows } = result;
  const { style, mode, headers, separator = '|', rowSeparator = '\n' } = format;
  if (rows.length === 0 && style === 'sqlite3') return '';
  const delimited = (field: (value: SqlValue) => string): string =>
    [...(headers ? [columns] : []), ...rows]
      .map((row) => row.map(field).join(separator) + rowSeparator)
      .join('');
  switch (mode) {
    case 'list':
    case 'tabs':
      return delimited((value) => textOf(value, format));
    case 'quote':
      return delimited(literalOf);
    case 'csv':
      return delimited((value) => csvField(value, format));
    case 'insert': {
      const names = headers ? `(${columns.map(quoteIfNeeded).join()})` : '';
      const into = `INSERT INTO ${quoteIfNeeded(format.table ?? 'table')}${names}`;
      return rows.map((row) => `${into} VALUES(${row.map(literalOf).join()});\n`).join('');
    }
    case 'json': {
      const member = (value: SqlValue, at: number): string =>
        `${JSON.stringify(columns[at])}:${jsonOf(value, types[at] ?? '', format)}`;
      return `[${rows.map((row) => `{${row.map(member).join()}}`).join(',\n')}]\n`;
    }
    case 'line': {
      const width = Math.max(5, ...columns.map(widthOf));
      const line = (value: SqlValue, at: number): string =>
        `${pad(columns[at] ?? '', -width)} = ${textOf(value, format)}${rowSeparator}`;
      return escapeForTerminal(rows.map((row) => row.map(line).join('')).join(rowSeparator), true);
    }
    case 'box':
    case 'column':
    case 'markdown':
    case 'table':
      return formatGrid(result, format, mode);
  }
};

/** Keywords need quotes too, but the only one that is likely here is the default table's name. */
const quoteIfNeeded = (name: string): string =>
  /^(?!table$)[a-z_]\w*$/i.test(name) ? name : quoteName(name);

/** A real never looks like an integer. */
const withPoint = (digits: string): string => digits.replace(/^-?\d+(?=e|$)/, '$&.0');

const literalOf = (value: SqlValue): string => {
  if (typeof value === 'string') return quoteString(value);
  if (typeof value === 'number') return withPoint(encodeValue(value, ''));
  if (value instanceof Uint8Array) return `X'${Buffer.from(value).toString('hex')}'`;
  return String(value ?? 'NULL');
};

/** SQLite's `%!.15g`. */
const roundedReal = (value: number): string => {
  if (!Number.isFinite(value)) return value > 0 ? 'Inf' : '-Inf';
  const [mantissa, exponent = ''] = value.toExponential(14).split('e');
  if (Number(exponent) >= -4 && Number(exponent) < 15)
    return withPoint(String(Number(value.toPrecision(15))));
  return withPoint(`${Number(mantissa)}e${exponent.replace(/\b\d$/, '0$&')}`);
};

const textOf = (value: SqlValue, { style, nullValue = '' }: Format): string => {
  if (typeof value === 'number') return style === 'sqlite3' ? roundedReal(value) : literalOf(value);
  if (!(value instanceof Uint8Array)) return String(value ?? nullValue);
  // sqlite3 would cut the others at a zero byte, or print what is not text.
  const isText = style === 'sqlite3' && isUtf8(value) && !value.includes(0);
  return isText ? Buffer.from(value).toString() : literalOf(value).toLowerCase();
};

const jsonOf = (value: SqlValue, type: string, format: Format): string => {
  if (typeof value === 'number') return literalOf(value);
  if (format.style === 'stockade') return encodeValue(value, type);
  return value === null || typeof value === 'bigint'
    ? String(value)
    : JSON.stringify(textOf(value, format));
};

/** RFC 4180 needs fewer quotes than sqlite3 writes. An empty text has them, unlike NULL. */
const needsQuotes = { stockade: /^$|["\r\n]/, sqlite3: /^$|[^!#-&(-~]/ };

const csvField = (value: SqlValue, format: Format): string => {
  const text = textOf(value, format);
  const isQuoted = needsQuotes[format.style].test(text) || text.includes(format.separator ?? ',');
  return isQuoted && value !== null ? quoteName(text) : text;
};

const wideCharacters =
  /[\u1100-\u115f\u2e80-\ua4cf\uac00-\ud7a3\uf900-\ufaff\ufe30-\ufe6f\uff00-\uff60\uffe0-\uffe6\u{1f300}-\u{1faff}\u{20000}-\u{3fffd}]/gu;

/** The approximate display width. East Asian wide characters and emoji take two cells. */
const widthOf = (text: string): number => Array.from(text.replace(wideCharacters, '  ')).length;

/** A negative width aligns right. */
const pad = (text: string, width: number): string => {
  const padding = ' '.repeat(Math.max(0, Math.abs(width) - widthOf(text)));
  return width < 0 ? padding + text : text + padding;
};

/** The lines of a cell, with tabs expanded. */
const wrap = (text: string, widthMax: number): readonly string[] => {
  const lines: string[] = [];
  let [line, width] = ['', 0];
  for (const character of escapeForTerminal(text, true).replaceAll('\r', '').replace(/\n$/, '')) {
    if (character === '\n' || width >= widthMax) {
      lines.push(line);
      [line, width] = ['', 0];
    }
    if (character === '\n') continue;
    const shown =
      character === '\t' ? pad('', Math.min(8 - (width % 8), widthMax - width)) : character;
    [line, width] = [line + shown, width + widthOf(shown)];
  }
  return [...lines, line];
};

/** A row of markdown is one line. A bar would end its cell, and a backslash cancel that escape. */
const markdownCell = (text: string): string =>
  escapeForTerminal(text).replace(/\\+\|?|\|/g, (run) =>
    run.endsWith('|') ? run.replace(/./g, '\\$&') : run,
  );

/** The left end, the line, the crossing and the right end of the top, middle and bottom rule. */
const rules = {
  column: [],
  box: ['┌─┬┐', '├─┼┤', '└─┴┘'],
  table: ['+-++', '+-++', '+-++'],
  markdown: ['', '|-||'],
};

const formatGrid = (result: RowsResult, format: Format, mode: keyof typeof rules): string => {
  const given = result.columns.map((_, at) => format.widths?.[at] ?? 0);
  const linesOf = (value: SqlValue, at: number): readonly string[] =>
    mode === 'markdown'
      ? [markdownCell(textOf(value, format))]
      : wrap(textOf(value, format), Math.abs(given[at] || 60));
  const headings = result.columns.map((name, at) => linesOf(name, at)[0] ?? '');
  const rows = result.rows.map((row) => row.map(linesOf));
  const widths = headings.map((heading, at) =>
    rows
      .flatMap((row) => row[at] ?? [])
      .reduce(
        (max, text) => Math.max(max, widthOf(text)),
        Math.max(widthOf(heading), Math.abs(given[at] ?? 0)),
      ),
  );
  const bar = mode === 'box' ? '│' : '|';
  const line = (cell: (width: number, at: number) => string): string => {
    const cells = widths.map((width, at) =>
      pad(cell(width, at), width * Math.sign(given[at] || 1)),
    );
    return mode === 'column'
      ? `${cells.join('  ')}\n`
      : `${bar} ${cells.join(` ${bar} `)} ${bar}\n`;
  };
  const [top = '', middle = '\n', bottom = ''] = rules[mode].map(
    ([left, dash = '', cross, right]) =>
      left === undefined
        ? ''
        : `${left}${widths.map((width) => dash.repeat(width + 2)).join(cross)}${right}\n`,
  );
  const heights = rows.map((row) => Math.max(...row.map((lines) => lines.length)));
  const body = rows
    .map((row, at) =>
      Array.from({ length: heights[at] ?? 0 }, (_, y) => line((_, x) => row[x]?.[y] ?? '')).join(
        '',
      ),
    )
    .join(heights.some((height) => height > 1) ? middle : '');
  if (mode === 'column')
    return format.headers
      ? line((_, at) => headings[at] ?? '') + line((width) => '-'.repeat(width)) + body
      : body;
  const center = (text: string, width: number): string =>
    pad(pad(text, -Math.floor((width + widthOf(text)) / 2)), width);
  return top + line((width, at) => center(headings[at] ?? '', width)) + middle + body + bottom;
};
