// Proposals of commands, barriers and configuration changes. They are appended or refused
// immediately, never queued.
import { appendOwn } from './append.ts';
import { type Changed, changeSimply, enterJoint, isJoint, leaveJoint } from './configuration.ts';
import { entryOverheadBytes } from './limits.ts';
import type { Membership, MembershipChange } from './membership.ts';
import { type Leading, leaderOf, type RaftState } from './raft-state.ts';
import type { Proposed, Refusal } from './ready.ts';
import type { EntryKind } from './types.ts';

const refuse = (refusal: Refusal): Proposed => ({ kind: 'refused', refusal });

/** Returns the leader state, or a refusal if not leader or during a transfer (3.10). */
const leadershipThatAppends = (state: RaftState): Leading | Refusal => {
  const { role } = state;
  if (role.kind !== 'leader') return { kind: 'not-leader', leader: leaderOf(state) };
  if (role.transfer !== undefined) return { kind: 'transfer-in-progress' };
  return role;
};

const append = (state: RaftState, role: Leading, kind: EntryKind, data: Uint8Array): Proposed => {
  const bytes = role.uncommittedBytes + data.length + entryOverheadBytes;
  // Always accept one entry, or an oversized one could never be proposed.
  if (role.uncommittedBytes > 0 && bytes > state.options.uncommittedBytesMax) {
    return refuse({ kind: 'too-much-uncommitted' });
  }
  const { index, term } = appendOwn(state, role, kind, data);
  return { kind: 'accepted', index, term };
};

/** Appends a command or a barrier (3.5). */
export const propose = (
  state: RaftState,
  kind: 'command' | 'barrier',
  data: Uint8Array,
): Proposed => {
  const role = leadershipThatAppends(state);
  return role.kind === 'leader' ? append(state, role, kind, data) : refuse(role);
};

/** Appends all commands or none; the result names the first. Only that one has to fit. */
export const proposeAll = (state: RaftState, commands: readonly Uint8Array[]): Proposed => {
  const role = leadershipThatAppends(state);
  if (role.kind !== 'leader') return refuse(role);
  const [first, ...rest] = commands;
  if (first === undefined) return refuse({ kind: 'invalid', reason: 'the batch is empty' });
  const proposed = append(state, role, 'command', first);
  if (proposed.kind === 'accepted')
    for (const data of rest) appendOwn(state, role, 'command', data);
  return proposed;
};

/**
 * Appends a configuration. Only one change may be pending (4.1), and an entry of the current term
 * must be committed first. Otherwise changes by two leaders could produce disjoint majorities.
 */
export const proposeConfiguration = (
  state: RaftState,
  changes: readonly MembershipChange[],
  context: Uint8Array,
): Proposed => {
  const role = leadershipThatAppends(state);
  if (role.kind !== 'leader') return refuse(role);
  if (state.commitIndex < role.barrierIndex) {
    return refuse({ kind: 'no-entry-of-own-term-committed' });
  }
  const { index, membership } = state.history.latest;
  if (index > state.commitIndex) return refuse({ kind: 'configuration-in-progress' });
  if (isJoint(membership) && (membership.autoLeave || changes.length > 0)) {
    return refuse({ kind: 'configuration-in-progress' });
  }
  const changed = change(membership, changes);
  if (changed.kind === 'refused') return refuse({ kind: 'invalid', reason: changed.fault });
  const data = state.options.configurationCodec.encode({ membership: changed.membership, context });
  return append(state, role, 'configuration', data);
};

/** Uses a single step if the majorities overlap, and a joint configuration otherwise (4.3). */
const change = (membership: Membership, changes: readonly MembershipChange[]): Changed => {
  if (isJoint(membership)) return leaveJoint(membership);
  const simple = changeSimply(membership, changes);
  if (simple.kind === 'changed' || simple.fault !== 'needs-joint') return simple;
  return enterJoint(membership, changes, true);
};
