// The mutable state of the Raft core. Role-specific state is stored in the role.

import { invariant, unreachable } from '#base/invariant.ts';
import { membershipProblem } from './configuration.ts';
import type { EntryLoads } from './entry-loads.ts';
import type { Progress } from './follower-progress.ts';
import { createLogView, type LogView } from './log-view.ts';
import {
  type ConfigurationCodec,
  createMembershipHistory,
  type Membership,
  type MembershipHistory,
} from './membership.ts';
import type { Message } from './message.ts';
import { createOutbox, enqueue, type Outbox } from './outbox.ts';
import { createPersistence, type Persistence } from './persistence.ts';
import type { SoftState } from './ready.ts';
import {
  type Entry,
  type HardState,
  type LogIndex,
  maxIndex,
  type NodeId,
  type Term,
} from './types.ts';

interface ReadRound {
  readonly number: number;
  readonly index: LogIndex;
  readonly contexts: readonly number[];
}

/** Read-index requests that wait for a quorum. */
export interface PendingReads {
  /** Reads that arrived since the last round began. */
  waiting: number[];
  /** Rounds in progress, oldest first. */
  rounds: ReadRound[];
  lastRound: number;
  /** Reads in all rounds in progress. */
  inFlight: number;
}

/** Settings and injected dependencies. */
export interface RaftOptions {
  readonly self: NodeId;
  /** An election starts after `electionTicks` to `2 * electionTicks - 1` ticks without a leader. */
  readonly electionTicks: number;
  readonly heartbeatTicks: number;
  /** Maximum size of the entries in one append. */
  readonly appendBytesMax: number;
  /** Maximum appends and bytes in flight to one follower. */
  readonly inFlightMessagesMax: number;
  readonly inFlightBytesMax: number;
  readonly uncommittedBytesMax: number;
  /** Maximum size of the cache of recent entries. */
  readonly cachedBytesMax: number;
  /** Serializes the `data` of configuration entries. */
  readonly configurationCodec: ConfigurationCodec;
  /** A non-negative integer from 0 to `below - 1`, from a generator that the caller seeds. */
  readonly random: (below: number) => number;
  /**
   * The lowest term to campaign in until a leader has been followed. A node restored from a disk
   * copy does not know which terms were used since. Terms may be skipped (3.3).
   */
  readonly termFloor?: Term;
}

/** The initial state, recovered from the log and the database. */
export interface RaftStart {
  readonly hardState: HardState;
  /** The log starts after this entry. Index and term are 0 if nothing is compacted. */
  readonly compactedIndex: LogIndex;
  readonly compactedTerm: Term;
  /** The first index of each term in the log, ascending. */
  readonly terms: readonly { readonly from: LogIndex; readonly term: Term }[];
  readonly lastIndex: LogIndex;
  /** Consecutive entries ending at `lastIndex`, up to `cachedBytesMax`. */
  readonly recentEntries: readonly Entry[];
  readonly appliedIndex: LogIndex;
  /** The membership at `appliedIndex`, and all later configuration entries in order. */
  readonly membership: Membership;
  readonly configurationEntries: readonly Entry[];
}

/** Follower state. */
export interface FollowerState {
  readonly kind: 'follower';
  readonly leader: NodeId | undefined;
}

/** Candidate or pre-candidate (9.6) state. */
export interface CandidateState {
  readonly kind: 'pre-candidate' | 'candidate';
  readonly votes: Map<NodeId, boolean>;
}

/** A leadership transfer in progress (3.10). */
export interface Transfer {
  readonly to: NodeId;
  elapsedTicks: number;
  timeoutNowSent: boolean;
}

/** Leader state, discarded on stepping down. */
export interface LeaderState {
  readonly kind: 'leader';
  /** The first entry of the term: nothing is served before it is committed (3.6.2, 6.4). */
  readonly barrierIndex: LogIndex;
  /** Every follower that is sent the log, by name. */
  readonly progress: Map<NodeId, Progress>;
  /** Removed members must still be sent the commit index before their progress is dropped. */
  followersNeedUpdate: boolean;
  readonly reads: PendingReads;
  readonly loads: EntryLoads;
  /** Total size of this term's uncommitted entries. */
  uncommittedBytes: number;
  transfer: Transfer | undefined;
  heartbeatElapsedTicks: number;
  /** The commit index that appends carry. */
  announcedIndex: LogIndex;
  /** A follower that was not sent this commit index gets an append, even an empty one. */
  dueCommitIndex: LogIndex;
  /** How often `dueCommitIndex` may still advance at once, and the ticks since that last grew. */
  announcementsLeft: number;
  announcementElapsedTicks: number;
}

/** The complete state of one node. */
export interface RaftState {
  readonly options: RaftOptions;
  readonly self: NodeId;
  readonly log: LogView;
  readonly history: MembershipHistory;
  readonly persistence: Persistence;
  readonly outbox: Outbox;
  term: Term;
  /** See {@link RaftOptions.termFloor}; undefined once a leader was followed. */
  termFloor: Term | undefined;
  votedFor: NodeId | undefined;
  commitIndex: LogIndex;
  appliedIndex: LogIndex;
  role: FollowerState | CandidateState | LeaderState;
  /** Ticks since the last leader contact, the start of the campaign or the last CheckQuorum. */
  electionElapsedTicks: number;
  /** The current randomized election timeout (3.4). */
  electionTimeoutTicks: number;
  /** The terms that this node has entered since it last knew a leader. */
  leaderlessTerms: number;
  /** The ticks since this node last led, or had a recent leader. */
  leaderlessTicks: number;
  /**
   * For this many more ticks, the node votes only in a transfer. A leader's lease relies on that
   * (6.4.1), so unlike `hasRecentLeader` it outlasts a change of the term or the role, and a
   * restart. The election timer never expires earlier.
   */
  boundTicks: number;
  /** See `Raft.delayCampaigns`. */
  delaysCampaigns: boolean;
  /** The term in which the loss of acknowledged entries was last reported. */
  lostLogTerm: Term | undefined;
  softState: SoftState;
  /** The values in the last Ready, for detecting changes. */
  softStateReported: SoftState | undefined;
  commitIndexReported: LogIndex;
}

/** The term of the entry that creates a cluster. It has no leader. */
const creationTerm = 1;

const checkOptions = (options: RaftOptions): void => {
  const { electionTicks, heartbeatTicks } = options;
  invariant(
    Number.isSafeInteger(heartbeatTicks) && heartbeatTicks >= 1,
    'the heartbeat interval is at least one tick',
  );
  invariant(
    Number.isSafeInteger(electionTicks) && electionTicks > heartbeatTicks,
    'the election timeout exceeds the heartbeat interval',
  );
  invariant(options.appendBytesMax > 0, 'appendBytesMax is positive');
  invariant(options.inFlightMessagesMax >= 1, 'inFlightMessagesMax is positive');
  invariant(options.inFlightBytesMax > 0, 'inFlightBytesMax is positive');
  invariant(options.uncommittedBytesMax > 0, 'uncommittedBytesMax is positive');
  invariant(options.cachedBytesMax >= 0, 'cachedBytesMax is not negative');
};

/** Builds the initial follower state from the persisted term, vote and log (3.8). */
export const createRaftState = (options: RaftOptions, start: RaftStart): RaftState => {
  checkOptions(options);
  const { hardState } = start;
  const log = createLogView({ ...start, cachedBytesMax: options.cachedBytesMax });
  invariant(start.compactedIndex <= start.appliedIndex, 'only applied entries are compacted');
  invariant(start.appliedIndex <= start.lastIndex, 'the applied index is within the log');
  invariant(hardState.commitIndex <= start.lastIndex, 'the commit index is within the log');
  // A torn write may have kept an entry but lost the hard state after it. The entry proves the
  // term, and no vote in that term was sent, because it would have waited for this write (3.8).
  const isTorn = log.lastTerm > hardState.term;
  const history = createMembershipHistory({
    index: start.appliedIndex,
    membership: start.membership,
  });
  for (const entry of start.configurationEntries) {
    invariant(entry.kind === 'configuration', 'a configuration entry holds a configuration');
    invariant(entry.index <= start.lastIndex, 'a configuration entry is in the log');
    const { membership } = options.configurationCodec.decode(entry.data);
    invariant(membershipProblem(membership) === undefined, 'the log holds valid configurations');
    history.append({ index: entry.index, membership });
  }
  // Applied entries are committed, even if the stored commit index lags (3.8).
  const commitIndex = maxIndex(hardState.commitIndex, start.appliedIndex);
  return {
    options,
    self: options.self,
    log,
    history,
    persistence: createPersistence(start.lastIndex, { ...hardState, commitIndex }),
    outbox: createOutbox(),
    term: isTorn ? log.lastTerm : hardState.term,
    termFloor: options.termFloor,
    votedFor: isTorn ? undefined : hardState.votedFor,
    commitIndex,
    appliedIndex: start.appliedIndex,
    role: { kind: 'follower', leader: undefined },
    electionElapsedTicks: 0,
    leaderlessTerms: 0,
    leaderlessTicks: 0,
    // It may have answered a heartbeat just before it stopped, unless its cluster is new.
    boundTicks: hardState.term > creationTerm ? options.electionTicks : 0,
    delaysCampaigns: false,
    electionTimeoutTicks: randomElectionTimeout(options),
    softState: { role: 'follower', term: hardState.term, leader: undefined },
    lostLogTerm: undefined,
    softStateReported: undefined,
    commitIndexReported: start.appliedIndex,
  };
};

/** Checks the state's invariants. Called for every Ready. */
export const checkState = (state: RaftState): void => {
  const { log, persistence, role } = state;
  invariant(state.appliedIndex <= state.commitIndex, 'only committed entries are applied');
  invariant(state.commitIndex <= log.lastIndex, 'the commit index is within the log');
  invariant(log.compactedIndex <= state.appliedIndex, 'only applied entries are compacted');
  invariant(log.lastTerm <= state.term, 'the last log term does not exceed the current term');
  invariant(persistence.submittedIndex <= log.lastIndex, 'submitted entries are in the log');
  invariant(
    persistence.durable.term <= state.term,
    'the durable term does not exceed the current term',
  );
  invariant(
    state.history.latest.index <= log.lastIndex,
    'the configuration in effect is in the log',
  );
  if (role.kind === 'follower') return;
  if (role.kind !== 'leader') {
    invariant(
      role.votes.size > 0 || role.kind === 'candidate',
      'a pre-candidate counts its own vote',
    );
    return;
  }
  invariant(role.barrierIndex <= log.lastIndex, 'a leader starts its term with a barrier');
  invariant(!role.progress.has(state.self), 'a leader does not follow itself');
  for (const progress of role.progress.values()) {
    invariant(progress.match <= log.lastIndex, 'the match index is within the log');
    invariant(progress.next > progress.match, 'the next index exceeds the match index');
    invariant(progress.next <= log.lastIndex + 1, 'the next index is at most the last index + 1');
    invariant(
      progress.inFlight.length === 0 || progress.state === 'replicate',
      'entries are pipelined only in the replicate state',
    );
  }
};

/** A timeout from `electionTicks` to `2 * electionTicks - 1`, so that votes rarely split (3.4). */
export const randomElectionTimeout = (options: RaftOptions): number => {
  const jitter = options.random(options.electionTicks);
  invariant(
    Number.isSafeInteger(jitter) && jitter >= 0 && jitter < options.electionTicks,
    'the random number is within the requested range',
  );
  return options.electionTicks + jitter;
};

/** The leader of the current term, if known. It may be this node. */
export const leaderOf = (state: RaftState): NodeId | undefined => {
  switch (state.role.kind) {
    case 'follower':
      return state.role.leader;
    case 'leader':
      return state.self;
    case 'pre-candidate':
    case 'candidate':
      return undefined;
    default:
      return unreachable(state.role);
  }
};

/** Whether a leader was heard within the minimum election timeout. */
export const hasRecentLeader = (state: RaftState): boolean =>
  leaderOf(state) !== undefined && state.electionElapsedTicks < state.options.electionTicks;

/** Whether a leader, which may be this node, may count on it to elect no other. */
export const isBound = (state: RaftState): boolean =>
  state.role.kind === 'leader' || state.boundTicks > 0;

/** The configuration in effect: the latest in the log (4.1). */
export const membershipOf = (state: RaftState): Membership => state.history.latest.membership;

/** The state that must be durable before dependent messages are sent. */
export const hardStateOf = (state: RaftState): HardState => ({
  term: state.term,
  votedFor: state.votedFor,
  commitIndex: state.commitIndex,
});

/** Queues a message for the next Ready. */
export const send = (state: RaftState, message: Message): void => {
  invariant(message.from === state.self, 'the sender is this node');
  invariant(message.to !== state.self, 'the recipient is another node');
  enqueue(state.outbox, message, state.persistence.durable.term === state.term);
};

/** Returns the soft state. The object is reused until a field changes. */
export const currentSoftState = (state: RaftState): SoftState => {
  const { softState } = state;
  const leader = leaderOf(state);
  const isCurrent =
    softState.role === state.role.kind &&
    softState.term === state.term &&
    softState.leader === leader;
  if (!isCurrent) state.softState = { role: state.role.kind, term: state.term, leader };
  return state.softState;
};
