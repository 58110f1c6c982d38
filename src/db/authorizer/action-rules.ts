// Decides on each call of SQLite's authorizer for one statement, and records the tables that
// the statement accesses. An action that is not listed here is refused.
import { constants as sqlite } from 'node:sqlite';
import { foldCase, quoteName, rowidNames } from '#db/sql/names.ts';
import { isDeniedName, isInternalName, type Refusal } from '#db/sql/statement-class.ts';
import { moduleRuleOf } from '#db/sql/statement-rules.ts';
import type { ParsedStatement } from '#db/sql/statement-text.ts';
import { nameOf } from '#db/sql/tokenizer.ts';
import { functionTreatmentOf, isUnlistedFunction, refuseVectorStorage } from './extension-rules.ts';
import type { AuthorizerCall, SchemaDb } from './schema-database.ts';

const refusal = (reason: string, hint: string): Refusal => ({ reason, hint });

const unavailable = (name: string): Refusal =>
  refusal(`the function ${name}() is not available`, 'see docs/reference/sql.md');

/** Schema actions whose second argument is the table. */
const actionsOnTable = new Set<number>([
  sqlite.SQLITE_CREATE_INDEX,
  sqlite.SQLITE_CREATE_TEMP_INDEX,
  sqlite.SQLITE_CREATE_TRIGGER,
  sqlite.SQLITE_CREATE_TEMP_TRIGGER,
  sqlite.SQLITE_DROP_INDEX,
  sqlite.SQLITE_DROP_TEMP_INDEX,
  sqlite.SQLITE_DROP_TRIGGER,
  sqlite.SQLITE_DROP_TEMP_TRIGGER,
  sqlite.SQLITE_ALTER_TABLE,
]);

const schemaActions = new Set<number>([
  ...actionsOnTable,
  sqlite.SQLITE_CREATE_TABLE,
  sqlite.SQLITE_CREATE_TEMP_TABLE,
  sqlite.SQLITE_CREATE_VIEW,
  sqlite.SQLITE_CREATE_TEMP_VIEW,
  sqlite.SQLITE_CREATE_VTABLE,
  sqlite.SQLITE_DROP_TABLE,
  sqlite.SQLITE_DROP_TEMP_TABLE,
  sqlite.SQLITE_DROP_VIEW,
  sqlite.SQLITE_DROP_TEMP_VIEW,
  sqlite.SQLITE_DROP_VTABLE,
  sqlite.SQLITE_REINDEX,
  sqlite.SQLITE_ANALYZE,
]);

const schemaTable = /^sqlite_(?:temp_)?(?:schema|master)$/;

/** Table-valued pragmas whose rows depend only on replicated state. */
const replicatedPragma =
  /^pragma_(?:index_x?info|foreign_key_(?:list|check)|user_version|application_id)$/;

/** The objects that one statement accesses. */
export class AccessedObjects {
  readonly reads = new Set<string>();
  /** Read without a column: tables, or subqueries that SQLite reports by their alias. */
  readonly columnlessReads = new Set<string>();
  readonly writes = new Set<string>();
  /** Lower case: tables whose rows it changes, and those of them that may grow. */
  readonly changes = new Set<string>();
  readonly growingTables = new Set<string>();
  /** Lower case: tables into which its triggers insert. */
  readonly triggerInserts = new Set<string>();
  /** For each change that is not a named trigger's, a statement that fires the same triggers. */
  readonly unnamedChanges = new Set<string>();
  /** Views, common table expressions and triggers that it runs. */
  readonly indirectSources = new Set<string>();
  readonly #unknownFunctions = new Set<string>();
  readonly #parsed: ParsedStatement;
  readonly #schemaDb: SchemaDb;
  readonly #shadows: ReadonlySet<string>;
  readonly #describesTables: boolean;

  constructor(parsed: ParsedStatement, schemaDb: SchemaDb) {
    this.#parsed = parsed;
    this.#schemaDb = schemaDb;
    // Look these up now: no query may run inside the authorizer callback.
    this.#shadows = schemaDb.shadowTables();
    this.#describesTables = describesOnlyTables(parsed, schemaDb);
  }

  /** Authorizes and records one action. Returns undefined if it is allowed. */
  authorize(call: AuthorizerCall): Refusal | undefined {
    if (call.source !== null) this.indirectSources.add(call.source);
    switch (call.action) {
      case sqlite.SQLITE_SELECT:
      case sqlite.SQLITE_RECURSIVE:
        return undefined;
      case sqlite.SQLITE_READ:
        return this.#authorizeRead(call);
      case sqlite.SQLITE_FUNCTION:
        return this.#authorizeFunction(foldCase(call.second ?? ''));
      case sqlite.SQLITE_INSERT:
      case sqlite.SQLITE_UPDATE:
      case sqlite.SQLITE_DELETE:
        return this.#authorizeWrite(call);
      default:
        return this.#authorizeSchemaAction(call);
    }
  }

  /**
   * Call it after preparing. A function without a rule is refused only if it exists. As in SQLite,
   * a default may name one that does not, and only a statement that needs that default fails.
   */
  refuseUnknownFunctions(): Refusal | undefined {
    const name = [...this.#unknownFunctions].find(this.#schemaDb.hasFunction);
    return name === undefined ? undefined : unavailable(name);
  }

  get #changesSchema(): boolean {
    return this.#parsed.access === 'schema' || this.#parsed.access === 'maintenance';
  }

  /** SQLite's own work for DDL. Excludes triggers, which DROP TABLE fires through foreign keys. */
  #isSchemaWork({ source }: AuthorizerCall): boolean {
    return this.#changesSchema && source === null;
  }

  #mentions(name: string): boolean {
    const { text, tokens } = this.#parsed;
    return tokens.some((token) => nameOf(text, token) === name);
  }

  #authorizeRead(call: AuthorizerCall): Refusal | undefined {
    const table = call.first ?? '';
    const name = foldCase(table);
    if (isDeniedName(name))
      return refusal(`the table ${table} is not accessible`, 'read another table');
    // ADD COLUMN checks existing rows with it.
    if (this.#parsed.verb === 'ALTER' && name === 'pragma_quick_check') return undefined;
    if (this.#parsed.access !== 'read' && this.#differsByNode(name, call)) {
      return refusal(
        `a write cannot read ${table}, which may differ between nodes`,
        'query it first, and pass the result as a parameter',
      );
    }
    (call.second === '' ? this.columnlessReads : this.reads).add(table);
    return undefined;
  }

  #differsByNode(name: string, call: AuthorizerCall): boolean {
    if (schemaTable.test(name)) {
      // table-access.ts checks for rootpage, which SQLite reports for `EXISTS (SELECT * ...)` too.
      const isLocal = name.includes('temp') || call.second === 'ROWID';
      return isLocal && !this.#isSchemaWork(call);
    }
    if (tableInfoPattern.test(name)) return !this.#describesTables || this.indirectSources.size > 0;
    if (name.startsWith('pragma_')) return !replicatedPragma.test(name);
    // A virtual table reads its own shadow tables too. That does not count.
    if (this.#shadows.has(name)) return call.source !== null || this.#mentions(name);
    return (
      moduleRuleOf(this.#schemaDb.virtualTables().get(name)?.module ?? '')?.treatment === 'read'
    );
  }

  #authorizeFunction(name: string): Refusal | undefined {
    // ALTER TABLE uses internal functions.
    if (this.#parsed.verb === 'ALTER' && name.startsWith('sqlite_')) return undefined;
    const treatment = functionTreatmentOf(name);
    // SQLite does not list its internal functions.
    if (treatment === undefined && !name.startsWith('sqlite_') && !isUnlistedFunction(name)) {
      this.#unknownFunctions.add(name);
      return undefined;
    }
    if (treatment === undefined || treatment === 'refused') return unavailable(name);
    if (treatment !== 'read') return undefined;
    if (this.#parsed.access !== 'read') {
      return refusal(`the function ${name}() may differ between nodes`, 'use it in a query only');
    }
    // It reads whichever table its argument names.
    if (name === 'rtreecheck') this.reads.add('pragma_integrity_check');
    return undefined;
  }

  #authorizeWrite(call: AuthorizerCall): Refusal | undefined {
    const table = call.first ?? '';
    const name = foldCase(table);
    if (isInternalName(name)) return refusal(`the table ${table} is reserved`, 'use another table');
    if (name.startsWith('sqlite_')) {
      if (this.#isSchemaWork(call)) return undefined;
      if (schemaTable.test(name)) {
        return refusal(`the table ${table} cannot be written`, 'use CREATE, ALTER or DROP');
      }
      // These tables cannot have the triggers that keep rowids deterministic (rowid-space.ts).
      if (call.source !== null || rowidNames.some((rowid) => this.#mentions(rowid))) {
        return refusal(
          `${table} cannot be written by a trigger, or by a statement that names a rowid`,
          'send a plain INSERT, UPDATE or DELETE',
        );
      }
    }
    this.writes.add(table);
    if (this.#isSchemaWork(call)) return undefined;
    const storageRefusal = refuseVectorStorage(name, this.#schemaDb.virtualTables());
    if (storageRefusal !== undefined) return storageRefusal;
    this.changes.add(name);
    if (call.source === null && call.action !== sqlite.SQLITE_INSERT) {
      this.unnamedChanges.add(
        call.action === sqlite.SQLITE_DELETE
          ? `DELETE FROM ${quoteName(table)}`
          : `UPDATE ${quoteName(table)} SET ${quoteName(call.second ?? '')} = NULL`,
      );
    }
    if (call.action === sqlite.SQLITE_INSERT && call.source !== null) this.triggerInserts.add(name);
    if (call.action !== sqlite.SQLITE_DELETE) this.growingTables.add(name);
    return undefined;
  }

  #authorizeSchemaAction({ action, first, second, database }: AuthorizerCall): Refusal | undefined {
    if (!schemaActions.has(action) || !this.#changesSchema) {
      return refusal(`SQLite's action ${action} is not allowed in this statement`, 'remove it');
    }
    if (action === sqlite.SQLITE_ANALYZE && database === 'temp') {
      return refusal('statistics of a TEMP table would outlive the request', 'remove this ANALYZE');
    }
    const denied = [first, second].map((name) => foldCase(name ?? '')).find(isDeniedName);
    if (denied !== undefined) return refusal(`the name ${denied} is reserved`, 'use another name');
    const table = actionsOnTable.has(action) ? second : first;
    // REINDEX names the index, not its table.
    if (table !== null && action !== sqlite.SQLITE_REINDEX) this.writes.add(table);
    return undefined;
  }
}

const tableInfoPattern = /^pragma_table_x?info$/;

/**
 * Whether every use of pragma_table_info() in the text names a table by a literal. For a view it
 * can return column names that SQLite has chosen at random.
 */
const describesOnlyTables = ({ text, tokens }: ParsedStatement, schemaDb: SchemaDb): boolean =>
  /pragma_table_x?info/i.test(text) &&
  tokens.every((token, at) => {
    if (!tableInfoPattern.test(nameOf(text, token))) return true;
    const [open, table, close] = tokens.slice(at + 1, at + 4);
    const isLiteral = open?.kind === 'open' && table?.kind === 'string' && close?.kind === 'close';
    const name = nameOf(text, table);
    return isLiteral && !isInternalName(name) && !schemaDb.isView(name);
  });
