// Plain-text tables for command output.

type Rows = readonly (readonly string[])[];

/** One line per row, with left-aligned columns two spaces apart and no trailing spaces. */
export const tableLines = (rows: Rows): string[] => {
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

/** {@link tableLines} as text, with a newline after each row. */
export const tableText = (rows: Rows): string =>
  tableLines(rows)
    .map((line) => `${line}\n`)
    .join('');
