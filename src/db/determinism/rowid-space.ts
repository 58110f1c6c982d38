// Keeps rowids away from their maximum. After 2^63 - 1, SQLite either picks rowids at random, so
// that replicas diverge, or reports SQLITE_FULL, which would stop every node.
//
// Checking after the statement is too late, because the row may be gone by then. Instead, TEMP
// check triggers reject the row. They fire before ordinary triggers and are not stored in the file.
// Shadow tables get them too, since full-text and R-tree tables allocate rowids there.

import { foldCase, quoteName, quoteString, rowidNames } from '#db/sql/names.ts';
import { createdKind } from '#db/sql/schema-rules.ts';
import type { ParsedStatement } from '#db/sql/statement-text.ts';
import { keywordOf, nameOf, tokensOf } from '#db/sql/tokenizer.ts';
import {
  type Engine,
  type EngineStatement,
  noBindings,
  type SqlError,
  type SqlValue,
} from '#db/sqlite/connection.ts';
import { hasRowids, type SchemaObject, tablesOf } from '#db/sqlite/schema-objects.ts';
import { rowTriggerPrefix, timeTriggerPrefix, timeTriggersOf } from './stored-times.ts';
import { changeTemporaryTriggers } from './temporary-triggers.ts';

/**
 * Exclusive upper limit on rowids: 2^63 - 2^32. It rejects one random 63-bit id in two billion, and
 * leaves more rowids than one statement can allocate.
 */
export const rowidLimit = 9_223_372_032_559_808_512n;

const message = `rowid_space_exhausted: rowids end at ${rowidLimit - 1n}`;

/** Code of the error that {@link rowidErrorFrom} makes. */
export const rowidsExhausted = 'ROWIDS_EXHAUSTED';

/** The error of a statement that a check trigger aborted. */
export const rowidError: SqlError = { code: rowidsExhausted, message };

/**
 * Translates the generic error that SQLite reports when a shadow table's check trigger fires. The
 * virtual table keeps its earlier changes, so the caller must roll the statement back.
 */
export const rowidErrorFrom = (error: SqlError): SqlError =>
  error.code === 'SQLITE_CONSTRAINT_TRIGGER' && error.message === 'constraint failed'
    ? rowidError
    : error;

/** Called by check triggers, because `OR IGNORE` on a virtual table suppresses their error. */
const refusalFunction = '_stockade_refused';

/**
 * Call before creating check triggers. The returned function reports whether one on a shadow table
 * has fired since its previous call.
 */
export const watchCheckTriggers = (engine: Engine): (() => boolean) => {
  let refusals = 0;
  engine.define(refusalFunction, 0, { deterministic: false, call: () => ++refusals });
  return () => {
    const hasRefused = refusals > 0;
    refusals = 0;
    return hasRefused;
  };
};

const isUserTable = (name: string): boolean => !/^(?:sqlite|_stockade)_/i.test(name);

/**
 * User tables, and for each virtual table one shadow table that receives every rowid. A trigger
 * there has a cost: the index is flushed after each row.
 */
const checkedTables = (engine: Engine): ReturnType<typeof tablesOf> => {
  const tables = tablesOf(engine);
  const checkedShadows = new Set(
    tables.flatMap(({ name, virtual }) =>
      // Both have AUTOINCREMENT, and a user can change its counter.
      virtual?.module === 'vec0'
        ? [`${foldCase(name)}_rowids`, `${foldCase(name)}_chunks`]
        : virtual?.shadowTables.findLast((shadow) => /_(?:content|docsize|rowid)$/.test(shadow)),
    ),
  );
  return tables.filter(({ kind, name }) =>
    kind === 'table' ? isUserTable(name) : checkedShadows.has(foldCase(name)),
  );
};

/** Selects a table's name, SQL, column names and INTEGER PRIMARY KEY. */
const tableInfoSql = `SELECT :name, :sql,
  (SELECT group_concat(lower(name), char(0)) FROM temp.pragma_table_xinfo(:name, :schema)),
  (SELECT max(name) FROM temp.pragma_table_info(:name, :schema) WHERE pk > 0 AND upper(type) = 'INTEGER'
    HAVING count(*) = 1)`;

const triggersSql = "SELECT name, sql FROM sqlite_temp_schema WHERE type = 'trigger'";

const temporaryTablesSql = "SELECT name, sql FROM sqlite_temp_schema WHERE type = 'table'";

const triggerPrefix = '_stockade_rowids_';

const hasAutoincrement = (sql: string): boolean =>
  /autoincrement/i.test(sql) &&
  tokensOf(sql).some((token) => keywordOf(sql, token) === 'AUTOINCREMENT');

type Triggers = ReadonlyMap<string, string>;

/** A table's check triggers by name. Their SQL omits `TEMP`, as SQLite stores it. */
const buildTriggers = (
  [name, sql, columns, primaryKey]: readonly SqlValue[],
  isShadow: boolean,
  schema: string,
): Triggers => {
  const table = String(name);
  const columnNames = String(columns).split('\0');
  const key = typeof primaryKey === 'string' ? primaryKey : undefined;
  // Without an alias or a key, a statement cannot choose the rowid.
  const rowid = rowidNames.find((alias) => !columnNames.includes(alias)) ?? key;
  if (rowid === undefined) return new Map();
  // UPDATE OF matches the names in the SET clause literally.
  const updateColumns = [...(key === undefined ? [] : [key]), ...rowidNames]
    .map(quoteName)
    .join(', ');
  // Only for shadow tables, because the call lengthens every INSERT.
  const refusalCall = isShadow ? ` WHERE ${refusalFunction}()` : '';
  const defineTrigger = (
    event: string,
    kind: string,
    extraCondition = '',
  ): readonly [string, string] => {
    const body = `WHEN new.${quoteName(rowid)} >= ${rowidLimit}${extraCondition} BEGIN SELECT RAISE(ABORT, '${message}')${refusalCall}; END`;
    const trigger = `${triggerPrefix}${schema}_${kind}_${table}`;
    const text = `CREATE TRIGGER ${quoteName(trigger)} ${event} ON ${schema}.${quoteName(table)} ${body}`;
    return [trigger, text];
  };
  // SQLite evaluates the rowid separately for the trigger and the row, so random() can slip by.
  const counterExhausted = ` OR (SELECT seq FROM ${schema}.sqlite_sequence
    WHERE name = ${quoteString(table)}) >= ${rowidLimit}`;
  return new Map([
    defineTrigger('AFTER INSERT', 'insert'),
    // BEFORE, because a trigger fired by a cascade could end the statement and keep the row.
    defineTrigger(`BEFORE UPDATE OF ${updateColumns}`, 'update'),
    // AUTOINCREMENT advances even for a row that a conflict clause skips.
    ...(hasAutoincrement(String(sql))
      ? [defineTrigger('BEFORE INSERT', 'before', counterExhausted)]
      : []),
  ]);
};

/** A table's check triggers and the inputs from which they were built. */
interface CachedTriggers {
  readonly sql: string;
  readonly isShadow: boolean;
  readonly triggers: Triggers;
}

/** Cached per connection, because DDL usually changes one table of many. */
const triggerCache = new WeakMap<Engine, Map<string, CachedTriggers>>();

const tableStatements = new WeakMap<Engine, EngineStatement>();

const triggersFor = (
  engine: Engine,
  table: SchemaObject,
  isShadow = false,
  schema = 'main',
): Triggers => {
  if (!hasRowids(table)) return new Map();
  const { name, sql } = table;
  const statement = tableStatements.get(engine) ?? engine.prepare(tableInfoSql);
  tableStatements.set(engine, statement);
  const [row = []] = statement.all({ anonymous: [], named: { name, sql, schema } }, false);
  return buildTriggers(row, isShadow, schema);
};

const requiredTriggers = (engine: Engine): Map<string, string> => {
  const oldCache = triggerCache.get(engine);
  const newCache = new Map<string, CachedTriggers>();
  const required = new Map(timeTriggersOf(engine));
  for (const table of checkedTables(engine)) {
    const { name, sql } = table;
    const cached = oldCache?.get(name);
    const isShadow = table.kind === 'shadow';
    const isCurrent = cached?.sql === sql && cached.isShadow === isShadow;
    const entry = isCurrent
      ? cached
      : { sql, isShadow, triggers: triggersFor(engine, table, isShadow) };
    newCache.set(name, entry);
    for (const [trigger, text] of entry.triggers) required.set(trigger, text);
  }
  triggerCache.set(engine, newCache);
  for (const [name, sql] of engine.prepare(temporaryTablesSql).all(noBindings, false)) {
    const table = { type: 'table', name: String(name), sql: String(sql) };
    if (!isUserTable(table.name)) continue;
    for (const [trigger, text] of triggersFor(engine, table, false, 'temp'))
      required.set(trigger, text);
  }
  return required;
};

/** Creates missing rowid and time check triggers and `rowTriggers`, and drops obsolete ones. */
export const syncCheckTriggers = (engine: Engine, rowTriggers: Triggers = new Map()): void =>
  setTriggers(engine, new Map([...requiredTriggers(engine), ...rowTriggers]));

/** Drops all check triggers, so that `syncCheckTriggers` creates them in schema order. */
export const dropCheckTriggers = (engine: Engine): void => setTriggers(engine, new Map());

const ownPrefixes = [triggerPrefix, timeTriggerPrefix, rowTriggerPrefix];

const setTriggers = (engine: Engine, missing: Map<string, string>): void => {
  const present = engine.prepare(triggersSql).all(noBindings, false);
  const obsolete: string[] = [];
  for (const [stored, sql] of present) {
    const name = String(stored);
    if (missing.get(name) === sql) missing.delete(name);
    else if (ownPrefixes.some((prefix) => name.startsWith(prefix))) obsolete.push(name);
  }
  changeTemporaryTriggers(engine, obsolete, missing);
};

/** Creates the rowid check triggers for new objects only. None may be a shadow table. */
export const addCheckTriggers = (engine: Engine, added: readonly SchemaObject[]): void => {
  for (const table of added) {
    if (table.type !== 'table' || !isUserTable(table.name)) continue;
    const triggers = triggersFor(engine, table);
    triggerCache.get(engine)?.set(table.name, { sql: table.sql, isShadow: false, triggers });
    changeTemporaryTriggers(engine, [], triggers);
  }
};

const statementStart = /^(?:SELECT|VALUES|WITH|INSERT|REPLACE|UPDATE|DELETE)$/;

/**
 * The SQL to run for a statement. A user's TEMP trigger may fire before the check trigger and keep
 * the row, for example by RAISE(IGNORE), so the check is added to its WHEN clause.
 */
export const withRowidCheck = (parsed: ParsedStatement): string => {
  const { text, tokens } = parsed;
  if (createdKind(parsed) !== 'TRIGGER') return text;
  const keywords = tokens.map((token) => keywordOf(text, token));
  const on = keywords.indexOf('ON');
  if (keywords[on - 2] !== 'AFTER' || keywords[on - 1] !== 'INSERT') return text;
  const isInTemp = tokens[on - 4]?.kind === 'dot' && nameOf(text, tokens[on - 5]) === 'temp';
  if (keywords[1] === 'TRIGGER' && !isInTemp) return text;
  // BEGIN can also be a name.
  const begin = tokens.find(
    (_token, at) =>
      at > on && keywords[at] === 'BEGIN' && statementStart.test(keywords[at + 1] ?? ''),
  );
  if (begin === undefined) return text;
  const when = tokens.find(({ start }, at) => keywords[at] === 'WHEN' && start < begin.start);
  const condition = when === undefined ? '1' : text.slice(when.end, begin.start);
  return `${text.slice(0, (when ?? begin).start)} WHEN CASE WHEN last_insert_rowid() >= ${rowidLimit}
    THEN RAISE(ABORT, '${message}') ELSE (${condition}) END ${text.slice(begin.start)}`;
};
