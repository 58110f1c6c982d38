// Finds the rows that a transaction changed by comparing the old and new versions of its pages.
// Rows that only moved cancel out. The cost depends on the pages written, not the database's size.

import { invariant } from '#base/invariant.ts';
import type { WrittenPages } from '#db/storage/wal-tail.ts';
import { changedBytesMax } from './limits.ts';
import type { PageReader, PageVersions } from './page-versions.ts';
import type { TreeMap } from './tree-map.ts';
import {
  type Cell,
  holdsRows,
  overflowPages,
  readPayload,
  readTreePage,
  rowidOf,
  type TreePage,
  walkTree,
} from './tree-page.ts';

/** A changed row. `before` is undefined for an insert, and `after` for a delete. */
export interface RowChange {
  /** Undefined in a WITHOUT ROWID table, whose old and new rows are reported separately. */
  readonly rowid: bigint | undefined;
  readonly before: Buffer | undefined;
  readonly after: Buffer | undefined;
}

type Cells = Map<Cell['id'], Cell>;

/** The memory overhead of a row, excluding its payload. */
const cellBytes = 200;

/** The rows of one tree in the pages that changed. */
interface TouchedRows {
  readonly before: Cells;
  readonly after: Cells;
}

/** What need not be compared, and does not count for the limit. */
interface Selection {
  /** Selects trees by their root page. */
  readonly isWanted: (root: number) => boolean;
  /** True only for a page with the same bytes in both versions, as a failed statement leaves it. */
  readonly isUnchanged: (pageNumber: number) => boolean;
}

const everything: Selection = { isWanted: () => true, isUnchanged: () => false };

/** A traversal of the pages that one transaction wrote. */
class PageWalk {
  readonly #before: PageReader;
  readonly #after: PageReader;
  readonly #map: TreeMap;
  readonly #selection: Selection;
  /** Pages that were written, and pages of rows whose overflow pages were. */
  readonly #dirty: Set<number>;
  /** The dirty pages that were overflow pages before. */
  readonly #overflow = new Set<number>();
  #bytes = 0;
  /** The changed rows exceed `changedBytesMax`. */
  tooLarge = false;
  readonly touched = new Map<number, TouchedRows>();
  /** Clean children of dirty pages, before and after the transaction. */
  readonly #detached = new Map<number, number>();
  readonly #attached = new Set<number>();
  /** Dirty descendants of a detached page. They are visited once it is attached again. */
  readonly #waiting = new Map<number, number[]>();
  readonly #links: (readonly [number: number, parent: number])[] = [];
  /** Pages with rows that overflow, by number: there may be millions. */
  readonly #overflowing = { after: [] as number[], before: [] as number[] };
  readonly #freed: number[] = [];
  /** Unchanged pages that were found in only one version of a tree so far. */
  readonly #unpaired = new Map<string, readonly [root: number, keyof TouchedRows, page: number]>();

  constructor(
    versions: PageVersions,
    map: TreeMap,
    writtenPages: WrittenPages,
    selection: Selection,
  ) {
    this.#before = versions.before;
    this.#after = versions.after;
    this.#map = map;
    this.#selection = selection;
    this.#dirty = new Set(writtenPages.keys());
    for (const pageNumber of writtenPages.keys()) this.#touchOwner(pageNumber);
  }

  /** A write to an overflow page dirties the page that holds its row. */
  #touchOwner(pageNumber: number): void {
    const parent = this.#map.parent(pageNumber);
    if (parent === 0 || !holdsRows(this.#before.page(parent), parent)) return;
    if (readTreePage(this.#before, parent).children.includes(pageNumber)) return;
    this.#overflow.add(pageNumber);
    this.#dirty.add(parent);
  }

  run(): void {
    const reachable: (readonly [number: number, root: number])[] = [];
    for (const pageNumber of this.#dirty) {
      if (!this.#map.has(pageNumber) || this.#overflow.has(pageNumber)) continue;
      this.#visitBefore(pageNumber, reachable);
    }
    for (let next = reachable.pop(); next !== undefined; next = reachable.pop()) {
      this.#visitAfter(next, reachable);
    }
    for (const [pageNumber, root] of this.#detached) {
      if (!this.#attached.has(pageNumber)) this.#removeSubtree(pageNumber, root);
    }
    for (const [root, side, pageNumber] of this.#unpaired.values()) {
      if (this.tooLarge) break;
      const reader = side === 'before' ? this.#before : this.#after;
      this.#addCells(root, side, readTreePage(reader, pageNumber).cells());
    }
    for (const tree of this.touched.values()) this.#countOverflow(tree);
    this.tooLarge = this.#bytes > changedBytesMax;
    this.#updateMap();
  }

  /** A large row that has not changed is left out, or its neighbors could never be compared. */
  #countOverflow({ before, after }: TouchedRows): void {
    for (const [id, cell] of before) {
      const next = cell.overflow === 0 ? undefined : after.get(id);
      if (next === undefined || !sameCell(cell, next) || this.#hasWrittenOverflow(cell)) continue;
      before.delete(id);
      after.delete(id);
    }
    for (const cell of before.values()) this.#bytes += cell.payloadBytes - cell.local.length;
    for (const cell of after.values()) this.#bytes += cell.payloadBytes - cell.local.length;
  }

  #hasWrittenOverflow(cell: Cell): boolean {
    return overflowPages(this.#before, cell).some(
      (page) => this.#dirty.has(page) && !this.#selection.isUnchanged(page),
    );
  }

  #visitBefore(pageNumber: number, reachable: (readonly [number: number, root: number])[]): void {
    const root = this.#map.rootOf(pageNumber);
    const page = readTreePage(this.#before, pageNumber);
    this.#collectCells(root, 'before', pageNumber, page);
    for (const child of page.children) {
      this.#freed.push(child);
      if (!this.#dirty.has(child)) this.#detached.set(child, root);
    }
    const [top, parent] = this.#findDirtyAncestor(pageNumber);
    if (parent !== 0) {
      if (top !== pageNumber)
        this.#waiting.set(top, [...(this.#waiting.get(top) ?? []), pageNumber]);
    } else {
      reachable.push([pageNumber, root]);
    }
  }

  #collectCells(root: number, side: keyof TouchedRows, pageNumber: number, page: TreePage): void {
    const skipsRows = this.tooLarge || !this.#selection.isWanted(root);
    const cells = skipsRows ? page.overflowing() : page.cells();
    if (cells.some(({ overflow }) => overflow !== 0)) this.#overflowing[side].push(pageNumber);
    if (skipsRows || cells.length === 0) return;
    if (!this.#selection.isUnchanged(pageNumber)) {
      this.#addCells(root, side, cells);
      return;
    }
    const key = `${root} ${pageNumber}`;
    if (!this.#unpaired.delete(key)) this.#unpaired.set(key, [root, side, pageNumber]);
    // The rest of a row may have changed.
    this.#addCells(root, side, page.overflowing());
  }

  #addCells(root: number, side: keyof TouchedRows, cells: readonly Cell[]): void {
    const tree = this.touched.get(root) ?? { before: new Map(), after: new Map() };
    this.touched.set(root, tree);
    for (const cell of cells) {
      this.#bytes += cellBytes + cell.local.length;
      if (typeof cell.id === 'string') this.#bytes += cell.id.length;
      tree[side].set(cell.id, cell);
    }
    this.tooLarge = this.#bytes > changedBytesMax;
    if (this.tooLarge) this.touched.clear();
  }

  /** The nearest dirty ancestor (or 0), and the last page on the path up to it. */
  #findDirtyAncestor(pageNumber: number): readonly [top: number, written: number] {
    let top = pageNumber;
    for (let parent = this.#map.parent(top); parent !== 0; parent = this.#map.parent(top)) {
      if (this.#dirty.has(parent)) return [top, parent];
      top = parent;
    }
    return [top, 0];
  }

  #visitAfter(
    [pageNumber, root]: readonly [number: number, root: number],
    reachable: (readonly [number: number, root: number])[],
  ): void {
    const page = readTreePage(this.#after, pageNumber);
    this.#collectCells(root, 'after', pageNumber, page);
    for (const child of page.children) {
      this.#links.push([child, pageNumber]);
      if (this.#dirty.has(child)) {
        reachable.push([child, root]);
        continue;
      }
      invariant(this.#detached.has(child), 'a page that is added to a tree was written');
      this.#attached.add(child);
      for (const below of this.#waiting.get(child) ?? []) reachable.push([below, root]);
    }
  }

  /** Handles a subtree that was freed without being written. */
  #removeSubtree(top: number, root: number): void {
    const skip = (page: number): boolean => this.#dirty.has(page);
    for (const [pageNumber, page] of walkTree(this.#before, top, skip)) {
      this.#freed.push(...page.children);
      this.#collectCells(root, 'before', pageNumber, page);
    }
  }

  /** Updates the map, removing old links before adding new ones. */
  #updateMap(): void {
    for (const pageNumber of this.#overflowing.before) {
      this.#map.setOverflowParent(
        this.#before,
        0,
        readTreePage(this.#before, pageNumber).overflowing(),
      );
    }
    for (const pageNumber of this.#freed) this.#map.setParent(pageNumber, 0);
    for (const [pageNumber, parent] of this.#links) this.#map.setParent(pageNumber, parent);
    for (const pageNumber of this.#overflowing.after) {
      this.#map.setOverflowParent(
        this.#after,
        pageNumber,
        readTreePage(this.#after, pageNumber).overflowing(),
      );
    }
  }
}

/** No b-tree page starts with a zero byte. */
const mayBeOverflow = (page: Buffer): boolean => page[0] === 0;

const sameCell = (a: Cell, b: Cell): boolean =>
  a.payloadBytes === b.payloadBytes && a.overflow === b.overflow && a.local.equals(b.local);

/**
 * The rows that a transaction changed, by root page; undefined if they exceed the memory limit.
 * Updates `map`, which must hold the trees that exist both before and after it.
 */
export const changedRows = (
  versions: PageVersions,
  map: TreeMap,
  writtenPages: WrittenPages,
  selection = everything,
): ReadonlyMap<number, Iterable<RowChange>> | undefined => {
  for (const pageNumber of writtenPages.keys()) {
    if (!map.has(pageNumber) && mayBeOverflow(versions.after.page(pageNumber))) {
      map.trackOverflowPages(versions.before);
      break;
    }
  }
  const walk = new PageWalk(versions, map, writtenPages, selection);
  walk.run();
  if (walk.tooLarge) return undefined;
  return new Map([...walk.touched].map(([root, tree]) => [root, changesOf(versions, tree)]));
};

const byId = (a: Cell['id'], b: Cell['id']): number => (a < b ? -1 : a > b ? 1 : 0);

/**
 * Yields deletes first, each group by rowid, so that the order does not depend on page layout. Only
 * one row's payloads are in memory at a time.
 */
function* changesOf(versions: PageVersions, { before, after }: TouchedRows): Generator<RowChange> {
  const deletedIds = [...before.keys()].filter((id) => !after.has(id));
  for (const id of deletedIds.toSorted(byId)) {
    const oldCell = before.get(id);
    if (oldCell === undefined) continue;
    yield {
      rowid: rowidOf(oldCell),
      before: readPayload(versions.before, oldCell),
      after: undefined,
    };
  }
  for (const id of [...after.keys()].toSorted(byId)) {
    const [oldCell, newCell] = [before.get(id), after.get(id)];
    if (newCell === undefined || (oldCell?.overflow === 0 && sameCell(oldCell, newCell))) continue;
    const payload = oldCell === undefined ? undefined : readPayload(versions.before, oldCell);
    const next = readPayload(versions.after, newCell);
    if (payload?.equals(next) !== true)
      yield { rowid: rowidOf(newCell), before: payload, after: next };
  }
}
