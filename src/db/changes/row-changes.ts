// Finds the rows that a transaction changed by comparing the old and new versions of its pages.
// Rows that only moved cancel out. The cost depends on the pages written, not the database's size.

import type { WrittenPages } from '#db/storage/wal-tail.ts';
import { invariant } from '#invariant.ts';
import { changedBytesMax } from './limits.ts';
import type { PageReader, PageVersions } from './page-versions.ts';
import type { TreeMap } from './tree-map.ts';
import {
  type Cell,
  holdsRows,
  payloadOf,
  readTreePage,
  rowidOf,
  type TreePage,
  treeBelow,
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
interface Touched {
  readonly before: Cells;
  readonly after: Cells;
}

/** A traversal of the pages that one transaction wrote. */
class Walk {
  readonly #before: PageReader;
  readonly #after: PageReader;
  readonly #map: TreeMap;
  /** Pages that were written, and pages of rows whose overflow pages were. */
  readonly #dirty: Set<number>;
  /** The dirty pages that were overflow pages before. */
  readonly #overflow = new Set<number>();
  #bytes = 0;
  /** The changed rows exceed `changedBytesMax`. */
  tooLarge = false;
  readonly touched = new Map<number, Touched>();
  /** Clean children of dirty pages, before and after the transaction. */
  readonly #detached = new Map<number, number>();
  readonly #attached = new Set<number>();
  /** Dirty descendants of a detached page. They are visited once it is attached again. */
  readonly #waiting = new Map<number, number[]>();
  readonly #links: (readonly [number: number, parent: number])[] = [];
  /** Pages with rows that overflow, by number: there may be millions. */
  readonly #overflowing = { after: [] as number[], before: [] as number[] };
  readonly #freed: number[] = [];

  constructor(versions: PageVersions, map: TreeMap, written: WrittenPages) {
    this.#before = versions.before;
    this.#after = versions.after;
    this.#map = map;
    this.#dirty = new Set(written.keys());
    for (const number of written.keys()) this.#touchOwner(number);
  }

  /** A write to an overflow page dirties the page that holds its row. */
  #touchOwner(number: number): void {
    const parent = this.#map.parent(number);
    if (parent === 0 || !holdsRows(this.#before.page(parent), parent)) return;
    if (readTreePage(this.#before, parent).children.includes(number)) return;
    this.#overflow.add(number);
    this.#dirty.add(parent);
  }

  run(): void {
    const alive: (readonly [number: number, root: number])[] = [];
    for (const number of this.#dirty) {
      if (!this.#map.knows(number) || this.#overflow.has(number)) continue;
      this.#visitBefore(number, alive);
    }
    for (let next = alive.pop(); next !== undefined; next = alive.pop()) {
      this.#visitAfter(next, alive);
    }
    for (const [number, root] of this.#detached) {
      if (!this.#attached.has(number)) this.#removeSubtree(number, root);
    }
    this.#update();
  }

  #visitBefore(number: number, alive: (readonly [number: number, root: number])[]): void {
    const root = this.#map.rootOf(number);
    const page = readTreePage(this.#before, number);
    this.#keep(root, 'before', number, page);
    for (const child of page.children) {
      this.#freed.push(child);
      if (!this.#dirty.has(child)) this.#detached.set(child, root);
    }
    const [top, parent] = this.#unwrittenAbove(number);
    if (parent !== 0) {
      if (top !== number) this.#waiting.set(top, [...(this.#waiting.get(top) ?? []), number]);
    } else {
      alive.push([number, root]);
    }
  }

  #keep(root: number, side: keyof Touched, number: number, page: TreePage): void {
    const cells = this.tooLarge ? page.overflowing() : page.cells();
    if (cells.some(({ overflow }) => overflow !== 0)) this.#overflowing[side].push(number);
    if (this.tooLarge || cells.length === 0) return;
    const tree = this.touched.get(root) ?? { before: new Map(), after: new Map() };
    this.touched.set(root, tree);
    for (const cell of cells) {
      this.#bytes += cellBytes + cell.payloadBytes;
      if (typeof cell.id === 'string') this.#bytes += cell.id.length;
      tree[side].set(cell.id, cell);
    }
    this.tooLarge = this.#bytes > changedBytesMax;
    if (this.tooLarge) this.touched.clear();
  }

  /** The nearest dirty ancestor (or 0), and the last page on the path up to it. */
  #unwrittenAbove(number: number): readonly [top: number, written: number] {
    let top = number;
    for (let parent = this.#map.parent(top); parent !== 0; parent = this.#map.parent(top)) {
      if (this.#dirty.has(parent)) return [top, parent];
      top = parent;
    }
    return [top, 0];
  }

  #visitAfter(
    [number, root]: readonly [number: number, root: number],
    alive: (readonly [number: number, root: number])[],
  ): void {
    const page = readTreePage(this.#after, number);
    this.#keep(root, 'after', number, page);
    for (const child of page.children) {
      this.#links.push([child, number]);
      if (this.#dirty.has(child)) {
        alive.push([child, root]);
        continue;
      }
      invariant(this.#detached.has(child), 'a page that is added to a tree was written');
      this.#attached.add(child);
      for (const below of this.#waiting.get(child) ?? []) alive.push([below, root]);
    }
  }

  /** Handles a subtree that was freed without being written. */
  #removeSubtree(top: number, root: number): void {
    const skip = (page: number): boolean => this.#dirty.has(page);
    for (const [number, page] of treeBelow(this.#before, top, skip)) {
      this.#freed.push(...page.children);
      this.#keep(root, 'before', number, page);
    }
  }

  /** Updates the map, removing old links before adding new ones. */
  #update(): void {
    for (const number of this.#overflowing.before) {
      this.#map.setOverflowParent(
        this.#before,
        0,
        readTreePage(this.#before, number).overflowing(),
      );
    }
    for (const number of this.#freed) this.#map.setParent(number, 0);
    for (const [number, parent] of this.#links) this.#map.setParent(number, parent);
    for (const number of this.#overflowing.after) {
      this.#map.setOverflowParent(
        this.#after,
        number,
        readTreePage(this.#after, number).overflowing(),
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
  written: WrittenPages,
): ReadonlyMap<number, Iterable<RowChange>> | undefined => {
  for (const number of written.keys()) {
    if (!map.knows(number) && mayBeOverflow(versions.after.page(number))) {
      map.trackOverflowPages(versions.before);
      break;
    }
  }
  const walk = new Walk(versions, map, written);
  walk.run();
  if (walk.tooLarge) return undefined;
  return new Map([...walk.touched].map(([root, tree]) => [root, changesOf(versions, tree)]));
};

const byId = (a: Cell['id'], b: Cell['id']): number => (a < b ? -1 : a > b ? 1 : 0);

/**
 * Yields deletes first, each group by rowid, so that the order does not depend on page layout. Only
 * one row's payloads are in memory at a time.
 */
function* changesOf(versions: PageVersions, { before, after }: Touched): Generator<RowChange> {
  const gone = [...before.keys()].filter((id) => !after.has(id));
  for (const id of gone.toSorted(byId)) {
    const old = before.get(id);
    if (old === undefined) continue;
    yield { rowid: rowidOf(old), before: payloadOf(versions.before, old), after: undefined };
  }
  for (const id of [...after.keys()].toSorted(byId)) {
    const [old, now] = [before.get(id), after.get(id)];
    if (now === undefined || (old?.overflow === 0 && sameCell(old, now))) continue;
    const payload = old === undefined ? undefined : payloadOf(versions.before, old);
    const next = payloadOf(versions.after, now);
    if (payload?.equals(next) !== true) yield { rowid: rowidOf(now), before: payload, after: next };
  }
}
