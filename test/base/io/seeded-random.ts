// Reproducible randomness for tests.
import { invariant } from '#base/invariant.ts';
import type { Random } from '#base/io/random.ts';

/**
 * A deterministic generator (mulberry32). `below` has a bias under 2^-20 for small limits.
 */
export const seededRandom = (seed: number): Random => {
  let state = seed >>> 0;
  const nextUint32 = (): number => {
    state = (state + 0x6d2b79f5) >>> 0;
    let mixed = Math.imul(state ^ (state >>> 15), state | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return (mixed ^ (mixed >>> 14)) >>> 0;
  };
  return {
    bytes: (length) => Uint8Array.from({ length }, () => nextUint32() & 0xff),
    below: (limit) => {
      invariant(limit >= 1 && limit <= 2 ** 32, 'the limit is between 1 and 2^32');
      return Math.floor((nextUint32() / 2 ** 32) * limit);
    },
  };
};
