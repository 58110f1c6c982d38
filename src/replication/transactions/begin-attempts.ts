// Leaves a client one transaction, however often it sends its BEGIN. If the response to a BEGIN is
// lost, no client can continue that transaction, and it would hold the writer until it expires. So
// a later attempt ends the earlier ones. An earlier one that arrives late must not end its repeat.
import { LRUCache } from 'lru-cache';
import { type BeginAttempt, refused } from '#protocol/write-request.ts';
import type { Sequencer } from '#replication/sequencer.ts';

/** A late attempt whose repeat is forgotten only opens a transaction that will expire. */
const repeatsMax = 4096;

export const superseded = refused('transaction_ended', 'its client has sent this BEGIN again');

export class BeginAttempts {
  readonly #sequencer: Pick<Sequencer, 'cancelHolds'>;
  /** The highest number for each key and user. A first attempt, the usual case, has no entry. */
  readonly #latest = new LRUCache<string, number>({ max: repeatsMax });

  constructor(sequencer: Pick<Sequencer, 'cancelHolds'>) {
    this.#sequencer = sequencer;
  }

  /** Ends the user's earlier attempts. Returns false if a later one has arrived already. */
  admit(user: string, { key, number }: BeginAttempt): boolean {
    const name = `${key} ${user}`;
    const latest = this.#latest.get(name) ?? 1;
    if (number <= latest) return number === latest;
    this.#latest.set(name, number);
    this.#sequencer.cancelHolds(
      (request) => request.user === user && request.attempt?.key === key,
      superseded,
    );
    return true;
  }
}
