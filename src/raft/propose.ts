// Proposals of commands, barriers and configuration changes. They are appended or refused
// immediately, never queued.
import { appendAsLeader } from './append.ts';
import {
  applySimpleChange,
  type ChangeResult,
  enterJoint,
  isJoint,
  leaveJoint,
} from './configuration.ts';
import { entryOverheadBytes } from './limits.ts';
import type { Membership, MembershipChange } from './membership.ts';
import { type LeaderState, leaderOf, type RaftState } from './raft-state.ts';
import type { ProposeResult, Refusal } from './ready.ts';
import type { EntryKind } from './types.ts';

const refuse = (refusal: Refusal): ProposeResult => ({ kind: 'refused', refusal });

/** Returns the leader state, or a refusal if not leader or during a transfer (3.10). */
const checkCanPropose = (state: RaftState): LeaderState | Refusal => {
  const { role } = state;
  if (role.kind !== 'leader') return { kind: 'not-leader', leader: leaderOf(state) };
  if (role.transfer !== undefined) return { kind: 'transfer-in-progress' };
  return role;
};

const append = (
  state: RaftState,
  role: LeaderState,
  kind: EntryKind,
  data: Uint8Array,
): ProposeResult => {
  const bytes = role.uncommittedBytes + data.length + entryOverheadBytes;
  // Always accept one entry, or an oversized one could never be proposed.
  if (role.uncommittedBytes > 0 && bytes > state.options.uncommittedBytesMax) {
    return refuse({ kind: 'too-much-uncommitted' });
  }
  const { index, term } = appendAsLeader(state, role, kind, data);
  return { kind: 'accepted', index, term };
};

/** Appends a command or a barrier (3.5). */
export const propose = (
  state: RaftState,
  kind: 'command' | 'barrier',
  data: Uint8Array,
): ProposeResult => {
  const role = checkCanPropose(state);
  return role.kind === 'leader' ? append(state, role, kind, data) : refuse(role);
};

/** Appends all commands or none; the result names the first. Only that one has to fit. */
export const proposeAll = (state: RaftState, commands: readonly Uint8Array[]): ProposeResult => {
  const role = checkCanPropose(state);
  if (role.kind !== 'leader') return refuse(role);
  const [first, ...rest] = commands;
  if (first === undefined) return refuse({ kind: 'invalid', reason: 'the batch is empty' });
  const result = append(state, role, 'command', first);
  if (result.kind === 'accepted')
    for (const data of rest) appendAsLeader(state, role, 'command', data);
  return result;
};

/**
 * Appends a configuration. Only one change may be pending (4.1), and an entry of the current term
 * must be committed first. Otherwise changes by two leaders could produce disjoint majorities.
 */
export const proposeConfiguration = (
  state: RaftState,
  changes: readonly MembershipChange[],
  context: Uint8Array,
): ProposeResult => {
  const role = checkCanPropose(state);
  if (role.kind !== 'leader') return refuse(role);
  if (state.commitIndex < role.barrierIndex) {
    return refuse({ kind: 'no-entry-of-own-term-committed' });
  }
  const { index, membership } = state.history.latest;
  if (index > state.commitIndex) return refuse({ kind: 'configuration-in-progress' });
  if (isJoint(membership) && (membership.autoLeave || changes.length > 0)) {
    return refuse({ kind: 'configuration-in-progress' });
  }
  const result = applyChanges(membership, changes);
  if (result.kind === 'refused') return refuse({ kind: 'invalid', reason: result.fault });
  const data = state.options.configurationCodec.encode({ membership: result.membership, context });
  return append(state, role, 'configuration', data);
};

/** Uses a single step if the majorities overlap, and a joint configuration otherwise (4.3). */
const applyChanges = (
  membership: Membership,
  changes: readonly MembershipChange[],
): ChangeResult => {
  if (isJoint(membership)) return leaveJoint(membership);
  const simple = applySimpleChange(membership, changes);
  if (simple.kind === 'changed' || simple.fault !== 'needs-joint') return simple;
  return enterJoint(membership, changes, true);
};
