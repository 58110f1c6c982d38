// Storage for short-lived values such as requests and calls. Under high churn a Map
// keeps reallocating its table, and each old table retains the next until a full garbage
// collection. A slab reuses array slots instead.

/** An index into a {@link Slab}. It is reused after it is freed. */
export type Slot = number;

/** An array with a free list. */
export class Slab<Value> {
  readonly #values: (Value | undefined)[] = [];
  readonly #free: Slot[] = [];

  get size(): number {
    return this.#values.length - this.#free.length;
  }

  /** Stores a value and returns its slot. */
  put(value: Value): Slot {
    const slot = this.#free.pop() ?? this.#values.length;
    this.#values[slot] = value;
    return slot;
  }

  /** The value in a slot, if any. */
  get(slot: Slot): Value | undefined {
    return this.#values[slot];
  }

  /** Frees a slot and returns its value, if any. */
  take(slot: Slot): Value | undefined {
    const value = this.#values[slot];
    if (value === undefined) return undefined;
    this.#values[slot] = undefined;
    this.#free.push(slot);
    return value;
  }

  /** Visits all values in unspecified order. The callback may remove values. */
  forEach(visit: (value: Value, slot: Slot) => void): void {
    for (const [slot, value] of this.#values.entries()) {
      if (value !== undefined) visit(value, slot);
    }
  }
}
