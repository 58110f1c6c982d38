// Formats result rows, in the output modes of sqlite3.
import stringWidth from 'string-width';
import { escapeForTerminal } from '#base/text/escape.ts';
import { quoteName } from '#db/sql/names.ts';
import type { SqlValue } from '#db/sqlite/connection.ts';
import { encodeValue } from '#db/sqlite/results.ts';
import type { Format } from './format.ts';
import { formatDelimited, isDelimited } from './render-delimited.ts';
import { literalOf, textOf } from './render-values.ts';
import type { RowsResult } from './results.ts';

/** The rows of one statement as text. Modes that are meant for people escape control characters. */
export const formatRows = (result: RowsResult, format: Format): string => {
  const { style, mode } = format;
  if (isDelimited(mode)) return formatDelimited(result, format);
  if (result.rows.length === 0 && style === 'sqlite3') return '';
  switch (mode) {
    case 'insert':
      return formatInserts(result, format);
    case 'json':
      return formatJson(result, format);
    case 'line':
      return formatLines(result, format);
    case 'box':
    case 'column':
    case 'markdown':
    case 'table':
      return formatGrid(result, format, mode);
  }
};

const formatInserts = ({ columns, rows }: RowsResult, format: Format): string => {
  const names = format.headers ? `(${columns.map(quoteIfNeeded).join()})` : '';
  const into = `INSERT INTO ${quoteIfNeeded(format.table ?? 'table')}${names}`;
  return rows.map((row) => `${into} VALUES(${row.map(literalOf).join()});\n`).join('');
};

/** Built as text, because an object would lose columns that have the same name. */
const formatJson = ({ columns, types, rows }: RowsResult, format: Format): string => {
  const memberOf = (value: SqlValue, at: number): string =>
    `${JSON.stringify(columns[at])}:${jsonOf(value, types[at] ?? '', format)}`;
  const objects = rows.map((row) => `{${row.map(memberOf).join()}}`);
  return `[${objects.join(',\n')}]\n`;
};

/** One `name = value` on each line. As in sqlite3, names take at least five cells. */
const formatLines = ({ columns, rows }: RowsResult, format: Format): string => {
  const { rowSeparator = '\n' } = format;
  const nameWidth = Math.max(5, ...columns.map((name) => stringWidth(name)));
  const lineOf = (value: SqlValue, at: number): string =>
    `${alignRight(columns[at] ?? '', nameWidth)} = ${textOf(value, format)}${rowSeparator}`;
  const paragraphs = rows.map((row) => row.map(lineOf).join(''));
  return escapeForTerminal(paragraphs.join(rowSeparator), true);
};

/** Keywords need quotes too, but the only one that is likely here is the default table's name. */
const quoteIfNeeded = (name: string): string =>
  /^(?!table$)[a-z_]\w*$/i.test(name) ? name : quoteName(name);

const jsonOf = (value: SqlValue, type: string, format: Format): string => {
  if (typeof value === 'number') return literalOf(value);
  if (format.style === 'stockade') return encodeValue(value, type);
  return value === null || typeof value === 'bigint'
    ? String(value)
    : JSON.stringify(textOf(value, format));
};

const paddingFor = (text: string, width: number): string =>
  ' '.repeat(Math.max(0, width - stringWidth(text)));

/** Pads a text to a number of cells of the terminal. */
export const alignLeft = (text: string, width: number): string => text + paddingFor(text, width);
const alignRight = (text: string, width: number): string => paddingFor(text, width) + text;

const center = (text: string, width: number): string => {
  const textEnd = Math.floor((width + stringWidth(text)) / 2);
  return alignLeft(alignRight(text, textEnd), width);
};

const tabWidth = 8;
/** As in sqlite3, a column without a `.width` wraps here. */
const defaultWrapWidth = 60;

const segmenter = new Intl.Segmenter();

/** A letter with its accents, or a sequence of emoji, is one character. ASCII has neither. */
const charactersOf = (text: string): Iterable<string> =>
  /\P{ASCII}/u.test(text) ? Array.from(segmenter.segment(text), ({ segment }) => segment) : text;

/** The lines of a cell, with tabs expanded. */
const wrap = (text: string, widthMax: number): readonly string[] => {
  const printable = escapeForTerminal(text, true).replaceAll('\r', '').replace(/\n$/, '');
  const lines: string[] = [];
  let line = '';
  let width = 0;
  for (const character of charactersOf(printable)) {
    if (character === '\n' || width >= widthMax) {
      lines.push(line);
      line = '';
      width = 0;
    }
    if (character === '\n') continue;
    const toTabStop = Math.min(tabWidth - (width % tabWidth), widthMax - width);
    const shown = character === '\t' ? ' '.repeat(toTabStop) : character;
    line += shown;
    width += stringWidth(shown);
  }
  return [...lines, line];
};

/**
 * Escapes what would break a table in Markdown: a line break would end the row, and a bar the cell.
 * Backslashes before a bar are escaped too, or one of them would cancel the bar's escape.
 */
const markdownCell = (text: string): string =>
  escapeForTerminal(text).replace(/\\+\|?|\|/g, (run) =>
    run.endsWith('|') ? run.replace(/./g, '\\$&') : run,
  );

type GridMode = 'column' | keyof typeof borders;

/** A horizontal rule is four characters: its left end, line, crossing and right end. */
const borders = {
  box: { bar: '│', top: '┌─┬┐', middle: '├─┼┤', bottom: '└─┴┘' },
  table: { bar: '|', top: '+-++', middle: '+-++', bottom: '+-++' },
  markdown: { bar: '|', top: undefined, middle: '|-||', bottom: undefined },
};

interface GridColumn {
  readonly heading: string;
  /** The display width, without the spaces around a bar. */
  readonly width: number;
  readonly align: typeof alignLeft;
}

/** The lines of one value. */
type Cell = readonly string[];

interface Grid {
  readonly mode: GridMode;
  readonly columns: readonly GridColumn[];
  readonly rows: readonly (readonly Cell[])[];
}

/** Wraps the values, and makes each column wide enough for its longest line. */
const layOutGrid = (result: RowsResult, format: Format, mode: GridMode): Grid => {
  const cellOf = (value: SqlValue, at: number): Cell => {
    const text = textOf(value, format);
    if (mode === 'markdown') return [markdownCell(text)];
    return wrap(text, Math.abs(format.widths?.[at] || defaultWrapWidth));
  };
  const rows = result.rows.map((row) => row.map(cellOf));
  const columns = result.columns.map((name, at) => {
    const givenWidth = format.widths?.[at] ?? 0;
    const [heading = ''] = cellOf(name, at);
    const lines = [heading, ...rows.flatMap((row) => row[at] ?? [])];
    // Spreading a large result into `Math.max` would overflow the stack.
    const width = lines.reduce(
      (max, line) => Math.max(max, stringWidth(line)),
      Math.abs(givenWidth),
    );
    return { heading, width, align: givenWidth < 0 ? alignRight : alignLeft };
  });
  return { mode, columns, rows };
};

/** One line of output, from a text for each column. */
const drawLine = ({ mode, columns }: Grid, texts: readonly string[]): string => {
  const padded = columns.map(({ width, align }, at) => align(texts[at] ?? '', width));
  if (mode === 'column') return `${padded.join('  ')}\n`;
  const { bar } = borders[mode];
  const inner = padded.join(` ${bar} `);
  return `${bar} ${inner} ${bar}\n`;
};

const drawRule = ({ columns }: Grid, rule: string | undefined): string => {
  if (rule === undefined) return '';
  const [left, dash = '', crossing, right] = rule;
  const segments = columns.map(({ width }) => dash.repeat(width + 2));
  return `${left}${segments.join(crossing)}${right}\n`;
};

const drawRow = (grid: Grid, row: readonly Cell[]): string => {
  const height = Math.max(...row.map((cell) => cell.length));
  let drawn = '';
  for (let line = 0; line < height; line++) {
    const texts = row.map((cell) => cell[line] ?? '');
    drawn += drawLine(grid, texts);
  }
  return drawn;
};

/** If any row has several lines, `divider` goes between all rows, to show where each ends. */
const drawRows = (grid: Grid, divider: string): string => {
  const hasTallRow = grid.rows.some((row) => row.some((cell) => cell.length > 1));
  return grid.rows.map((row) => drawRow(grid, row)).join(hasTallRow ? divider : '');
};

const formatGrid = (result: RowsResult, format: Format, mode: GridMode): string => {
  const grid = layOutGrid(result, format, mode);
  if (mode === 'column') {
    const body = drawRows(grid, '\n');
    if (!format.headers) return body;
    const headings = grid.columns.map(({ heading }) => heading);
    const underlines = grid.columns.map(({ width }) => '-'.repeat(width));
    return drawLine(grid, headings) + drawLine(grid, underlines) + body;
  }
  const { top, middle, bottom } = borders[mode];
  const headings = grid.columns.map(({ heading, width }) => center(heading, width));
  const divider = drawRule(grid, middle);
  const head = drawRule(grid, top) + drawLine(grid, headings) + divider;
  return head + drawRows(grid, divider) + drawRule(grid, bottom);
};
