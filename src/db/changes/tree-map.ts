// Knows for each page of the trees of tables which page it hangs below: so a page that was written
// tells of which table it is without a walk. A row's overflow pages hang below the page of the row;
// these are looked up only once a page was written that may be one, because that takes a look at
// every row.
import type { PageReader } from './page-versions.ts';
import { type Cell, overflowPages, readTreePage, treeBelow } from './tree-page.ts';

/** The map. */
export class TreeMap {
  #above = new Uint32Array(1024);
  readonly #roots = new Set<number>();
  #knowsOverflow = false;

  /** Maps a tree, unless it is known: what it costs goes with its size, not with that of others. */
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

  /** All leaves lie equally deep: of the lowest level no page need be read but one. */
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

  /** From now on overflow pages are known as well. */
  knowOverflow(reader: PageReader): void {
    if (this.#knowsOverflow) return;
    this.#knowsOverflow = true;
    for (const root of this.#roots) this.#mapOverflow(reader, root, true);
  }

  /** The page that it hangs below; 0 for a root and for what is in no tree. */
  above(number: number): number {
    return this.#above[number] ?? 0;
  }

  /** Whether it is a page of a tree, or an overflow page that is known. */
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

  /** Hangs the overflow pages of rows below their page, or (`above` 0) takes them out. */
  hangOverflow(reader: PageReader, above: number, cells: readonly Cell[]): void {
    if (!this.#knowsOverflow) return;
    for (const cell of cells) {
      for (const number of overflowPages(reader, cell)) this.hang(number, above);
    }
  }

  /** The root of the tree that a page is of. */
  rootOf(number: number): number {
    let at = number;
    for (let above = this.above(at); above !== 0; above = this.above(at)) at = above;
    return at;
  }
}
