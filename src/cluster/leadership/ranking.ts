// Decides who leads. Raft replaces only a leader that stops sending heartbeats, and those need
// neither a disk, a writer, an API server, nor a link that carries large packets.
//
// The model. Components report *faults*, and the worst fault of a node gives its *rank*: fit,
// impaired, behind, cannot write, or cannot vote. Each heartbeat reply carries both to the leader,
// which adds what only a leader can see, such as a wrong clock. Once a second it asks:
//
//   1. Is there a fit or impaired voter whose rank is strictly better than mine?
//   2. Are the voters that can vote a quorum? Otherwise the election would fail, and reads too.
//
// If both hold for `confirmTicks`, the leader transfers to the best voter. If its log no longer
// reaches that voter, it steps down instead, and the others elect one of themselves. A leader whose
// own vote is needed waits `stallTicks` longer, the time in which a hang of its disk would show.
//
// Every move goes to a better rank, so the leadership cannot circle while the ranks stay as they
// are. But some faults show only while a node leads. A node that gave up therefore keeps its rank
// until one leader has lasted a minute. It is only impaired once that leader's writes advance, or
// if its disk was the reason. Each time that it gives up again, it stays impaired for twice as
// long. That is the only back-off.
//
// An example with three voters, in which n1 leads:
//
//                                   n1             n2             n3
//   The clock of n1 is 15 s off     impaired       fit            fit            n2 takes over
//   So is that of n2, the other way impaired       impaired       fit            n3 takes over
//   The writer of n3 hangs          impaired       impaired       cannot write   n1 takes over
//   All three disks fill up         cannot vote    cannot vote    cannot vote    n1 stays
//
// Safety does not depend on any of this. Raft decides each election, and a replica whose data is
// wrong stops serving even if no voter is better.
//
// This module has no I/O and no clock of its own, so the simulator runs it.
import { StallCounter } from '#base/io/stall-counter.ts';
import { type Backoff, backoffMs } from '#base/io/timers.ts';
import { quorumVote } from '#raft/quorum.ts';
import type { Follower, Raft } from '#raft/raft.ts';
import type { Entry, NodeId } from '#raft/types.ts';
import type { Clocks } from './clocks.ts';
import type { Followers } from './followers.ts';
import { confirmTicks, rankingTickMs, stallTicks } from './limits.ts';
import {
  type Fault,
  type Faults,
  leaderRankOf,
  namesOf,
  type Rank,
  rankOf,
  ranks,
  worstOf,
} from './ranks.ts';

export interface RankingOptions {
  readonly self: NodeId;
  readonly raft: Pick<
    Raft,
    | 'softState'
    | 'membership'
    | 'followers'
    | 'lastIndex'
    | 'transferLeadership'
    | 'stepDown'
    | 'delayCampaigns'
  >;
  readonly followers: Followers;
  readonly clocks: Pick<Clocks, 'isWrong' | 'isFarOff'>;
  /** The present faults of this node. */
  readonly faults: () => Faults;
  /** The rules of safety: whether this leader may pass the leadership to a voter at all. */
  readonly mayLead: (name: NodeId) => boolean;
}

/**
 * How long a node that gave up stays impaired. The time doubles, so that an impaired leader, which
 * still writes, tries that node less and less often. A worse rank lasts only `firstMs`, because a
 * leader that cannot write must soon find out whether another node has recovered.
 */
const memory: Backoff = { firstMs: 60_000, maxMs: 64 * 60_000 };

/** Why this node last gave up the leadership. */
interface Resignation {
  rank: Rank;
  /** No later leader has written, or lasted a minute. */
  isRecent: boolean;
  /** For `memory`. */
  readonly count: number;
}

export class Ranking {
  /** This node's rank as a successor, which its heartbeat replies carry. */
  rank: Rank = ranks.impaired;
  /** Its faults when `rank` was computed, which they carry too. */
  faults: readonly Fault[] = [];
  readonly #options: RankingOptions;
  readonly #term = new StallCounter();
  readonly #betterVoter = new StallCounter();
  /** Set while this node still leads, but tries to give up for a fault of this rank. */
  #givingUpAs: Rank | undefined;
  #resignation: Resignation | undefined;

  constructor(options: RankingOptions) {
    this.#options = options;
  }

  /** Whether this node gave up because it could not write, and still keeps that rank. */
  get hasGivenUpWriting(): boolean {
    return (this.#givingUpAs ?? this.#rememberedRank) >= ranks.cannotWrite;
  }

  /** On the leader: the rank of a follower. */
  rankOf(name: NodeId): Rank {
    const { followers, clocks } = this.#options;
    return worstOf(followers.rankOf(name), clocks.isWrong(name) ? ranks.impaired : ranks.fit);
  }

  /** Whether a follower could write as the leader, once it has caught up. */
  canWrite(name: NodeId): boolean {
    return this.rankOf(name) < ranks.cannotWrite;
  }

  /** On the leader: the other voters that may lead, by rank, space and the length of their log. */
  get successors(): readonly Follower[] {
    const { self, raft, followers, mayLead } = this.#options;
    // Equals take turns, so that a leadership which keeps moving reaches each of them.
    return raft.followers
      .filter(({ node }) => raft.membership.voters.includes(node) && mayLead(node))
      .sort((a, b) => Number(a.node < self) - Number(b.node < self))
      .sort((a, b) => b.match - a.match)
      .sort((a, b) => Number(followers.lacksSpace(a.node)) - Number(followers.lacksSpace(b.node)))
      .sort((a, b) => this.rankOf(a.node) - this.rankOf(b.node));
  }

  /**
   * Call it with the entries that this node has applied. A write that a leader makes after its
   * first seconds shows that the fault for which this node gave up has not followed the leadership.
   */
  recordApplied(entries: readonly Entry[]): void {
    if (this.#resignation === undefined || this.#term.ticks < stallTicks + confirmTicks) return;
    if (!entries.some(({ kind }) => kind === 'command')) return;
    this.#resignation.rank = ranks.impaired;
    this.#resignation.isRecent = false;
  }

  /** Computes `rank` and `faults` again, for a change that should not wait for the next tick. */
  refresh(): void {
    const faults = this.#options.faults();
    this.faults = namesOf(faults);
    this.rank = worstOf(rankOf(faults), this.#rememberedRank);
  }

  /** Call it every `rankingTickMs`, after the ticks of its inputs. Then process Raft's output. */
  tick(): void {
    const { role, term } = this.#options.raft.softState;
    this.#term.tick(`${term} ${role}`);
    this.#updateResignation();
    this.refresh();
    const ownRank = this.#leaderRank;
    const successor = role === 'leader' ? this.#betterSuccessor(ownRank) : undefined;
    this.#betterVoter.tick(successor && term);
    const isConfirmed = successor !== undefined && this.#betterVoter.ticks >= this.#ticksToConfirm;
    this.#givingUpAs = isConfirmed ? this.#giveWayTo(successor, ownRank) : undefined;
    // Raft's elections ignore ranks, and a former leader's log is among the longest.
    this.#options.raft.delayCampaigns(isConfirmed || this.#resignation?.isRecent === true);
  }

  /** This node's rank as the leader. */
  get #leaderRank(): Rank {
    const { faults, followers, clocks } = this.#options;
    if (followers.isQuorumStalled || followers.blockingFullVoters.length > 0)
      return ranks.cannotWrite;
    const ownFaults = faults();
    const rank = worstOf(leaderRankOf(ownFaults), clocks.isFarOff ? ranks.impaired : ranks.fit);
    // It refuses the writes that need space, so even an impaired voter with space is better.
    return ownFaults.diskLow && this.#couldOthersGrow ? worstOf(rank, ranks.behind) : rank;
  }

  /** Whether the best successor would accept the writes that need space, and could commit them. */
  get #couldOthersGrow(): boolean {
    const { followers } = this.#options;
    const hasSpace = (name: NodeId): boolean =>
      followers.isCutOff(name) ||
      (followers.reportOf(name)?.isFull === false && !followers.lacksSpace(name));
    const [best] = this.successors;
    return best !== undefined && hasSpace(best.node) && this.#areOthersQuorum(hasSpace);
  }

  #areOthersQuorum(counts: (name: NodeId) => boolean): boolean {
    const { self, raft } = this.#options;
    return quorumVote(raft.membership, (name) => name !== self && counts(name)) === 'won';
  }

  get #ticksToConfirm(): number {
    const needsOwnVote = !this.#areOthersQuorum((name) => this.rankOf(name) < ranks.cannotVote);
    return needsOwnVote ? confirmTicks + stallTicks : confirmTicks;
  }

  #betterSuccessor(ownRank: Rank): Follower | undefined {
    const { self, raft, faults } = this.#options;
    if (ownRank === ranks.fit) return undefined;
    const best = this.successors.find(({ node }) => this.rankOf(node) <= ranks.impaired);
    if (best === undefined || this.rankOf(best.node) >= ownRank) return undefined;
    const canVote = (name: NodeId): boolean =>
      name === self
        ? rankOf(faults()) < ranks.cannotVote && !this.#mustStepDownFor(best)
        : this.rankOf(name) < ranks.cannotVote;
    return quorumVote(raft.membership, canVote) === 'won' ? best : undefined;
  }

  /** This node's log then stays the longest, so it refuses its vote to every other candidate. */
  #mustStepDownFor({ match }: Follower): boolean {
    const { raft, followers } = this.#options;
    return followers.isQuorumStalled && match < raft.lastIndex;
  }

  /** Returns the rank that this node keeps. A follower sees for itself when its disk recovers. */
  #giveWayTo(successor: Follower, ownRank: Rank): Rank {
    const { raft } = this.#options;
    if (this.#mustStepDownFor(successor)) {
      raft.stepDown();
      return ranks.cannotVote;
    }
    raft.transferLeadership(successor.node);
    return ownRank === ranks.cannotWrite ? ownRank : ranks.impaired;
  }

  #updateResignation(): void {
    const [rank, count] = [this.#givingUpAs, this.#resignation?.count ?? 0];
    if (rank !== undefined && this.#term.ticks === 0)
      this.#resignation = { rank, isRecent: true, count: count + 1 };
    else if (this.#termMs > 2 * backoffMs(memory, count)) this.#resignation = undefined;
    if (this.#resignation && this.#termMs >= memory.firstMs) this.#resignation.isRecent = false;
  }

  /** Each change of leader starts this time again, or all who gave up would return at once. */
  get #rememberedRank(): Rank {
    if (this.#resignation === undefined) return ranks.fit;
    const { rank, count } = this.#resignation;
    if (this.#termMs < memory.firstMs) return rank;
    return this.#termMs < backoffMs(memory, count) ? ranks.impaired : ranks.fit;
  }

  get #termMs(): number {
    return this.#term.ticks * rankingTickMs;
  }
}
