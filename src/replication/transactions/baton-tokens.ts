// Makes each baton of a transaction valid once. Otherwise a request that is sent twice would run
// its statements twice. No server keeps such a baton (src/http/hrana/batons.ts), so it carries a
// token, and the leader remembers which token is current. The first call of a request replaces that
// token with a random one, which only the response to the same request contains.
import { LRUCache } from 'lru-cache';
import { type BatonClaim, firstBatonToken } from '#protocol/forward.ts';

/**
 * Tokens outlive their transaction until they are evicted. Otherwise the client of a transaction
 * that timed out would be told that its baton is invalid, and not what happened.
 */
const transactionsPerUserMax = 1024;
/** Without this limit, a hijacked API server could fill the node's memory by inventing users. */
const usersMax = 2048;

export class BatonTokens {
  /** The current tokens of open transactions, by ID. Later transactions must not evict them. */
  readonly #open = new Map<string, { readonly user: string; token: string }>();
  /** The others by user, then by transaction ID, so that a user evicts only its own. */
  readonly #byUser = new LRUCache<string, LRUCache<string, { token: string }>>({ max: usersMax });

  /** Makes the first baton of the transaction `id` valid. Call it when that opens. */
  add(user: string, id: string): void {
    this.#open.set(id, { user, token: firstBatonToken });
  }

  /** Call it when the transaction has ended. */
  close(id: string): void {
    const current = this.#open.get(id);
    if (current === undefined) return;
    this.#open.delete(id);
    const tokens = this.#byUser.get(current.user) ?? new LRUCache({ max: transactionsPerUserMax });
    this.#byUser.set(current.user, tokens.set(id, current));
  }

  /**
   * Uses up a baton: `nextToken` replaces `token`.
   *
   * @returns false if the baton is unknown, another user's, or was used by another request
   */
  claim(user: string, id: string, { token, nextToken, repeatsCommit }: BatonClaim): boolean {
    const open = this.#open.get(id);
    const current = open?.user === user ? open : this.#byUser.get(user)?.get(id);
    // A new leader has no token for the transactions of the old one, but must still tell whether a
    // COMMIT succeeded. That is safe: for a transaction that is not open, COMMIT is only a lookup.
    if (current === undefined) return repeatsCommit;
    const isUnused = current.token === token;
    // After a refusal, a request cannot tell whether its claim arrived, and so sends it again.
    const isUsedBySameRequest = current.token === nextToken;
    if (!isUnused && !isUsedBySameRequest) return false;
    current.token = nextToken;
    return true;
  }
}
