// Writes a database as SQL text in rqlite's layout: tables by name with one line per row, then
// indexes, views and triggers in creation order. Unlike rqlite, it dumps the rows of virtual tables
// instead of their shadow tables, so that the dump loads again, and it keeps rowids and the
// numbers in the database's header.

import { isUtf8 } from 'node:buffer';
import { CodedError } from '#base/errors.ts';
import { foldCase, quoteName, quoteString } from '#db/sql/names.ts';
import { scriptStatementOf } from '#db/sql/split-sql.ts';
import { isInternalName } from '#db/sql/statement-class.ts';
import type { VirtualTable } from '#db/sql/virtual-tables.ts';
import { type Engine, noBindings, type SqlValue } from '#db/sqlite/connection.ts';
import { ignoreStatementError } from '#db/sqlite/machine-errors.ts';
import {
  columnsOf,
  hasRowids,
  objectsOf,
  type SchemaObject,
  type TableKind,
  tablesAmong,
} from '#db/sqlite/schema-objects.ts';

type Table = SchemaObject & TableKind;

const byName = (left: Table, right: Table): number =>
  Buffer.compare(Buffer.from(left.name), Buffer.from(right.name));

const canRead = (engine: Engine, table: string, columns: readonly string[]): boolean => {
  const counts = columns.map((column) => `count(${quoteName(column)})`).join(', ');
  return (
    ignoreStatementError(() => engine.value(`SELECT ${counts} FROM ${quoteName(table)}`)) !==
    undefined
  );
};

const cannotDumpError = (reason: string): CodedError =>
  new CodedError('bad_request', `${reason}, so it cannot be written as SQL`, {
    hint: 'Make a backup as a database file, or name the tables to dump.',
  });

/** A NOT NULL column that holds NULL, as a loaded file or an earlier release can leave it. */
const columnWithNull = (engine: Engine, table: string): SqlValue | undefined => {
  const cases = engine
    .prepare('SELECT name FROM temp.pragma_table_xinfo(?) WHERE "notnull"')
    .all({ anonymous: [table] }, false)
    // SQLite would optimize IS NULL away.
    .map(([name]) => `WHEN typeof(${quoteName(String(name))}) THEN ${quoteString(String(name))}`);
  if (cases.length === 0) return undefined;
  const column = `CASE 'null' ${cases.join(' ')} END`;
  return engine.value(`SELECT ${column} FROM ${quoteName(table)} WHERE ${column} NOTNULL LIMIT 1`);
};

/** Refuses a table whose dump would not load. */
const requireDumpable = (engine: Engine, { name, virtual }: Table): void => {
  if (virtual?.isDerived === true) return;
  if (virtual?.content === '') throw cannotDumpError(`the full-text index ${name} is contentless`);
  const { computed } = columnsOf(engine, name);
  if (computed.length > 0 && !canRead(engine, name, computed)) {
    throw cannotDumpError(`the table ${name} has a row for which a generated column fails`);
  }
  const column = columnWithNull(engine, name);
  if (typeof column === 'string') {
    throw cannotDumpError(`the table ${name} has NULL in its NOT NULL column ${column}`);
  }
};

/** Quoted column names or expressions, and the text after FROM. */
interface RowSource {
  readonly columns: readonly string[];
  readonly from: string;
  /** For each column, the function to call on its value, if any. */
  readonly calls?: readonly (string | undefined)[];
}

/** The text around the values of a row. */
interface RowTemplate {
  readonly start: string;
  readonly separator: string;
  readonly end: string;
}

const insertInto = (target: string): RowTemplate => ({
  start: `INSERT INTO ${target} VALUES(`,
  separator: ',',
  end: ');\n',
});

const hasReplacementCharacter = (value: SqlValue): value is string =>
  typeof value === 'string' && value.includes('\ufffd');

/**
 * Invalid UTF-8 is read as U+FFFD, which could merge two keys. From the first row with that
 * character, a second cursor reads the same rows as bytes.
 */
function* dumpRows(
  engine: Engine,
  { columns, from, calls = [] }: RowSource,
  { start, separator, end }: RowTemplate,
): Generator<string> {
  const select = (list: readonly string[], offset: number) =>
    engine
      .prepare(`SELECT ${list.join(', ')} FROM ${from} LIMIT -1 OFFSET ${offset}`)
      .iterate(noBindings, true);
  // No index covers a subquery, so both cursors use the same plan and order.
  const asBytes = columns.map((column) => `CAST((SELECT ${column}) AS BLOB)`);
  let rawRows: Iterator<readonly SqlValue[]> | undefined;
  let count = 0;
  try {
    for (const row of select(columns, 0)) {
      if (rawRows === undefined && row.some(hasReplacementCharacter))
        rawRows = select(asBytes, count)[Symbol.iterator]();
      const next = rawRows?.next();
      const bytes = next?.done === false ? next.value : [];
      count += 1;
      const literals = calls.length === 0 ? row.map(shortLiteralOf) : [undefined];
      if (!literals.includes(undefined)) {
        yield start + literals.join(separator) + end;
        continue;
      }
      yield start;
      for (const [at, value] of row.entries()) {
        if (at > 0) yield separator;
        const raw = bytes[at];
        const isInvalidUtf8 =
          hasReplacementCharacter(value) && raw instanceof Uint8Array && !isUtf8(raw);
        if (calls[at]) yield `${calls[at]}(`;
        yield* isInvalidUtf8 ? textOfBytes(raw) : literalOf(value);
        if (calls[at]) yield ')';
      }
      yield end;
    }
  } finally {
    rawRows?.return?.();
  }
}

/** Whether the primary key is the rowid. Any other has an index. */
const keyIsRowidSql = `SELECT 1 FROM temp.pragma_table_xinfo(:name) WHERE pk > 0
  AND NOT EXISTS (SELECT 1 FROM temp.pragma_index_list(:name) WHERE origin = 'pk')`;

/** Other rows and full-text indexes may refer to a rowid that is not a column, so it must stay. */
function* dumpOrdinaryRows(engine: Engine, table: Table): Generator<string> {
  const { name } = table;
  const { stored, rowid } = columnsOf(engine, name);
  const keys = engine.prepare(keyIsRowidSql).all({ anonymous: [], named: { name } }, false);
  if (rowid === undefined || keys.length > 0 || !hasRowids(table))
    return yield* dumpTableRows(engine, name);
  const [quoted, order] = [quoteName(name), ` ORDER BY ${rowid}`];
  // A load numbers the rows from 1 by itself.
  const isConsecutive = `SELECT min(${rowid}) = 1 AND max(${rowid}) = count(*) FROM ${quoted}`;
  if (engine.value(isConsecutive) !== 0) return yield* dumpTableRows(engine, name, order);
  const columns = [rowid, ...stored.map(quoteName)];
  const target = `${quoted}(${columns.join(',')})`;
  yield* dumpRows(engine, { columns, from: quoted + order }, insertInto(target));
}

/** Migrations keep their progress in these. A new database has 0. */
function* dumpHeader(engine: Engine): Generator<string> {
  for (const name of ['application_id', 'user_version']) {
    const value = Number(engine.value(`PRAGMA ${name}`));
    if (value !== 0) yield `PRAGMA ${name}=${value};\n`;
  }
}

function* dumpTableRows(engine: Engine, table: string, condition = ''): Generator<string> {
  const columns = columnsOf(engine, table).stored.map(quoteName);
  if (columns.length === 0) return;
  const from = `${quoteName(table)}${condition}`;
  yield* dumpRows(engine, { columns, from }, insertInto(quoteName(table)));
}

/** `ordinary`: the ordinary tables of the dump, in lower case. */
function* dumpVirtualRows(
  engine: Engine,
  { name, virtual }: Table,
  ordinary: ReadonlySet<string>,
): Generator<string> {
  if (virtual === undefined || virtual.isDerived === true) return;
  const table = quoteName(name);
  if (virtual.module === 'fts5') {
    // Settings of a full-text index are set by inserting them.
    const from = `${quoteName(`${name}_config`)} WHERE k <> 'version' ORDER BY k`;
    yield* dumpRows(engine, { columns: ['k', 'v'], from }, insertInto(`${table}(${table}, rank)`));
  }
  const { stored, rowid } = columnsOf(engine, name);
  if (virtual.content !== undefined) {
    if (ordinary.has(virtual.content) && canRead(engine, name, stored)) {
      yield `INSERT INTO ${table}(${table}) VALUES('rebuild');\n`;
    }
    return;
  }
  if (virtual.module === 'vec0') {
    yield* dumpVectorRows(engine, table, stored, virtual);
    return;
  }
  // The first column of an R-tree is its key.
  const key = rowid === undefined || virtual.module.startsWith('rtree') ? [] : [rowid];
  const language = virtual.module === 'fts4' ? (virtual.contentRowid ?? []) : [];
  const columns = [...key, ...stored.concat(language).map(quoteName)];
  const from = `${table} ORDER BY ${columns[0]}`;
  yield* dumpRows(engine, { columns, from }, insertInto(`${table}(${columns.join(', ')})`));
}

/**
 * `table` is quoted, and the first of `stored` is its key. sqlite-vec checks the type of an
 * auxiliary column only on INSERT, so a value of another type is restored by UPDATE.
 */
function* dumpVectorRows(
  engine: Engine,
  table: string,
  stored: readonly string[],
  { vectorTypes, auxiliaryTypes }: VirtualTable,
): Generator<string> {
  const key = quoteName(stored[0] ?? 'rowid');
  const calls = stored.map((name) => vectorTypes?.get(foldCase(name)));
  const columns = stored.map((name) => {
    const [column, type] = [quoteName(name), auxiliaryTypes?.get(foldCase(name))];
    return type === undefined ? column : `iif(typeof(${column}) = '${type}', ${column}, NULL)`;
  });
  const insert = insertInto(`${table}(${stored.map(quoteName).join(', ')})`);
  yield* dumpRows(engine, { columns, from: `${table} ORDER BY ${key}`, calls }, insert);
  for (const name of stored) {
    const [column, type] = [quoteName(name), auxiliaryTypes?.get(foldCase(name))];
    if (type === undefined) continue;
    const from = `${table} WHERE typeof(${column}) NOT IN ('null', '${type}') ORDER BY ${key}`;
    const update = {
      start: `UPDATE ${table} SET ${column} = `,
      separator: ` WHERE ${key} = `,
      end: ';\n',
    };
    yield* dumpRows(engine, { columns: [column, key], from }, update);
  }
}

/** Replaces the `rebuild` command, which fails if the content comes from a virtual table. */
const refillStatement = (engine: Engine, { name }: Table): string => {
  const columns = ['rowid', ...columnsOf(engine, name).stored.map(quoteName)].join(', ');
  return `INSERT INTO ${quoteName(name)}(${columns}) SELECT ${columns} FROM ${quoteName(name)};\n`;
};

/** For a partial dump, which must not reset the counters of other tables when it is loaded. */
function* dumpCounters(engine: Engine, tables: readonly Table[]): Generator<string> {
  for (const { name } of tables) {
    const where = ` WHERE name = ${exactLiteral(name)}`;
    const rows = [...dumpTableRows(engine, 'sqlite_sequence', where)];
    if (rows.length > 0) yield* [`DELETE FROM "sqlite_sequence"${where};\n`, ...rows];
  }
}

/** The rows of sqlite_sequence and of the statistics tables. */
function* dumpSystemRows(engine: Engine, tables: readonly Table[]): Generator<string> {
  const has = (name: string): boolean => tables.some((table) => table.name === name);
  if (has('sqlite_sequence')) {
    yield 'DELETE FROM "sqlite_sequence";\n';
    yield* dumpTableRows(engine, 'sqlite_sequence');
  }
  if (!has('sqlite_stat1')) return;
  yield 'ANALYZE "sqlite_schema";\n';
  const userTablesFilter = " WHERE substr(lower(tbl), 1, 10) <> '_stockade_'";
  yield* dumpTableRows(engine, 'sqlite_stat1', userTablesFilter);
  if (has('sqlite_stat4')) yield* dumpTableRows(engine, 'sqlite_stat4', userTablesFilter);
}

/**
 * Yields the dump in chunks. The database must not change meanwhile.
 *
 * @param tableNames if not empty, dump just these tables with their indexes and triggers, and no
 * views
 * @throws CodedError `bad_request` for a table that cannot be dumped
 */
export function* dumpSql(engine: Engine, tableNames: readonly string[]): Generator<string> {
  const requestedNames = new Set(tableNames.map(foldCase));
  const isRequested = (name: string): boolean =>
    requestedNames.size === 0 || requestedNames.has(foldCase(name));
  const schema = objectsOf(engine).filter(({ table }) => !isInternalName(foldCase(table)));
  const allTables = tablesAmong(schema);
  const shadows = new Set(allTables.flatMap(({ virtual }) => virtual?.shadowTables ?? []));
  const dumpedTables = allTables
    .filter(({ name }) => !name.startsWith('sqlite_') && !shadows.has(foldCase(name)))
    .filter(({ name }) => isRequested(name))
    .sort(byName);
  // Check before the first byte, because a later error could only truncate the output.
  for (const table of dumpedTables) requireDumpable(engine, table);
  yield 'PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n';
  for (const table of dumpedTables) {
    yield scriptStatementOf(table.sql);
    if (table.virtual === undefined) yield* dumpOrdinaryRows(engine, table);
  }
  const ordinary = new Set(
    dumpedTables.flatMap(({ name, virtual }) => (virtual ? [] : [foldCase(name)])),
  );
  for (const table of dumpedTables) yield* dumpVirtualRows(engine, table, ordinary);
  if (requestedNames.size === 0) yield* dumpSystemRows(engine, allTables);
  else if (allTables.some(({ name }) => name === 'sqlite_sequence'))
    yield* dumpCounters(engine, dumpedTables);
  const views = new Set(
    schema.filter(({ type }) => type === 'view').map(({ name }) => foldCase(name)),
  );
  yield* schema
    .filter(({ type, table }) => type !== 'table' && isRequested(table))
    .filter(({ table }) => requestedNames.size === 0 || !views.has(foldCase(table)))
    .map(({ sql }) => scriptStatementOf(sql));
  if (requestedNames.size === 0) yield* dumpHeader(engine);
  yield 'COMMIT;\n';
  if (requestedNames.size > 0) return;
  // After COMMIT, because reading a view may fail or never finish.
  const virtuals = dumpedTables.filter(
    ({ virtual }) => virtual !== undefined && virtual.isDerived !== true,
  );
  const names = new Set([...views, ...virtuals.map(({ name }) => foldCase(name))]);
  for (const table of virtuals) {
    const content = table.virtual?.content;
    if (content !== undefined && names.has(content)) yield refillStatement(engine, table);
  }
}

/** Bytes of a BLOB in one chunk of its literal. */
const chunkBytes = 64 * 1024;

/** Characters of a text in one chunk of its literal. */
const chunkCharacters = 64 * 1024;

/** Even a row of 2,000 such texts is small. */
const shortLength = 1024;

const realLiteral = (value: number): string => {
  // SQLite parses an out-of-range literal as infinity.
  if (value === Number.POSITIVE_INFINITY) return '9.0e+999';
  if (value === Number.NEGATIVE_INFINITY) return '-9.0e+999';
  if (Object.is(value, -0)) return '-0.0';
  const text = String(value);
  // Like SQLite, write a decimal point before any exponent.
  if (text.includes('.')) return text;
  return text.includes('e') ? text.replace('e', '.0e') : `${text}.0`;
};

function* hexLiteral(bytes: Uint8Array): Generator<string> {
  yield "X'";
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  for (let at = 0; at < bytes.length; at += chunkBytes) {
    yield buffer.toString('hex', at, Math.min(bytes.length, at + chunkBytes)).toUpperCase();
  }
  yield "'";
}

const isHighSurrogate = (text: string, at: number): boolean => {
  const unit = text.charCodeAt(at);
  return unit >= 0xd800 && unit < 0xdc00;
};

/** Never splits a surrogate pair, so each chunk can be encoded separately. */
function* textLiteral(value: string): Generator<string> {
  yield "'";
  for (let at = 0; at < value.length;) {
    const end = at + chunkCharacters;
    const next = isHighSurrogate(value, end - 1) ? end + 1 : end;
    yield value.slice(at, next).replaceAll("'", "''");
    at = next;
  }
  yield "'";
}

/** An expression for text that no string literal can hold. */
function* textOfBytes(bytes: Uint8Array): Generator<string> {
  yield 'CAST(';
  yield* hexLiteral(bytes);
  yield ' AS TEXT)';
}

/** Stands for a carriage return, as in sqlite3's dumps. */
const returnMarker = String.raw`\r`;

/** sqlite3 drops a carriage return at the end of a line of its input, even inside a string. */
function* textWithCrLf(value: string): Generator<string> {
  if (value.includes(returnMarker)) return yield* textOfBytes(Buffer.from(value));
  yield 'replace(';
  yield* textLiteral(value.replaceAll('\r', returnMarker));
  yield `,'${returnMarker}',char(13))`;
}

/** What one chunk of a plain literal cannot stand for, or may not be the stored bytes. */
const specialText = /[\0\r\ufffd]/;

/** Undefined unless the value is of the ordinary kind. A row of those is written in one piece. */
const shortLiteralOf = (value: SqlValue): string | undefined => {
  if (typeof value === 'number') return realLiteral(value);
  if (typeof value === 'string')
    return value.length > shortLength || specialText.test(value) ? undefined : quoteString(value);
  return value instanceof Uint8Array ? undefined : String(value ?? 'NULL');
};

/** A literal that evaluates to exactly this value, in chunks. */
function* literalOf(value: SqlValue): Generator<string> {
  if (value instanceof Uint8Array) yield* hexLiteral(value);
  else if (typeof value !== 'string') yield shortLiteralOf(value) ?? '';
  // SQL text ends at a NUL.
  else if (value.includes('\0')) yield* textOfBytes(Buffer.from(value));
  else if (value.includes('\r\n')) yield* textWithCrLf(value);
  else yield* textLiteral(value);
}

/** An expression for exactly this value, as a dump writes it. */
export const exactLiteral = (value: SqlValue): string => [...literalOf(value)].join('');

/** The same for the text with these bytes, which need not be valid UTF-8. */
export const exactTextLiteral = (bytes: Buffer): string =>
  isUtf8(bytes) ? exactLiteral(bytes.toString()) : [...textOfBytes(bytes)].join('');
