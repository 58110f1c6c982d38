// Serializes a database for comparison, including rowids, shadow tables, statistics and metadata.

import { systemFiles } from '#base/io/file-system.ts';
import { type Engine, noBindings, openEngine, type SqlValue } from '#db/sqlite/connection.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';

const tablesSql = `SELECT name, wr FROM pragma_table_list
  WHERE schema = 'main' AND type <> 'view' ORDER BY name`;

const quoteName = (name: string): string => `"${name.replaceAll('"', '""')}"`;

const rowsOf = (engine: Engine, name: string, withoutRowid: boolean): unknown => {
  // Each start of a writer raises the epoch; nothing else may differ.
  const where = name === '_stockade_values' ? "WHERE name <> 'epoch'" : '';
  const rowid = withoutRowid ? '' : 'rowid, ';
  try {
    return engine
      .prepare(`SELECT ${rowid}* FROM ${quoteName(name)} ${where}`)
      .all(noBindings, true)
      .map((row) => (name === 'ft_data' ? withoutCookie(row) : row).map(toPrintable));
  } catch (error) {
    // Reading a generated column may fail, equally on both sides.
    return String(error);
  }
};

/**
 * The structure record of a full-text index starts with a settings cookie. It also counts undone
 * changes, but no write can read it.
 */
const structureRow = 10n;
const withoutCookie = (row: readonly SqlValue[]): readonly SqlValue[] =>
  row[0] === structureRow
    ? row.map((value) => (value instanceof Uint8Array ? value.subarray(4) : value))
    : row;

const replaceBigint = (_key: string, value: unknown): unknown => {
  if (typeof value === 'bigint') return `${value}n`;
  return value;
};

const toPrintable = (value: SqlValue): unknown =>
  value instanceof Uint8Array ? { hex: Buffer.from(value).toString('hex') } : value;

const line = (name: SqlValue | undefined, rows: unknown): string =>
  `${String(name)} ${JSON.stringify(rows, replaceBigint)}`;

/** The content seen by a connection, one line per table. */
export const contentOn = (engine: Engine): string =>
  engine
    .prepare(tablesSql)
    .all(noBindings, false)
    .map(([name, wr]) => line(name, rowsOf(engine, String(name), wr === 1)))
    .join('\n');

/** The content of a directory's current database. Throws if it is corrupt. */
export const contentIn = (directory: string): string => {
  const engine = openEngine(currentDatabaseFiles(directory, systemFiles).database, {
    readonly: true,
    busyTimeoutMs: 0,
  });
  try {
    return contentOn(engine);
  } finally {
    engine.close();
  }
};
