// The rows of main.sqlite_schema in the schema-only database, with an index by name.
//
// After each CREATE, SQLite scans that table for the new object, so creating a schema takes
// quadratic time. During a series of CREATEs the rows are therefore taken out of the table. SQLite
// does not notice: it prepares statements from the schema in its memory, which stays complete.
import type { DatabaseSync, StatementSync } from 'node:sqlite';
import { foldCase } from '#db/sql/names.ts';

/** A row of sqlite_schema. The index of a constraint has no SQL. */
export interface SchemaRow {
  readonly type: string;
  readonly name: string;
  readonly table: string;
  readonly root: number;
  readonly sql: string | null;
}

/** Ends an edit of the table. After `RESET`, SQLite knows only the objects that are in it. */
type Ending = 'OFF' | 'RESET';

/** The rows are taken out after this many CREATEs in a row. */
const createsPerScanMax = 128;

const selectSql = `SELECT rowid, type, name, tbl_name, rootpage, sql FROM main.sqlite_schema
  WHERE rowid > ? ORDER BY rowid`;

export class SchemaRows {
  readonly #database: DatabaseSync;
  readonly #withoutDefensive: (work: () => void) => void;
  readonly #select: StatementSync;
  #rows: SchemaRow[] = [];
  readonly #byName = new Map<string, SchemaRow[]>();
  /** The last row of the table that `#rows` has. */
  #lastRowid = 0;
  /** `stale`: the table may have changed. `hidden`: it lacks rows, and `#rows` has them all. */
  #state: 'stale' | 'current' | 'hidden' = 'stale';
  #creates = 0;

  /** @param withoutDefensive runs `work` with SQLITE_DBCONFIG_DEFENSIVE off */
  constructor(database: DatabaseSync, withoutDefensive: (work: () => void) => void) {
    this.#database = database;
    this.#withoutDefensive = withoutDefensive;
    this.#select = database.prepare(selectSql);
  }

  /** Oldest first. */
  all(): readonly SchemaRow[] {
    this.#refresh();
    return this.#rows;
  }

  /** Ignores case. */
  named(name: string): readonly SchemaRow[] {
    this.#refresh();
    return this.#byName.get(foldCase(name)) ?? [];
  }

  /** Runs a single CREATE. Call `reveal` after the last of a series. @throws SQLite's error */
  create(text: string): void {
    this.#refresh();
    try {
      this.#database.exec(text);
    } catch (thrown) {
      // After some errors SQLite loads the schema from the table again.
      this.#putBack('RESET');
      throw thrown;
    }
    this.#readNewRows();
    this.#creates += 1;
    if (this.#creates >= createsPerScanMax) this.#hide('OFF');
  }

  /**
   * Runs each of `batches` as if no other object existed. A CREATE also visits every table in
   * SQLite's memory, which this keeps small. The names of all objects must differ.
   */
  createInBatches(batches: readonly (() => void)[]): void {
    for (const createBatch of batches) {
      this.#hide('RESET');
      createBatch();
    }
    this.#putBack('RESET');
  }

  /** Makes the table complete. Call it before any SQL but a CREATE. */
  reveal(): void {
    this.#creates = 0;
    this.#putBack('OFF');
  }

  /** Call it before SQL that may change or delete rows. */
  invalidate(): void {
    this.reveal();
    this.#state = 'stale';
  }

  #refresh(): void {
    if (this.#state !== 'stale') return;
    this.#rows = [];
    this.#byName.clear();
    this.#lastRowid = 0;
    this.#readNewRows();
    this.#state = 'current';
  }

  #readNewRows(): void {
    for (const { rowid, type, name, tbl_name, rootpage, sql } of this.#select.all(
      this.#lastRowid,
    )) {
      const row = {
        type: String(type),
        name: String(name),
        table: String(tbl_name),
        root: Number(rootpage),
        sql: sql === null ? null : String(sql),
      };
      const key = foldCase(row.name);
      const others = this.#byName.get(key) ?? [];
      this.#lastRowid = Number(rowid);
      // SQLite creates this table again for each batch with an AUTOINCREMENT.
      if (key === 'sqlite_sequence' && others.length > 0) continue;
      this.#rows.push(row);
      this.#byName.set(key, [...others, row]);
    }
  }

  #hide(ending: Ending): void {
    this.#refresh();
    this.#withoutDefensive(() =>
      this.#database.exec(`${clearSql}; PRAGMA writable_schema = ${ending}`),
    );
    this.#state = 'hidden';
    this.#lastRowid = 0;
    this.#creates = 0;
  }

  #putBack(ending: Ending): void {
    if (this.#state !== 'hidden') return;
    const database = this.#database;
    this.#withoutDefensive(() => {
      database.exec(`${clearSql}; BEGIN`);
      const insert = database.prepare('INSERT INTO main.sqlite_schema VALUES (?, ?, ?, ?, ?)');
      for (const { type, name, table, root, sql } of this.#rows)
        insert.run(type, name, table, BigInt(root), sql);
      database.exec(
        `COMMIT; PRAGMA writable_schema = ${ending}; SELECT 1 FROM sqlite_schema LIMIT 1`,
      );
    });
    this.#state = 'current';
    this.#lastRowid = this.#rows.length;
  }
}

const clearSql = 'PRAGMA writable_schema = ON; DELETE FROM main.sqlite_schema';
