// Handles RequestVote and PreVote requests (dissertation 3.4, 3.6.1, 9.6). The receiver ignores its
// own configuration, which may be older than the candidate's (4.1).
import { invariant } from '#base/invariant.ts';
import type { VoteRequest } from '#raft/message.ts';
import { isBound, leaderOf, type RaftState, send } from '#raft/raft-state.ts';
import { term as termOf } from '#raft/types.ts';

/** Grants or rejects the vote. A PreVote changes no state. */
export const receiveVoteRequest = (state: RaftState, message: VoteRequest): void => {
  invariant(
    message.preVote ? message.term >= state.term : message.term === state.term,
    'a vote request has the current term, a PreVote the current or the next',
  );
  const granted = canVoteFor(state, message) && isUpToDate(state, message);
  if (granted && !message.preVote) {
    invariant(
      state.votedFor === undefined || state.votedFor === message.from,
      'a node votes once per term (dissertation 3.4)',
    );
    state.votedFor = message.from;
    state.electionElapsedTicks = 0;
  }
  send(state, {
    kind: 'vote-reply',
    from: state.self,
    to: message.from,
    // A granted PreVote carries the requested term. Other responses carry the current term.
    term: message.preVote && granted ? termOf(message.term) : state.term,
    preVote: message.preVote,
    granted,
  });
};

/** Whether this node can still vote for this candidate in the requested term (3.4). */
const canVoteFor = (state: RaftState, message: VoteRequest): boolean => {
  if (message.term > state.term) return true;
  if (state.votedFor === message.from) return true;
  // Any late message can have brought this node into the candidate's term.
  if (isBound(state) && !message.transfer) return false;
  return state.votedFor === undefined && leaderOf(state) === undefined;
};

/**
 * Whether the candidate's log is at least as up to date as this node's (3.6.1). The term counts
 * first, because a deposed leader may have a long log of entries that were never committed.
 */
const isUpToDate = (state: RaftState, message: VoteRequest): boolean => {
  const { lastTerm, lastIndex } = state.log;
  if (message.lastTerm !== lastTerm) return message.lastTerm > lastTerm;
  return message.lastIndex >= lastIndex;
};
