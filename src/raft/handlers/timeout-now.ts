// Leadership transfer at the receiver (dissertation 3.10).
import { invariant } from '#base/invariant.ts';
import { mayCampaign, startElection } from '#raft/election.ts';
import type { TimeoutNow } from '#raft/message.ts';
import { leaderOf, type RaftState } from '#raft/raft-state.ts';

/** Skips PreVote, which the voters would ignore while they still hear the leader. */
export const receiveTimeoutNow = (state: RaftState, message: TimeoutNow): void => {
  invariant(message.term === state.term, 'TimeoutNow has the current term');
  if (state.role.kind !== 'follower' || !mayCampaign(state)) return;
  const leader = leaderOf(state);
  if (leader !== undefined && leader !== message.from) return;
  // Only the sender has given up its lease. Skipping terms could depose a later leader with one.
  state.termFloor = undefined;
  startElection(state, true);
};
