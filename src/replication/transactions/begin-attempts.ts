// Leaves a client one transaction, however often it sends its BEGIN. If the response to a BEGIN is
// lost, no client can continue that transaction, and it would hold the writer until it expires. So
// a later attempt ends the earlier ones. An earlier one that arrives late must not end its repeat.
import { LRUCache } from 'lru-cache';
import type { BeginAttempt } from '#protocol/write-request.ts';

/** A late attempt whose repeat is forgotten only opens a transaction that will expire. */
const repeatsMax = 4096;

export class BeginAttempts {
  /** The highest number for each key and user. A first attempt, the usual case, has no entry. */
  readonly #latest = new LRUCache<string, number>({ max: repeatsMax });

  /** A `repeat` must end the earlier attempts. An attempt is `late` if a later one has arrived. */
  orderOf(user: string, { key, number }: BeginAttempt): 'current' | 'repeat' | 'late' {
    const name = `${key} ${user}`;
    const latest = this.#latest.get(name) ?? 1;
    if (number <= latest) return number === latest ? 'current' : 'late';
    this.#latest.set(name, number);
    return 'repeat';
  }
}
