// After an outage, a new leader first serves the plain writes that have piled up. For a short time,
// their turn, it begins no interactive transaction.
//
// The fault that caused the outage often cuts off the client of a transaction too. That transaction
// would then hold the writer, idle, for `db.transactionBlockMs`, and prolong the outage for all
// others. Sorting the queue would not help, because most of the waiting writes are still on their
// way to the new leader.

/**
 * A new term counts as the end of an outage after this long without a commit. An ordinary election
 * or a planned transfer takes less.
 */
const outageMs = 3000;
/** How long the turn lasts. Our clients look for a new leader this often while they wait. */
const turnMs = 1000;

/**
 * Tells when the turn is running. All times use the same monotonic clock. A new term after an idle
 * period also begins a turn, because a node sees no commits in either case.
 */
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
