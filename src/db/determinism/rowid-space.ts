// Keeps tables away from the end of the rowids. Behind the largest one, 2^63 - 1, SQLite draws
// rowids from its own generator, differently on each replica, or reports a full disk, which would
// stop them all; and a row that reached it may be gone again before its statement ends. So the row
// itself is refused, by triggers of this connection that fire before any of a user's: temporary
// ones, so that they are in no file and no snapshot. Shadow tables have them too, because that is
// where full-text and R-tree tables take their rowids from.

import {
  type Engine,
  type EngineStatement,
  noBindings,
  type SqlError,
  type SqlValue,
} from '#db/sqlite/connection.ts';
import { hasRowids, type SchemaObject, tablesOf } from '#db/sqlite/schema-objects.ts';
import { folded, literal, quoted, rowidNames } from '#sql/names.ts';
import { keywordOf, tokensOf } from '#sql/tokenizer.ts';
import { timeGuardPrefix, timeGuardsOf } from './stored-times.ts';

/**
 * No rowid is this large: 2^63 - 2^32. One random 63-bit number in two thousand million is; and no
 * statement inserts so many rows that it passes the end from below without a rowid of its choice.
 */
export const rowidEnd = 9_223_372_032_559_808_512n;

/** What a statement is told that wanted such a rowid. */
const message = `rowid_space_exhausted: rowids end at ${rowidEnd - 1n}`;

/** Code of the error that {@link rowidErrorFrom} makes. */
export const rowidsExhausted = 'ROWIDS_EXHAUSTED';

/** The error of a statement that a guard has stopped. */
export const rowidError: SqlError = { code: rowidsExhausted, message };

/**
 * The error for users: when a guard of a shadow table fires SQLite says only that some constraint
 * failed, and keeps what the virtual table had stored before. Whoever ran the statement undoes it.
 */
export const rowidErrorFrom = (error: SqlError): SqlError =>
  error.code === 'SQLITE_CONSTRAINT_TRIGGER' && error.message === 'constraint failed'
    ? rowidError
    : error;

/** Guards call it as they refuse: a virtual table lets `OR IGNORE` swallow their error. */
const noteRefusal = '_stockade_refused';

/** Before any guard is made; gives the question whether one has refused since it was last asked. */
export const watchCheckTriggers = (engine: Engine): (() => boolean) => {
  let refusals = 0;
  engine.define(noteRefusal, 0, { deterministic: false, call: () => ++refusals });
  return () => {
    const hasRefused = refusals > 0;
    refusals = 0;
    return hasRefused;
  };
};

const isOfUsers = (name: string): boolean => !/^(?:sqlite|_stockade)_/i.test(name);

/**
 * Tables of users, and of each virtual table one shadow table that every rowid passes through; a
 * guard costs there that the index is written row by row.
 */
const guardedTables = (engine: Engine): ReturnType<typeof tablesOf> => {
  const tables = tablesOf(engine);
  const passed = new Set(
    tables.map(({ virtual }) =>
      virtual?.made.findLast((name) => /_(?:content|docsize|rowid)$/.test(name)),
    ),
  );
  return tables.filter(({ kind, name }) =>
    kind === 'table' ? isOfUsers(name) : passed.has(folded(name)),
  );
};

/** Of a table its name and text, the names of its columns, and the INTEGER PRIMARY KEY. */
const tableText = `SELECT :name, :sql,
  (SELECT group_concat(lower(name), char(0)) FROM temp.pragma_table_xinfo(:name, :schema)),
  (SELECT max(name) FROM temp.pragma_table_info(:name, :schema) WHERE pk > 0 AND upper(type) = 'INTEGER'
    HAVING count(*) = 1)`;

const guardsText = "SELECT name, sql FROM sqlite_temp_schema WHERE type = 'trigger'";

const temporaryTablesText = "SELECT name, sql FROM sqlite_temp_schema WHERE type = 'table'";

const guardPrefix = '_stockade_rowids_';

const increments = (sql: string): boolean =>
  /autoincrement/i.test(sql) &&
  tokensOf(sql).some((token) => keywordOf(sql, token) === 'AUTOINCREMENT');

type Guards = ReadonlyMap<string, string>;

/** The triggers of a table, by name, without `TEMP`: as SQLite keeps their text. */
const guardsOf = (
  [name, sql, columns, primaryKey]: readonly SqlValue[],
  isShadow: boolean,
  schema: string,
): Guards => {
  const table = String(name);
  const hidden = String(columns).split('\0');
  const key = typeof primaryKey === 'string' ? primaryKey : undefined;
  // Without an alias and without a key nobody can choose a rowid.
  const rowid = rowidNames.find((word) => !hidden.includes(word)) ?? key;
  if (rowid === undefined) return new Map();
  // SQLite compares these with the words of the SET clause, whatever they mean.
  const words = [...(key === undefined ? [] : [key]), ...rowidNames].map(quoted).join(', ');
  // Only there: a call makes the program of each INSERT longer.
  const noted = isShadow ? ` WHERE ${noteRefusal}()` : '';
  const made = (event: string, kind: string, besides = ''): readonly [string, string] => {
    const body = `WHEN new.${quoted(rowid)} >= ${rowidEnd}${besides} BEGIN SELECT RAISE(ABORT, '${message}')${noted}; END`;
    const trigger = `${guardPrefix}${schema}_${kind}_${table}`;
    const text = `CREATE TRIGGER ${quoted(trigger)} ${event} ON ${schema}.${quoted(table)} ${body}`;
    return [trigger, text];
  };
  // SQLite computes a rowid once for the trigger and once for the row: random() gets one past it.
  const usedUp = ` OR (SELECT seq FROM ${schema}.sqlite_sequence
    WHERE name = ${literal(table)}) >= ${rowidEnd}`;
  return new Map([
    made('AFTER INSERT', 'insert'),
    // Before foreign keys cascade: a trigger behind them could end the statement and keep the row.
    made(`BEFORE UPDATE OF ${words}`, 'update'),
    // Its sequence goes up even for a row that a conflict clause leaves out.
    ...(increments(String(sql)) ? [made('BEFORE INSERT', 'before', usedUp)] : []),
  ]);
};

/** The guards of one table, and all that they follow from. */
interface KnownGuards {
  readonly sql: string;
  readonly isShadow: boolean;
  readonly guards: Guards;
}

/** Of each connection: a schema of a thousand tables mostly changes by one. */
const knownGuards = new WeakMap<Engine, Map<string, KnownGuards>>();

const tableStatements = new WeakMap<Engine, EngineStatement>();

const guardsFor = (
  engine: Engine,
  table: SchemaObject,
  isShadow = false,
  schema = 'main',
): Guards => {
  if (!hasRowids(table)) return new Map();
  const { name, sql } = table;
  const statement = tableStatements.get(engine) ?? engine.prepare(tableText);
  tableStatements.set(engine, statement);
  const [row = []] = statement.all({ anonymous: [], named: { name, sql, schema } }, false);
  return guardsOf(row, isShadow, schema);
};

const wantedGuards = (engine: Engine): Map<string, string> => {
  const before = knownGuards.get(engine);
  const known = new Map<string, KnownGuards>();
  const wanted = new Map(timeGuardsOf(engine));
  for (const table of guardedTables(engine)) {
    const { name, sql } = table;
    const had = before?.get(name);
    const isShadow = table.kind === 'shadow';
    const isKnown = had?.sql === sql && had.isShadow === isShadow;
    const one = isKnown ? had : { sql, isShadow, guards: guardsFor(engine, table, isShadow) };
    known.set(name, one);
    for (const [trigger, text] of one.guards) wanted.set(trigger, text);
  }
  knownGuards.set(engine, known);
  for (const [name, sql] of engine.prepare(temporaryTablesText).all(noBindings, false)) {
    const table = { type: 'table', name: String(name), sql: String(sql) };
    if (!isOfUsers(table.name)) continue;
    for (const [trigger, text] of guardsFor(engine, table, false, 'temp'))
      wanted.set(trigger, text);
  }
  return wanted;
};

const making = (text: string): string => text.replace('CREATE', 'CREATE TEMP');

/** Makes the guards that the schema wants and are missing, and drops those of other tables. */
export const syncCheckTriggers = (engine: Engine): void => setGuards(engine, wantedGuards(engine));

/** Drops all guards, so that `syncCheckTriggers` creates them in the order of the schema. */
export const dropCheckTriggers = (engine: Engine): void => setGuards(engine, new Map());

const setGuards = (engine: Engine, missing: Map<string, string>): void => {
  const present = engine.prepare(guardsText).all(noBindings, false);
  const changes: string[] = [];
  for (const [stored, sql] of present) {
    const name = String(stored);
    if (missing.get(name) === sql) missing.delete(name);
    else if (name.startsWith(guardPrefix) || name.startsWith(timeGuardPrefix))
      changes.push(`DROP TRIGGER temp.${quoted(name)}`);
  }
  for (const text of missing.values()) changes.push(making(text));
  if (changes.length > 0) engine.executeUndefended(changes.join(';\n'));
};

/** The same where all had their guards, and nothing but these was added: no shadow table. */
export const addCheckTriggers = (engine: Engine, added: readonly SchemaObject[]): void => {
  for (const table of added) {
    if (table.type !== 'table' || !isOfUsers(table.name)) continue;
    const guards = guardsFor(engine, table);
    knownGuards.get(engine)?.set(table.name, { sql: table.sql, isShadow: false, guards });
    if (guards.size > 0) engine.execute([...guards.values()].map(making).join(';\n'));
  }
};
