// Injectable randomness.
import { randomBytes, randomInt } from 'node:crypto';

/** A source of randomness. */
export interface Random {
  /** `length` random bytes in a buffer of their own. */
  bytes(length: number): Uint8Array;
  /** A non-negative integer from 0 to `limit - 1`; `limit` is from 1 to 2^32, without bias. */
  below(limit: number): number;
}

/** A cryptographically secure generator. */
export const cryptoRandom: Random = {
  bytes: (length) => new Uint8Array(randomBytes(length)),
  below: (limit) => randomInt(limit),
};
