// Assembles a Ready from pending output. The contract is in ready.ts.

import { invariant } from '#base/invariant.ts';
import { hasLoadRequests, takeLoadRequests } from './entry-loads.ts';
import type { Message } from './message.ts';
import { checkState, currentSoftState, hardStateOf, type RaftState } from './raft-state.ts';
import { finishReadRounds, startReadRound } from './read-index.ts';
import type { Ready } from './ready.ts';
import { replicate, sendReadHeartbeats } from './replication.ts';
import { type LogIndex, maxIndex, minIndex } from './types.ts';

/** On a leader, starts a round for queued reads and sends pending appends. */
const endTurn = (state: RaftState): void => {
  const { role } = state;
  if (role.kind !== 'leader') return;
  if (startReadRound(state, role)) sendReadHeartbeats(state, role);
  // A round can finish without a new response: with a single voter, or after a voter's removal.
  finishReadRounds(state, role);
  replicate(state, role);
};

/** The highest index that is committed and locally durable. Never decreases. */
const applicableIndex = (state: RaftState): LogIndex => {
  const { durableIndex } = state.persistence;
  return maxIndex(state.commitIndexReported, minIndex(durableIndex, state.commitIndex));
};

/** Whether `takeReady` would return any work. */
export const hasReady = (state: RaftState): boolean => {
  endTurn(state);
  const { outbox } = state;
  return (
    outbox.messagesNow.length > 0 ||
    state.persistence.hasUnwrittenState(state.log, hardStateOf(state)) ||
    (outbox.messagesAfterSync.length > 0 && state.persistence.isIdle) ||
    currentSoftState(state) !== state.softStateReported ||
    applicableIndex(state) > state.commitIndexReported ||
    outbox.readStates.length > 0 ||
    outbox.snapshotRequests.length > 0 ||
    outbox.alarms.length > 0 ||
    (state.role.kind === 'leader' && hasLoadRequests(state.role.loads))
  );
};

/** Collects the driver's work for this turn. */
export const takeReady = (state: RaftState): Ready => {
  endTurn(state);
  checkState(state);
  const { outbox, persistence, log } = state;
  const hardState = hardStateOf(state);
  const batch = persistence.hasUnwrittenState(log, hardState)
    ? persistence.take(log, hardState)
    : undefined;
  const softState = currentSoftState(state);
  const commitIndex = applicableIndex(state);
  invariant(commitIndex <= state.commitIndex, 'only committed entries may be applied');
  const ready: Ready = {
    sequence: persistence.sequence,
    truncateFrom: batch?.truncateFrom,
    entries: batch?.entries ?? [],
    hardState: batch?.hardState,
    snapshot: batch?.snapshot,
    mustSync: batch !== undefined,
    messagesNow: outbox.messagesNow,
    messagesAfterSync: takeMessagesAfterSync(state, batch !== undefined),
    commitIndex,
    softState,
    readStates: outbox.readStates,
    loads:
      state.role.kind === 'leader'
        ? takeLoadRequests(state.role.loads, state.options.appendBytesMax)
        : [],
    snapshotRequests: outbox.snapshotRequests,
    alarms: outbox.alarms,
  };
  outbox.messagesNow = [];
  outbox.readStates = [];
  outbox.snapshotRequests = [];
  outbox.alarms = [];
  state.softStateReported = softState;
  state.commitIndexReported = commitIndex;
  evict(state);
  return ready;
};

/**
 * Releases these messages with a new batch, or when no batch is pending. Otherwise they are held,
 * because they may depend on a pending batch.
 */
const takeMessagesAfterSync = (state: RaftState, withBatch: boolean): readonly Message[] => {
  if (!withBatch && !state.persistence.isIdle) return [];
  const messages = state.outbox.messagesAfterSync;
  state.outbox.messagesAfterSync = [];
  return messages;
};

/** Entries stay in memory until they are committed and submitted for writing. */
const evict = (state: RaftState): void => {
  const { submittedIndex } = state.persistence;
  state.log.evict(minIndex(submittedIndex, state.commitIndex));
};
