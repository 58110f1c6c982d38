// Advances the commit index (dissertation 3.5, 3.6.2). An entry is committed once a quorum has it
// on disk, together with an entry of the leader's own term. Every later leader then has it too.
//
// A new leader therefore begins its term with an empty entry, the *barrier*. Until that commits, it
// does not know how much of its log is committed, and confirms no read and no change of members.
//
// A commit may also end a joint configuration (4.3), or make a removed leader step down (4.2.2).
import { invariant } from '#base/invariant.ts';
import { appendAsLeader } from './append.ts';
import { isJoint, isVoter, leaveJoint } from './configuration.ts';
import { entryBytes } from './log-view.ts';
import { quorumValue } from './quorum.ts';
import { type LeaderState, membershipOf, type RaftState } from './raft-state.ts';
import { replicate } from './replication.ts';
import { becomeFollower } from './role.ts';
import { transferBeforeLeaving } from './transfer.ts';
import { indexAfter, type LogIndex, logIndex, maxIndex } from './types.ts';

/** Marks entries up to `index` as committed. */
export const advanceCommit = (state: RaftState, index: LogIndex): void => {
  invariant(index >= state.commitIndex, 'the commit index never decreases');
  invariant(index <= state.log.lastIndex, 'the commit index is within the log');
  state.commitIndex = index;
};

/**
 * Commits what a quorum has on disk, counting the leader's disk like any other (10.2.1). Entries of
 * earlier terms are committed only indirectly, because even one stored on a majority can still be
 * overwritten (3.6.2, figure 3.7).
 */
export const maybeCommit = (state: RaftState, role: LeaderState): void => {
  const quorumIndex = quorumValue(membershipOf(state), (node) =>
    node === state.self ? state.persistence.durableIndex : (role.progress.get(node)?.match ?? 0),
  );
  if (quorumIndex <= state.commitIndex || quorumIndex < role.barrierIndex) return;
  invariant(quorumIndex <= state.log.lastIndex, 'the quorum index is within the log');
  const index = logIndex(quorumIndex);
  invariant(
    state.log.matches(index, state.term),
    'entries from the barrier on have the current term',
  );
  reduceUncommittedBytes(state, role, index);
  advanceCommit(state, index);
  afterCommit(state, role);
};

const reduceUncommittedBytes = (state: RaftState, role: LeaderState, index: LogIndex): void => {
  const from = maxIndex(indexAfter(state.commitIndex), role.barrierIndex);
  const entries = state.log.slice(from, index, Number.POSITIVE_INFINITY);
  invariant(entries !== undefined, 'own entries stay in memory until they are committed');
  for (const entry of entries) role.uncommittedBytes -= entryBytes(entry);
  invariant(role.uncommittedBytes >= 0, 'the uncommitted bytes are never negative');
};

const afterCommit = (state: RaftState, role: LeaderState): void => {
  const { index, membership } = state.history.latest;
  if (index > state.commitIndex) return;
  if (isJoint(membership)) {
    if (membership.autoLeave) autoLeaveJoint(state, role);
    return;
  }
  role.followersNeedUpdate = true;
  if (!isVoter(membership, state.self)) stepDownRemoved(state, role);
};

/** Leaves a committed joint configuration (4.3). */
const autoLeaveJoint = (state: RaftState, role: LeaderState): void => {
  const result = leaveJoint(membershipOf(state));
  invariant(result.kind === 'changed', 'a joint configuration can be left');
  const entry = { membership: result.membership, context: new Uint8Array(0) };
  appendAsLeader(state, role, 'configuration', state.options.configurationCodec.encode(entry));
};

/**
 * Steps down once this leader's removal is committed (4.2.2). It first sends the commit index and
 * asks an up-to-date voter to campaign, which saves an election timeout (3.10).
 */
const stepDownRemoved = (state: RaftState, role: LeaderState): void => {
  invariant(state.history.latest.index <= state.commitIndex, 'the removal is committed');
  replicate(state, role);
  transferBeforeLeaving(state, role);
  becomeFollower(state, state.term, undefined);
};
