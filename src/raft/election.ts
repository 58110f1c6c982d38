// Elections (dissertation 3.4). A voter that hears no leader for a random time campaigns:
//
//   follower -> pre-candidate -> candidate -> leader
//
// A pre-candidate only asks whether it would win (PreVote, 9.6), and changes no term. A node that
// was cut off would otherwise return with a high term, and depose a leader that works.
//
// Followers ignore candidates while they hear a leader (step.ts). So a leader that can send but not
// receive has to leave by itself, which it does when no quorum responds (CheckQuorum, 6.2).
import { invariant } from '#base/invariant.ts';
import { appendAsLeader, updateFollowers } from './append.ts';
import { isVoter } from './configuration.ts';
import { clearLoadRequests } from './entry-loads.ts';
import {
  announcementBurst,
  campaignDelayTimeouts,
  electionBackoffMax,
  messageNumberMax,
} from './limits.ts';
import { quorumVote } from './quorum.ts';
import {
  type CandidateState,
  hasRecentLeader,
  type LeaderState,
  leaderOf,
  membershipOf,
  type RaftState,
  send,
} from './raft-state.ts';
import { sendHeartbeats, tickAnnouncements } from './replication.ts';
import { becomeCandidate, becomeFollower, becomeLeader, becomePreCandidate } from './role.ts';
import { tickTransfer } from './transfer.ts';
import { term as termOf } from './types.ts';

/**
 * Whether this node is a voter in a configuration that may still be in effect. A voter whose
 * removal is uncommitted must still campaign, because its log may be needed to commit the removal
 * (4.2.2, figure 4.6).
 */
export const mayCampaign = (state: RaftState): boolean =>
  state.term < messageNumberMax &&
  state.history.since(state.commitIndex).some(({ membership }) => isVoter(membership, state.self));

/** Starts a PreVote (9.6), if this node may campaign. */
export const campaign = (state: RaftState): void => {
  if (state.role.kind === 'leader' || !mayCampaign(state)) return;
  becomePreCandidate(state);
  requestVotes(state, { preVote: true, transfer: false });
  tallyVotes(state);
};

/** Ends this node's leadership without a successor. The node goes on voting. */
export const stepDown = (state: RaftState): void => {
  if (state.role.kind !== 'leader') return;
  becomeFollower(state, state.term, undefined);
};

/** Campaigns in a new term (3.4). `transfer` is set if the leader requested it (3.10). */
export const startElection = (state: RaftState, transfer: boolean): void => {
  invariant(mayCampaign(state), 'only a voter campaigns');
  becomeCandidate(state);
  requestVotes(state, { preVote: false, transfer });
};

const requestVotes = (
  state: RaftState,
  { preVote, transfer }: { readonly preVote: boolean; readonly transfer: boolean },
): void => {
  const { voters, votersOutgoing } = membershipOf(state);
  for (const to of new Set([...voters, ...votersOutgoing])) {
    if (to === state.self) continue;
    send(state, {
      kind: 'vote-request',
      from: state.self,
      to,
      term: preVote ? termOf(state.term + 1) : state.term,
      preVote,
      transfer,
      lastIndex: state.log.lastIndex,
      lastTerm: state.log.lastTerm,
    });
  }
};

/** Counts the votes of the current configuration's voters (4.1). */
export const tallyVotes = (state: RaftState): void => {
  const { role } = state;
  invariant(
    role.kind === 'pre-candidate' || role.kind === 'candidate',
    'votes are counted in a campaign',
  );
  switch (quorumVote(membershipOf(state), (node) => role.votes.get(node))) {
    case 'won':
      handleElectionWon(state, role);
      return;
    case 'lost':
      becomeFollower(state, state.term, undefined);
      return;
    case 'pending':
      return;
  }
};

const handleElectionWon = (state: RaftState, role: CandidateState): void => {
  if (role.kind === 'pre-candidate') {
    startElection(state, false);
    return;
  }
  // Until its own vote is durable, this node could crash and vote again (3.8).
  if (state.persistence.durable.term !== state.term) return;
  const leadership = becomeLeader(state);
  updateFollowers(state, leadership);
  // Commits and reads require an entry of the current term (3.6.2, 6.4).
  const barrier = appendAsLeader(state, leadership, 'barrier', new Uint8Array(0));
  invariant(barrier.index === leadership.barrierIndex, 'a leader starts its term with a barrier');
};

/** Counts the node's own vote once it is durable (3.8). */
export const countOwnVote = (state: RaftState): void => {
  const { durable } = state.persistence;
  if (state.role.kind !== 'candidate' || durable.term !== state.term) return;
  invariant(durable.votedFor === state.self, 'a candidate voted for itself');
  state.role.votes.set(state.self, true);
  tallyVotes(state);
};

/** Advances a non-leader's election timer, and campaigns when it expires. */
export const tickElection = (state: RaftState): void => {
  state.electionElapsedTicks += 1;
  state.boundTicks = Math.max(0, state.boundTicks - 1);
  state.leaderlessTicks = hasRecentLeader(state) ? 0 : state.leaderlessTicks + 1;
  const delayTicks = state.delaysCampaigns
    ? campaignDelayTimeouts * state.options.electionTicks
    : 0;
  if (state.leaderlessTicks <= delayTicks) return;
  if (state.electionElapsedTicks >= state.electionTimeoutTicks * backoffOf(state)) campaign(state);
};

/**
 * By how much the election timeout is multiplied: it doubles with each election that fails. A vote
 * is synced before it is sent, so with slow disks a fixed timeout would end every election before
 * the votes arrive. The first failure is usually a split vote, and does not count.
 */
const backoffOf = ({ leaderlessTerms }: RaftState): number =>
  Math.min(2 ** Math.max(0, leaderlessTerms - 1), electionBackoffMax);

/** Advances a leader's timers. */
export const tickLeader = (state: RaftState, role: LeaderState): void => {
  state.electionElapsedTicks += 1;
  role.heartbeatElapsedTicks += 1;
  tickAnnouncements(state, role);
  tickTransfer(state, role);
  if (state.electionElapsedTicks >= state.options.electionTicks) {
    state.electionElapsedTicks = 0;
    clearLoadRequests(role.loads);
    if (!checkQuorum(state, role)) {
      becomeFollower(state, state.term, undefined);
      return;
    }
  }
  if (role.heartbeatElapsedTicks >= state.options.heartbeatTicks) {
    role.heartbeatElapsedTicks = 0;
    sendHeartbeats(state, role);
  }
};

/**
 * The number of ticks, at least 1, before the last of which no timer has an effect that matters.
 */
export const idleTicksOf = (state: RaftState): number => {
  const { role, options } = state;
  if (role.kind !== 'leader') {
    const hasLeader = leaderOf(state) !== undefined;
    return hasLeader ? Math.max(1, options.electionTicks - state.electionElapsedTicks) : 1;
  }
  const isBusy = role.announcementsLeft < announcementBurst || role.transfer !== undefined;
  return isBusy ? 1 : Math.max(1, options.heartbeatTicks - role.heartbeatElapsedTicks);
};

/** Returns whether a quorum has responded since the last check, and resets the flags (6.2). */
const checkQuorum = (state: RaftState, role: LeaderState): boolean => {
  const result = quorumVote(
    membershipOf(state),
    (node) => node === state.self || (role.progress.get(node)?.recentlyActive ?? false),
  );
  for (const progress of role.progress.values()) progress.recentlyActive = false;
  return result === 'won';
};
