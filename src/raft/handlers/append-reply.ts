// Handles an AppendEntries response on the leader (dissertation 3.5).
import { invariant } from '#base/invariant.ts';
import { maybeCommit } from '#raft/commit.ts';
import { acknowledge, backOff, becomeReplicate, type Progress } from '#raft/follower-progress.ts';
import type { AppendReply } from '#raft/message.ts';
import { raiseAlarm } from '#raft/outbox.ts';
import type { LeaderState, RaftState } from '#raft/raft-state.ts';
import { maybeSendTimeoutNow } from '#raft/transfer.ts';
import { indexZero } from '#raft/types.ts';

/** Advances the follower's progress, or backs off after a rejection. */
export const receiveAppendReply = (state: RaftState, message: AppendReply): void => {
  invariant(message.term === state.term, 'a reply is handled in its own term');
  const { role } = state;
  if (role.kind !== 'leader') return;
  const progress = role.progress.get(message.from);
  if (progress === undefined) return;
  progress.recentlyActive = true;
  if (message.accepted) handleAcceptance(state, role, progress, message);
  else handleRejection(state, progress, message);
};

const handleAcceptance = (
  state: RaftState,
  role: LeaderState,
  progress: Progress,
  message: AppendReply & { readonly accepted: true },
): void => {
  const { matchIndex, from } = message;
  if (matchIndex > state.log.lastIndex) {
    // A leader's log only grows during its term, so this acknowledgement is impossible.
    const reason = 'it acknowledges entries that the leader does not have';
    raiseAlarm(state.outbox, { kind: 'malformed-message', node: from, reason });
    return;
  }
  if (matchIndex >= progress.match) progress.hasLostLog = false;
  const matchAdvanced = acknowledge(progress, matchIndex);
  // Only the response to the probe ends probing. If stale responses did, each would trigger a burst
  // of appends, whose responses would trigger more.
  const probeSucceeded = progress.state === 'probe' && matchIndex >= progress.probeEnd;
  const hasSnapshot = progress.state === 'snapshot' && progress.match >= state.log.compactedIndex;
  if (probeSucceeded || (matchAdvanced && hasSnapshot)) becomeReplicate(progress);
  if (!matchAdvanced) return;
  maybeCommit(state, role);
  // Committing may have ended the leadership.
  if (state.role === role) maybeSendTimeoutNow(state, role);
};

const handleRejection = (
  state: RaftState,
  progress: Progress,
  message: AppendReply & { readonly accepted: false },
): void => {
  if (message.hintIndex > message.lastIndex) {
    handleLostLog(state, progress, message);
    return;
  }
  const { log } = state;
  // Move the follower's hint back to the last entry of this log that could match (3.5).
  const matchHint = log.lastAtMost(message.hintIndex, message.hintTerm) ?? indexZero;
  backOff(progress, message.rejectedIndex, matchHint);
};

/**
 * The follower lost committed entries that it had acknowledged (see heartbeat.ts). `match` is not
 * lowered, because commits cannot be undone. An operator must intervene.
 */
const handleLostLog = (
  state: RaftState,
  progress: Progress,
  { from, rejectedIndex, lastIndex }: AppendReply & { readonly accepted: false },
): void => {
  if (rejectedIndex <= lastIndex || rejectedIndex > progress.match || progress.hasLostLog) return;
  progress.hasLostLog = true;
  const acknowledged = rejectedIndex;
  raiseAlarm(state.outbox, {
    kind: 'acknowledged-entries-lost',
    node: from,
    acknowledged,
    lastIndex,
  });
};
