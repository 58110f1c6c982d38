// The schema-only database: in memory, with the schema of the real one and no rows. It uses
// node:sqlite for its authorizer callback, through which SQLite reports every table, function and
// trigger that a statement reaches. It never opens a file: two SQLite libraries on one file in one
// process would break each other's locks.
//
// No transaction is kept open, because SQLite ignores `PRAGMA foreign_keys` inside one. DDL is
// undone by creating what it dropped or, if that is not enough, by building the database again.
import { constants, DatabaseSync, type StatementSync } from 'node:sqlite';
import { isDeepStrictEqual } from 'node:util';
import { messageOf } from '#base/errors.ts';
import { statementBytesMax } from '#base/limits.ts';
import { currentFunctionNames } from '#db/determinism/time-functions.ts';
import { extendSchemaDatabase } from '#db/extensions/schema-extensions.ts';
import { foldCase, quoteName } from '#db/sql/names.ts';
import type { Refusal } from '#db/sql/statement-class.ts';
import { type ParsedStatement, parseText } from '#db/sql/statement-text.ts';
import type { VirtualTable } from '#db/sql/virtual-tables.ts';
import {
  alteredTable,
  type ColumnChange,
  columnChangeOf,
  storeTableSql,
} from '#db/sqlite/alter-column.ts';
import { type Instruction, parseInstruction } from '#db/sqlite/explain.ts';
import { inLoadOrder, type SchemaObject, tablesAmong } from '#db/sqlite/schema-objects.ts';
import { computedIndexRoots } from './program-faults.ts';
import type { SchemaChange, Settings } from './request-state.ts';
import { type SchemaRow, SchemaRows } from './schema-rows.ts';

/** An object of the schema that cannot be created, and SQLite's error. */
export interface BrokenObject {
  readonly name: string;
  readonly error: string;
}

/** One call of SQLite's authorizer; `source` names the trigger or view that causes it. */
export interface AuthorizerCall {
  readonly action: number;
  readonly first: string | null;
  readonly second: string | null;
  readonly database: string | null;
  readonly source: string | null;
}

/** Decides on one call; undefined allows it. */
type AuthorizerCallback = (call: AuthorizerCall) => Refusal | undefined;

export type Preparation =
  | {
      readonly kind: 'prepared';
      readonly columns: readonly string[];
      readonly types: readonly (string | null)[];
    }
  | { readonly kind: 'refused'; readonly refusal: Refusal }
  | { readonly kind: 'error'; readonly message: string };

interface SchemaDbOptions {
  /** SQLITE_DBCONFIG_DEFENSIVE, once the schema is loaded; on by default. */
  readonly defensive?: boolean;
  readonly doubleQuotedStrings?: boolean;
  /** Limit on the program of one statement. An instruction takes 24 bytes. */
  readonly instructionsMax?: number;
}

/** SQLite's message for an error in this database; undefined for any other exception. */
export const schemaDbErrorFrom = (thrown: unknown): string | undefined =>
  thrown instanceof Error && 'code' in thrown && thrown.code === 'ERR_SQLITE_ERROR'
    ? thrown.message
    : undefined;

export class SchemaDb {
  /** The first object of the schema that could not be created. */
  broken: BrokenObject | undefined;
  #schema: readonly SchemaObject[];
  readonly #options: SchemaDbOptions;
  #database: DatabaseSync;
  #rows: SchemaRows;
  #isDefensive = false;
  /** The queries of this class, by their text. */
  readonly #queries = new Map<string, StatementSync>();
  #loadModulesFor: (text: string) => void = () => undefined;
  #changes: SchemaChange[] = [];
  /** The version at which the database had exactly `#schema`. */
  #loadedVersion: string | undefined;
  #settings: Settings = {};
  #authorizer: AuthorizerCallback | undefined;
  #refusal: Refusal | undefined;
  /** Caches, cleared when the schema changes. */
  #computedIndexRoots: ReadonlySet<number> | undefined;
  #shadows: ReadonlySet<string> | undefined;
  #virtuals: ReadonlyMap<string, VirtualTable> | undefined;

  constructor(schema: readonly SchemaObject[], options: SchemaDbOptions = {}) {
    this.#schema = schema;
    this.#options = options;
    this.#database = this.#open();
    this.#rows = new SchemaRows(this.#database, this.#withoutDefensive);
    this.#load(schema);
  }

  /** Replaces the original schema, and discards all changes. Cheap if objects were only added. */
  setSchema(schema: readonly SchemaObject[]): void {
    this.#schema = schema;
    this.#loadedVersion = undefined;
    this.#discardChanges();
  }

  /**
   * Brings the database to its original schema plus `changes`. This is cheap if they continue those
   * that are applied already, as the steps of a held transaction do. Returns SQLite's error, if
   * any.
   */
  moveTo(changes: readonly SchemaChange[]): string | undefined {
    if (!this.leadsTo(changes)) this.#discardChanges();
    for (const change of changes.slice(this.#changes.length)) {
      const error = this.apply(change);
      if (error !== undefined) return error;
    }
    return undefined;
  }

  /** Whether `changes` continue those that are applied already. */
  leadsTo(changes: readonly SchemaChange[]): boolean {
    return this.#changes.every((change, at) => isDeepStrictEqual(change, changes[at]));
  }

  /** Runs authorized DDL. Returns SQLite's error, if any. */
  apply(change: SchemaChange): string | undefined {
    this.configure(change.settings);
    const error = this.execute(change.text);
    if (error === undefined) this.#changes.push(change);
    return error;
  }

  /** Like `apply`, but not tracked by `moveTo`. For throwaway databases. */
  execute(text: string): string | undefined {
    this.#loadModulesFor(text);
    this.#computedIndexRoots = undefined;
    const createsOne = isSingleCreate(text);
    if (!createsOne || !ordinaryCreateStart.test(text)) this.#clearCaches();
    try {
      if (createsOne) {
        this.#rows.create(text);
        return undefined;
      }
      this.#rows.invalidate();
      const [parsed] = /^ALTER\b/i.test(text) ? parseText(text).statements : [];
      const change = parsed && columnChangeOf(parsed);
      if (change === undefined) this.#database.exec(text);
      else this.#alterColumn(change);
      return undefined;
    } catch (thrown) {
      this.#clearCaches();
      return messageOf(thrown);
    }
  }

  /** Sets the request-scoped pragmas. */
  configure(settings: Settings): void {
    for (const name of Object.keys({ ...this.#settings, ...settings })) {
      const value = settings[name] ?? false;
      if (value !== (this.#settings[name] ?? false))
        this.#database.exec(`PRAGMA ${name} = ${value}`);
    }
    this.#settings = settings;
  }

  /** Prepares a statement and passes each action that SQLite reports to `authorizer`. */
  prepare(text: string, authorizer: AuthorizerCallback): Preparation {
    this.#loadModulesFor(text);
    if (!createStart.test(text)) this.#rows.reveal();
    this.virtualTables();
    this.#authorizer = authorizer;
    this.#refusal = undefined;
    try {
      const statement = this.#database.prepare(text);
      const columns = statement.columns();
      return {
        kind: 'prepared',
        columns: columns.map(({ name }) => name),
        types: columns.map(({ type }) => type),
      };
    } catch (thrown) {
      return this.#refusal === undefined
        ? { kind: 'error', message: messageOf(thrown) }
        : { kind: 'refused', refusal: this.#refusal };
    } finally {
      this.#authorizer = undefined;
    }
  }

  /** Why a text cannot be prepared, whatever it reaches; undefined if it can. */
  errorOf(text: string): string | undefined {
    const prepared = this.prepare(text, () => undefined);
    return prepared.kind === 'error' ? prepared.message : undefined;
  }

  /** The program of an authorized statement. */
  explain({
    text,
    explained,
  }: Pick<ParsedStatement, 'text' | 'explained'>): readonly Instruction[] {
    const statement = this.#database.prepare(explained ? text : `EXPLAIN ${text}`);
    statement.setReturnArrays(true);
    // Node's types do not reflect setReturnArrays().
    return statement.all().map((row) => parseInstruction(row as unknown as readonly unknown[]));
  }

  /** All objects, including temporary ones. */
  objects(): readonly SchemaObject[] {
    return [...objectsAmong(this.#rows.all()), ...this.temporaryObjects()];
  }

  temporaryObjects(): readonly SchemaObject[] {
    return this.#query('SELECT type, name, sql FROM temp.sqlite_schema WHERE sql IS NOT NULL')
      .all()
      .map(({ type, name, sql }) => ({ type: String(type), name: String(name), sql: String(sql) }));
  }

  /** The lower-case table of the TEMP trigger with this name, if there is one. */
  readonly tablesOfTemporaryTrigger = (name: string): readonly string[] =>
    this.#queryColumn(
      "SELECT lower(tbl_name) FROM temp.sqlite_schema WHERE type = 'trigger' AND name = ?",
      name,
    );

  /** By lower-case name. */
  virtualTables(): ReadonlyMap<string, VirtualTable> {
    if (this.#virtuals !== undefined) return this.#virtuals;
    const candidates = objectsAmong(this.#rows.all().filter(({ root }) => root === 0));
    this.#virtuals = new Map(
      tablesAmong(candidates).flatMap(({ name, virtual }) =>
        virtual === undefined ? [] : [[foldCase(name), virtual] as const],
      ),
    );
    // Connect them now, or their own queries would be reported for the next statement.
    for (const name of this.#virtuals.keys()) this.errorOf(`SELECT 1 FROM ${quoteName(name)}`);
    return this.#virtuals;
  }

  /** Lower-case names of the tables in which virtual tables store their data. */
  shadowTables(): ReadonlySet<string> {
    this.#shadows ??= new Set(
      [...this.virtualTables().values()].flatMap(({ shadowTables }) => shadowTables),
    );
    return this.#shadows;
  }

  /** The table of the main database to which a root page, its own or an index's, belongs. */
  tableAt(root: number): string {
    return this.#rows.all().find((row) => row.root === root)?.table ?? '';
  }

  /** The numbers of the columns in the records of an index or a WITHOUT ROWID table, in order. */
  indexColumnsAt(root: number, database: 'main' | 'temp'): readonly string[] {
    this.#rows.reveal();
    const name = `(SELECT name FROM ${database}.sqlite_schema WHERE rootpage = ?)`;
    return this.#queryColumn(`SELECT cid FROM temp.pragma_index_xinfo(${name}, ?)`, root, database);
  }

  /** Parent tables of foreign keys that only SQLite or a virtual table writes to. */
  systemParentTables(): readonly string[] {
    this.#rows.reveal();
    return this.#queryColumn(parentsQuery).filter(this.isSystemTable);
  }

  /** A table whose rows an action deletes or changes when a row of `parent` is deleted. */
  childWithDeleteAction(parent: string): string | undefined {
    this.#rows.reveal();
    return this.#queryColumn(activeChildrenQuery, parent)[0];
  }

  /** Root pages of the partial UNIQUE indexes whose WHERE clause computes a value. */
  computedIndexes(): ReadonlySet<number> {
    this.#rows.reveal();
    this.#computedIndexRoots ??= computedIndexRoots(this.#query(partialIndexesQuery).all());
    return this.#computedIndexRoots;
  }

  /** Whether a table (lower case) belongs to SQLite or to a virtual table. */
  readonly isSystemTable = (name: string): boolean =>
    name.startsWith('sqlite_') || this.shadowTables().has(name);

  /** Whether a table (lower case) is an FTS5 index. */
  readonly isFullText = (name: string): boolean =>
    this.virtualTables().get(name)?.module === 'fts5';

  /** Whether there is a function with this lower-case name. */
  readonly hasFunction = (name: string): boolean =>
    this.#queryColumn('SELECT 1 FROM temp.pragma_function_list WHERE name = ?', name).length > 0;

  readonly isView = (name: string): boolean => this.#sqlByName(name, ['view']).length > 0;

  /** The SQL of the view and the trigger with this name. */
  readonly textsOf = (name: string): readonly string[] =>
    this.#sqlByName(name, ['view', 'trigger']);

  /** Whether no two rows of a table can be equal in all of these lower-case columns. */
  readonly isUnique = (table: string, columns: readonly string[]): boolean => {
    const given = JSON.stringify(columns);
    this.#rows.reveal();
    try {
      return this.#database.prepare(uniqueQuery).get({ table, given }) !== undefined;
    } catch {
      // A view of a dropped table has no columns.
      return false;
    }
  };

  has(name: string): boolean {
    return this.#sqlByName(name, ['table', 'index', 'view', 'trigger']).length > 0;
  }

  /** Whether a temporary object hides a permanent one with this name. */
  isHidden(name: string): boolean {
    return this.#sqlByName(name, ['table', 'index', 'view']).length > 1;
  }

  /** The SQL of a table; empty if there is none. */
  textOfTable(name: string): string {
    return this.#sqlByName(name, ['table'])[0] ?? '';
  }

  /** The SQL of an index; empty if there is none. */
  textOfIndex(name: string): string {
    return this.#sqlByName(name, ['index'])[0] ?? '';
  }

  /** The table of an index, also of an automatic one; undefined if there is no such index. */
  tableOfIndex(name: string): string | undefined {
    const row = this.#rows.named(name).find(({ type }) => type === 'index');
    if (row !== undefined) return row.table;
    this.#rows.reveal();
    // The index of a WITHOUT ROWID table's key has no row in sqlite_schema.
    const query = `SELECT t.name FROM main.sqlite_schema t, temp.pragma_index_list(t.name) i
      WHERE t.type = 'table' AND i.name = ? COLLATE NOCASE`;
    return this.#queryColumn(query, name)[0];
  }

  /** A table's columns, with names in lower case. `isKey`: it is in the primary key. */
  columnsOf(
    table: string,
  ): readonly { name: string; type: string; isKey: boolean; isGenerated: boolean }[] {
    if (this.textOfTable(table) === '') return [];
    return this.#database
      .prepare('SELECT lower(name) AS name, type, pk, hidden FROM temp.pragma_table_xinfo(?)')
      .all(table)
      .map(({ name, type, pk, hidden }) => ({
        name: String(name),
        type: String(type),
        isKey: pk !== 0,
        isGenerated: hidden === 2 || hidden === 3,
      }));
  }

  /** Whether a table has a primary key that is not its rowid. */
  hasKeyIndex(table: string): boolean {
    const query = "SELECT 1 FROM temp.pragma_index_list(?) WHERE origin = 'pk'";
    return this.#database.prepare(query).get(table) !== undefined;
  }

  close(): void {
    this.#database.close();
  }

  #open(): DatabaseSync {
    const { instructionsMax = 8_000_000, doubleQuotedStrings = false } = this.#options;
    const database = new DatabaseSync(':memory:', {
      allowExtension: true,
      enableForeignKeyConstraints: false,
      enableDoubleQuotedStringLiterals: doubleQuotedStrings,
      limits: { attach: 0, sqlLength: 2 * statementBytesMax, vdbeOp: instructionsMax },
    });
    // Each table and index takes a page.
    database.exec('PRAGMA temp_store = MEMORY; PRAGMA page_size = 1024');
    this.#loadModulesFor = extendSchemaDatabase(database);
    // This build of SQLite lacks it.
    database.function('soundex', { varargs: true, deterministic: true }, () => null);
    // As in the writer, these are not constants.
    for (const name of currentFunctionNames) database.function(name, () => null);
    return database;
  }

  #version(): string {
    return ['main', 'temp']
      .map((name) => this.#queryColumn(`PRAGMA ${name}.schema_version`))
      .join();
  }

  #discardChanges(): void {
    this.#changes = [];
    this.configure({});
    if (this.#version() === this.#loadedVersion) return;
    const missing = new Map(this.#schema.map((object) => [object.sql, object]));
    const isPartOfSchema =
      this.broken === undefined &&
      this.temporaryObjects().length === 0 &&
      this.objects().every(({ name, sql }) => missing.delete(sql) || name.startsWith('sqlite_'));
    if (!isPartOfSchema) {
      this.#database.close();
      this.#queries.clear();
      this.#database = this.#open();
      this.#rows = new SchemaRows(this.#database, this.#withoutDefensive);
    }
    this.#load(isPartOfSchema ? [...missing.values()] : this.#schema);
  }

  /** Creates the objects of the schema that the database lacks. */
  #load(missing: readonly SchemaObject[]): void {
    this.broken = undefined;
    this.#clearCaches();
    const shadows = tablesAmong(this.#schema).filter(({ kind }) => kind === 'shadow');
    const shadowNames = new Set(shadows.map(({ name }) => name));
    this.#setDefensive(false);
    const create = ({ type, name, sql }: SchemaObject): void => {
      if (name.startsWith('sqlite_')) return;
      if (type === 'table' && shadowNames.has(name) && this.has(name)) return;
      const error = this.execute(sql);
      if (error !== undefined) this.broken ??= { name, error };
    };
    const batches = missing.length > tablesPerBatch ? batchesOf(missing, this.#schema) : [];
    this.#rows.createInBatches(batches.map((batch) => () => batch.forEach(create)));
    const created = new Set(batches.flat());
    inLoadOrder(missing.filter((object) => !created.has(object))).forEach(create);
    this.#rows.invalidate();
    this.#database.exec(sqliteTables);
    this.#setDefensive(this.#options.defensive ?? true);
    this.#database.setAuthorizer((action, first, second, database, source) => {
      const refusal = this.#authorizer?.({ action, first, second, database, source });
      if (refusal === undefined) return constants.SQLITE_OK;
      this.#refusal ??= refusal;
      return constants.SQLITE_DENY;
    });
    this.#loadedVersion = this.#version();
  }

  #alterColumn(change: ColumnChange): void {
    const table = alteredTable(objectsAmong(this.#rows.all()), change);
    this.#rows.invalidate();
    // Editing sqlite_schema does not change its version.
    this.#loadedVersion = undefined;
    this.#withoutDefensive(() => {
      this.#database.exec(`${storeTableSql(table)}; PRAGMA writable_schema = RESET`);
      // Loading the schema must not be reported to the authorizer of the next statement.
      this.#database.exec('SELECT 1 FROM sqlite_schema');
    });
  }

  #setDefensive(isOn: boolean): void {
    this.#isDefensive = isOn;
    this.#database.enableDefensive(isOn);
  }

  readonly #withoutDefensive = (work: () => void): void => {
    this.#database.enableDefensive(false);
    try {
      work();
    } finally {
      this.#database.enableDefensive(this.#isDefensive);
    }
  };

  #clearCaches(): void {
    this.#computedIndexRoots = undefined;
    this.#shadows = undefined;
    this.#virtuals = undefined;
  }

  #sqlByName(name: string, types: readonly string[]): readonly string[] {
    const temporary = this.#query(temporaryByNameQuery).all(name);
    return [...this.#rows.named(name), ...temporary]
      .filter(({ type }) => types.includes(String(type)))
      .map(({ sql }) => String(sql));
  }

  #query(text: string): StatementSync {
    const statement = this.#queries.get(text) ?? this.#database.prepare(text);
    this.#queries.set(text, statement);
    return statement;
  }

  #queryColumn(query: string, ...values: readonly (string | number)[]): readonly string[] {
    const rows = this.#query(query).all(...values);
    return rows.map((row) => String(Object.values(row)[0]));
  }
}

const objectsAmong = (rows: readonly SchemaRow[]): readonly SchemaObject[] =>
  rows.flatMap(({ type, name, table, sql }) => (sql === null ? [] : { type, name, table, sql }));

const tablesPerBatch = 128;

/** The ordinary tables among `missing`, each with its indexes. They need nothing else. */
const batchesOf = (
  missing: readonly SchemaObject[],
  schema: readonly SchemaObject[],
): readonly (readonly SchemaObject[])[] => {
  const byName = Map.groupBy(schema, ({ name }) => foldCase(name));
  const ordinary = tablesAmong(schema).filter(({ kind }) => kind === 'table');
  const ordinaryNames = new Set(ordinary.map(({ name }) => foldCase(name)));
  // A file can have a name twice, which no batch would notice.
  const candidates = missing.filter(
    ({ name, sql }) => byName.get(foldCase(name))?.length === 1 && isSingleCreate(sql),
  );
  const indexes = Map.groupBy(
    candidates.filter(({ type }) => type === 'index'),
    ({ table = '' }) => foldCase(table),
  );
  const groups = candidates
    .filter(({ type, name }) => type === 'table' && ordinaryNames.has(foldCase(name)))
    .map((table) => [table, ...(indexes.get(foldCase(table.name)) ?? [])]);
  const batches = Map.groupBy(groups, (_group, at) => Math.floor(at / tablesPerBatch));
  return [...batches.values()].map((batch) => batch.flat());
};

const createStart = /^CREATE\s/i;
/** These cannot make a virtual table. */
const ordinaryCreateStart = /^CREATE\s+(?:TABLE|INDEX|UNIQUE|VIEW|TRIGGER)\b/i;

const isSingleCreate = (text: string): boolean =>
  createStart.test(text) && (!text.includes(';') || parseText(text).statements.length === 1);

const temporaryByNameQuery =
  'SELECT type, sql FROM temp.sqlite_schema WHERE name = ? COLLATE NOCASE';

const bothSchemas = '(SELECT * FROM main.sqlite_schema UNION ALL SELECT * FROM temp.sqlite_schema)';

/** Always present here. If the real database lacks one, it reports that itself. */
const sqliteTables = `PRAGMA writable_schema = ON;
  CREATE TABLE IF NOT EXISTS sqlite_sequence(name,seq);
  CREATE TABLE IF NOT EXISTS sqlite_stat1(tbl,idx,stat);
  CREATE TABLE IF NOT EXISTS sqlite_stat4(tbl,idx,neq,nlt,ndlt,sample);
  PRAGMA writable_schema = OFF`;

const parentsQuery = `SELECT lower(f."table")
  FROM sqlite_schema AS t, temp.pragma_foreign_key_list(t.name) AS f
  WHERE t.type = 'table' AND t.rootpage > 0`;

const activeChildrenQuery = `SELECT t.name
  FROM (SELECT *, 'main' AS db FROM main.sqlite_schema
    UNION ALL SELECT *, 'temp' FROM temp.sqlite_schema) AS t,
    temp.pragma_foreign_key_list(t.name, t.db) AS f
  WHERE t.type = 'table' AND t.rootpage > 0 AND t.sql LIKE '%references%'
    AND f."table" = ? COLLATE NOCASE AND f.on_delete NOT IN ('NO ACTION', 'RESTRICT')`;

const partialIndexesQuery = `SELECT i.rootpage AS root, i.sql,
    (SELECT sql FROM ${bothSchemas} WHERE type = 'table' AND name = i.tbl_name) AS tableSql
  FROM ${bothSchemas} AS i WHERE i.type = 'index' AND i.sql LIKE 'CREATE UNIQUE %WHERE%'`;

/** Finds a rowid, a primary key or a unique index without NULLs among the given columns. */
const uniqueQuery = `WITH given(name) AS (SELECT value FROM temp.json_each(:given)),
  columns AS (SELECT lower(name) AS name, lower(type) AS type, pk, "notnull" AS filled
    FROM temp.pragma_table_info(:table))
  SELECT 1 FROM sqlite_schema t WHERE t.rootpage > 0 AND lower(t.name) = lower(:table) AND EXISTS (
    SELECT 1 FROM given WHERE name IN ('rowid', 'oid', '_rowid_')
      AND name NOT IN (SELECT name FROM columns))
  UNION ALL SELECT 1 FROM columns WHERE pk = 1 AND type = 'integer'
    AND (SELECT count(*) FROM columns WHERE pk > 0) = 1 AND name IN (SELECT name FROM given)
  UNION ALL SELECT 1 FROM temp.pragma_index_list(:table) i WHERE i."unique" = 1 AND i.partial = 0
    AND NOT EXISTS (SELECT 1 FROM temp.pragma_index_info(i.name) c
      WHERE c.name IS NULL OR lower(c.name) NOT IN (SELECT name FROM given)
        OR lower(c.name) NOT IN (SELECT name FROM columns WHERE filled = 1))`;
