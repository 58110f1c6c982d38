// Foreign keys on a connection that always has a transaction open. SQLite checks deferred keys only
// at COMMIT, which comes after replication, and ignores PRAGMA foreign_keys inside a transaction.

import { invariant } from '#base/invariant.ts';
import { SchemaDb } from '#db/authorizer/schema-database.ts';
import { quoteString } from '#db/sql/names.ts';
import { isPragmaOn } from '#db/sql/pragmas.ts';
import type { ParsedStatement } from '#db/sql/statement-text.ts';
import { keywordOf, nameOf } from '#db/sql/tokenizer.ts';
import { columnChangeOf } from '#db/sqlite/alter-column.ts';
import { type Engine, type EngineStatement, noBindings } from '#db/sqlite/connection.ts';
import type { ConnectionCounters } from '#db/sqlite/connection-counters.ts';
import { explain, type Instruction } from '#db/sqlite/explain.ts';
import { ignoreStatementError, runInternal } from '#db/sqlite/machine-errors.ts';
import { objectsOf } from '#db/sqlite/schema-objects.ts';
import type { SingleStatement } from './parsed-command.ts';

/**
 * How the connection treats foreign keys during one entry, in which the user may switch them.
 * `checked` is off, with a search for orphans after each write for which the user has them on.
 */
export type KeyEnforcement = 'off' | 'on' | 'checked';

/** What the leader tries next if a write conflicts with an enforcement. */
export const nextEnforcement: Readonly<Record<KeyEnforcement, KeyEnforcement | undefined>> = {
  off: 'on',
  on: 'checked',
  checked: undefined,
};

/**
 * The enforcement to try first: the value of PRAGMA foreign_keys at the first write. A request that
 * begins with that pragma then need not be executed twice.
 */
export const enforcementAtFirstWrite = (
  statements: readonly SingleStatement[],
  isInitiallyOn: boolean,
): KeyEnforcement => {
  let isOn = isInitiallyOn;
  for (const { parsed } of statements) {
    if (parsed?.access === 'write' || parsed?.verb === 'DROP') break;
    if (parsed?.access === 'connection' && parsed.pragma?.name === 'foreign_keys') {
      isOn = isPragmaOn(parsed.pragma.argument ?? '');
    }
  }
  return isOn ? 'on' : 'off';
};

/**
 * SQLite counts violated deferred keys, but its binding does not expose the count. Only while the
 * count is not zero does inserting a parent row scan the children. The key of the one child here
 * calls a function, so the scan can be observed. WITHOUT ROWID preserves `last_insert_rowid()`.
 */
const probeTablesSql = `
  CREATE TEMP TABLE _stockade_parent(id PRIMARY KEY) WITHOUT ROWID;
  CREATE TEMP TABLE _stockade_child(id, parent AS (_stockade_scanned(id))
    REFERENCES _stockade_parent DEFERRABLE INITIALLY DEFERRED);
  INSERT INTO temp._stockade_child VALUES (1)`;

/** Whether the schema may declare a deferred key. A false match only costs needless probes. */
const deferredKeysSql = "SELECT 1 FROM main.sqlite_schema WHERE sql LIKE '%deferred%'";

/** Selects the b-trees of parent and child tables: table name, root page and a parent flag. */
const linkedTablesSql = (schema: string): string => `
  WITH link AS MATERIALIZED (
    SELECT lower(s.name) AS child, lower(k."table") AS parent
    FROM ${schema}.sqlite_schema s, temp.pragma_foreign_key_list(s.name, '${schema}') k
    WHERE s.type = 'table' AND s.sql LIKE '%references%')
  SELECT lower(tbl_name), rootpage, lower(tbl_name) IN (SELECT parent FROM link)
  FROM ${schema}.sqlite_schema
  WHERE lower(tbl_name) IN (SELECT child FROM link UNION SELECT parent FROM link)`;

const temporaryObjectsSql = "SELECT 1 FROM temp.sqlite_schema WHERE name NOT GLOB '_stockade_*'";

/** SQLITE_CONSTRAINT_FOREIGNKEY. */
const violationCode = 787;

const checksKey = ({ opcode, p1 }: Instruction): boolean =>
  opcode === 'FkCounter' || (opcode === 'Halt' && p1 === violationCode);

/** OE_Abort, the conflict action with which SQLite undoes one statement. */
const abortAction = 2;

const aborts = ({ opcode, p1, p2 }: Instruction): boolean =>
  opcode === 'Halt' && p1 !== 0 && p2 === abortAction;

const triggerCalls = (program: readonly Instruction[]): number =>
  program.filter(({ opcode }) => opcode === 'Program').length;

interface LinkedTables {
  /** Lower-case names of the tables that a key refers to. */
  readonly parents: Set<string>;
  /** `database:page` of the b-trees of parents and children. */
  readonly roots: Set<string>;
}

/** The foreign keys of the writer's connection. */
export class ForeignKeys {
  /** The cluster's setting. An empty database learns it from its first entry. */
  enforcedByDefault: boolean;
  readonly #engine: Engine;
  readonly #counters: ConnectionCounters;
  readonly #insertParent: EngineStatement;
  readonly #deleteParent: EngineStatement;
  #enforced: boolean;
  #scans = 0;
  #hasDeferred: boolean | undefined;
  #linked: LinkedTables | undefined;
  #schemaDb: SchemaDb | undefined;

  constructor(engine: Engine, counters: ConnectionCounters) {
    this.#engine = engine;
    this.#counters = counters;
    this.enforcedByDefault = engine.value('PRAGMA foreign_keys') === 1;
    this.#enforced = this.enforcedByDefault;
    const call = (): null => {
      this.#scans += 1;
      return null;
    };
    engine.define('_stockade_scanned', 1, { deterministic: true, call });
    this.createTables();
    this.#insertParent = engine.prepare('INSERT INTO temp._stockade_parent VALUES (1)');
    this.#deleteParent = engine.prepare('DELETE FROM temp._stockade_parent');
  }

  /** Creates the probe in an empty TEMP database. */
  createTables(): void {
    this.#engine.execute(probeTablesSql);
  }

  /** Whether the connection enforces keys now. */
  get enforced(): boolean {
    return this.#enforced;
  }

  enforce(enforced: boolean): void {
    invariant(!this.#engine.inTransaction, 'foreign keys are switched between transactions');
    this.#engine.execute(`PRAGMA foreign_keys = ${Number(enforced)}`);
    this.#enforced = enforced;
  }

  invalidateSchema(): void {
    this.#hasDeferred = undefined;
    this.#linked = undefined;
    this.#schemaDb?.close();
    this.#schemaDb = undefined;
  }

  /** Whether the main schema may declare a deferred key. */
  get hasDeferred(): boolean {
    this.#hasDeferred ??= this.#engine.value(deferredKeysSql) === 1;
    return this.#hasDeferred;
  }

  /** Whether COMMIT would fail now. @throws MachineError */
  isViolated(): boolean {
    return this.#counters.preserve(() =>
      runInternal(() => {
        const before = this.#scans;
        this.#insertParent.run(noBindings);
        const scanned = this.#scans > before;
        this.#deleteParent.run(noBindings);
        return scanned;
      }),
    );
  }

  /**
   * Whether a write that has violated a key may have kept its changes. Within a transaction, SQLite
   * can undo only a statement that it expected to fail, and it trusts CASCADE and SET NULL to leave
   * no orphan. They do leave one if a trigger skips a child row, for example.
   */
  mayHaveKeptChanges(parsed: ParsedStatement): boolean {
    const program = this.#counters.preserve(() => runInternal(() => explain(this.#engine, parsed)));
    return triggerCalls(program) > 0 && !program.some(aborts);
  }

  /** Whether enforcement could change what the statement does. It errs towards true. */
  mayAffect(parsed: ParsedStatement, legacyAlterTable: boolean): boolean {
    const { access, verb, text, tokens } = parsed;
    if (parsed.refusal !== undefined) return false;
    if (access === 'write') {
      const { roots } = this.#linkedTables();
      const program = this.#counters.preserve(() =>
        ignoreStatementError(() => explain(this.#engine, parsed)),
      );
      // Enforcement itself fails a statement whose key has no valid parent table.
      if (program === undefined) return this.#enforced;
      return program.some(
        ({ opcode, p1, p2, p3 }) =>
          (opcode === 'OpenWrite' && roots.has(`${p3}:${p2}`)) ||
          (opcode === 'Clear' && roots.has(`${p2}:${p1}`)),
      );
    }
    if (access !== 'schema' || keywordOf(text, tokens[1]) !== 'TABLE') return false;
    const has = (keyword: string): boolean =>
      tokens.some((token) => keywordOf(text, token) === keyword);
    if (verb === 'ALTER' && has('REFERENCES') && has('DEFAULT')) return true;
    const mayRunActions =
      verb === 'DROP' ||
      columnChangeOf(parsed) !== undefined ||
      (verb === 'ALTER' && legacyAlterTable && has('RENAME'));
    return (
      mayRunActions && tokens.some((token) => this.#linkedTables().parents.has(nameOf(text, token)))
    );
  }

  /**
   * For a write that should enforce keys while the connection does not: the tables in which to look
   * for orphans afterwards. Undefined if that would differ from enforcement, because an action such
   * as CASCADE could run or the tables have orphans already.
   */
  tablesToCheck(parsed: ParsedStatement): readonly string[] | undefined {
    if (parsed.access !== 'write' || this.#engine.value(temporaryObjectsSql) === 1)
      return undefined;
    this.#schemaDb ??= new SchemaDb(objectsOf(this.#engine));
    const schemaDb = this.#schemaDb;
    const [plain, enforcing] = [false, true].map((enforced) => {
      schemaDb.configure({ ['foreign_keys']: enforced, ['recursive_triggers']: true });
      return schemaDb.errorOf(parsed.text) === undefined ? schemaDb.explain(parsed) : undefined;
    });
    if (plain === undefined || enforcing === undefined) return undefined;
    // SQLite compiles each action as a trigger.
    if (triggerCalls(enforcing) > triggerCalls(plain)) return undefined;
    if (!enforcing.some(checksKey)) return [];
    const opened = enforcing.filter(({ opcode }) => /^Open(?:Read|Write)$/.test(opcode));
    const tables = [...new Set(opened.map(({ p2 }) => schemaDb.tableAt(p2)))].filter(Boolean);
    return ignoreStatementError(() => this.haveOrphans(tables)) === false ? tables : undefined;
  }

  /** Whether a row of these tables refers to a missing parent. It reads every row. */
  haveOrphans(tables: readonly string[]): boolean {
    return tables.some(
      (table) =>
        this.#engine.value(`PRAGMA main.foreign_key_check(${quoteString(table)})`) !== undefined,
    );
  }

  #linkedTables(): LinkedTables {
    if (this.#linked !== undefined) return this.#linked;
    const linked: LinkedTables = { parents: new Set(), roots: new Set() };
    for (const [database, schema] of ['main', 'temp'].entries()) {
      const rows = this.#engine.prepare(linkedTablesSql(schema)).all(noBindings, false);
      for (const [table, root, isParent] of rows) {
        if (isParent === 1) linked.parents.add(String(table));
        linked.roots.add(`${database}:${String(root)}`);
      }
    }
    this.#linked = linked;
    return linked;
  }
}
