// Handles InstallSnapshot (dissertation 5). The snapshot file has already been received; this
// decides whether to install it.
import { invariant } from '#base/invariant.ts';
import type { Snapshot } from '#raft/message.ts';
import { retractAcknowledgements } from '#raft/outbox.ts';
import { type RaftState, send } from '#raft/raft-state.ts';
import { indexAfter } from '#raft/types.ts';
import { detectCommitConflict, followLeader } from './leader-checks.ts';

/**
 * Installs a snapshot that is ahead of the commit index. It contains only committed entries, so it
 * is valid even if its sender's term has ended.
 */
export const receiveSnapshot = (state: RaftState, message: Snapshot): void => {
  invariant(message.term <= state.term, 'step() has already advanced the term');
  const isStaleTerm = message.term < state.term;
  if (isStaleTerm ? state.role.kind !== 'follower' : !followLeader(state, message)) return;
  if (!isStaleTerm && detectCommitConflict(state, message.from, message.index, message.indexTerm))
    return;
  installSnapshot(state, message);
  send(state, {
    kind: 'append-reply',
    from: state.self,
    to: message.from,
    term: state.term,
    accepted: true,
    matchIndex: state.commitIndex,
  });
};

const installSnapshot = (state: RaftState, message: Snapshot): void => {
  const { index, indexTerm, membership } = message;
  if (index <= state.commitIndex) return;
  if (state.log.matches(index, indexTerm)) {
    // The log already contains everything in the snapshot, so committing it is enough.
    state.commitIndex = index;
    return;
  }
  // Entries after a conflict with a committed entry are uncommitted and safe to discard.
  state.log.resetToSnapshot(index, indexTerm);
  state.persistence.recordSnapshot(index, indexTerm);
  retractAcknowledgements(state.outbox, indexAfter(index));
  state.history.restart({ index, membership });
  state.commitIndex = index;
  state.appliedIndex = index;
};
