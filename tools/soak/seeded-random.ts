// A seeded random number generator, so that a run can be repeated.

/** Returns an integer from 0 to `limit - 1`. */
export type RandomInteger = (limit: number) => number;

/** A generator (mulberry32) for this seed. */
export const seededRandom = (seed: number): RandomInteger => {
  let state = seed >>> 0;
  return (limit) => {
    state = (state + 0x6d2b79f5) >>> 0;
    let mixed = Math.imul(state ^ (state >>> 15), state | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return ((mixed ^ (mixed >>> 14)) >>> 0) % limit;
  };
};
