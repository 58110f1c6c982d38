// Role transitions (dissertation 3.3, figure 3.3).

import { invariant } from '#base/invariant.ts';
import { createEntryLoads } from './entry-loads.ts';
import { announcementBurst } from './limits.ts';
import { type LeaderState, type RaftState, randomElectionTimeout } from './raft-state.ts';
import { createPendingReads, refuseReads } from './read-index.ts';
import { indexAfter, type LogIndex, type NodeId, type Term, term as termOf } from './types.ts';

/** The timeout is drawn again, so that two nodes which have split a vote do not keep doing so. */
const leaveRole = (state: RaftState): void => {
  if (state.role.kind === 'leader') {
    refuseReads(state, state.role);
    // It was part of the quorum of its own lease, which may not have ended yet.
    state.boundTicks = state.options.electionTicks;
  }
  state.electionElapsedTicks = 0;
  state.electionTimeoutTicks = randomElectionTimeout(state.options);
};

/** Enters a later term and clears the vote (3.4). */
const enterTerm = (state: RaftState, term: Term): void => {
  invariant(term > state.term, 'the term increases');
  state.term = term;
  state.votedFor = undefined;
  state.leaderlessTerms += 1;
};

/** Follows `leader`, or waits for one. */
export const becomeFollower = (state: RaftState, term: Term, leader: NodeId | undefined): void => {
  invariant(leader !== state.self, 'a node does not follow itself');
  leaveRole(state);
  if (term !== state.term) enterTerm(state, term);
  if (leader !== undefined) {
    state.termFloor = undefined;
    state.leaderlessTerms = 0;
  }
  state.role = { kind: 'follower', leader };
};

/** Starts a PreVote without changing the term or the vote (9.6). */
export const becomePreCandidate = (state: RaftState): void => {
  invariant(state.role.kind !== 'leader', 'a leader does not campaign');
  leaveRole(state);
  state.role = { kind: 'pre-candidate', votes: new Map([[state.self, true]]) };
};

/** Starts a new term. The node's own vote is counted only once it is durable (3.8). */
export const becomeCandidate = (state: RaftState): void => {
  invariant(state.role.kind !== 'leader', 'a leader does not campaign');
  leaveRole(state);
  enterTerm(state, termOf(Math.max(state.term + 1, state.termFloor ?? 0)));
  state.votedFor = state.self;
  state.role = { kind: 'candidate', votes: new Map() };
};

/**
 * Becomes leader of the current term. The caller must append the barrier entry.
 *
 * @returns the leader state, whose `barrierIndex` is the next log index
 */
export const becomeLeader = (state: RaftState): LeaderState => {
  invariant(state.role.kind === 'candidate', 'only a candidate becomes leader');
  invariant(state.votedFor === state.self, 'a leader voted for itself');
  invariant(state.persistence.durable.term === state.term, "a leader's term is on its disk");
  leaveRole(state);
  state.leaderlessTerms = 0;
  state.leaderlessTicks = 0;
  const barrierIndex: LogIndex = indexAfter(state.log.lastIndex);
  const role: LeaderState = {
    kind: 'leader',
    barrierIndex,
    progress: new Map(),
    followersNeedUpdate: true,
    reads: createPendingReads(),
    loads: createEntryLoads(),
    uncommittedBytes: 0,
    transfer: undefined,
    heartbeatElapsedTicks: 0,
    announcedIndex: state.commitIndex,
    dueCommitIndex: state.commitIndex,
    announcementsLeft: announcementBurst,
    announcementElapsedTicks: 0,
  };
  state.role = role;
  return role;
};
