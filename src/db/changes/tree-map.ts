// Maps each b-tree page to its parent, so that a written page can be traced to its table. An
// overflow page maps to the page of its row. Finding those takes a scan of all rows, so it is
// deferred until a possible overflow page is written.
import type { PageReader } from './page-versions.ts';
import { type Cell, overflowPages, readTreePage, walkTree } from './tree-page.ts';

export class TreeMap {
  #parent = new Uint32Array(1024);
  readonly #roots = new Set<number>();
  #tracksOverflow = false;

  /** Maps a tree unless it is mapped already. */
  add(reader: PageReader, root: number): void {
    if (this.#roots.has(root)) return;
    this.#roots.add(root);
    this.#mapInteriorPages(reader, root, true);
    this.#mapOverflow(reader, root, true);
  }

  /** Forgets a tree, which `reader` still has. */
  remove(reader: PageReader, root: number): void {
    this.#roots.delete(root);
    this.#mapInteriorPages(reader, root, false);
    this.#mapOverflow(reader, root, false);
  }

  /** All leaves have the same depth, so only one of them is read. */
  #mapInteriorPages(reader: PageReader, root: number, isLinked: boolean): void {
    let level = [root];
    for (;;) {
      const [first] = level;
      if (first === undefined || readTreePage(reader, first).isLeaf) return;
      const next: number[] = [];
      for (const pageNumber of level) {
        for (const child of readTreePage(reader, pageNumber).children) {
          this.setParent(child, isLinked ? pageNumber : 0);
          next.push(child);
        }
      }
      level = next;
    }
  }

  #mapOverflow(reader: PageReader, root: number, isLinked: boolean): void {
    if (!this.#tracksOverflow) return;
    for (const [pageNumber, page] of walkTree(reader, root)) {
      this.setOverflowParent(reader, isLinked ? pageNumber : 0, page.overflowing());
    }
  }

  /** Starts mapping overflow pages too. */
  trackOverflowPages(reader: PageReader): void {
    if (this.#tracksOverflow) return;
    this.#tracksOverflow = true;
    for (const root of this.#roots) this.#mapOverflow(reader, root, true);
  }

  /** The parent page; 0 for a root or an unmapped page. */
  parent(pageNumber: number): number {
    return this.#parent[pageNumber] ?? 0;
  }

  /** Whether the page is mapped. */
  has(pageNumber: number): boolean {
    return this.#roots.has(pageNumber) || this.parent(pageNumber) !== 0;
  }

  setParent(pageNumber: number, parent: number): void {
    if (pageNumber >= this.#parent.length) {
      const larger = new Uint32Array(Math.max(pageNumber + 1, this.#parent.length * 2));
      larger.set(this.#parent);
      this.#parent = larger;
    }
    this.#parent[pageNumber] = parent;
  }

  /** Sets the parent of the cells' overflow pages; 0 unmaps them. */
  setOverflowParent(reader: PageReader, parent: number, cells: readonly Cell[]): void {
    if (!this.#tracksOverflow) return;
    for (const cell of cells) {
      for (const pageNumber of overflowPages(reader, cell)) this.setParent(pageNumber, parent);
    }
  }

  /** The root of the page's tree. */
  rootOf(pageNumber: number): number {
    let at = pageNumber;
    for (let parent = this.parent(at); parent !== 0; parent = this.parent(at)) at = parent;
    return at;
  }
}
