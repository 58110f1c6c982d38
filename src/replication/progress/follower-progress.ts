// Measures, on the leader, whether each follower takes the log. Heartbeats cannot show that: they
// are small, have their own connection and need no disk. Nor can the match index alone, because one
// entry may need minutes on a slow link. So followers also report how much of it has arrived.
//
// A follower's acknowledgements queue behind the requests that it forwards. That time is not
// counted, or a large request on a slow link would unseat the leader. Nor does it reset the count,
// so occasional large requests hide no stall.
//
// This module has no I/O and no clock of its own, so the simulator runs it.
import { quorumValue } from '#raft/quorum.ts';
import type { Follower, Raft } from '#raft/raft.ts';
import type { NodeId } from '#raft/types.ts';

export interface FollowerProgressOptions {
  readonly raft: Pick<Raft, 'softState' | 'membership' | 'followers' | 'lastIndex'>;
  /** Whether there is a working connection for entries and forwarded writes. */
  readonly isConnected: (name: NodeId) => boolean;
  /** How much has arrived here of the follower's next frame, if only a part. */
  readonly partialBytesFrom: (name: NodeId) => number;
}

/** A follower that has been behind since it reached `match`. */
interface Wait {
  readonly match: number;
  /** The most that it has reported. A frame that always breaks off at one point is no progress. */
  readonly partialBytes: number;
  /** `partialBytesFrom` at the last tick. */
  readonly incomingBytes: number;
  readonly stalledTicks: number;
}

export class FollowerProgress {
  readonly #options: FollowerProgressOptions;
  readonly #waits = new Map<NodeId, Wait>();
  #term = 0;

  constructor(options: FollowerProgressOptions) {
    this.#options = options;
  }

  /** For how many ticks the voters that take the log have been no quorum with this node. */
  get quorumStalledTicks(): number {
    return -quorumValue(this.#options.raft.membership, (name) => -this.stalledTicksOf(name));
  }

  stalledTicksOf(name: NodeId): number {
    return this.#waits.get(name)?.stalledTicks ?? 0;
  }

  /** Call it with `HeartbeatReply.partialBytes`. */
  recordPartial(name: NodeId, partialBytes: number): void {
    const wait = this.#waits.get(name);
    if (wait === undefined || partialBytes <= wait.partialBytes) return;
    this.#waits.set(name, { ...wait, partialBytes, stalledTicks: 0 });
  }

  /** Call it every `progressTickMs`. */
  tick(): void {
    const { softState, followers } = this.#options.raft;
    if (softState.term !== this.#term) this.#waits.clear();
    this.#term = softState.term;
    for (const follower of followers) {
      if (this.#isAwaited(follower)) this.#waits.set(follower.node, this.#nextWait(follower));
      else this.#waits.delete(follower.node);
    }
  }

  #nextWait({ node, match }: Follower): Wait {
    const wait = this.#waits.get(node);
    const incomingBytes = this.#options.partialBytesFrom(node);
    if (wait?.match !== match) {
      // When a stalled connection is replaced, a few small acknowledgements pass before the next
      // one stalls too. Starting the count again would double the time without writes.
      const stalledTicks = this.#options.isConnected(node) ? 0 : this.stalledTicksOf(node);
      return { match, partialBytes: 0, incomingBytes, stalledTicks };
    }
    const isLinkBusy = incomingBytes > 0 && incomingBytes !== wait.incomingBytes;
    return { ...wait, incomingBytes, stalledTicks: wait.stalledTicks + (isLinkBusy ? 0 : 1) };
  }

  #isAwaited({ node, match, needsSnapshot }: Follower): boolean {
    const { raft, isConnected } = this.#options;
    // Writes may be waiting at that follower, which cannot forward them.
    if (!isConnected(node)) return true;
    // A snapshot has its own deadlines and alarm, and another leader would have to start it again.
    return match < raft.lastIndex && !needsSnapshot;
  }
}
