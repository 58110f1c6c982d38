// After an outage, a new leader serves the writes that have waited before it begins a transaction.
//
// The fault that caused the outage often cuts off the client of a transaction too. If that
// transaction came first, the waiting writes would lose `db.transactionBlockMs` more. They cannot
// simply be sorted in the queue, because most of them are still on their way to the new leader.

/** A shorter time without a commit is an ordinary election, or a planned transfer. */
const outageMs = 3000;
/** The client packages look for a new leader this often while a response is late. */
const turnMs = 1000;

/** All times use the same monotonic clock. An idle time cannot be told from an outage. */
export class BacklogTurn {
  #commitTerm = 0;
  #commitMs = Number.POSITIVE_INFINITY;
  #endMs = Number.NEGATIVE_INFINITY;

  /** Call it whenever the commit index advances, in every role, with this node's current term. */
  recordCommit(term: number, nowMs: number): void {
    if (term !== this.#commitTerm && nowMs - this.#commitMs >= outageMs)
      this.#endMs = nowMs + turnMs;
    this.#commitTerm = term;
    this.#commitMs = nowMs;
  }

  /** Whether requests that begin a held transaction must wait. */
  isRunning(nowMs: number): boolean {
    return nowMs < this.#endMs;
  }
}
