// A seeded random generator, so that a seed reproduces a whole log on any machine.

/** A random generator. */
export interface Draw {
  /** An integer from 0 to `limit` - 1. */
  below(limit: number): number;
  /** An element of a non-empty list. */
  pick<Item>(list: readonly Item[]): Item;
  /** True with a probability of `percent` percent. */
  chance(percent: number): boolean;
}

/** Creates a Mulberry32 generator. */
export const drawFrom = (seed: number): Draw => {
  let state = seed >>> 0;
  const below = (limit: number): number => {
    state = (state + 0x6d2b79f5) >>> 0;
    let mixed = Math.imul(state ^ (state >>> 15), state | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return Math.floor((((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32) * limit);
  };
  return {
    below,
    pick: (list) => {
      const picked = list[below(list.length)];
      if (picked === undefined) throw new Error('nothing to pick from');
      return picked;
    },
    chance: (percent) => below(100) < percent,
  };
};
