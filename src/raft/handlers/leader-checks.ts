// What an append, a heartbeat and a snapshot have in common: their sender leads the present term.
import { invariant } from '#invariant.ts';
import type { Append, Heartbeat, Snapshot } from '#raft/message.ts';
import { raise } from '#raft/outbox.ts';
import { leaderOf, type RaftState } from '#raft/raft-state.ts';
import { becomeFollower } from '#raft/role.ts';
import { type LogIndex, laterOf, type NodeId, type Term } from '#raft/types.ts';

/**
 * Follows the sender (dissertation 3.4: a candidate gives way to the leader of its term).
 *
 * @returns false for a second leader of the term, which election safety excludes: it is not heard
 */
export const followLeader = (state: RaftState, message: Append | Heartbeat | Snapshot): boolean => {
  invariant(message.term === state.term, 'a leader is followed in its own term');
  const leader = leaderOf(state);
  if (leader === message.from) {
    state.electionElapsedTicks = 0;
    return true;
  }
  if (leader !== undefined) {
    raise(state.outbox, { kind: 'second-leader', node: message.from, term: message.term });
    return false;
  }
  becomeFollower(state, state.term, message.from);
  return true;
};

// A leader has every committed entry (leader completeness, dissertation 3.6.3). One that names
// another entry in the place of a committed one has another history: disks were put back.

/** Whether the leader's entry cannot be the one that is committed here; then there is an alarm. */
export const isContradiction = (
  state: RaftState,
  leader: NodeId,
  index: LogIndex,
  term: Term,
): boolean => {
  const { log } = state;
  if (index > state.commitIndex) return false;
  // Of what is compacted so much is known: terms never fall along a log.
  const known = log.termAt(laterOf(index, log.compactedIndex));
  invariant(known !== undefined, 'the log holds what is committed');
  const fits = index < log.compactedIndex ? term <= known : term === known;
  if (!fits) raise(state.outbox, { kind: 'committed-entry-contradicted', node: leader, index });
  return !fits;
};
