// Runs SQL text on a private database file, in the load process. The text may do anything to that
// file, because the result is validated like an uploaded one. It must not reach any other file.

import { describeCascadingReplace, mentionsReplace } from '#db/authorizer/cascading-replace.ts';
import { explainMisquoted, withSingleQuotes } from '#db/authorizer/double-quoted.ts';
import { disableUnlistedRanks, refuseUnlistedNames } from '#db/authorizer/extension-rules.ts';
import { SchemaDb } from '#db/authorizer/schema-database.ts';
import { defineDeterministicFunctions } from '#db/determinism/deterministic-functions.ts';
import { foldCase, quoteName, quoteString } from '#db/sql/names.ts';
import { parseUserText } from '#db/sql/statement-text.ts';
import { type Engine, noBindings, openEngine, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { refuseKeyActions } from '#db/sqlite/key-actions.ts';
import { objectsOf } from '#db/sqlite/schema-objects.ts';
import type { DoubleQuotedStrings } from '#protocol/authorization.ts';
import { scriptError } from '#protocol/load-errors.ts';
import { type InterpretedStatement, interpretScript } from './interpret-script.ts';
import type { ScriptStatement } from './read-script.ts';
import type { VirtualRow } from './scan-script.ts';
import { WrongResultGuard } from './wrong-result-guard.ts';

export interface ScriptOptions {
  /** See `ScriptPlan`. */
  readonly isDump: boolean;
  /** Whether foreign keys are enforced until the text says otherwise. */
  readonly foreignKeys: boolean;
  /** Nobody has asked for them, so a REPLACE may not run their actions. */
  readonly guardsReplace?: boolean;
  /** By default, as dumps need them. */
  readonly doubleQuotedStrings?: DoubleQuotedStrings | undefined;
  /** False when a backup is restored: it may hold rows that are older than a CHECK. */
  readonly checkConstraints: boolean;
  /** The size to which the file may grow. */
  readonly bytesMax: number;
  /** The value of 'now', and 16 bytes that seed `random()`. */
  readonly timeMs: number;
  readonly seed: Uint8Array;
}

/** The connection's counters after the last statement, which is what rqlite reports. */
export interface ScriptResult {
  readonly lastInsertId: bigint;
  readonly rowsAffected: number;
}

/** Declares virtual tables whose shadow tables exist already, as ordinary tables. */
export const declareVirtualTables = (engine: Engine, rows: readonly VirtualRow[]): void => {
  for (const { name, sql } of rows) {
    const row = `'table', ${quoteString(name)}, ${quoteString(name)}, 0, ${quoteString(sql)}`;
    engine.executeWithoutDefensive(
      `PRAGMA writable_schema = ON; INSERT INTO sqlite_schema VALUES(${row})`,
    );
  }
  if (rows.length > 0) engine.reloadSchema();
};

/**
 * Runs all statements on the file at `path`. After an error the file must be discarded.
 *
 * @throws CodedError `bad_request`, `statement_refused` or `disk_full`, with the line
 */
export const runScript = (
  path: string,
  statements: Iterable<ScriptStatement>,
  options: ScriptOptions,
): ScriptResult => {
  using engine = openEngine(path, { readonly: false });
  // Indexes and generated columns must compute what the writer will.
  using functions = defineDeterministicFunctions(engine);
  disableUnlistedRanks(engine);
  let line = 1;
  try {
    const pagesMax = Math.ceil(options.bytesMax / Number(engine.value('PRAGMA page_size')));
    engine.execute(`PRAGMA locking_mode = EXCLUSIVE; PRAGMA synchronous = OFF;
      PRAGMA temp_store = FILE; PRAGMA trusted_schema = ON; PRAGMA max_page_count = ${pagesMax};
      PRAGMA foreign_keys = ${options.foreignKeys ? 'ON' : 'OFF'};
      PRAGMA ignore_check_constraints = ${options.checkConstraints ? 'OFF' : 'ON'}`);
    // Writes the header, which the dump of an empty database would not.
    engine.execute('BEGIN IMMEDIATE; COMMIT');
    functions.startEntry(options.timeMs, options.seed);
    const runner = new ScriptRunner(engine, options);
    let count = 0;
    for (const statement of interpretScript(statements, options)) {
      line = statement.source.line;
      functions.startStatement(count++);
      runner.run(statement);
    }
    runner.declarePending();
    return {
      lastInsertId: BigInt(String(engine.value('SELECT CAST(last_insert_rowid() AS TEXT)'))),
      rowsAffected: Number(engine.value('SELECT changes()')),
    };
  } catch (thrown) {
    const error = sqlErrorFrom(thrown);
    if (error === undefined || error.code.startsWith('SQLITE_IOERR')) throw thrown;
    throw scriptError(
      line,
      explainMisquoted(error.message),
      error.code === 'SQLITE_FULL' ? 'disk_full' : 'bad_request',
    );
  }
};

class ScriptRunner {
  readonly #engine: Engine;
  /** Virtual tables that the text has created, by the names of their shadow tables. */
  readonly #owners = new Map<string, VirtualRow>();
  /**
   * Declared at COMMIT. Until then SQLite's defensive mode lets the dump fill their shadow tables.
   */
  readonly #pending = new Set<VirtualRow>();
  #schemaOnly: { readonly version: number; readonly database: SchemaDb } | undefined;
  readonly #doubleQuotedStrings: DoubleQuotedStrings;
  readonly #wrongResults: WrongResultGuard;
  #guardsReplace: boolean;
  /** A table or trigger may resolve conflicts by REPLACE. */
  #mayAlwaysReplace: boolean;
  #line = 1;

  constructor(
    engine: Engine,
    { guardsReplace = false, doubleQuotedStrings = 'in-dumps' }: ScriptOptions,
  ) {
    this.#engine = engine;
    this.#wrongResults = new WrongResultGuard(engine, () => this.#schemaOnlyDatabase());
    this.#guardsReplace = guardsReplace;
    this.#doubleQuotedStrings = doubleQuotedStrings;
    this.#mayAlwaysReplace = objectsOf(engine).some(({ sql }) => mentionsReplace(sql));
  }

  run({ source, action, texts }: InterpretedStatement): void {
    this.#line = source.line;
    const refusal = refuseUnlistedNames(
      action.kind === 'schema-row' ? action.row.sql : source.text,
    );
    if (refusal !== undefined) throw scriptError(source.line, refusal.reason, 'statement_refused');
    for (const text of texts) {
      if (text === source.text) this.#runAction(source, action);
      else this.#execute(text);
      if (text === 'ROLLBACK') this.#pending.clear();
      if (text === 'COMMIT') this.declarePending();
    }
  }

  #runAction({ text, line }: ScriptStatement, action: InterpretedStatement['action']): void {
    const verb = action.kind === 'other' ? action.verb : '';
    // Every loaded database is vacuumed anyway.
    if (verb === 'VACUUM') return;
    if (verb === 'DROP') this.#checkDrop(text, line);
    if (action.kind === 'schema-row') {
      // Fails if the name is taken.
      this.#engine.prepare(`CREATE TABLE ${quoteName(action.row.name)}(a)`);
      this.#pending.add(action.row);
    } else if (action.kind === 'create-virtual') this.#createVirtual(action.row);
    else if (action.kind === 'create-table' && this.#owners.has(action.table)) {
      // The output of `.schema` lists shadow tables, without their rows.
      if (action.ifNotExists) return;
      this.#dropOwner(action.table);
      this.#execute(text);
    } else this.#execute(text);
  }

  declarePending(): void {
    declareVirtualTables(this.#engine, [...this.#pending]);
    this.#pending.clear();
  }

  #checkDrop(text: string, line: number): void {
    if (this.#engine.value('PRAGMA foreign_keys') !== 1) return;
    for (const statement of parseUserText(text).statements) {
      const error = refuseKeyActions(this.#engine, statement);
      if (error !== undefined) throw scriptError(line, error.message);
    }
  }

  #guardReplace(text: string): void {
    if (!this.#mayAlwaysReplace && !mentionsReplace(text) && !/^PRAGMA/i.test(text)) return;
    for (const parsed of parseUserText(text).statements) {
      const { access, pragma } = parsed;
      if (pragma?.name === 'foreign_keys' && pragma.argument !== undefined)
        this.#guardsReplace = false;
      if (access === 'schema') this.#mayAlwaysReplace ||= mentionsReplace(text);
      if (access !== 'write') continue;
      const schemaDb = this.#schemaOnlyDatabase();
      schemaDb.configure({ ['foreign_keys']: true });
      if (schemaDb.errorOf(parsed.text) !== undefined) continue;
      const message = describeCascadingReplace(schemaDb, parsed);
      if (message !== undefined) throw scriptError(this.#line, message, 'statement_refused');
    }
  }

  /** Most builds of SQLite accept double-quoted strings, so dumps contain them. Ours does not. */
  #execute(text: string): void {
    try {
      this.#executeOne(text);
    } catch (thrown) {
      const isMisquoted = sqlErrorFrom(thrown)?.message.endsWith('in single-quotes?') === true;
      const [statement] = isMisquoted ? parseUserText(text).statements : [];
      if (statement === undefined) throw thrown;
      const schemaDb = this.#schemaOnlyDatabase();
      this.#executeOne(withSingleQuotes(statement, schemaDb, this.#doubleQuotedStrings).text);
    }
  }

  #schemaOnlyDatabase(): SchemaDb {
    const version = Number(this.#engine.value('PRAGMA schema_version'));
    if (this.#schemaOnly?.version !== version) {
      this.#schemaOnly?.database.close();
      const objects = objectsOf(this.#engine).filter(({ name }) => !name.startsWith('sqlite_'));
      this.#schemaOnly = { version, database: new SchemaDb(objects) };
    }
    return this.#schemaOnly.database;
  }

  /**
   * `prepare` refuses a second statement, should SQLite split a text differently than we did. It is
   * used only where that could matter, because millions of prepared statements would hold their
   * memory until they are garbage collected.
   */
  #executeOne(text: string): void {
    if (this.#guardsReplace) this.#guardReplace(text);
    const refusal = this.#wrongResults.around(text, () => {
      if (text.includes(';') && /\b(?:attach|vacuum|pragma)\b/i.test(text)) {
        this.#engine.prepare(text).run(noBindings);
      } else this.#engine.execute(text);
    });
    if (refusal === undefined) return;
    throw scriptError(this.#line, `${refusal.reason}; ${refusal.hint}`, 'statement_refused');
  }

  #createVirtual(row: VirtualRow): void {
    const last = this.#engine.value('SELECT coalesce(max(rowid), 0) FROM sqlite_schema');
    this.#execute(row.sql);
    const shadows = this.#engine.prepare(
      'SELECT name FROM sqlite_schema WHERE rowid > ? AND rootpage',
    );
    for (const [name] of shadows.all({ anonymous: [last] }, false)) {
      this.#owners.set(foldCase(String(name)), row);
    }
  }

  /** rqlite dumps a virtual table and then its shadow tables. Only those keep the rowids. */
  #dropOwner(shadow: string): void {
    const owner = this.#owners.get(shadow);
    if (owner === undefined || this.#pending.has(owner)) return;
    this.#engine.execute(`DROP TABLE ${quoteName(owner.name)}`);
    this.#pending.add(owner);
  }
}
