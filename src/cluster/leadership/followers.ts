// All that a leader knows about the condition of its followers: what each has last reported in a
// heartbeat reply, and whether it takes the log.
//
// Heartbeats cannot show the latter: they are small, have their own connection and need no disk.
// Nor can the match index alone, because one entry may need minutes on a slow link. So followers
// also report how much of the entry has arrived. Their acknowledgements queue behind the requests
// that they forward. That time is not counted, or a large request on a slow link would unseat the
// leader. Nor does it reset the count, so occasional large requests hide no stall.
//
// This module has no I/O and no clock of its own, so the simulator runs it.
import type { HeartbeatReply, NodeReport } from '#raft/message.ts';
import { quorumVote } from '#raft/quorum.ts';
import type { Follower, Raft } from '#raft/raft.ts';
import type { SoftState } from '#raft/ready.ts';
import type { NodeId } from '#raft/types.ts';
import type { Transport } from '#replication/transport/transport.ts';
import { rankingTickMs, stallTicks } from './limits.ts';
import { type Fault, type Rank, rankFrom, ranks, worstOf } from './ranks.ts';

const spaceFaults: readonly Fault[] = ['diskLow', 'diskFull'];

export interface FollowersOptions {
  readonly raft: Pick<Raft, 'softState' | 'membership' | 'followers' | 'lastIndex' | 'commitIndex'>;
  readonly transport: Pick<Transport, 'isFlowing' | 'partialBytes'>;
  /** `raft.electionMs`. */
  readonly electionMs: number;
  readonly wallMs: () => number;
}

/** A follower's last report. */
export interface Report extends NodeReport {
  /** Its clock minus this node's. Too low by the delay of the message. */
  readonly clockOffsetMs: number;
}

/** A follower that has been behind since it reached `match`. */
interface Wait {
  readonly match: number;
  /** The most that it has reported. A frame that always breaks off at one point is no progress. */
  readonly partialBytes: number;
  /** How much had arrived here of the follower's own next frame, at the last tick. */
  readonly incomingBytes: number;
  readonly stalledTicks: number;
}

interface FollowerState {
  report: Report | undefined;
  /** The ticks since its last heartbeat reply. */
  silentTicks: number;
  wait: Wait | undefined;
  /** The rank that the state of its log gives it. */
  logRank: Rank;
}

export class Followers {
  readonly #options: FollowersOptions;
  readonly #states = new Map<NodeId, FollowerState>();
  #softState: SoftState | undefined;
  #lastCommitIndex = 0;

  constructor(options: FollowersOptions) {
    this.#options = options;
  }

  /** Whether the voters that take the log are no quorum with this node. */
  get isQuorumStalled(): boolean {
    return quorumVote(this.#options.raft.membership, (name) => !this.isStalled(name)) !== 'won';
  }

  /** Whether the follower lacks entries, or a connection for them, and gets no further. */
  isStalled(name: NodeId): boolean {
    return (this.#stateOf(name).wait?.stalledTicks ?? 0) >= stallTicks;
  }

  /** Until its first report, a follower is impaired: better than a leader that cannot write. */
  rankOf(name: NodeId): Rank {
    if (this.#isSilent(name)) return this.isCutOff(name) ? ranks.cannotWrite : ranks.cannotVote;
    const { report, logRank } = this.#stateOf(name);
    return worstOf(report === undefined ? ranks.impaired : rankFrom(report.rank), logRank);
  }

  /**
   * Whether other voters reach a voter that this node does not. A leader that took it for dead
   * would see no quorum for a successor, and stay although it cannot write.
   */
  isCutOff(name: NodeId): boolean {
    const { raft, transport } = this.#options;
    const { voters } = raft.membership;
    const at = voters.indexOf(name);
    if (at < 0 || !this.#isSilent(name) || transport.isFlowing(name)) return false;
    return voters.some((other) => ((this.reportOf(other)?.reachedVoters ?? 0) >>> at) % 2 === 1);
  }

  /** Undefined unless the follower still responds. */
  reportOf(name: NodeId): Report | undefined {
    return this.#isSilent(name) ? undefined : this.#stateOf(name).report;
  }

  /** Whether the follower responds, and has not said that its disk is full or hangs. */
  canAppend(name: NodeId): boolean {
    return !this.#isSilent(name) && this.reportOf(name)?.isFull !== true;
  }

  /**
   * The voters that cannot append, if there is no quorum without them. They still acknowledge
   * heartbeats, so writes would wait until they time out.
   */
  get blockingFullVoters(): readonly NodeId[] {
    const { membership } = this.#options.raft;
    if (quorumVote(membership, (name) => this.canAppend(name)) === 'won') return [];
    return membership.voters.filter((name) => this.reportOf(name)?.isFull === true);
  }

  /** Whether the follower says that its disk is low or full. A silent one says nothing. */
  lacksSpace(name: NodeId): boolean {
    const { faults = [] } = this.reportOf(name) ?? {};
    return spaceFaults.some((fault) => faults.includes(fault));
  }

  /**
   * The voters that lack space, if there is no quorum without them. Further growth would fill their
   * disks until even DELETE fails.
   */
  get blockingLowVoters(): readonly NodeId[] {
    const { membership } = this.#options.raft;
    if (quorumVote(membership, (name) => !this.lacksSpace(name)) === 'won') return [];
    return membership.voters.filter((name) => this.lacksSpace(name));
  }

  receive({ from, term, report, partialBytes = 0 }: HeartbeatReply): void {
    const { softState } = this.#options.raft;
    if (softState.role !== 'leader' || term !== softState.term) return;
    const state = this.#stateOf(from);
    state.silentTicks = 0;
    state.report = report && { ...report, clockOffsetMs: report.wallMs - this.#options.wallMs() };
    if (state.wait !== undefined && partialBytes > state.wait.partialBytes)
      state.wait = { ...state.wait, partialBytes, stalledTicks: 0 };
  }

  /** Call it every `rankingTickMs`. */
  tick(): void {
    const { followers, commitIndex } = this.#options.raft;
    for (const follower of followers) {
      const state = this.#stateOf(follower.node);
      state.silentTicks += 1;
      state.wait = this.#isAwaited(follower) ? this.#nextWait(follower, state.wait) : undefined;
      state.logRank = this.#logRankOf(follower);
    }
    this.#lastCommitIndex = commitIndex;
  }

  /** Each change of the term or of this node's role begins with nothing known. */
  #stateOf(name: NodeId): FollowerState {
    const { softState } = this.#options.raft;
    if (softState !== this.#softState) this.#states.clear();
    this.#softState = softState;
    const state = this.#states.get(name) ?? {
      report: undefined,
      silentTicks: 0,
      wait: undefined,
      logRank: ranks.fit,
    };
    this.#states.set(name, state);
    return state;
  }

  /** Whether no heartbeat reply has arrived for two whole ticks, and for an election timeout. */
  #isSilent(name: NodeId): boolean {
    const silentTicksMax = Math.max(2, this.#options.electionMs / rankingTickMs);
    return this.#stateOf(name).silentTicks > silentTicksMax;
  }

  #logRankOf({ node, match, needsSnapshot }: Follower): Rank {
    if (needsSnapshot) return ranks.cannotWrite;
    return match < this.#lastCommitIndex || this.isStalled(node) ? ranks.impaired : ranks.fit;
  }

  #isAwaited({ node, match, needsSnapshot }: Follower): boolean {
    const { raft, transport } = this.#options;
    // Writes may be waiting at that follower, which cannot forward them.
    if (!transport.isFlowing(node)) return true;
    // A snapshot has its own deadlines and alarm, and another leader would have to start it again.
    return match < raft.lastIndex && !needsSnapshot;
  }

  #nextWait({ node, match }: Follower, wait: Wait | undefined): Wait {
    const { transport } = this.#options;
    const incomingBytes = transport.partialBytes(node);
    if (wait?.match !== match) {
      // When a stalled connection is replaced, a few small acknowledgements pass before the next
      // one stalls too. Starting the count again would double the time without writes.
      const stalledTicks = transport.isFlowing(node) ? 0 : (wait?.stalledTicks ?? 0);
      return { match, partialBytes: 0, incomingBytes, stalledTicks };
    }
    const isLinkBusy = incomingBytes > 0 && incomingBytes !== wait.incomingBytes;
    return { ...wait, incomingBytes, stalledTicks: wait.stalledTicks + (isLinkBusy ? 0 : 1) };
  }
}
