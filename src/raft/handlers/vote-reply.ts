// Handles a RequestVote or PreVote response (dissertation 3.4, 9.6).
import { invariant } from '#base/invariant.ts';
import { tallyVotes } from '#raft/election.ts';
import type { VoteReply } from '#raft/message.ts';
import type { RaftState } from '#raft/raft-state.ts';

/** Counts each node's first response to the current campaign. */
export const receiveVoteReply = (state: RaftState, message: VoteReply): void => {
  const { role } = state;
  if (role.kind !== (message.preVote ? 'pre-candidate' : 'candidate')) return;
  const campaignTerm = message.preVote && message.granted ? state.term + 1 : state.term;
  if (message.term !== campaignTerm) return;
  invariant(message.from !== state.self, 'a vote reply comes from another node');
  if (role.votes.has(message.from)) return;
  role.votes.set(message.from, message.granted);
  tallyVotes(state);
};
