// Keeps the state of Hrana streams between their requests, if a baton cannot carry it. A load
// balancer may send the next request to any node, so the state is where every node can find it: on
// the leader, or in the API server that the baton names. Only src/http/hrana/stream.ts reads it.
import { LRUCache } from 'lru-cache';
import { transactionTotalMs } from '#base/limits.ts';

/** Per user. Beyond either limit, the stream that has been idle longest expires. */
export const idleStreamsMax = 1024;
const charactersMax = 8 * 1024 * 1024;
/**
 * For all users. Beyond it, the user who stores the most loses its oldest stream, so that large
 * streams of one user do not expire the small ones of others.
 */
const totalCharactersMax = 4 * charactersMax;
/**
 * Even an empty cache takes tens of KiB, so a hijacked API server could fill the node's memory by
 * inventing users. Beyond this many, the least recently active user loses its streams.
 */
const usersMax = 2048;
/** The memory of a stream's entry and timer, in characters. Tiny streams are not free. */
const streamCharacters = 256;

/** The states of one user's streams, by baton. */
type UserStreams = LRUCache<string, string>;

const charactersOf = (streams: UserStreams): number =>
  streams.calculatedSize + streams.size * streamCharacters;

export class IdleStreams {
  readonly #byUser = new LRUCache<string, UserStreams>({
    max: usersMax,
    // The timers of the streams would otherwise keep an evicted cache in memory.
    dispose: (streams) => streams.clear(),
  });
  readonly #idleMs: number;

  /**
   * @param idleMs how long a stream is kept. If that were less than a transaction may last, a
   *   client could find its stream expired, and not learn why the transaction was rolled back.
   */
  constructor(idleMs = transactionTotalMs) {
    this.#idleMs = idleMs;
  }

  /** Keeps `state` for `resume`. It never fails, but may expire streams to stay within limits. */
  save(user: string, baton: string, state: string): void {
    const streams =
      this.#byUser.get(user) ??
      new LRUCache<string, string>({
        max: idleStreamsMax,
        maxSize: charactersMax,
        ttl: this.#idleMs,
        ttlAutopurge: true,
      });
    this.#byUser.set(user, streams);
    // LRUCache throws for a size of 0.
    streams.set(baton, state, { size: 1 + baton.length + state.length });
    this.#evictToTotalLimit();
  }

  /** Removes and returns the state: a baton is valid once. Empty for an unknown baton. */
  resume(user: string, baton: string): string {
    const streams = this.#byUser.get(user);
    const state = streams?.get(baton) ?? '';
    streams?.delete(baton);
    return state;
  }

  #evictToTotalLimit(): void {
    for (;;) {
      let totalCharacters = 0;
      let largest: UserStreams | undefined;
      for (const streams of this.#byUser.values()) {
        totalCharacters += charactersOf(streams);
        if (largest === undefined || charactersOf(streams) > charactersOf(largest))
          largest = streams;
      }
      if (totalCharacters <= totalCharactersMax) return;
      const evicted = largest?.pop();
      if (evicted === undefined) return;
    }
  }
}
