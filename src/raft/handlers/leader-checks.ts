// Checks shared by the append, heartbeat and snapshot handlers.
import { invariant } from '#base/invariant.ts';
import type { Append, Heartbeat, Snapshot } from '#raft/message.ts';
import { raiseAlarm } from '#raft/outbox.ts';
import { leaderOf, type RaftState } from '#raft/raft-state.ts';
import { becomeFollower } from '#raft/role.ts';
import { type LogIndex, maxIndex, type NodeId, type Term } from '#raft/types.ts';

/**
 * Accepts the sender as leader of the current term (dissertation 3.4).
 *
 * @returns false if the term already has another leader, in which case the message must be ignored
 */
export const followLeader = (state: RaftState, message: Append | Heartbeat | Snapshot): boolean => {
  invariant(message.term === state.term, 'a leader is followed in its own term');
  const leader = leaderOf(state);
  if (leader !== undefined && leader !== message.from) {
    raiseAlarm(state.outbox, { kind: 'second-leader', node: message.from, term: message.term });
    return false;
  }
  if (leader === undefined) becomeFollower(state, state.term, message.from);
  state.electionElapsedTicks = 0;
  state.boundTicks = state.options.electionTicks;
  return true;
};

/**
 * Raises an alarm and returns true if the leader's entry conflicts with a committed one. Leader
 * completeness (3.6.3) rules this out unless disks were rolled back.
 */
export const detectCommitConflict = (
  state: RaftState,
  leader: NodeId,
  index: LogIndex,
  term: Term,
): boolean => {
  const { log } = state;
  if (index > state.commitIndex) return false;
  // Terms never decrease, so the compacted term is an upper bound for compacted entries.
  const localTerm = log.termAt(maxIndex(index, log.compactedIndex));
  invariant(localTerm !== undefined, 'the commit index is within the log');
  const isConsistent = index < log.compactedIndex ? term <= localTerm : term === localTerm;
  if (!isConsistent)
    raiseAlarm(state.outbox, { kind: 'committed-entry-contradicted', node: leader, index });
  return !isConsistent;
};
