// Handles a heartbeat response on the leader.
import { invariant } from '#base/invariant.ts';
import type { HeartbeatReply } from '#raft/message.ts';
import type { RaftState } from '#raft/raft-state.ts';
import { finishReadRounds } from '#raft/read-index.ts';

/** Repeats a probe, detects lost appends and confirms read-index rounds (6.4). */
export const receiveHeartbeatReply = (state: RaftState, message: HeartbeatReply): void => {
  invariant(message.term === state.term, 'a reply is handled in its own term');
  const { role } = state;
  if (role.kind !== 'leader') return;
  const progress = role.progress.get(message.from);
  if (progress === undefined) return;
  progress.recentlyActive = true;
  if (progress.probeSent) progress.emptyAppendDue = true;
  const matchUnchanged = progress.match === progress.matchAtHeartbeat;
  if (progress.state === 'replicate' && matchUnchanged && progress.next > progress.match + 1) {
    progress.emptyAppendDue = true;
  }
  // Only an accepted append shows that the entries are back, and an idle leader would send none.
  if (progress.state === 'replicate' && progress.hasLostLog) progress.emptyAppendDue = true;
  progress.matchAtHeartbeat = progress.match;
  const { lastRound } = role.reads;
  if (message.readContext > lastRound || message.readContext <= progress.readRound) return;
  progress.readRound = message.readContext;
  finishReadRounds(state, role);
};
