// Plain-text tables for command output.

import { escapeForTerminal } from './escape.ts';

type Rows = readonly (readonly string[])[];

/** One line per row, with left-aligned columns two spaces apart and no trailing spaces. */
export const formatTableLines = (cells: Rows): string[] => {
  // A line break in a cell could forge a row.
  const rows = cells.map((row) => row.map((cell) => escapeForTerminal(cell)));
  const widths: number[] = [];
  for (const row of rows) {
    for (const [column, cell] of row.entries())
      widths[column] = Math.max(widths[column] ?? 0, cell.length);
  }
  return rows.map((row) =>
    row
      .map((cell, column) => cell.padEnd(widths[column] ?? 0))
      .join('  ')
      .trimEnd(),
  );
};

/** {@link formatTableLines} as text, with a newline after each row. */
export const formatTable = (rows: Rows): string =>
  formatTableLines(rows)
    .map((line) => `${line}\n`)
    .join('');
