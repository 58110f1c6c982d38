// Makes each baton of a transaction valid once, although no server keeps it. A baton carries a
// token. The request that brings it has the leader replace that token with a random one, as part of
// its first call, and only its own response has the new token. See src/http/hrana/stream.ts.
import { LRUCache } from 'lru-cache';
import { type BatonClaim, firstBatonToken } from '#protocol/forward.ts';

/** A token outlives its transaction, so that the client learns why that ended. */
const transactionsPerUserMax = 1024;
/** A hijacked API server can invent users. */
const usersMax = 2048;

export class BatonTokens {
  /** By user, then by the ID of the transaction. */
  readonly #byUser = new LRUCache<string, LRUCache<string, string>>({ max: usersMax });

  /** Call it when a transaction opens. */
  add(user: string, id: string): void {
    const tokens = this.#byUser.get(user) ?? new LRUCache({ max: transactionsPerUserMax });
    this.#byUser.set(user, tokens.set(id, firstBatonToken));
  }

  /** Whether a call may continue the transaction. A request can repeat its own claim. */
  claim(user: string, id: string, { token, nextToken, repeatsCommit }: BatonClaim): boolean {
    const tokens = this.#byUser.get(user);
    const current = tokens?.get(id);
    // The transaction is not open here, so that COMMIT only looks up what another leader did.
    if (current === undefined) return repeatsCommit;
    if (current !== token && current !== nextToken) return false;
    tokens?.set(id, nextToken);
    return true;
  }
}
