// Formats result rows. All modes but `csv` and `json` escape control characters, so that database
// content cannot control the terminal.
import { type Cell, NumberText, type RowsResult } from './results.ts';

export const modes = ['column', 'csv', 'json', 'line', 'box', 'markdown'] as const;
export type Mode = (typeof modes)[number];

/** Longer values are truncated, in the modes `column` and `box` only. */
const columnCharactersMax = 60;

const blobType = /^blob$/i;

/** Control characters, line separators and bidirectional formatting characters. */
const unsafeCharacters = /[\p{Cc}\u200e\u200f\u2028-\u202e\u2066-\u2069]/gu;

const escapeControls = (text: string): string =>
  text.replace(unsafeCharacters, (character) => {
    if (character === '\n') return '\\n';
    if (character === '\t') return '\\t';
    return `\\u${character.codePointAt(0)?.toString(16).padStart(4, '0') ?? ''}`;
  });

/** A BLOB column may contain text. Text that is valid base64 is indistinguishable from a BLOB. */
const formatBlob = (cell: string): string => {
  const bytes = Buffer.from(cell, 'base64');
  return bytes.toString('base64') === cell ? `x'${bytes.toString('hex')}'` : cell;
};

const formatCell = (cell: Cell, type: string): string => {
  if (cell === null) return '';
  if (cell instanceof NumberText) return cell.digits;
  if (typeof cell === 'boolean') return cell ? '1' : '0';
  return blobType.test(type) ? formatBlob(cell) : cell;
};

const displayText = (cell: Cell, type: string): string =>
  cell === null ? 'NULL' : escapeControls(formatCell(cell, type));

/** The approximate display width. East Asian wide characters and emoji take two cells. */
const widthOf = (text: string): number => {
  let width = 0;
  for (const character of text) width += wideCharacter.test(character) ? 2 : 1;
  return width;
};
const wideCharacter =
  /[\u1100-\u115f\u2e80-\ua4cf\uac00-\ud7a3\uf900-\ufaff\ufe30-\ufe6f\uff00-\uff60\uffe0-\uffe6\u{1f300}-\u{1faff}\u{20000}-\u{3fffd}]/u;

const truncate = (text: string): string => {
  if (widthOf(text) <= columnCharactersMax) return text;
  let prefix = '';
  let width = 1;
  for (const character of text) {
    width += widthOf(character);
    if (width > columnCharactersMax) break;
    prefix += character;
  }
  return `${prefix}…`;
};

const pad = (text: string, width: number, alignRight: boolean): string => {
  const padding = ' '.repeat(Math.max(0, width - widthOf(text)));
  return alignRight ? padding + text : text + padding;
};

/** Headings and cells, each padded to the width of its column. Numbers align right. */
interface Grid {
  readonly widths: readonly number[];
  readonly headings: readonly string[];
  readonly rows: readonly (readonly string[])[];
}

/** @param fit adapts a displayed text to the mode */
const gridOf = ({ columns, types, rows }: RowsResult, fit: (text: string) => string): Grid => {
  const headings = columns.map((name) => fit(escapeControls(name)));
  const cells = rows.map((row) =>
    headings.map((_, index) => fit(displayText(row[index] ?? null, types[index] ?? ''))),
  );
  const numeric = headings.map((_, index) => rows.some((row) => row[index] instanceof NumberText));
  const widths = headings.map((heading, index) =>
    cells.reduce((max, row) => Math.max(max, widthOf(row[index] ?? '')), widthOf(heading)),
  );
  const padAll = (texts: readonly string[]): readonly string[] =>
    texts.map((text, index) => pad(text, widths[index] ?? 0, numeric[index] ?? false));
  return { widths, headings: padAll(headings), rows: cells.map(padAll) };
};

const formatColumns = (result: RowsResult): string => {
  const { widths, headings, rows } = gridOf(result, truncate);
  const rule = widths.map((width) => '-'.repeat(width));
  return [headings, rule, ...rows].map((texts) => `${texts.join('  ').trimEnd()}\n`).join('');
};

const formatBox = (result: RowsResult): string => {
  const { widths, headings, rows } = gridOf(result, truncate);
  const rules = widths.map((width) => '─'.repeat(width + 2));
  const line = (texts: readonly string[]): string => `│ ${texts.join(' │ ')} │\n`;
  const head = `┌${rules.join('┬')}┐\n${line(headings)}├${rules.join('┼')}┤\n`;
  return `${head}${rows.map(line).join('')}└${rules.join('┴')}┘\n`;
};

/** A bar would end its cell, and a backslash before it would cancel its escape. */
const escapeBars = (text: string): string =>
  text.replace(/\\+\|?|\|/g, (run) => (run.endsWith('|') ? run.replace(/./g, '\\$&') : run));

const formatMarkdown = (result: RowsResult): string => {
  const { widths, headings, rows } = gridOf(result, escapeBars);
  const rules = widths.map((width) => '-'.repeat(width + 2));
  const line = (texts: readonly string[]): string => `| ${texts.join(' | ')} |\n`;
  return `${line(headings)}|${rules.join('|')}|\n${rows.map(line).join('')}`;
};

/** RFC 4180; NULL is an empty field, an empty text is "". */
const csvField = (cell: Cell, type: string): string => {
  const text = formatCell(cell, type);
  return cell !== null && (text === '' || /[",\r\n]/.test(text))
    ? `"${text.replaceAll('"', '""')}"`
    : text;
};

const formatCsv = ({ columns, types, rows }: RowsResult): string =>
  [
    columns.map((name) => csvField(name, '')),
    ...rows.map((row) => row.map((cell, index) => csvField(cell, types[index] ?? ''))),
  ]
    .map((fields) => `${fields.join(',')}\r\n`)
    .join('');

const jsonCell = (cell: Cell): string =>
  cell instanceof NumberText ? cell.digits : JSON.stringify(cell);

/** An array of objects. Duplicate column names become duplicate keys. */
const formatJson = ({ columns, rows }: RowsResult): string => {
  const objects = rows.map(
    (row) =>
      `{${columns.map((name, index) => `${JSON.stringify(name)}:${jsonCell(row[index] ?? null)}`).join(',')}}`,
  );
  return `[${objects.join(',\n')}]\n`;
};

const formatLines = ({ columns, types, rows }: RowsResult): string => {
  const headings = columns.map(escapeControls);
  const width = headings.reduce((max, heading) => Math.max(max, widthOf(heading)), 0);
  return rows
    .map((row) =>
      headings
        .map(
          (heading, index) =>
            `${pad(heading, width, true)} = ${displayText(row[index] ?? null, types[index] ?? '')}\n`,
        )
        .join(''),
    )
    .join('\n');
};

/** The rows of one statement as text. */
export const formatRows = (result: RowsResult, mode: Mode): string => {
  switch (mode) {
    case 'column':
      return formatColumns(result);
    case 'csv':
      return formatCsv(result);
    case 'json':
      return formatJson(result);
    case 'line':
      return formatLines(result);
    case 'box':
      return formatBox(result);
    case 'markdown':
      return formatMarkdown(result);
  }
};

/** Escapes untrusted text for display in a terminal. */
export const escapeForTerminal = escapeControls;
