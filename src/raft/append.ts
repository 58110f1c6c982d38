// Appends to the leader's log (dissertation 3.5) and activates appended configurations (4.1).
import { invariant } from '#base/invariant.ts';
import { isVoter, membershipProblem, membersOf } from './configuration.ts';
import { reconcileProgress } from './follower-progress.ts';
import { entryBytes } from './log-view.ts';
import type { LeaderState, RaftState } from './raft-state.ts';
import { type Entry, type EntryKind, indexAfter } from './types.ts';

/** Appends an entry in the current term. The next Ready persists and replicates it. */
export const appendAsLeader = (
  state: RaftState,
  role: LeaderState,
  kind: EntryKind,
  data: Uint8Array,
): Entry => {
  invariant(state.role === role, 'only the leader creates entries');
  const entry: Entry = { index: indexAfter(state.log.lastIndex), term: state.term, kind, data };
  invariant(entry.index >= role.barrierIndex, 'a leader starts its term with a barrier');
  state.log.append([entry]);
  role.uncommittedBytes += entryBytes(entry);
  applyConfigurations(state, [entry]);
  return entry;
};

/** Activates the configurations among `entries`. They take effect when appended (4.1). */
export const applyConfigurations = (state: RaftState, entries: readonly Entry[]): void => {
  const configurations = entries.filter((entry) => entry.kind === 'configuration');
  if (configurations.length === 0) return;
  for (const entry of configurations) {
    const { membership } = state.options.configurationCodec.decode(entry.data);
    invariant(membershipProblem(membership) === undefined, 'the log holds valid configurations');
    state.history.append({ index: entry.index, membership });
  }
  if (state.role.kind === 'leader') updateFollowers(state, state.role);
};

/**
 * Tracks the members of every configuration that may still be in effect. Nodes removed by an
 * uncommitted configuration are included, so that they learn of their removal.
 */
export const updateFollowers = (state: RaftState, role: LeaderState): void => {
  const members = new Set(
    state.history.since(state.commitIndex).flatMap(({ membership }) => membersOf(membership)),
  );
  members.delete(state.self);
  invariant(state.role === role, 'only the current leader has followers');
  // A joining node has had no time to respond yet, which must not fail CheckQuorum.
  const isJoiningNode = state.log.lastIndex >= role.barrierIndex;
  const next = indexAfter(state.log.lastIndex);
  reconcileProgress(role.progress, [...members].sort(), next, isJoiningNode);
  const { latest } = state.history;
  const { transfer } = role;
  // Membership changes are refused during a transfer, and leaving a joint configuration keeps the
  // incoming voters.
  invariant(
    transfer === undefined || isVoter(latest.membership, transfer.to),
    'the transfer target is a voter',
  );
};
