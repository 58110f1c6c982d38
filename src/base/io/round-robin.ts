// A queue in which sources take turns, so that a busy one cannot delay the others for long.

export class RoundRobin<Item> {
  readonly #sources = new Map<Item, string>();
  /** In the order of their turns. No set is empty. */
  readonly #bySource = new Map<string, Set<Item>>();

  get size(): number {
    return this.#sources.size;
  }

  /** The items of each source, oldest first. The source whose turn is next comes first. */
  get bySource(): ReadonlyMap<string, ReadonlySet<Item>> {
    return this.#bySource;
  }

  /** All items, oldest first. */
  items(): readonly Item[] {
    return [...this.#sources.keys()];
  }

  get oldest(): Item | undefined {
    return this.#sources.keys().next().value;
  }

  /** The items of the source that has the most, oldest first. */
  largest(): ReadonlySet<Item> {
    let largest = new Set<Item>();
    for (const items of this.#bySource.values()) if (items.size > largest.size) largest = items;
    return largest;
  }

  has(item: Item): boolean {
    return this.#sources.has(item);
  }

  add(source: string, item: Item): void {
    this.#sources.set(item, source);
    this.#bySource.set(source, (this.#bySource.get(source) ?? new Set<Item>()).add(item));
  }

  /** Returns whether the item was in the queue. */
  delete(item: Item): boolean {
    const source = this.#sources.get(item);
    if (source === undefined) return false;
    this.#sources.delete(item);
    const items = this.#bySource.get(source);
    items?.delete(item);
    if (items?.size === 0) this.#bySource.delete(source);
    return true;
  }

  /** Removes the oldest item of a source, by default the next one. Its turn then comes last. */
  shift(source = this.#bySource.keys().next().value): Item | undefined {
    const items = source === undefined ? undefined : this.#bySource.get(source);
    if (source === undefined || items === undefined) return undefined;
    this.#bySource.delete(source);
    this.#bySource.set(source, items);
    const [item] = items;
    if (item !== undefined) this.delete(item);
    return item;
  }
}
