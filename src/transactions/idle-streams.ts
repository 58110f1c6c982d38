// The state of Hrana streams between their requests. The leader keeps it, or the API server that a
// baton names, so that any node can serve the next request. The state is opaque here; see
// src/http/hrana/stream.ts.
import { LRUCache } from 'lru-cache';
import { transactionTotalMs } from '#limits.ts';

/** Per user. Beyond either limit, the stream that has been idle longest expires. */
export const idleStreamsMax = 1024;
const charactersMax = 8 * 1024 * 1024;
/** For all users. Beyond it, the user who holds the most loses its oldest stream. */
const totalCharactersMax = 4 * charactersMax;
/** Each costs tens of KiB, and a hijacked API server can invent them. The least recent goes. */
const usersMax = 2048;
/** The cost of a stream's entry and timer. */
const streamCharacters = 256;

const charactersOf = (streams: LRUCache<string, string>): number =>
  streams.calculatedSize + streams.size * streamCharacters;

export class IdleStreams {
  readonly #byUser = new LRUCache<string, LRUCache<string, string>>({
    max: usersMax,
    dispose: (streams) => streams.clear(),
  });
  readonly #idleMs: number;

  /** A stream outlives its transaction, so that the client learns why it was rolled back. */
  constructor(idleMs = transactionTotalMs) {
    this.#idleMs = idleMs;
  }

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
    streams.set(baton, state, { size: 1 + baton.length + state.length });
    this.#trim();
  }

  /** Removes and returns the state: a baton is valid once. Empty for an unknown baton. */
  resume(user: string, baton: string): string {
    const streams = this.#byUser.get(user);
    const state = streams?.get(baton) ?? '';
    streams?.delete(baton);
    return state;
  }

  #trim(): void {
    for (;;) {
      let total = 0;
      let largest: LRUCache<string, string> | undefined;
      for (const streams of this.#byUser.values()) {
        total += charactersOf(streams);
        if (largest === undefined || charactersOf(streams) > charactersOf(largest))
          largest = streams;
      }
      if (total <= totalCharactersMax || largest?.pop() === undefined) return;
    }
  }
}
