// Writes a database as SQL text in rqlite's layout: tables by name with one line per row, then
// indexes, views and triggers in creation order. Unlike rqlite, it dumps the rows of virtual tables
// instead of their shadow tables, so that the dump loads again.

import { isUtf8 } from 'node:buffer';
import { type Engine, noBindings, type SqlValue } from '#db/sqlite/connection.ts';
import { unlessFailing } from '#db/sqlite/machine-errors.ts';
import {
  columnsOf,
  objectsOf,
  type SchemaObject,
  type TableKind,
  tablesAmong,
} from '#db/sqlite/schema-objects.ts';
import { CodedError } from '#errors.ts';
import { folded, literal, quoted } from '#sql/names.ts';
import { isInternalName } from '#sql/statement-class.ts';
import { tokensOf } from '#sql/tokenizer.ts';

type Table = SchemaObject & TableKind;

const byName = (left: Table, right: Table): number =>
  Buffer.compare(Buffer.from(left.name), Buffer.from(right.name));

/** A comment at its end would swallow the semicolon. */
const statementOf = ({ sql }: SchemaObject): string =>
  `${sql.slice(0, tokensOf(sql).at(-1)?.end)};\n`;

const canRead = (engine: Engine, table: string, columns: readonly string[]): boolean => {
  const counts = columns.map((column) => `count(${quoted(column)})`).join(', ');
  return unlessFailing(() => engine.value(`SELECT ${counts} FROM ${quoted(table)}`)) !== undefined;
};

const unfit = (reason: string): CodedError =>
  new CodedError('bad_request', `${reason}, so it cannot be written as SQL`, {
    hint: 'Make a backup as a database file, or name the tables to dump.',
  });

/** A NOT NULL column that holds NULL, as an edit of sqlite_schema can leave it. */
const columnWithNull = (engine: Engine, table: string): SqlValue | undefined => {
  const cases = engine
    .prepare('SELECT name FROM temp.pragma_table_xinfo(?) WHERE "notnull"')
    .all({ anonymous: [table] }, false)
    // SQLite would optimize IS NULL away.
    .map(([name]) => `WHEN typeof(${quoted(String(name))}) THEN ${literal(String(name))}`);
  if (cases.length === 0) return undefined;
  const column = `CASE 'null' ${cases.join(' ')} END`;
  return engine.value(`SELECT ${column} FROM ${quoted(table)} WHERE ${column} NOTNULL LIMIT 1`);
};

/** Refuses a table whose dump would not load. */
const requireFit = (engine: Engine, { name, virtual }: Table): void => {
  if (virtual?.isDerived === true) return;
  if (virtual?.content === '') throw unfit(`the full-text index ${name} is contentless`);
  const { computed } = columnsOf(engine, name);
  if (computed.length > 0 && !canRead(engine, name, computed)) {
    throw unfit(`the table ${name} has a row for which a generated column fails`);
  }
  const column = columnWithNull(engine, name);
  if (typeof column === 'string') {
    throw unfit(`the table ${name} has NULL in its NOT NULL column ${column}`);
  }
};

/** Quoted column names, and the text after FROM. */
interface Selected {
  readonly columns: readonly string[];
  readonly from: string;
}

const mayBeReplaced = (value: SqlValue): value is string =>
  typeof value === 'string' && value.includes('\ufffd');

/**
 * Invalid UTF-8 is read as U+FFFD, which could merge two keys. From the first row with that
 * character, a second cursor reads the same rows as bytes.
 */
function* rowsOf(engine: Engine, { columns, from }: Selected, insert: string): Generator<string> {
  const select = (list: readonly string[], offset: number) =>
    engine
      .prepare(`SELECT ${list.join(', ')} FROM ${from} LIMIT -1 OFFSET ${offset}`)
      .iterate(noBindings, true);
  // No index covers a subquery, so both cursors use the same plan and order.
  const asBytes = columns.map((column) => `CAST((SELECT ${column}) AS BLOB)`);
  let stored: Iterator<readonly SqlValue[]> | undefined;
  let count = 0;
  try {
    for (const row of select(columns, 0)) {
      if (stored === undefined && row.some(mayBeReplaced))
        stored = select(asBytes, count)[Symbol.iterator]();
      const next = stored?.next();
      const bytes = next?.done === false ? next.value : [];
      count += 1;
      yield `${insert} VALUES(`;
      for (const [at, value] of row.entries()) {
        if (at > 0) yield ',';
        const raw = bytes[at];
        const isBroken = mayBeReplaced(value) && raw instanceof Uint8Array && !isUtf8(raw);
        yield* isBroken ? textOfBytes(raw) : literalOf(value);
      }
      yield ');\n';
    }
  } finally {
    stored?.return?.();
  }
}

function* plainRows(engine: Engine, table: string, condition = ''): Generator<string> {
  const columns = columnsOf(engine, table).stored.map(quoted);
  if (columns.length === 0) return;
  const from = `${quoted(table)}${condition}`;
  yield* rowsOf(engine, { columns, from }, `INSERT INTO ${quoted(table)}`);
}

/** `ordinary`: the ordinary tables of the dump, in lower case. */
function* virtualRows(
  engine: Engine,
  { name, virtual }: Table,
  ordinary: ReadonlySet<string>,
): Generator<string> {
  if (virtual === undefined || virtual.isDerived === true) return;
  const table = quoted(name);
  if (virtual.module === 'fts5') {
    // Settings of a full-text index are set by inserting them.
    const from = `${quoted(`${name}_config`)} WHERE k <> 'version' ORDER BY k`;
    yield* rowsOf(engine, { columns: ['k', 'v'], from }, `INSERT INTO ${table}(${table}, rank)`);
  }
  const { stored, rowid } = columnsOf(engine, name);
  if (virtual.content !== undefined) {
    if (ordinary.has(virtual.content) && canRead(engine, name, stored)) {
      yield `INSERT INTO ${table}(${table}) VALUES('rebuild');\n`;
    }
    return;
  }
  // The first column of an R-tree is its rowid.
  const key = rowid === undefined || virtual.module.startsWith('rtree') ? [] : [rowid];
  const language = virtual.module === 'fts4' ? (virtual.contentRowid ?? []) : [];
  const columns = [...key, ...stored.concat(language).map(quoted)];
  const from = `${table} ORDER BY ${columns[0]}`;
  yield* rowsOf(engine, { columns, from }, `INSERT INTO ${table}(${columns.join(', ')})`);
}

/** Replaces the `rebuild` command, which fails if the content comes from a virtual table. */
const refillOf = (engine: Engine, { name }: Table): string => {
  const columns = ['rowid', ...columnsOf(engine, name).stored.map(quoted)].join(', ');
  return `INSERT INTO ${quoted(name)}(${columns}) SELECT ${columns} FROM ${quoted(name)};\n`;
};

/** For a partial dump, which must not reset the counters of other tables when it is loaded. */
function* countersOf(engine: Engine, tables: readonly Table[]): Generator<string> {
  for (const { name } of tables) {
    const where = ` WHERE name = ${[...literalOf(name)].join('')}`;
    const rows = [...plainRows(engine, 'sqlite_sequence', where)];
    if (rows.length > 0) yield* [`DELETE FROM "sqlite_sequence"${where};\n`, ...rows];
  }
}

/** The rows of sqlite_sequence and of the statistics tables. */
function* ownRows(engine: Engine, tables: readonly Table[]): Generator<string> {
  const has = (name: string): boolean => tables.some((table) => table.name === name);
  if (has('sqlite_sequence')) {
    yield 'DELETE FROM "sqlite_sequence";\n';
    yield* plainRows(engine, 'sqlite_sequence');
  }
  if (!has('sqlite_stat1')) return;
  yield 'ANALYZE "sqlite_schema";\n';
  const ofUsers = " WHERE substr(lower(tbl), 1, 10) <> '_stockade_'";
  yield* plainRows(engine, 'sqlite_stat1', ofUsers);
  if (has('sqlite_stat4')) yield* plainRows(engine, 'sqlite_stat4', ofUsers);
}

/**
 * Yields the dump in chunks. The database must not change meanwhile.
 *
 * @param only if not empty, dump just these tables with their indexes and triggers, and no views
 * @throws CodedError `bad_request` for a table that cannot be dumped
 */
export function* dumpSql(engine: Engine, only: readonly string[]): Generator<string> {
  const wanted = new Set(only.map(folded));
  const isWanted = (name: string): boolean => wanted.size === 0 || wanted.has(folded(name));
  const schema = objectsOf(engine).filter(({ table }) => !isInternalName(folded(table)));
  const all = tablesAmong(schema);
  const shadows = new Set(all.flatMap(({ virtual }) => virtual?.made ?? []));
  const shown = all
    .filter(({ name }) => !name.startsWith('sqlite_') && !shadows.has(folded(name)))
    .filter(({ name }) => isWanted(name))
    .sort(byName);
  // Check before the first byte, because a later error could only truncate the output.
  for (const table of shown) requireFit(engine, table);
  yield 'PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n';
  for (const table of shown) {
    yield statementOf(table);
    if (table.virtual === undefined) yield* plainRows(engine, table.name);
  }
  const ordinary = new Set(shown.flatMap(({ name, virtual }) => (virtual ? [] : [folded(name)])));
  for (const table of shown) yield* virtualRows(engine, table, ordinary);
  if (wanted.size === 0) yield* ownRows(engine, all);
  else if (all.some(({ name }) => name === 'sqlite_sequence')) yield* countersOf(engine, shown);
  const views = new Set(
    schema.filter(({ type }) => type === 'view').map(({ name }) => folded(name)),
  );
  yield* schema
    .filter(({ type, table }) => type !== 'table' && isWanted(table))
    .filter(({ table }) => wanted.size === 0 || !views.has(folded(table)))
    .map(statementOf);
  yield 'COMMIT;\n';
  if (wanted.size > 0) return;
  // After COMMIT, because reading a view may fail or never finish.
  const virtuals = shown.filter(
    ({ virtual }) => virtual !== undefined && virtual.isDerived !== true,
  );
  const names = new Set([...views, ...virtuals.map(({ name }) => folded(name))]);
  for (const table of virtuals) {
    const content = table.virtual?.content;
    if (content !== undefined && names.has(content)) yield refillOf(engine, table);
  }
}

/** Bytes of a BLOB in one chunk of its literal. */
const chunkBytes = 64 * 1024;

/** Characters of a text in one chunk of its literal. */
const chunkCharacters = 64 * 1024;

const realLiteral = (value: number): string => {
  // SQLite parses an out-of-range literal as infinity.
  if (value === Number.POSITIVE_INFINITY) return '9.0e+999';
  if (value === Number.NEGATIVE_INFINITY) return '-9.0e+999';
  if (Object.is(value, -0)) return '-0.0';
  const text = String(value);
  // Like SQLite, write a decimal point before any exponent.
  return text.includes('.') ? text : text.replace(/^(-?\d+)/, '$1.0');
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
  for (let at = 0; at < value.length; ) {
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

/** A literal that evaluates to exactly this value, in chunks. */
export function* literalOf(value: SqlValue): Generator<string> {
  if (value === null) yield 'NULL';
  else if (typeof value === 'bigint') yield value.toString();
  else if (typeof value === 'number') yield realLiteral(value);
  else if (value instanceof Uint8Array) yield* hexLiteral(value);
  else if (!value.includes('\0')) yield* textLiteral(value);
  // SQL text ends at a NUL.
  else yield* textOfBytes(Buffer.from(value));
}
