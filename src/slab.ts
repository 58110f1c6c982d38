// Things that come and go ten thousand times a second: requests, calls, deadlines. A Map or Set of
// them gets a new table again and again, and each old table keeps the next one alive with all that
// it held, until the collector goes through the whole heap. Here each thing has a place of its own,
// which the next one gets.

/** A place in {@link Slab}; for the next thing once it is free. */
export type Slot = number;

/** See the head of this file. */
export class Slab<Thing> {
  readonly #things: (Thing | undefined)[] = [];
  readonly #free: Slot[] = [];

  /** How many things there are. */
  get size(): number {
    return this.#things.length - this.#free.length;
  }

  /** Where a thing is from now on. */
  put(thing: Thing): Slot {
    const place = this.#free.pop() ?? this.#things.length;
    this.#things[place] = thing;
    return place;
  }

  /** What is there; undefined: nothing. */
  at(place: Slot): Thing | undefined {
    return this.#things[place];
  }

  /** Frees a place; what was there, undefined when it was free. */
  take(place: Slot): Thing | undefined {
    const thing = this.#things[place];
    if (thing === undefined) return undefined;
    this.#things[place] = undefined;
    this.#free.push(place);
    return thing;
  }

  /** All things, in no order that means anything; they may be taken meanwhile. */
  forEach(look: (thing: Thing, place: Slot) => void): void {
    for (const [place, thing] of this.#things.entries()) {
      if (thing !== undefined) look(thing, place);
    }
  }
}
