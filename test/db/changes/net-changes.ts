// A reference implementation of capture, which reads every table before and after an entry.

import { type Engine, noBindings, openEngine, type SqlValue } from '#db/sqlite/connection.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { systemFiles } from '#io/file-system.ts';

const tablesText = `SELECT l.name, s.sql, s.rootpage, (SELECT group_concat(
    CASE hidden WHEN 2 THEN '' ELSE name END, char(0)) FROM pragma_table_xinfo(l.name)),
    l.wr
  FROM pragma_table_list AS l JOIN sqlite_schema AS s ON s.name = l.name AND s.type = 'table'
  WHERE l.schema = 'main' AND l.type = 'table'
    AND l.name NOT LIKE 'sqlite\\_%' ESCAPE '\\' AND l.name NOT LIKE '\\_stockade\\_%' ESCAPE '\\'
  ORDER BY l.name`;

const quoted = (name: string): string => `"${name.replaceAll('"', '""')}"`;

/** A table's rows as text, keyed by rowid, or by the primary key `id` if it has no rowid. */
export interface Table {
  readonly sql: string;
  readonly keyed: boolean;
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
  keyed: boolean,
): Table['rows'] => {
  const list = columns.map(quoted).join(', ');
  const id = keyed ? 'id' : 'rowid';
  const rows = engine.prepare(`SELECT ${id}, ${list} FROM ${quoted(name)}`).all(noBindings, true);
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
        .prepare(tablesText)
        .all(noBindings, false)
        .map(([name, sql, root, columns, wr]) => {
          const keyed = Number(wr) === 1;
          const stored = String(columns)
            .split('\0')
            .filter((column) => column !== '');
          const rows = rowsOf(engine, String(name), stored, keyed);
          return [String(name), { sql: String(sql), keyed, root: Number(root), rows }];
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
  const [old, now] = [before.get(name), after.get(name)];
  if (now === undefined) return false;
  if (old !== undefined) return old.sql === now.sql && old.root === now.root;
  return ![...before].some(([was, { root }]) => root === now.root && !after.has(was));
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
      table.keyed ? '' : `,"${which}_row_id":${id}`;
    for (const [id, row] of table.rows) {
      const was = old?.rows.get(id);
      if (was === row) continue;
      const ids = was === undefined ? '' : `${rowid('old', id)},"before":${was}`;
      const op = was === undefined ? 'INSERT' : 'UPDATE';
      events.push(`${head(op)}${rowid('new', id)}${ids},"after":${row}}`);
    }
    for (const [id, row] of old?.rows ?? []) {
      if (table.rows.has(id)) continue;
      events.push(`${head('DELETE')}${rowid('old', id)},"before":${row}}`);
    }
  }
  return events.toSorted();
};
