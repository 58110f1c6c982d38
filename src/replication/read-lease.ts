// For how long a leader may serve default reads without asking a quorum (dissertation 6.4.1).
//
// A voter that answers a heartbeat helps to elect nobody for one election timeout (see
// `RaftState.boundTicks`). So once a quorum has answered, no other leader can exist until that long
// after the heartbeat was sent. The lease lasts half of the voters' smallest timeout, which leaves
// room for clocks that run at different rates.
//
// Votes for a transfer ignore that promise, however late they arrive. A TimeoutNow therefore ends
// the lease for the rest of the term, and must not leave while an API server still relies on it.
import { isVoter } from '#raft/configuration.ts';
import type { Membership } from '#raft/membership.ts';
import type { Message } from '#raft/message.ts';
import { quorumValue } from '#raft/quorum.ts';
import type { Raft } from '#raft/raft.ts';
import type { NodeId } from '#raft/types.ts';

export interface ReadLeaseOptions {
  readonly self: NodeId;
  readonly raft: Pick<Raft, 'softState' | 'membership'>;
  /** This node's election timeout, as the core counts it. */
  readonly electionMs: number;
  /** A monotonic clock that goes on while the process is paused. */
  readonly nowMs: () => number;
}

/** The newest heartbeat that a follower has answered, and its timeout. */
interface Answer {
  readonly sentMs: number;
  readonly electionMs: number;
}

/** What the answers amount to in one configuration. */
interface Support {
  readonly membership: Membership;
  /** When the newest heartbeat that a quorum has answered was sent. Infinity for a single voter. */
  readonly sinceMs: number;
  readonly lengthMs: number;
}

const never = Number.NEGATIVE_INFINITY;

export class ReadLease {
  readonly #options: ReadLeaseOptions;
  /** The answers of `#term`. */
  readonly #answers = new Map<NodeId, Answer>();
  #term = 0;
  #endedTerm = 0;
  /** Kept until an answer arrives, because every batch of writes asks for the lease. */
  #support: Support | undefined;
  #grantedUntilMs = never;

  constructor(options: ReadLeaseOptions) {
    this.#options = options;
  }

  /** Adds to an outgoing message what the lease of this node, or of its leader, needs. */
  annotate(message: Message): Message {
    const { electionMs, nowMs } = this.#options;
    if (message.kind === 'heartbeat') return { ...message, sentMs: Math.floor(nowMs()) };
    return message.kind === 'heartbeat-reply' ? { ...message, electionMs } : message;
  }

  /**
   * Takes messages that the core has processed. Returns whether to call `grant` at once, because
   * the lease was renewed and the last grant may end before the next one is due.
   */
  receive(messages: readonly Message[]): boolean {
    if (!this.#leads()) return false;
    let hasAnswer = false;
    for (const message of messages) {
      if (message.kind !== 'heartbeat-reply' || message.term !== this.#term) continue;
      const { from, sentMs, electionMs } = message;
      if (sentMs === undefined || electionMs === undefined) continue;
      if (sentMs > (this.#answers.get(from)?.sentMs ?? never))
        this.#answers.set(from, { sentMs, electionMs });
      hasAnswer = true;
    }
    if (!hasAnswer) return false;
    this.#support = undefined;
    const { sinceMs, lengthMs } = this.#currentSupport();
    if (this.#endedTerm === this.#term) return false;
    const isRunningOut = this.#grantedUntilMs - this.#options.nowMs() < lengthMs / 2;
    return isRunningOut && sinceMs + lengthMs > this.#grantedUntilMs;
  }

  /** For how long after `atMs` the API servers may read alone; 0 if not at all. */
  grant(atMs: number): number {
    if (!this.#leads()) return 0;
    if (this.#endedTerm === this.#term) return 0;
    const { sinceMs, lengthMs } = this.#currentSupport();
    const untilMs = Math.min(sinceMs, atMs) + lengthMs;
    this.#grantedUntilMs = Math.max(untilMs, this.#grantedUntilMs);
    return Math.max(0, untilMs - atMs);
  }

  /** Grants nothing more in this term. Returns for how long earlier grants still last. */
  end(term: number): number {
    this.#endedTerm = Math.max(term, this.#endedTerm);
    return Math.max(0, this.#grantedUntilMs - this.#options.nowMs());
  }

  /** Whether this node is the leader. Forgets the answers of earlier terms. */
  #leads(): boolean {
    const { role, term } = this.#options.raft.softState;
    if (role !== 'leader') return false;
    if (term !== this.#term) {
      this.#term = term;
      this.#answers.clear();
      this.#support = undefined;
    }
    return true;
  }

  #currentSupport(): Support {
    const { self, raft, electionMs } = this.#options;
    const { membership } = raft;
    if (this.#support?.membership === membership) return this.#support;
    let smallestMs = electionMs;
    for (const [node, answer] of this.#answers)
      if (isVoter(membership, node)) smallestMs = Math.min(smallestMs, answer.electionMs);
    // A leader that removes itself may leave a single voter, which campaigns as soon as it starts.
    const sinceMs = isVoter(membership, self) ? quorumValue(membership, this.#sentMsOf) : never;
    this.#support = { membership, sinceMs, lengthMs: smallestMs / 2 };
    return this.#support;
  }

  /** The leader's own promise begins only when it stops leading. */
  readonly #sentMsOf = (node: NodeId): number =>
    node === this.#options.self
      ? Number.POSITIVE_INFINITY
      : (this.#answers.get(node)?.sentMs ?? never);
}
