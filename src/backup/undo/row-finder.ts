// Finds the rows that each entry of a replay has changed, by comparing pages as change capture
// does. That includes all that triggers, foreign keys and REPLACE have done.

import { invariant } from '#base/invariant.ts';
import type { FileSystem, OpenFile } from '#base/io/file-system.ts';
import { exactLiteral, exactTextLiteral } from '#db/backup/dump-sql.ts';
import { rowsOf } from '#db/changes/commit-changes.ts';
import { PageVersions } from '#db/changes/page-versions.ts';
import { changedRows, type RowChange } from '#db/changes/row-changes.ts';
import { decodeRow, readShapes, type Shapes, type TableShape } from '#db/changes/table-shapes.ts';
import { TreeMap } from '#db/changes/tree-map.ts';
import type { DatabasePaths } from '#db/storage/database-files.ts';
import { WalTail, type WrittenPages } from '#db/storage/wal-tail.ts';
import type { Table } from './schema.ts';

/** The values of `Table.columns` as SQL literals, which are equal only if types and bytes are. */
export type Row = readonly string[];

/** `before` is undefined for an insert, and `after` for a delete. */
export interface ChangedRow {
  before: Row | undefined;
  after: Row | undefined;
}

export interface EntryChanges {
  /** By table, then by the values of `Table.identity`. Undefined beyond `changedBytesMax`. */
  readonly rows: ReadonlyMap<Table, ReadonlyMap<string, ChangedRow>> | undefined;
  /** The tables that were altered, renamed or dropped. Their rows are left out. */
  readonly altered: readonly AlteredTable[];
}

export interface AlteredTable {
  readonly name: string;
  /** A table of this name still has the same root page. */
  readonly isInPlace: boolean;
}

/** Joins some values of a row. */
const valuesAt = (row: Row, positions: readonly number[]): string =>
  positions.map((at) => row[at]).join();

/** Follows one database file, which its writer must have open. */
export class RowFinder implements Disposable {
  readonly #files: readonly OpenFile[];
  readonly #tail: WalTail;
  readonly #versions: PageVersions;
  readonly #map = new TreeMap();
  #shapes: Shapes;

  /** Starts after the last commit. */
  constructor(paths: DatabasePaths, files: FileSystem) {
    const database = files.open(paths.database, 'read');
    const wal = files.open(paths.writeAheadLog, 'read');
    this.#files = [database, wal];
    this.#tail = new WalTail(wal);
    this.#versions = new PageVersions(database, wal);
    this.#beginCommits();
    this.#versions.advance();
    this.#shapes = readShapes(this.#versions.before);
    this.#mapTables();
  }

  /**
   * What was committed since the last call. Call it after each entry, before any checkpoint.
   *
   * @param tables those whose rows are wanted, as they were before the entry
   */
  read(tables: Iterable<Table>, hasNewSchema: boolean): EntryChanges {
    const writtenPages = this.#beginCommits();
    const altered = hasNewSchema ? this.#followSchema() : [];
    const wanted = new Map<number, { table: Table; shape: TableShape }>();
    for (const table of tables) {
      const shape = this.#shapes.tables.get(table.name);
      const isAltered = altered.some(({ name }) => name === table.name);
      if (shape !== undefined && !isAltered) wanted.set(shape.root, { table, shape });
    }
    const { before, after } = this.#versions;
    const byRoot = changedRows(this.#versions, this.#map, writtenPages, {
      isWanted: (root) => wanted.has(root),
      // A page that is not mapped may not have existed.
      isUnchanged: (page) => this.#map.has(page) && before.page(page).equals(after.page(page)),
    });
    const rows = new Map<Table, ReadonlyMap<string, ChangedRow>>();
    for (const [root, { table, shape }] of wanted) {
      const changes = byRoot?.get(root);
      if (changes !== undefined) rows.set(table, pairByIdentity(table, shape, changes));
    }
    this.#versions.advance();
    if (hasNewSchema) this.#mapTables();
    return { rows: byRoot && rows, altered };
  }

  /** Scans a table as it is after the last `read`, and returns the rows with these identities. */
  findRows(table: Table, identities: { has(identity: string): boolean }): ReadonlyMap<string, Row> {
    const shape = this.#shapes.tables.get(table.name);
    invariant(shape !== undefined, 'a table of the schema has a layout');
    const found = new Map<string, Row>();
    for (const { rowid, after } of rowsOf(this.#versions.before, shape.root)) {
      if (after === undefined) continue;
      const row = rowFrom(table, shape, rowid, after);
      const identity = valuesAt(row, table.identity);
      if (identities.has(identity)) found.set(identity, row);
    }
    return found;
  }

  [Symbol.dispose](): void {
    for (const file of this.#files) file.close();
  }

  /** Treats all new commits as one. Besides the entry's, they change only internal tables. */
  #beginCommits(): WrittenPages {
    if (this.#tail.detectRestart()) this.#versions.resetWal();
    const writtenPages = new Map<number, number>();
    for (let commit = this.#tail.next(); commit !== undefined; commit = this.#tail.next()) {
      for (const [page, offset] of commit) writtenPages.set(page, offset);
    }
    this.#versions.begin(writtenPages);
    return writtenPages;
  }

  /** Forgets the tables that have changed, and returns them. */
  #followSchema(): readonly AlteredTable[] {
    const previous = [...this.#shapes.tables.values()];
    this.#shapes = readShapes(this.#versions.after, this.#shapes);
    const altered = previous.filter((shape) => this.#shapes.tables.get(shape.name) !== shape);
    for (const { root } of altered) this.#map.remove(this.#versions.before, root);
    return altered.map(({ name, root }) => ({
      name,
      isInPlace: this.#shapes.tables.get(name)?.root === root,
    }));
  }

  #mapTables(): void {
    for (const { root } of this.#shapes.tables.values()) this.#map.add(this.#versions.before, root);
  }
}

const pairByIdentity = (table: Table, shape: TableShape, changes: Iterable<RowChange>) => {
  const pairs = new Map<string, ChangedRow>();
  for (const change of changes) {
    for (const side of ['before', 'after'] as const) {
      const payload = change[side];
      if (payload === undefined) continue;
      const row = rowFrom(table, shape, change.rowid, payload);
      const identity = valuesAt(row, table.identity);
      const pair = pairs.get(identity) ?? { before: undefined, after: undefined };
      pair[side] = row;
      pairs.set(identity, pair);
    }
  }
  return pairs;
};

const rowFrom = (
  table: Table,
  shape: TableShape,
  rowid: bigint | undefined,
  payload: Buffer,
): Row => {
  // Text is quoted from its bytes, which need not be valid UTF-8.
  const values = decodeRow(shape, rowid, payload, exactTextLiteral);
  return table.columns.map((name, at) => {
    const value = at === 0 && table.hasHiddenRowid ? rowid : values.get(name);
    invariant(value !== undefined, 'the layout of a table has all its columns');
    return typeof value === 'string' ? value : exactLiteral(value);
  });
};
