// Handles a heartbeat on a follower.
import { advanceCommit } from '#raft/commit.ts';
import type { Heartbeat } from '#raft/message.ts';
import { raiseAlarm } from '#raft/outbox.ts';
import { type RaftState, send } from '#raft/raft-state.ts';
import { termZero } from '#raft/types.ts';
import { followLeader } from './leader-checks.ts';

/** Advances the commit index and echoes the read-index round (6.4) and the time of sending. */
export const receiveHeartbeat = (state: RaftState, message: Heartbeat): void => {
  if (!followLeader(state, message)) return;
  if (message.commitIndex > state.log.lastIndex) reportLostLog(state, message);
  else if (message.commitIndex > state.commitIndex) advanceCommit(state, message.commitIndex);
  send(state, {
    kind: 'heartbeat-reply',
    from: state.self,
    to: message.from,
    term: state.term,
    readContext: message.readContext,
    ...(message.sentMs !== undefined && { sentMs: message.sentMs }),
  });
};

/**
 * A heartbeat's commit index never exceeds what this node acknowledged in this term, so the disk
 * must have been replaced or rolled back. Raises an alarm, and signals the leader with a rejection
 * whose hint is past the end of the log.
 */
const reportLostLog = (state: RaftState, message: Heartbeat): void => {
  const { commitIndex } = message;
  const { lastIndex } = state.log;
  if (state.lostLogTerm !== state.term) {
    state.lostLogTerm = state.term;
    const lost = { node: state.self, acknowledged: commitIndex, lastIndex };
    raiseAlarm(state.outbox, { kind: 'acknowledged-entries-lost', ...lost });
  }
  send(state, {
    kind: 'append-reply',
    from: state.self,
    to: message.from,
    term: state.term,
    accepted: false,
    rejectedIndex: commitIndex,
    hintIndex: commitIndex,
    hintTerm: termZero,
    lastIndex,
  });
};
