// A reference implementation of capture, which reads every table before and after an entry.

import { systemFiles } from '#base/io/file-system.ts';
import { type Engine, noBindings, openEngine, type SqlValue } from '#db/sqlite/connection.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';

const tablesSql = `SELECT l.name, s.sql, s.rootpage, (SELECT group_concat(
    CASE hidden WHEN 2 THEN '' ELSE name END, char(0)) FROM pragma_table_xinfo(l.name)),
    l.wr
  FROM pragma_table_list AS l JOIN sqlite_schema AS s ON s.name = l.name AND s.type = 'table'
  WHERE l.schema = 'main' AND l.type = 'table'
    AND l.name NOT LIKE 'sqlite\\_%' ESCAPE '\\' AND l.name NOT LIKE '\\_stockade\\_%' ESCAPE '\\'
  ORDER BY l.name`;

const quoteName = (name: string): string => `"${name.replaceAll('"', '""')}"`;

/** A table's rows as text, keyed by rowid, or by the primary key `id` if it has no rowid. */
export interface Table {
  readonly sql: string;
  readonly withoutRowid: boolean;
  readonly root: number;
  readonly rows: ReadonlyMap<string, string>;
}

const textOf = (value: SqlValue): string => {
  if (value instanceof Uint8Array) return JSON.stringify(Buffer.from(value).toString('base64'));
  return typeof value === 'bigint' ? String(value) : JSON.stringify(value);
};

const rowsOf = (
  engine: Engine,
  name: string,
  columns: readonly string[],
  withoutRowid: boolean,
): Table['rows'] => {
  const list = columns.map(quoteName).join(', ');
  const id = withoutRowid ? 'id' : 'rowid';
  const rows = engine
    .prepare(`SELECT ${id}, ${list} FROM ${quoteName(name)}`)
    .all(noBindings, true);
  return new Map(
    rows.map(([rowid, ...values]) => [
      String(rowid),
      `{${columns.map((column, at) => `${JSON.stringify(column)}:${textOf(values[at] ?? null)}`).join(',')}}`,
    ]),
  );
};

/** All tables as they are now. */
export const tablesIn = (directory: string): ReadonlyMap<string, Table> => {
  const path = currentDatabaseFiles(directory, systemFiles).database;
  const engine = openEngine(path, { readonly: true, busyTimeoutMs: 0 });
  try {
    return new Map(
      engine
        .prepare(tablesSql)
        .all(noBindings, false)
        .map(([name, sql, root, columns, wr]) => {
          const withoutRowid = Number(wr) === 1;
          const stored = String(columns)
            .split('\0')
            .filter((column) => column !== '');
          const rows = rowsOf(engine, String(name), stored, withoutRowid);
          return [String(name), { sql: String(sql), withoutRowid, root: Number(root), rows }];
        }),
    );
  } finally {
    engine.close();
  }
};

/** Whether a table can be compared: it is unchanged or new, and was not renamed. */
export const isComparable = (
  name: string,
  before: ReadonlyMap<string, Table>,
  after: ReadonlyMap<string, Table>,
): boolean => {
  const [old, current] = [before.get(name), after.get(name)];
  if (current === undefined) return false;
  if (old !== undefined) return old.sql === current.sql && old.root === current.root;
  return ![...before].some(([oldName, { root }]) => root === current.root && !after.has(oldName));
};

/** The sorted events between two states, excluding tables whose definition changed. */
export const eventsBetween = (
  before: ReadonlyMap<string, Table>,
  after: ReadonlyMap<string, Table>,
): readonly string[] => {
  const events: string[] = [];
  for (const [name, table] of after) {
    const old = before.get(name);
    if (!isComparable(name, before, after)) continue;
    const head = (op: string): string => `{"op":"${op}","table":${JSON.stringify(name)}`;
    const rowid = (which: string, id: string): string =>
      table.withoutRowid ? '' : `,"${which}_row_id":${id}`;
    for (const [id, row] of table.rows) {
      const oldRow = old?.rows.get(id);
      if (oldRow === row) continue;
      const ids = oldRow === undefined ? '' : `${rowid('old', id)},"before":${oldRow}`;
      const op = oldRow === undefined ? 'INSERT' : 'UPDATE';
      events.push(`${head(op)}${rowid('new', id)}${ids},"after":${row}}`);
    }
    for (const [id, row] of old?.rows ?? []) {
      if (table.rows.has(id)) continue;
      events.push(`${head('DELETE')}${rowid('old', id)},"before":${row}}`);
    }
  }
  return events.toSorted();
};
