// Handles the driver's reports on disk, database and network. A report that violates the contract
// in ready.ts breaks an invariant.
import { invariant } from '#base/invariant.ts';
import { maybeCommit } from './commit.ts';
import { countOwnVote } from './election.ts';
import { cacheLoaded } from './entry-loads.ts';
import { becomeProbe, recordProbeSent } from './follower-progress.ts';
import type { RaftState } from './raft-state.ts';
import { type Entry, indexAfter, type LogIndex, type NodeId } from './types.ts';

/**
 * Marks batches as durable, so this node's vote and entries count toward a quorum (3.8, 10.2.1).
 */
export const reportDurable = (state: RaftState, sequence: number): void => {
  state.persistence.markDurable(sequence);
  countOwnVote(state);
  if (state.role.kind === 'leader') maybeCommit(state, state.role);
};

/** Advances the applied index and drops superseded configurations. */
export const reportApplied = (state: RaftState, index: LogIndex): void => {
  // A database that is being replaced by a snapshot may still report what it applied before.
  if (index <= state.appliedIndex) return;
  invariant(index <= state.commitIndexReported, 'only entries reported as committed are applied');
  state.appliedIndex = index;
  state.history.dropBefore(index);
};

/** Completes a LoadRequest. */
export const reportLoaded = (state: RaftState, entries: readonly Entry[]): void => {
  if (state.role.kind === 'leader') cacheLoaded(state.role.loads, state.log, entries);
};

/** Records that the log on disk now starts after `index`. */
export const reportCompacted = (state: RaftState, index: LogIndex): void => {
  // A newly installed snapshot may already have moved the start of the log further.
  if (index <= state.log.compactedIndex) return;
  invariant(index <= state.appliedIndex, 'only applied entries are compacted');
  invariant(index <= state.persistence.durableIndex, 'only durable entries are compacted');
  state.log.compactThrough(index);
};

/** Stops pipelining to an unreachable node until it responds. */
export const reportUnreachable = (state: RaftState, node: NodeId): void => {
  if (state.role.kind !== 'leader') return;
  const progress = state.role.progress.get(node);
  if (progress?.state === 'replicate') becomeProbe(progress);
};

/**
 * Ends a snapshot transfer. After a failure, the next heartbeat response triggers a new request.
 */
export const reportSnapshot = (state: RaftState, node: NodeId, sent: boolean): void => {
  if (state.role.kind !== 'leader') return;
  const progress = state.role.progress.get(node);
  if (progress?.state !== 'snapshot') return;
  if (!sent) progress.pendingSnapshot = progress.match;
  becomeProbe(progress);
  // Pause until the node responds to the snapshot or to a heartbeat.
  recordProbeSent(progress, indexAfter(progress.next, -1));
};
