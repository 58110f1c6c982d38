// Formats result rows. The `column` and `line` modes escape control characters, so that database
// content cannot control the terminal.
import { type Cell, NumberText, type RowsResult } from './results.ts';

export const modes = ['column', 'csv', 'json', 'line'] as const;
export type Mode = (typeof modes)[number];

/** Longer values are truncated, in `column` mode only. */
const columnCharactersMax = 60;

const blobType = /^blob$/i;

/** Control characters, line separators and bidirectional formatting characters. */
const unsafe = /[\p{Cc}\u200e\u200f\u2028-\u202e\u2066-\u2069]/gu;

const escapeControls = (text: string): string =>
  text.replace(unsafe, (character) => {
    if (character === '\n') return '\\n';
    if (character === '\t') return '\\t';
    return `\\u${character.codePointAt(0)?.toString(16).padStart(4, '0') ?? ''}`;
  });

/** A BLOB column may contain text. Text that is valid base64 is indistinguishable from a BLOB. */
const hexOf = (cell: string): string => {
  const bytes = Buffer.from(cell, 'base64');
  return bytes.toString('base64') === cell ? `x'${bytes.toString('hex')}'` : cell;
};

const plain = (cell: Cell, type: string): string => {
  if (cell === null) return '';
  if (cell instanceof NumberText) return cell.digits;
  if (typeof cell === 'boolean') return cell ? '1' : '0';
  return blobType.test(type) ? hexOf(cell) : cell;
};

const displayText = (cell: Cell, type: string): string =>
  cell === null ? 'NULL' : escapeControls(plain(cell, type));

/** The approximate display width. East Asian wide characters and emoji take two cells. */
const widthOf = (text: string): number => {
  let width = 0;
  for (const character of text) width += wide.test(character) ? 2 : 1;
  return width;
};
const wide =
  /[\u1100-\u115f\u2e80-\ua4cf\uac00-\ud7a3\uf900-\ufaff\ufe30-\ufe6f\uff00-\uff60\uffe0-\uffe6\u{1f300}-\u{1faff}\u{20000}-\u{3fffd}]/u;

const cut = (text: string): string => {
  if (widthOf(text) <= columnCharactersMax) return text;
  let kept = '';
  let width = 1;
  for (const character of text) {
    width += widthOf(character);
    if (width > columnCharactersMax) break;
    kept += character;
  }
  return `${kept}…`;
};

const padded = (text: string, width: number, right: boolean): string => {
  const padding = ' '.repeat(Math.max(0, width - widthOf(text)));
  return right ? padding + text : text + padding;
};

const columnText = ({ columns, types, rows }: RowsResult): string => {
  const heads = columns.map((name) => cut(escapeControls(name)));
  const cells = rows.map((row) =>
    heads.map((_, at) => cut(displayText(row[at] ?? null, types[at] ?? ''))),
  );
  const numeric = heads.map((_, at) => rows.some((row) => row[at] instanceof NumberText));
  const widths = heads.map((head, at) =>
    cells.reduce((most, row) => Math.max(most, widthOf(row[at] ?? '')), widthOf(head)),
  );
  const line = (texts: readonly string[]): string =>
    texts
      .map((text, at) => padded(text, widths[at] ?? 0, numeric[at] ?? false))
      .join('  ')
      .trimEnd();
  const rule = widths.map((width) => '-'.repeat(width)).join('  ');
  return `${[line(heads), rule, ...cells.map(line)].join('\n')}\n`;
};

/** RFC 4180; NULL is an empty field, an empty text is "". */
const csvField = (cell: Cell, type: string): string => {
  const text = plain(cell, type);
  return cell !== null && (text === '' || /[",\r\n]/.test(text))
    ? `"${text.replaceAll('"', '""')}"`
    : text;
};

const csvText = ({ columns, types, rows }: RowsResult): string =>
  [
    columns.map((name) => csvField(name, '')),
    ...rows.map((row) => row.map((cell, at) => csvField(cell, types[at] ?? ''))),
  ]
    .map((fields) => `${fields.join(',')}\r\n`)
    .join('');

const jsonCell = (cell: Cell): string =>
  cell instanceof NumberText ? cell.digits : JSON.stringify(cell);

/** An array of objects. Duplicate column names become duplicate keys. */
const jsonText = ({ columns, rows }: RowsResult): string => {
  const objects = rows.map(
    (row) =>
      `{${columns.map((name, at) => `${JSON.stringify(name)}:${jsonCell(row[at] ?? null)}`).join(',')}}`,
  );
  return `[${objects.join(',\n')}]\n`;
};

const lineText = ({ columns, types, rows }: RowsResult): string => {
  const heads = columns.map(escapeControls);
  const width = heads.reduce((most, head) => Math.max(most, widthOf(head)), 0);
  return rows
    .map((row) =>
      heads
        .map(
          (head, at) =>
            `${padded(head, width, true)} = ${displayText(row[at] ?? null, types[at] ?? '')}\n`,
        )
        .join(''),
    )
    .join('\n');
};

/** The rows of one statement as text. */
export const rowsText = (result: RowsResult, mode: Mode): string => {
  switch (mode) {
    case 'column':
      return columnText(result);
    case 'csv':
      return csvText(result);
    case 'json':
      return jsonText(result);
    case 'line':
      return lineText(result);
  }
};

/** Escapes untrusted text for display in a terminal. */
export const safeText = escapeControls;
