// Handles the driver's reports on disk, database and network. A report that violates the contract
// in ready.ts breaks an invariant.
import { invariant } from '#invariant.ts';
import { maybeCommit } from './commit.ts';
import { countOwnVote } from './election.ts';
import { takeLoaded } from './entry-loads.ts';
import { becomeProbe, probeSent } from './progress.ts';
import type { RaftState } from './raft-state.ts';
import { maybeSendTimeoutNow } from './transfer.ts';
import { type Entry, indexAfter, type LogIndex, type NodeId } from './types.ts';

/**
 * The batches up to `sequence` are on disk: the node's own vote and the node's own entries count
 * (3.8, 10.2.1).
 */
export const reportDurable = (state: RaftState, sequence: number): void => {
  state.persistence.settle(sequence);
  countOwnVote(state);
  if (state.role.kind === 'leader') maybeCommit(state, state.role);
};

/** Entries up to `index` are applied; the configurations before are needed no longer. */
export const reportApplied = (state: RaftState, index: LogIndex): void => {
  // A database that is being replaced by a snapshot may still report what it applied before.
  if (index <= state.appliedIndex) return;
  invariant(index <= state.commitIndexReported, 'only entries reported as committed are applied');
  state.appliedIndex = index;
  state.history.forgetBefore(index);
};

/** The response to a request for entries. */
export const reportLoaded = (state: RaftState, entries: readonly Entry[]): void => {
  if (state.role.kind === 'leader') takeLoaded(state.role.loads, state.log, entries);
};

/** The log on disk begins behind `index`. */
export const reportCompacted = (state: RaftState, index: LogIndex): void => {
  // A snapshot that was just adopted starts the log behind it, whatever the old one still holds.
  if (index <= state.log.compactedIndex) return;
  invariant(index <= state.appliedIndex, 'only applied entries are compacted');
  invariant(index <= state.persistence.durableIndex, 'only durable entries are compacted');
  state.log.compactThrough(index);
};

/** Messages to the node are being lost: nothing is sent ahead until it answers again. */
export const reportUnreachable = (state: RaftState, node: NodeId): void => {
  if (state.role.kind !== 'leader') return;
  const progress = state.role.progress.get(node);
  if (progress?.state === 'replicate') becomeProbe(progress);
};

/** Records whether a follower has stopped applying, which excludes it from leadership transfer. */
export const reportStalled = (state: RaftState, node: NodeId, isStalled: boolean): void => {
  if (state.role.kind !== 'leader') return;
  const progress = state.role.progress.get(node);
  if (progress === undefined) return;
  progress.isStalled = isStalled;
  maybeSendTimeoutNow(state, state.role);
};

/**
 * The snapshot for the node is delivered (then its response tells what it adopted) or cannot be
 * (then it is asked for again at the next heartbeat exchange).
 */
export const reportSnapshot = (state: RaftState, node: NodeId, sent: boolean): void => {
  if (state.role.kind !== 'leader') return;
  const progress = state.role.progress.get(node);
  if (progress?.state !== 'snapshot') return;
  if (!sent) progress.pendingSnapshot = progress.match;
  becomeProbe(progress);
  // The next message waits for the node's response to the snapshot, or for its response to a
  // heartbeat.
  probeSent(progress, indexAfter(progress.next, -1));
};
