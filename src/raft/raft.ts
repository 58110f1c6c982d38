// The consensus core. Its nodes agree on one *log* of entries, although messages are lost, repeated
// or late, and a minority of the *voters* has crashed. Numbers such as (3.4) are sections of Diego
// Ongaro's dissertation, "Consensus: Bridging Theory and Practice".
//
// Time is divided into *terms*. In each, a *quorum* (a majority of the voters) may elect a leader,
// which appends entries and copies them to the others. An entry that can no longer be lost is
// *committed*, and only then may it be applied. Any two quorums share a node, and so:
//
//   1. A term has at most one leader, as a node votes once per term (handlers/vote-request.ts).
//   2. Two logs with the same term at one index are equal up to there, because a follower accepts
//      entries only after one that matches (handlers/append.ts).
//   3. Every leader has all committed entries, because a quorum stores each (commit.ts), and no
//      node votes for a log that is behind its own.
//
// These hold only while no node forgets what it said, so messages wait for the disk (outbox.ts),
// and while successive quorums overlap, so members change in small steps (configuration.ts). Timers
// and flow control decide how soon something happens, but never whether it is safe. Only the
// driver's lease for reads depends on time (replication/read-lease.ts).
//
// The core has no clock, disk, network or randomness of its own, so the simulator can replay a run
// from a seed. A *driver* gives it ticks, messages and proposals, and then takes a *Ready*, which
// says what to write, send and apply (ready.ts). The input between two Readys is one *turn*.
import { describeState } from './describe.ts';
import { campaign, idleTicksOf, stepDown, tickElection, tickLeader } from './election.ts';
import type { Membership, MembershipChange } from './membership.ts';
import type { Message } from './message.ts';
import { propose, proposeAll, proposeConfiguration } from './propose.ts';
import {
  createRaftState,
  currentSoftState,
  isBound,
  membershipOf,
  type RaftOptions,
  type RaftStart,
  type RaftState,
} from './raft-state.ts';
import { readIndex } from './read-index.ts';
import type { ProposeResult, Ready, Refusal, SoftState } from './ready.ts';
import {
  reportApplied,
  reportCompacted,
  reportDurable,
  reportLoaded,
  reportSnapshot,
  reportUnreachable,
} from './reports.ts';
import { step } from './step.ts';
import { hasReady, takeReady } from './take-ready.ts';
import { transferLeadership } from './transfer.ts';
import type { Entry, LogIndex, NodeId, Term } from './types.ts';

/** A leader's view of one follower. */
export interface Follower {
  readonly node: NodeId;
  /** Its log durably matches through this index; 0 if unknown. */
  readonly match: LogIndex;
  readonly needsSnapshot: boolean;
  /** It has responded since the last CheckQuorum, which runs once per election timeout. */
  readonly isActive: boolean;
}

/** The core's interface. See ready.ts for the driver's obligations. */
export interface Raft {
  /** The object is reused until a field changes. */
  readonly softState: SoftState;
  /** The configuration in effect: the latest in the log, committed or not (4.1). */
  readonly membership: Membership;
  readonly lastIndex: LogIndex;
  /** The term of the last entry; 0 for an empty log. */
  readonly lastTerm: Term;
  /** The highest index known to be committed. Apply only up to Ready.commitIndex. */
  readonly commitIndex: LogIndex;
  /** Empty unless this node is the leader. */
  readonly followers: readonly Follower[];
  /** How many ticks the driver may give together, when the last of them is due. At least 1. */
  readonly idleTicks: number;
  /** Whether a leader's lease may rely on this node, which then votes only in a transfer. */
  readonly isBound: boolean;
  /** The term of an entry; undefined if the log no longer knows it, or does not have it. */
  termAt(index: LogIndex): Term | undefined;
  /** One tick of the driver's clock. */
  tick(): void;
  /** Handles a message from a peer. An invalid one is dropped and raises an alarm. */
  step(message: Message): void;
  /** Appends a command. Takes ownership of `data`. */
  propose(data: Uint8Array): ProposeResult;
  /** Appends all commands as consecutive entries, or none. The result names the first entry. */
  proposeAll(commands: readonly Uint8Array[]): ProposeResult;
  /** Appends a no-op entry. The optional `data` is opaque to the core. */
  proposeBarrier(data?: Uint8Array): ProposeResult;
  /**
   * Proposes a membership change. `context` is stored in the entry and is opaque to the core.
   * Changing several voters enters a joint configuration, which is left automatically by an entry
   * with an empty context. Empty `changes` leave a joint configuration that has no `autoLeave`.
   */
  proposeConfiguration(changes: readonly MembershipChange[], context: Uint8Array): ProposeResult;
  /** Starts or joins a read-index round. The result is a ReadState with this context. */
  readIndex(context: number): Refusal | undefined;
  transferLeadership(to: NodeId): Refusal | undefined;
  /** Makes a leader a follower. Ignored in other roles. */
  stepDown(): void;
  /** While set, this node lets the others campaign first. It still votes and accepts transfers. */
  delayCampaigns(isDelayed: boolean): void;
  /** A follower's match index. Undefined unless this node is replicating to it. */
  matchOf(node: NodeId): LogIndex | undefined;
  /** Whether this node leads a follower that still lacks entries that it had acknowledged. */
  hasLostLog(node: NodeId): boolean;
  /** Starts a PreVote immediately, if this node may campaign. That overrides `isBound`. */
  campaign(): void;
  /** A message to the node could not be delivered. */
  reportUnreachable(node: NodeId): void;
  /** Reports whether a requested snapshot was delivered. */
  reportSnapshot(node: NodeId, sent: boolean): void;
  /** Whether ready() has work. Ends the turn, so the proposals so far are sent together. */
  hasReady(): boolean;
  ready(): Ready;
  /** The batches up to this sequence are on disk. */
  durable(sequence: number): void;
  /** Entries up to `index` are applied; called in order, lower indexes are ignored. */
  applied(index: LogIndex): void;
  /** Completes a LoadRequest with one or more consecutive entries. */
  loaded(entries: readonly Entry[]): void;
  /** Returns cached entries starting at `from`, or undefined if they must be read from disk. */
  cachedEntries(from: LogIndex, through: LogIndex, bytesMax: number): readonly Entry[] | undefined;
  /** The log on disk no longer holds entries up to `index`, which are applied. */
  compacted(index: LogIndex): void;
  /** One line for logs. */
  describe(): string;
}

const followersOf = ({ role }: RaftState): readonly Follower[] =>
  role.kind === 'leader'
    ? [...role.progress].map(([node, progress]) => ({
        node,
        match: progress.match,
        needsSnapshot: progress.state === 'snapshot',
        isActive: progress.recentlyActive,
      }))
    : [];

/** Creates a core from recovered state. Throws InvariantError if that state is inconsistent. */
export const createRaft = (options: RaftOptions, start: RaftStart): Raft => {
  const state = createRaftState(options, start);
  return {
    get softState() {
      return currentSoftState(state);
    },
    get membership() {
      return membershipOf(state);
    },
    get lastIndex() {
      return state.log.lastIndex;
    },
    termAt: (index) => state.log.termAt(index),
    get lastTerm() {
      return state.log.lastTerm;
    },
    get commitIndex() {
      return state.commitIndex;
    },
    get followers() {
      return followersOf(state);
    },
    get idleTicks() {
      return idleTicksOf(state);
    },
    get isBound() {
      return isBound(state);
    },
    tick() {
      if (state.role.kind === 'leader') tickLeader(state, state.role);
      else tickElection(state);
    },
    step: (message) => step(state, message),
    propose: (data) => propose(state, 'command', data),
    proposeAll: (commands) => proposeAll(state, commands),
    proposeBarrier: (data = new Uint8Array(0)) => propose(state, 'barrier', data),
    proposeConfiguration: (changes, context) => proposeConfiguration(state, changes, context),
    readIndex: (context) => readIndex(state, context),
    transferLeadership: (to) => transferLeadership(state, to),
    stepDown: () => stepDown(state),
    delayCampaigns: (isDelayed) => {
      state.delaysCampaigns = isDelayed;
    },
    matchOf: (node) =>
      state.role.kind === 'leader' ? state.role.progress.get(node)?.match : undefined,
    hasLostLog: (node) =>
      state.role.kind === 'leader' && state.role.progress.get(node)?.hasLostLog === true,
    campaign: () => campaign(state),
    reportUnreachable: (node) => reportUnreachable(state, node),
    reportSnapshot: (node, sent) => reportSnapshot(state, node, sent),
    hasReady: () => hasReady(state),
    ready: () => takeReady(state),
    durable: (sequence) => reportDurable(state, sequence),
    applied: (index) => reportApplied(state, index),
    loaded: (entries) => reportLoaded(state, entries),
    cachedEntries: (from, through, bytesMax) => state.log.slice(from, through, bytesMax),
    compacted: (index) => reportCompacted(state, index),
    describe: () => describeState(state),
  };
};
