// Turns the pages written by each transaction into change events.
import type { SqlValue } from '#db/sqlite/connection.ts';
import type { WrittenPages } from '#db/storage/wal-tail.ts';
import { type ChangeEvent, eventBytes, rowEvent, tableGapEvent } from './change-event.ts';
import { entryEventBytesMax, rewrittenValuesMax } from './limits.ts';
import type { PageReader, PageVersions } from './page-versions.ts';
import { changedRows, type RowChange } from './row-changes.ts';
import { readShapes, type Shapes, type TableShape } from './table-shapes.ts';
import { TreeMap } from './tree-map.ts';
import { decodeRecord, readPayload, readTreePage, rowidOf, walkTree } from './tree-page.ts';

/** The applied position after a transaction. */
export interface CommitPosition {
  readonly index: number;
  readonly timeMs: number;
}

/** What a transaction changed. */
export interface CommitChanges {
  readonly position: CommitPosition;
  /** Undefined: too many to keep. */
  readonly events: readonly ChangeEvent[] | undefined;
}

/** Offset of the schema cookie in page 1. Every schema change updates it. */
const schemaCookieOffset = 40;

const positionIn = (reader: PageReader, { metaRoot }: Shapes): CommitPosition => {
  const page = metaRoot === 0 ? undefined : readTreePage(reader, metaRoot);
  const cell = page?.cells()[0];
  if (cell === undefined) return { index: 0, timeMs: 0 };
  const [, index, , timeMs] = decodeRecord(readPayload(reader, cell));
  return {
    index: Number(index),
    timeMs: Number(timeMs),
  };
};

const byName = (a: TableShape, b: TableShape): number =>
  a.name < b.name ? -1 : a.name > b.name ? 1 : 0;

/** Collects events up to the size limit. */
class EventCollector {
  readonly #events: ChangeEvent[] = [];
  #bytes = 0;
  #rewrittenValues = 0;

  get full(): boolean {
    return this.#bytes > entryEventBytesMax || this.#rewrittenValues > rewrittenValuesMax;
  }

  get all(): readonly ChangeEvent[] | undefined {
    return this.full ? undefined : this.#events;
  }

  add(rows: Iterable<RowChange>, oldShape: TableShape, newShape: TableShape): void {
    for (const row of rows) {
      // Avoid serializing a huge row only to find that it is too large.
      const bytes = Math.max(row.before?.length ?? 0, row.after?.length ?? 0);
      if (bytes > entryEventBytesMax) this.#bytes += bytes;
      if (this.full) return;
      const event = rowEvent(row, oldShape, newShape);
      if (event === undefined) {
        this.#rewrittenValues += Math.max(
          oldShape.columns?.length ?? 0,
          newShape.columns?.length ?? 0,
        );
        continue;
      }
      this.#bytes += eventBytes(event);
      this.#events.push(event);
    }
  }
}

/** Follows one database. */
export class CommitReader {
  readonly #versions: PageVersions;
  readonly #map = new TreeMap();
  #shapes: Shapes;

  /** Starts from `versions.before`. */
  constructor(versions: PageVersions) {
    this.#versions = versions;
    this.#shapes = readShapes(versions.before);
    for (const { root } of this.#shapes.tables.values()) this.#map.add(versions.before, root);
  }

  get position(): CommitPosition {
    return positionIn(this.#versions.before, this.#shapes);
  }

  /**
   * Reads the next transaction.
   *
   * @throws InvariantError for malformed pages
   */
  read(writtenPages: WrittenPages): CommitChanges {
    const versions = this.#versions;
    versions.begin(writtenPages);
    const next = this.#schemaChanged(writtenPages)
      ? readShapes(versions.after, this.#shapes)
      : this.#shapes;
    const events = new EventCollector();
    const existingTables = this.#readRows(writtenPages, next, events);
    const changed = next !== this.#shapes;
    if (changed && existingTables !== undefined) this.#readNewTables(next, existingTables, events);
    const position = positionIn(versions.after, next);
    const replaced = changed && existingTables ? this.#replacedTables(existingTables) : [];
    const gaps = replaced.map((name) => tableGapEvent(position.index, name));
    this.#shapes = next;
    if (changed) for (const { root } of next.tables.values()) this.#map.add(versions.after, root);
    versions.advance();
    const rows = existingTables === undefined ? undefined : events.all;
    return { position, events: rows && [...gaps, ...rows] };
  }

  #schemaChanged(writtenPages: WrittenPages): boolean {
    if (!writtenPages.has(1)) return false;
    const { before, after } = this.#versions;
    return (
      before.page(1).readUInt32BE(schemaCookieOffset) !==
      after.page(1).readUInt32BE(schemaCookieOffset)
    );
  }

  /** Adds the events of existing tables and returns their new shapes; undefined if too large. */
  #readRows(
    writtenPages: WrittenPages,
    next: Shapes,
    events: EventCollector,
  ): ReadonlySet<TableShape> | undefined {
    const before = byRoot(this.#shapes);
    const after = next === this.#shapes ? before : byRoot(next);
    const persists = (root: number): boolean =>
      before.get(root)?.keyColumnCount === after.get(root)?.keyColumnCount;
    for (const root of before.keys())
      if (!persists(root)) this.#map.remove(this.#versions.before, root);
    const changes = changedRows(this.#versions, this.#map, writtenPages);
    if (changes === undefined) return undefined;
    const existingTables = new Set<TableShape>();
    for (const [root, oldShape] of before) {
      const newShape = after.get(root);
      if (newShape === undefined || !persists(root)) continue;
      const changed = changes.get(root) ?? [];
      const rows = isWithoutRowid(oldShape) ? pairByKey(changed, oldShape, newShape) : changed;
      // If rows or columns changed along with the name, a new table may have reused a dropped one's
      // pages. Report it as new, so that the old rows do not leak to its readers.
      if (oldShape.name === newShape.name) events.add(rows, oldShape, newShape);
      else if (!keepsColumns(oldShape, newShape) || rows[Symbol.iterator]().next().done !== true)
        continue;
      existingTables.add(newShape);
    }
    return existingTables;
  }

  /** The names under which rows have gone or come without events, by a DROP or a RENAME. */
  #replacedTables(existingTables: ReadonlySet<TableShape>): readonly string[] {
    const successors = new Map(Array.from(existingTables, (table) => [table.root, table.name]));
    const names = [...this.#shapes.tables.values()].flatMap(({ name, root }) => {
      const newName = successors.get(root);
      if (newName === name || rowsOf(this.#versions.before, root).next().done === true) return [];
      return newName === undefined ? [name] : [name, newName];
    });
    return [...new Set(names)].sort();
  }

  /** Reports every row of a newly created table as an insert. */
  #readNewTables(
    next: Shapes,
    existingTables: ReadonlySet<TableShape>,
    events: EventCollector,
  ): void {
    for (const table of byRoot(next).values()) {
      if (existingTables.has(table) || events.full) continue;
      const rows = rowsOf(this.#versions.after, table.root);
      events.add(
        isWithoutRowid(table) ? pairByKey(boundedRows(rows), table, table) : rows,
        table,
        table,
      );
    }
  }
}

/** Iterates in name order, which does not depend on page numbers. */
const byRoot = ({ tables }: Shapes): ReadonlyMap<number, TableShape> =>
  new Map([...tables.values()].sort(byName).map((table) => [table.root, table]));

/** Allows for appended columns. */
const keepsColumns = (oldShape: TableShape, newShape: TableShape): boolean =>
  (oldShape.columns ?? []).every(({ name }, at) => newShape.columns?.[at]?.name === name);

const isWithoutRowid = ({ keyColumnCount }: TableShape): boolean => keyColumnCount > 0;

/** Stops once the payloads alone exceed the limit for an entry's events. */
function* boundedRows(rows: Iterable<RowChange>): Generator<RowChange> {
  let bytes = 0;
  for (const row of rows) {
    yield row;
    bytes += row.after?.length ?? 0;
    if (bytes > entryEventBytesMax) return;
  }
}

/** Every row of a table, as an insert. */
export function* rowsOf(reader: PageReader, root: number): Generator<RowChange> {
  for (const [, page] of walkTree(reader, root)) {
    for (const cell of page.cells()) {
      yield { rowid: rowidOf(cell), before: undefined, after: readPayload(reader, cell) };
    }
  }
}

/** SQLite's sort order of storage classes: NULL, numeric, text, BLOB. */
const rankOf = (value: SqlValue): number => {
  if (value === null) return 0;
  if (typeof value === 'bigint' || typeof value === 'number') return 1;
  return typeof value === 'string' ? 2 : 3;
};

const compare = (a: SqlValue, b: SqlValue): number => {
  const ranks = rankOf(a) - rankOf(b);
  if (ranks !== 0 || a === null || b === null) return ranks;
  if (a instanceof Uint8Array && b instanceof Uint8Array) return Buffer.compare(a, b);
  return a < b ? -1 : a > b ? 1 : 0;
};

interface KeyedRow {
  readonly key: readonly SqlValue[];
  before: Buffer | undefined;
  after: Buffer | undefined;
}

const byKey = (a: KeyedRow, b: KeyedRow): number => {
  for (const [at, value] of a.key.entries()) {
    const order = compare(value, b.key[at] ?? null);
    if (order !== 0) return order;
  }
  return 0;
};

/** Encodes a key as a string that distinguishes storage classes. */
const encodeKey = (key: readonly SqlValue[]): string =>
  JSON.stringify(
    key.map((value) =>
      value instanceof Uint8Array
        ? [Buffer.from(value).toString('base64')]
        : `${typeof value} ${value}`,
    ),
  );

/** The primary key of a row, or all its values if the columns are unknown. */
const keyOf = ({ keyColumnCount, columns }: TableShape, payload: Buffer): readonly SqlValue[] => {
  // latin1 keeps keys distinct even if they are invalid UTF-8.
  const values = decodeRecord(payload, (bytes) => bytes.toString('latin1'));
  if (columns === undefined) return values;
  return values.slice(0, keyColumnCount).map((value, at) => {
    const { real = false } = columns.find((column) => column.at === at) ?? {};
    return real && typeof value === 'bigint' ? Number(value) : value;
  });
};

/**
 * Pairs the old and new rows of a WITHOUT ROWID table by primary key, so a changed key becomes a
 * delete and an insert. Returns deletes first, each group in key order, without unchanged rows.
 */
const pairByKey = (
  changes: Iterable<RowChange>,
  oldShape: TableShape,
  newShape: TableShape,
): readonly RowChange[] => {
  const rows = new Map<string, KeyedRow>();
  const rowOf = (shape: TableShape, payload: Buffer): KeyedRow => {
    const key = keyOf(shape, payload);
    const name = encodeKey(key);
    const row = rows.get(name) ?? { key, before: undefined, after: undefined };
    rows.set(name, row);
    return row;
  };
  for (const { before, after } of changes) {
    if (before !== undefined) rowOf(oldShape, before).before = before;
    if (after !== undefined) rowOf(newShape, after).after = after;
  }
  const changed = [...rows.values()].filter(
    ({ before, after }) => before === undefined || after?.equals(before) !== true,
  );
  const isDeleted = ({ after }: KeyedRow): boolean => after === undefined;
  return [
    ...changed.filter(isDeleted).toSorted(byKey),
    ...changed.filter((row) => !isDeleted(row)).toSorted(byKey),
  ].map(({ before, after }) => ({ rowid: undefined, before, after }));
};
