// Maps each b-tree page to its parent, so that a written page can be traced to its table. An
// overflow page maps to the page of its row. Finding those takes a scan of all rows, so it is
// deferred until a possible overflow page is written.
import type { PageReader } from './page-versions.ts';
import { type Cell, overflowPages, readTreePage, treeBelow } from './tree-page.ts';

export class TreeMap {
  #above = new Uint32Array(1024);
  readonly #roots = new Set<number>();
  #knowsOverflow = false;

  /** Maps a tree unless it is mapped already. */
  add(reader: PageReader, root: number): void {
    if (this.#roots.has(root)) return;
    this.#roots.add(root);
    this.#mapInner(reader, root, true);
    this.#mapOverflow(reader, root, true);
  }

  /** Forgets a tree, which `reader` still has. */
  remove(reader: PageReader, root: number): void {
    this.#roots.delete(root);
    this.#mapInner(reader, root, false);
    this.#mapOverflow(reader, root, false);
  }

  /** All leaves have the same depth, so only one of them is read. */
  #mapInner(reader: PageReader, root: number, hangs: boolean): void {
    let level = [root];
    for (;;) {
      const [first] = level;
      if (first === undefined || readTreePage(reader, first).isLeaf) return;
      const next: number[] = [];
      for (const number of level) {
        for (const child of readTreePage(reader, number).children) {
          this.hang(child, hangs ? number : 0);
          next.push(child);
        }
      }
      level = next;
    }
  }

  #mapOverflow(reader: PageReader, root: number, hangs: boolean): void {
    if (!this.#knowsOverflow) return;
    for (const [number, page] of treeBelow(reader, root)) {
      this.hangOverflow(reader, hangs ? number : 0, page.overflowing());
    }
  }

  /** Starts mapping overflow pages too. */
  knowOverflow(reader: PageReader): void {
    if (this.#knowsOverflow) return;
    this.#knowsOverflow = true;
    for (const root of this.#roots) this.#mapOverflow(reader, root, true);
  }

  /** The parent page; 0 for a root or an unmapped page. */
  above(number: number): number {
    return this.#above[number] ?? 0;
  }

  /** Whether the page is mapped. */
  knows(number: number): boolean {
    return this.#roots.has(number) || this.above(number) !== 0;
  }

  hang(number: number, above: number): void {
    if (number >= this.#above.length) {
      const larger = new Uint32Array(Math.max(number + 1, this.#above.length * 2));
      larger.set(this.#above);
      this.#above = larger;
    }
    this.#above[number] = above;
  }

  /** Sets the parent of the cells' overflow pages; 0 unmaps them. */
  hangOverflow(reader: PageReader, above: number, cells: readonly Cell[]): void {
    if (!this.#knowsOverflow) return;
    for (const cell of cells) {
      for (const number of overflowPages(reader, cell)) this.hang(number, above);
    }
  }

  /** The root of the page's tree. */
  rootOf(number: number): number {
    let at = number;
    for (let above = this.above(at); above !== 0; above = this.above(at)) at = above;
    return at;
  }
}
