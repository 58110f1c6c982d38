// A leader has every committed entry (leader completeness, dissertation 3.6.3). One that names
// another entry in the place of a committed one has another history: disks were put back.
import { invariant } from '#invariant.ts';
import { type LogIndex, laterOf } from './log-index.ts';
import type { NodeId } from './node-id.ts';
import { raise } from './outbox.ts';
import type { RaftState } from './raft-state.ts';
import type { Term } from './term.ts';

/** Whether the leader's entry cannot be the one that is committed here; then there is an alarm. */
export const isContradiction = (
  state: RaftState,
  leader: NodeId,
  index: LogIndex,
  term: Term,
): boolean => {
  const { log } = state;
  if (index > state.commitIndex) return false;
  // Of what is trimmed so much is known: terms never fall along a log.
  const known = log.termAt(laterOf(index, log.compactedIndex));
  invariant(known !== undefined, 'the log holds what is committed');
  const fits = index < log.compactedIndex ? term <= known : term === known;
  if (!fits) raise(state.outbox, { kind: 'committed-entry-contradicted', node: leader, index });
  return !fits;
};
