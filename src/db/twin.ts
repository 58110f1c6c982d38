// The guard's twin: a database in memory with the schema of the real one and no rows. It uses
// node:sqlite, because that has an authorizer: while a statement is prepared here,
// SQLite itself reports every table, function and trigger that the statement reaches. Never opens a
// file: two SQLite libraries on one file in one process would break its locks.

import { constants, DatabaseSync, type SQLOutputValue } from 'node:sqlite';
import { statementBytesMax } from '#limits.ts';
import { computedAmong } from './computed-conditions.ts';
import { Expansion } from './expansion.ts';
import { type Instruction, instructionFrom } from './explain.ts';
import type { TwinTable } from './judge-cost.ts';
import { folded, quoted } from './names.ts';
import { inLoadOrder, type SchemaObject, tablesAmong } from './schema-objects.ts';
import type { Refusal } from './statement-class.ts';
import type { Piece } from './statement-text.ts';
import { currentFunctionNames } from './time-functions.ts';
import {
  checkedText,
  followersText,
  ownColumns,
  parentsText,
  partialText,
  rootText,
  statistics,
  textsText,
  uniqueText,
} from './twin-queries.ts';
import type { VirtualTable } from './virtual-tables.ts';
import type { PlanStep } from './writer-plans.ts';

/** An object of the schema that cannot be made, and SQLite's error. */
export interface BrokenObject {
  readonly name: string;
  readonly error: string;
}

/** One report of the authorizer; `through` names the trigger or view whose text it is from. */
export interface Report {
  readonly action: number;
  readonly first: string | null;
  readonly second: string | null;
  readonly database: string | null;
  readonly through: string | null;
}

/** Decides on one report: undefined lets it pass. */
export type Judge = (report: Report) => Refusal | undefined;

/** A column that changes when a table is written to, maybe that of another table. */
interface Follower {
  readonly written: string;
  readonly changed: string;
  /** `table.column` */
  readonly column: string;
}

/** What preparing a statement came to. */
export type Preparation =
  | { readonly kind: 'prepared'; readonly columns: readonly string[] }
  | { readonly kind: 'refused'; readonly refusal: Refusal }
  | { readonly kind: 'error'; readonly message: string };

/**
 * A program of SQLite is 40 bytes an instruction: bounds what one statement can make it prepare.
 */
const instructionsMax = 1_000_000;

/** Functions of the real engine that this one lacks; only their names matter here. */
const missingFunctions = ['soundex'];

const messageOf = (thrown: unknown): string =>
  thrown instanceof Error ? thrown.message : String(thrown);

/** What SQLite says of a twin's own statement; undefined for a fault of ours. */
export const twinErrorFrom = (thrown: unknown): string | undefined =>
  thrown instanceof Error && 'code' in thrown && thrown.code === 'ERR_SQLITE_ERROR'
    ? thrown.message
    : undefined;

/** A twin of one schema. */
export class Twin {
  readonly #database: DatabaseSync;
  #judge: Judge | undefined;
  #refusal: Refusal | undefined;
  /** Undefined after a change of the schema, all six. */
  #computed: ReadonlySet<number> | undefined;
  #shadows: ReadonlySet<string> | undefined;
  #expansion: Expansion | undefined;
  #virtuals: ReadonlyMap<string, VirtualTable> | undefined;
  #followers: readonly Follower[] | undefined;
  #roots: Map<number, Readonly<Record<string, SQLOutputValue>>> | undefined;
  /** Names of the tables that were loaded, by root page. */
  #loaded: ReadonlyMap<number, string> = new Map();
  /** Statements applied since. */
  readonly #applied: string[] = [];

  /** @param share of the usual bound on programs */
  constructor(foreignKeys: boolean, share = 1) {
    this.#database = new DatabaseSync(':memory:', {
      enableForeignKeyConstraints: foreignKeys,
      limits: { attach: 0, sqlLength: 2 * statementBytesMax, vdbeOp: share * instructionsMax },
    });
    for (const name of missingFunctions) {
      this.#database.function(name, { varargs: true, deterministic: true }, () => null);
    }
    // As in the writer they are no constants, which shows in plans.
    for (const name of currentFunctionNames) this.#database.function(name, () => null);
    this.#database.setAuthorizer((code, first, second, database, through) =>
      this.#authorize({ action: code, first, second, database, through }),
    );
  }

  /** Makes the schema; what cannot be made, or undefined. */
  load(objects: readonly SchemaObject[], defensive: boolean): BrokenObject | undefined {
    // A table may be older than the virtual table that would have its name for one of its own.
    this.#database.enableDefensive(false);
    this.#database.exec('BEGIN');
    for (const object of inLoadOrder([...objects, ...statistics])) {
      // Shadow tables are there already. Triggers have names of their own.
      if (object.type !== 'trigger' && this.has(object.name)) continue;
      const error = this.#loadObject(object);
      if (error !== undefined) return { name: object.name, error };
    }
    this.#database.exec('COMMIT');
    this.#database.enableDefensive(defensive);
    this.#applied.length = 0;
    const roots = this.#database.prepare(
      "SELECT rootpage, name FROM sqlite_schema WHERE type = 'table'",
    );
    this.#loaded = new Map(
      roots.all().map(({ rootpage, name }) => [Number(rootpage), String(name)]),
    );
    return undefined;
  }

  /** Prepares a statement, each of its reports shown to `judge`. */
  prepare(text: string, judge: Judge): Preparation {
    this.virtualTables();
    this.#judge = judge;
    this.#refusal = undefined;
    try {
      const statement = this.#database.prepare(text);
      const columns = statement.columns().map(({ name }) => name);
      return { kind: 'prepared', columns };
    } catch (thrown) {
      return this.#refusal === undefined
        ? { kind: 'error', message: messageOf(thrown) }
        : { kind: 'refused', refusal: this.#refusal };
    } finally {
      this.#judge = undefined;
    }
  }

  /** Whether statements have been applied since it was loaded. */
  get changed(): boolean {
    return this.#applied.length > 0;
  }

  /** All that its schema holds. */
  objects(): readonly SchemaObject[] {
    return this.#database
      .prepare('SELECT type, name, sql FROM sqlite_schema WHERE sql IS NOT NULL')
      .all()
      .map(({ type, name, sql }) => ({ type: String(type), name: String(name), sql: String(sql) }));
  }

  /** By their names in lower case. */
  virtualTables(): ReadonlyMap<string, VirtualTable> {
    if (this.#virtuals !== undefined) return this.#virtuals;
    this.#virtuals = new Map(
      tablesAmong(this.objects()).flatMap(({ name, virtual }) =>
        virtual === undefined ? [] : [[folded(name), virtual] as const],
      ),
    );
    // What one does as it is opened is nothing that a statement reaches.
    for (const name of this.#virtuals.keys()) this.errorOf(`SELECT 1 FROM ${quoted(name)}`);
    return this.#virtuals;
  }

  /** Why a text cannot be prepared, whatever it reaches; undefined when it can. */
  errorOf(text: string): string | undefined {
    const prepared = this.prepare(text, () => undefined);
    return prepared.kind === 'error' ? prepared.message : undefined;
  }

  /** Names in lower case of the tables in which virtual tables keep what they store. */
  shadowTables(): ReadonlySet<string> {
    this.#shadows ??= new Set([...this.virtualTables().values()].flatMap(({ made }) => made));
    return this.#shadows;
  }

  /** Of the root page of a table or an index in one of its programs. */
  readonly tableAt = (root: number): TwinTable => {
    // The schema's own, which nearly every change of it goes through.
    if (root === 1) return { name: '', was: '', isSame: true };
    this.#roots ??= new Map();
    const row = this.#roots.get(root) ?? this.#database.prepare(rootText).get(root) ?? {};
    this.#roots.set(root, row);
    const { name = '', rootpage } = row;
    const was = this.#loaded.get(Number(rootpage)) ?? '';
    const isSame =
      name === was && !this.#applied.some((sql) => /\brename\b(?!\s+column\b)/i.test(sql));
    return { name: String(name), was, isSame };
  };

  /**
   * Parents of foreign keys that nobody but SQLite or a virtual table writes: an error there would
   * not be the error of a statement.
   */
  strayReferences(): readonly string[] {
    return this.#database
      .prepare(parentsText)
      .all()
      .map(({ parent }) => String(parent))
      .filter(this.isKept);
  }

  /** Whether SQLite or a virtual table keeps the table of this name (lower case) for itself. */
  readonly isKept = (name: string): boolean =>
    name.startsWith('sqlite_') || this.shadowTables().has(name);

  /** Whether a full-text index has this name (lower case). */
  readonly isFullText = (name: string): boolean =>
    this.virtualTables().get(name)?.module === 'fts5';

  /** `table.column` in lower case of what changes besides when these tables are written to. */
  readonly changedWith = (tables: readonly string[]): readonly string[] => {
    this.#followers ??= this.#database
      .prepare(followersText)
      .all()
      .map(({ written, changed, name }) => ({
        written: String(written),
        changed: String(changed),
        column: `${String(changed)}.${String(name)}`,
      }));
    const seen = new Set(tables);
    const columns = new Set<string>();
    for (const table of seen) {
      for (const { written, changed, column } of this.#followers) {
        if (written !== table) continue;
        columns.add(column);
        seen.add(changed);
      }
    }
    return [...columns];
  };

  /** Root pages of the partial UNIQUE indexes whose conditions compute. */
  computedIndexes(): ReadonlySet<number> {
    this.#computed ??= computedAmong(this.#database.prepare(partialText).all());
    return this.#computed;
  }

  /** Whether a view has this name. */
  readonly isView = (name: string): boolean => {
    const text = "SELECT 1 FROM sqlite_schema WHERE type = 'view' AND lower(name) = lower(?)";
    return this.#database.prepare(text).get(name) !== undefined;
  };

  /** False only for a table without a CHECK. */
  readonly mayHaveChecks = (table: string): boolean =>
    this.#database.prepare(checkedText).get(table) !== undefined;

  /** Of the view and the trigger of this name. */
  readonly textsOf = (name: string): readonly string[] =>
    this.#database
      .prepare(textsText)
      .all(name)
      .map(({ sql }) => String(sql));

  /** Of the views of this schema. */
  expansion(): Expansion {
    this.#expansion ??= new Expansion(
      new Map(
        this.#database
          .prepare("SELECT name, sql FROM sqlite_schema WHERE type = 'view'")
          .all()
          .map(({ name, sql }) => [folded(String(name)), String(sql)]),
      ),
    );
    return this.#expansion;
  }

  /** The program of a statement that has been judged. */
  explain({ text, explained }: Pick<Piece, 'text' | 'explained'>): readonly Instruction[] {
    const statement = this.#database.prepare(explained ? text : `EXPLAIN ${text}`);
    statement.setReturnArrays(true);
    // The types of Node do not know yet that rows are arrays now.
    return statement.all().map((row) => instructionFrom(row as unknown as readonly unknown[]));
  }

  /** Its loops and subqueries. */
  planOf({ text, explained }: Piece): readonly PlanStep[] {
    const rows = explained ? [] : this.#database.prepare(`EXPLAIN QUERY PLAN ${text}`).all();
    return rows.map(({ parent, detail }) => ({ parent: Number(parent), detail: String(detail) }));
  }

  /** Runs a schema statement that has been judged; its error, or undefined. */
  apply(text: string): string | undefined {
    this.#forget(text);
    this.#applied.push(text);
    try {
      this.#database.exec(text);
      return undefined;
    } catch (thrown) {
      this.#forgetSchema();
      return messageOf(thrown);
    }
  }

  /** Runs `work`, then undoes what it applied, unless that `stays`. */
  trying<Result>(work: () => Result, stays: (result: Result) => boolean): Result {
    const before = this.#applied.length;
    let kept = false;
    this.#database.exec('SAVEPOINT judging');
    try {
      const result = work();
      kept = stays(result);
      return result;
    } finally {
      const undoes = !kept && this.#applied.splice(before).length > 0;
      this.#database.exec(undoes ? 'ROLLBACK TO judging; RELEASE judging' : 'RELEASE judging');
      if (undoes) this.#forgetSchema();
    }
  }

  /** Most schemas are of a thousand tables that change nothing of this. */
  #forget(text: string): void {
    this.#roots = undefined;
    if (/\b(?:virtual|view|alter|drop)\b/i.test(text)) this.#forgetSchema();
    if (/where/i.test(text)) this.#computed = undefined;
    if (/\b(?:as|cascade)\b/i.test(text)) this.#followers = undefined;
  }

  #forgetSchema(): void {
    this.#roots = undefined;
    this.#computed = undefined;
    this.#shadows = undefined;
    this.#expansion = undefined;
    this.#virtuals = undefined;
    this.#followers = undefined;
  }

  close(): void {
    this.#database.close();
  }

  /** Whether no two rows of a table can be equal in all of these columns (in lower case). */
  isUnique(table: string, columns: readonly string[]): boolean {
    const given = JSON.stringify(columns);
    try {
      return this.#database.prepare(uniqueText).get({ table, given }) !== undefined;
    } catch {
      // A view of a table that is gone has no columns.
      return false;
    }
  }

  /** Whether the schema has an object of this name; case does not count. */
  has(name: string): boolean {
    const text = 'SELECT 1 FROM sqlite_schema WHERE lower(name) = lower(?)';
    return this.#database.prepare(text).get(name) !== undefined;
  }

  /** By its name in lower case; empty where there is none. */
  textOfTable(name: string): string {
    const text = "SELECT sql FROM sqlite_schema WHERE type = 'table' AND lower(name) = ?";
    return String(this.#database.prepare(text).get(name)?.['sql'] ?? '');
  }

  #loadObject({ name, sql }: SchemaObject): string | undefined {
    if (!name.startsWith('sqlite_')) return this.apply(sql);
    // Queries may read those that this engine would not have made; their texts nobody has judged.
    const columns = ownColumns.get(name);
    if (columns === undefined) return undefined;
    this.#database.exec(`PRAGMA writable_schema = ON; CREATE TABLE ${name}(${columns});
      PRAGMA writable_schema = OFF`);
    return undefined;
  }

  #authorize(report: Report): number {
    const refusal = this.#judge?.(report);
    if (refusal === undefined) return constants.SQLITE_OK;
    this.#refusal ??= refusal;
    return constants.SQLITE_DENY;
  }
}
