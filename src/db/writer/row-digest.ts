// A digest of the rows that an entry changes. A statement can have the same outcome on two SQLite
// builds and store different values, so entries carry this digest while the members' builds differ.
//
// TEMP triggers report each changed row. They can change the order in which an UPDATE visits rows,
// so the entry decides whether they exist, not the node. What no trigger reports is read back after
// the statement. The digest depends on the order of changes, and includes those that a savepoint
// undoes: a needless difference only costs a snapshot.

import { createHash, type Hash } from 'node:crypto';
import { rowTriggerPrefix } from '#db/determinism/stored-times.ts';
import { foldCase, quoteName, quoteString } from '#db/sql/names.ts';
import { createdKind } from '#db/sql/schema-rules.ts';
import type { ParsedStatement } from '#db/sql/statement-text.ts';
import { keywordOf, nameOf, tokensOf } from '#db/sql/tokenizer.ts';
import { columnChangeOf } from '#db/sqlite/alter-column.ts';
import { type Engine, noBindings, type SqlValue } from '#db/sqlite/connection.ts';
import { ignoreStatementError } from '#db/sqlite/machine-errors.ts';
import { columnsOf, hasRowids, tablesOf } from '#db/sqlite/schema-objects.ts';

type Table = ReturnType<typeof tablesOf>[number];
type Row = readonly SqlValue[];

const digestBytes = 16;

/** sqlite-vec updates rows in place, unseen by triggers. Its table is read up to this size. */
const updatedVectorsBytesMax = 4 * 1024 * 1024;

/** A table may have 2,000 columns, but a function only 1,000 arguments. */
const valuesPerCall = 500;

/** Receives the values of a changed row. */
const rowFunction = '_stockade_row';
/** Receives a virtual table's name, and the key of a changed row. */
const keyFunction = '_stockade_key';

const schemaSql = `SELECT type, name, sql FROM main.sqlite_schema
  WHERE name NOT GLOB '_stockade_*' AND name NOT GLOB 'sqlite_*' ORDER BY type, name`;

const userTriggersSql = `SELECT sql FROM main.sqlite_schema WHERE type = 'trigger' UNION ALL
  SELECT sql FROM temp.sqlite_schema WHERE type = 'trigger' AND name NOT GLOB '_stockade_*'`;

/** Includes stored generated columns. */
const columnsSql = `SELECT name, pk FROM temp.pragma_table_xinfo(?, 'main')
  WHERE hidden IN (0, 3) ORDER BY cid`;

/** Digests the changes of one connection, an entry at a time. */
export class RowDigest {
  /** After changing it, the caller brings the triggers up to date. */
  isOn = false;
  readonly #engine: Engine;
  /** Undefined if the entry is not digested, or has changes that cannot be covered. */
  #hash: Hash | undefined;
  /** The rows that the running statement has changed, by virtual table. */
  readonly #changedKeys = new Map<string, Set<SqlValue>>();
  #vectorTables: readonly { readonly name: string; readonly isUpdatedByTrigger: boolean }[] = [];

  constructor(engine: Engine) {
    this.#engine = engine;
    engine.define(rowFunction, undefined, {
      deterministic: false,
      call: (...row) => this.#addRow(row),
    });
    engine.define(keyFunction, 2, {
      deterministic: false,
      call: (table, key) => {
        const keys = this.#changedKeys.get(String(table)) ?? new Set();
        this.#changedKeys.set(String(table), keys.add(key));
        return null;
      },
    });
  }

  /** Examines the schema, and returns the triggers that it needs, as `timeTriggersOf` does. */
  followSchema(): ReadonlyMap<string, string> {
    if (!this.isOn) return new Map();
    const engine = this.#engine;
    const tables = tablesOf(engine).filter(({ name }) => !/^(?:sqlite|_stockade)_/i.test(name));
    const userTriggers = engine.prepare(userTriggersSql).all(noBindings, false);
    this.#vectorTables = tables
      .filter(({ virtual }) => virtual?.module === 'vec0')
      .map(({ name }) => ({
        name,
        isUpdatedByTrigger: userTriggers.some(([sql]) => mayUpdate(String(sql), name)),
      }));
    return new Map(tables.flatMap((table) => triggersOf(engine, table)));
  }

  startEntry(): void {
    this.#hash = this.isOn ? createHash('sha256') : undefined;
  }

  /** Undefined if digests are off, or the entry has changes that could not be covered. */
  finishEntry(): Uint8Array | undefined {
    const digest = this.#hash?.digest().subarray(0, digestBytes);
    this.#hash = undefined;
    return digest;
  }

  /** Runs a statement, and adds the changes that no trigger has reported. @throws MachineError */
  cover<Outcome extends { readonly code: string }>(
    parsed: ParsedStatement,
    run: () => Outcome,
  ): Outcome {
    // Only the leader runs reads.
    if (parsed.access === 'read' || parsed.explained) return run();
    const tablesBefore = createdKind(parsed) === 'TABLE' ? this.#tableNames() : undefined;
    this.#changedKeys.clear();
    const outcome = run();
    if (this.#hash === undefined || !this.#engine.inTransaction) return outcome;
    const isRead = ignoreStatementError(() => {
      for (const [table, keys] of this.#changedKeys) this.#addVirtualRows(table, keys);
      if (outcome.code !== '') return true;
      if (parsed.access === 'schema') this.#addSchemaChange(parsed, tablesBefore);
      return this.#addUnreportedUpdates(parsed);
    });
    if (isRead !== true) this.#hash = undefined;
    return outcome;
  }

  #tableNames(): ReadonlySet<string> {
    const tables = tablesOf(this.#engine).filter(({ kind }) => kind === 'table');
    return new Set(tables.map(({ name }) => name));
  }

  /** CREATE TABLE AS and ALTER COLUMN write rows while their table has no triggers. */
  #addSchemaChange(parsed: ParsedStatement, tablesBefore: ReadonlySet<string> | undefined): void {
    this.#addQuery(schemaSql);
    const altered = columnChangeOf(parsed)?.table;
    const created =
      tablesBefore && [...this.#tableNames()].filter((name) => !tablesBefore.has(name));
    for (const name of altered === undefined ? (created ?? []) : [altered]) {
      const columns = storedColumnsOf(this.#engine, name).map((column) => column.name);
      this.#addQuery(`SELECT ${columns.join(', ')} FROM main.${quoteName(name)} NOT INDEXED`);
    }
  }

  /** Returns false if there is too much to read. */
  #addUnreportedUpdates({ text, access }: ParsedStatement): boolean {
    if (access !== 'write') return true;
    if (/sqlite_sequence/i.test(text)) this.#addQuery('SELECT * FROM main.sqlite_sequence');
    return this.#vectorTables
      .filter(({ name, isUpdatedByTrigger }) => isUpdatedByTrigger || mayUpdate(text, name))
      .every(({ name }) =>
        this.#addQuery(`SELECT * FROM main.${quoteName(name)}`, updatedVectorsBytesMax),
      );
  }

  #addVirtualRows(table: string, keys: Iterable<SqlValue>): void {
    // The first column of an R-tree or a vec0 table is its key. Geopoly has only the rowid.
    const [first = ''] = columnsOf(this.#engine, table).stored;
    const key = first === '_shape' ? 'rowid' : quoteName(first);
    const select = this.#engine.prepare(`SELECT * FROM main.${quoteName(table)} WHERE ${key} = ?`);
    for (const value of keys) {
      const [row = []] = select.all({ anonymous: [value] }, true);
      this.#addRow([table, value, ...row]);
    }
  }

  /** Returns false if the rows have more than `bytesMax`. */
  #addQuery(sql: string, bytesMax = Number.POSITIVE_INFINITY): boolean {
    let bytes = 0;
    for (const row of this.#engine.prepare(sql).iterate(noBindings, true)) {
      bytes += this.#addRow(row);
      if (bytes > bytesMax) return false;
    }
    return true;
  }

  /** Returns the approximate size of the row. The encoding is part of the log's format. */
  #addRow(row: Row): number {
    let head = '';
    let bytes = 0;
    for (const value of row) {
      if (typeof value === 'string' || value instanceof Uint8Array) {
        this.#hash?.update(`${head}${typeof value === 'string' ? 't' : 'b'}${value.length}:`);
        this.#hash?.update(value);
        bytes += head.length + value.length;
        head = '';
      } else if (value === null) head += 'n;';
      else if (typeof value === 'bigint') head += `i${value};`;
      else head += Object.is(value, -0) ? 'r-0;' : `r${value};`;
    }
    this.#hash?.update(`${head}\n`);
    return bytes + head.length;
  }
}

/** Whether the SQL may have an UPDATE of this table. A false positive only costs time. */
const mayUpdate = (sql: string, table: string): boolean => {
  if (!/update/i.test(sql)) return false;
  const tokens = tokensOf(sql);
  return tokens.some(
    (token, at) =>
      nameOf(sql, token) === foldCase(table) &&
      /^(?:SET|AS|INDEXED|NOT)$/.test(keywordOf(sql, tokens[at + 1])),
  );
};

/** The names are quoted. */
const storedColumnsOf = (
  engine: Engine,
  table: string,
): readonly { readonly name: string; readonly isKey: boolean }[] =>
  engine
    .prepare(columnsSql)
    .all({ anonymous: [table] }, false)
    .map(([name, pk]) => ({ name: quoteName(String(name)), isKey: pk !== 0 }));

type Trigger = readonly [name: string, sql: string];

/**
 * The layout of a virtual table's index differs between replicas. Its triggers are therefore on the
 * shadow tables that have one row for each of its own.
 */
const triggersOf = (engine: Engine, table: Table): readonly Trigger[] => {
  const { name, kind, virtual } = table;
  if (kind === 'table') return valueTriggers(engine, name, hasRowids(table));
  return (virtual?.shadowTables ?? []).flatMap((shadow) => {
    if (shadow.endsWith('_content')) return valueTriggers(engine, shadow, true);
    // After the number of tokens, it may have a column that depends on the layout.
    if (shadow.endsWith('_docsize')) return valueTriggers(engine, shadow, true, 2);
    if (!/_rowids?$/.test(shadow)) return [];
    return defineTriggers(shadow, (rows) =>
      rows.map((row) => {
        const key =
          virtual?.module === 'vec0' ? `coalesce(${row}.id, ${row}.rowid)` : `${row}.rowid`;
        return `${keyFunction}(${quoteString(name)}, ${key})`;
      }),
    );
  });
};

/** Triggers that report the key of the old row, and the values of the new one. */
const valueTriggers = (
  engine: Engine,
  table: string,
  hasRowid: boolean,
  columnsMax?: number,
): readonly Trigger[] => {
  const columns = storedColumnsOf(engine, table).slice(0, columnsMax);
  if (columns.length === 0) return [];
  const rowid = hasRowid ? columnsOf(engine, table).rowid : undefined;
  const names = columns.map(({ name }) => name);
  const declaredKey = columns.filter(({ isKey }) => isKey).map(({ name }) => name);
  const fallbackKey = declaredKey.length > 0 ? declaredKey : names;
  const reported =
    rowid === undefined
      ? { old: fallbackKey, new: names }
      : { old: [rowid], new: [rowid, ...names] };
  return defineTriggers(table, (rows) =>
    rows.flatMap((row) => {
      const values = reported[row].map((name) => `${row}.${name}`);
      const calls: string[] = [];
      for (let at = 0; at < values.length; at += valuesPerCall) {
        const part = values.slice(at, at + valuesPerCall).join(', ');
        calls.push(`${rowFunction}(${quoteString(table)}, '${row}', ${part})`);
      }
      return calls;
    }),
  );
};

const rowsOfEvent = { INSERT: ['new'], UPDATE: ['old', 'new'], DELETE: ['old'] } as const;

const defineTriggers = (
  table: string,
  callsFor: (rows: readonly ('old' | 'new')[]) => readonly string[],
): readonly Trigger[] =>
  Object.entries(rowsOfEvent).map(([event, rows]) => {
    const name = `${rowTriggerPrefix}${event}_${table}`;
    const body = `BEGIN SELECT ${callsFor(rows).join(', ')}; END`;
    return [
      name,
      `CREATE TRIGGER ${quoteName(name)} AFTER ${event} ON main.${quoteName(table)} ${body}`,
    ];
  });
