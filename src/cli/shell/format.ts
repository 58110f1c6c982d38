// The shell's output settings, as its options and dot commands choose them.

/** The order matters: `.mode` takes the first one that begins with its argument. */
export const modes = [
  'line',
  'column',
  'list',
  'csv',
  'tabs',
  'insert',
  'quote',
  'markdown',
  'table',
  'box',
  'json',
] as const;
export type Mode = (typeof modes)[number];

/** The settings that dot commands change. Those that are absent have sqlite3's default. */
export interface Format {
  /**
   * `sqlite3` gives the bytes of that program. `stockade` shows a BLOB in hexadecimal,
   * prints a result that has no rows, and has the JSON values of the HTTP API.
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

const modesForPeople: ReadonlySet<Mode> = new Set(['column', 'box', 'table', 'markdown', 'line']);

/** People see the word NULL. In an export it would turn into text. */
export const nullTextOf = ({ nullValue, style, mode }: Format): string =>
  nullValue ?? (style === 'stockade' && modesForPeople.has(mode) ? 'NULL' : '');

/** Changes the mode, and the settings that sqlite3 changes with it. */
export const setMode = (format: Format, mode: Mode): void => {
  format.mode = mode;
  if (mode === 'csv' || mode === 'quote') format.separator = ',';
  if (mode === 'list' || mode === 'tabs') format.separator = mode === 'list' ? '|' : '\t';
  if (mode === 'csv') format.rowSeparator = '\r\n';
  if (['list', 'quote', 'line', 'column'].includes(mode)) format.rowSeparator = '\n';
  if (mode === 'column') format.headers ??= true;
};
