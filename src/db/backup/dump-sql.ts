// A database as SQL text in rqlite's shape, piece by piece: tables by name with a line for each
// row, then indexes, views and triggers in the order of their creation. Unlike rqlite's it loads
// again when there are virtual tables: these are filled themselves, their shadow tables are not
// named.
import { type Engine, noBindings } from '#db/engine.ts';
import { unlessFailing } from '#db/machine-errors.ts';
import { folded, quoted } from '#db/names.ts';
import {
  columnsOf,
  objectsOf,
  type SchemaObject,
  type TableKind,
  tablesAmong,
} from '#db/schema-objects.ts';
import { isInternalName } from '#db/statement-class.ts';
import { tokensOf } from '#db/tokenizer.ts';
import { CodedError } from '#errors.ts';
import { literalOf } from './sql-literal.ts';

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

const unfit = (why: string): CodedError =>
  new CodedError('bad_request', `${why}, so it cannot be written as SQL`, {
    hint: 'Make a backup as a database file, or name the tables to dump.',
  });

/** Better no dump than one that does not load. */
const requireFit = (engine: Engine, { name, virtual }: Table): void => {
  if (virtual?.content === '') throw unfit(`the full-text index ${name} keeps no text`);
  const { computed } = columnsOf(engine, name);
  if (computed.length > 0 && !canRead(engine, name, computed)) {
    throw unfit(`the table ${name} has a row for which a generated column fails`);
  }
};

function* rowsOf(engine: Engine, select: string, insert: string): Generator<string> {
  for (const row of engine.prepare(select).iterate(noBindings, true)) {
    yield `${insert} VALUES(`;
    for (const [at, value] of row.entries()) {
      if (at > 0) yield ',';
      yield* literalOf(value);
    }
    yield ');\n';
  }
}

function* plainRows(engine: Engine, table: string, condition = ''): Generator<string> {
  const columns = columnsOf(engine, table).stored.map(quoted);
  if (columns.length === 0) return;
  const select = `SELECT ${columns.join(', ')} FROM ${quoted(table)}${condition}`;
  yield* rowsOf(engine, select, `INSERT INTO ${quoted(table)}`);
}

/** `ordinary`: the ordinary tables of the dump, in lower case. */
function* virtualRows(
  engine: Engine,
  { name, virtual }: Table,
  ordinary: ReadonlySet<string>,
): Generator<string> {
  if (virtual === undefined) return;
  const table = quoted(name);
  if (virtual.module === 'fts5') {
    // Settings of a full-text index are set by inserting them.
    const select = `SELECT k, v FROM ${quoted(`${name}_config`)} WHERE k <> 'version' ORDER BY k`;
    yield* rowsOf(engine, select, `INSERT INTO ${table}(${table}, rank)`);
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
  const columns = [...key, ...stored.map(quoted)].join(', ');
  const select = `SELECT ${columns} FROM ${table} ORDER BY 1`;
  yield* rowsOf(engine, select, `INSERT INTO ${table}(${columns})`);
}

/** As `rebuild`, which fails where a virtual table is read. */
const refillOf = (engine: Engine, { name }: Table): string => {
  const columns = ['rowid', ...columnsOf(engine, name).stored.map(quoted)].join(', ');
  return `INSERT INTO ${quoted(name)}(${columns}) SELECT ${columns} FROM ${quoted(name)};\n`;
};

/** SQLite's own tables, which are there only once others are. */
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
 * The pieces of the dump of what this connection sees; it must not change meanwhile. With `only`
 * just these tables, with their indexes and triggers; views need others and are left out then.
 *
 * @throws CodedError `bad_request` for a table that cannot be read back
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
  // Before the first byte: an error behind it could only cut the text off.
  for (const table of shown) requireFit(engine, table);
  yield 'PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n';
  for (const table of shown) {
    yield statementOf(table);
    if (table.virtual === undefined) yield* plainRows(engine, table.name);
  }
  const ordinary = new Set(shown.flatMap(({ name, virtual }) => (virtual ? [] : [folded(name)])));
  for (const table of shown) yield* virtualRows(engine, table, ordinary);
  if (wanted.size === 0) yield* ownRows(engine, all);
  const views = new Set(
    schema.filter(({ type }) => type === 'view').map(({ name }) => folded(name)),
  );
  yield* schema
    .filter(({ type, table }) => type !== 'table' && isWanted(table))
    .filter(({ table }) => wanted.size === 0 || !views.has(folded(table)))
    .map(statementOf);
  yield 'COMMIT;\n';
  if (wanted.size > 0) return;
  // Nobody knows whether a view can be read, or ever ends: the data do not depend on it.
  const virtuals = shown.filter(({ virtual }) => virtual !== undefined);
  const names = new Set([...views, ...virtuals.map(({ name }) => folded(name))]);
  for (const table of virtuals) {
    const content = table.virtual?.content;
    if (content !== undefined && names.has(content)) yield refillOf(engine, table);
  }
}
