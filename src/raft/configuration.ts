// Validates and applies changes of the members (dissertation 4.1, 4.3). Nodes learn of a change at
// different times, so every quorum before it must overlap every quorum after it. Otherwise each
// side could elect its own leader.
//
// Adding or removing one voter keeps that overlap. A larger change passes through a *joint*
// configuration, in which a quorum is a majority of the old voters and one of the new. *Learners*
// get the log but do not vote, so they may change freely.
//
// See propose.ts for when a change is accepted, and membership.ts for when it takes effect.
import { invariant, unreachable } from '#base/invariant.ts';
import type { Membership, MembershipChange } from './membership.ts';
import type { NodeId } from './types.ts';

/** Why a change is refused. */
export type ConfigurationFault =
  'already-joint' | 'not-joint' | 'no-voters-before' | 'no-voters-left' | 'needs-joint';

/** The result of a change. */
export type ChangeResult =
  | { readonly kind: 'changed'; readonly membership: Membership }
  | { readonly kind: 'refused'; readonly fault: ConfigurationFault };

/** The membership of a node without a log. It has no voters, so the node never campaigns. */
export const emptyMembership: Membership = {
  voters: [],
  votersOutgoing: [],
  learners: [],
  learnersNext: [],
  autoLeave: false,
};

/** Whether a joint configuration is in effect (4.3). */
export const isJoint = (membership: Membership): boolean => membership.votersOutgoing.length > 0;

/** Whether the node's vote counts, in either half. */
export const isVoter = (membership: Membership, node: NodeId): boolean =>
  membership.voters.includes(node) || membership.votersOutgoing.includes(node);

/** All voters and learners, sorted. */
export const membersOf = (membership: Membership): readonly NodeId[] =>
  sorted(new Set([...membership.voters, ...membership.votersOutgoing, ...membership.learners]));

/** Returns why an untrusted membership is invalid, or undefined. */
export const membershipProblem = (membership: Membership): string | undefined => {
  const { voters, votersOutgoing, learners, learnersNext, autoLeave } = membership;
  for (const list of [voters, votersOutgoing, learners, learnersNext]) {
    if (list.some((node, position) => position > 0 && (list[position - 1] ?? node) >= node)) {
      return 'a list of members is not sorted or has duplicates';
    }
  }
  if (voters.length === 0) return 'there is no voter';
  if (learners.some((node) => isVoter(membership, node))) return 'a learner is a voter';
  if (learnersNext.some((node) => !votersOutgoing.includes(node) || voters.includes(node))) {
    return 'a pending learner must be a voter in the outgoing configuration only';
  }
  if (autoLeave && !isJoint(membership)) return 'a simple configuration cannot be left';
  return undefined;
};

/** Sorts by code unit, so that the order does not depend on the locale. */
const sorted = (nodes: Iterable<NodeId>): readonly NodeId[] => [...nodes].sort();

interface Draft {
  readonly voters: Set<NodeId>;
  readonly votersOutgoing: Set<NodeId>;
  readonly learners: Set<NodeId>;
  readonly learnersNext: Set<NodeId>;
}

const draftOf = (membership: Membership): Draft => ({
  voters: new Set(membership.voters),
  votersOutgoing: new Set(membership.votersOutgoing),
  learners: new Set(membership.learners),
  learnersNext: new Set(membership.learnersNext),
});

const membershipOf = (draft: Draft, autoLeave: boolean): Membership => {
  const membership = {
    voters: sorted(draft.voters),
    votersOutgoing: sorted(draft.votersOutgoing),
    learners: sorted(draft.learners),
    learnersNext: sorted(draft.learnersNext),
    autoLeave,
  };
  invariant(membershipProblem(membership) === undefined, 'a change makes a valid configuration');
  return membership;
};

/** Applies one change to the incoming half. The outgoing half is never modified. */
const applyChange = (draft: Draft, change: MembershipChange): void => {
  const { node } = change;
  switch (change.kind) {
    case 'add-voter':
      draft.learners.delete(node);
      draft.learnersNext.delete(node);
      draft.voters.add(node);
      return;
    case 'add-learner':
      draft.voters.delete(node);
      // A voter of the outgoing half still votes there, so it becomes a learner later.
      if (draft.votersOutgoing.has(node)) draft.learnersNext.add(node);
      else draft.learners.add(node);
      return;
    case 'remove':
      draft.voters.delete(node);
      draft.learners.delete(node);
      draft.learnersNext.delete(node);
      return;
    case 'update':
      return;
    default:
      unreachable(change.kind);
  }
};

const refused = (fault: ConfigurationFault): ChangeResult => ({ kind: 'refused', fault });

const countVoterChanges = (before: readonly NodeId[], after: ReadonlySet<NodeId>): number =>
  before.filter((node) => !after.has(node)).length +
  [...after].filter((node) => !before.includes(node)).length;

/**
 * Changes at most one voter, so that the old and new majorities overlap (4.1). Any number of
 * learners may change.
 */
export const applySimpleChange = (
  membership: Membership,
  changes: readonly MembershipChange[],
): ChangeResult => {
  if (isJoint(membership)) return refused('already-joint');
  const draft = draftOf(membership);
  for (const change of changes) applyChange(draft, change);
  if (draft.voters.size === 0) return refused('no-voters-left');
  if (countVoterChanges(membership.voters, draft.voters) > 1) return refused('needs-joint');
  return { kind: 'changed', membership: membershipOf(draft, false) };
};

/** Enters the joint configuration (4.3) from the present voters to those after `changes`. */
export const enterJoint = (
  membership: Membership,
  changes: readonly MembershipChange[],
  autoLeave: boolean,
): ChangeResult => {
  if (isJoint(membership)) return refused('already-joint');
  if (membership.voters.length === 0) return refused('no-voters-before');
  const draft = { ...draftOf(membership), votersOutgoing: new Set(membership.voters) };
  for (const change of changes) applyChange(draft, change);
  if (draft.voters.size === 0) return refused('no-voters-left');
  return { kind: 'changed', membership: membershipOf(draft, autoLeave) };
};

/** Leaves the joint configuration, keeping only the incoming voters (4.3). */
export const leaveJoint = (membership: Membership): ChangeResult => {
  if (!isJoint(membership)) return refused('not-joint');
  const draft = draftOf(membership);
  for (const node of draft.learnersNext) draft.learners.add(node);
  draft.learnersNext.clear();
  draft.votersOutgoing.clear();
  return { kind: 'changed', membership: membershipOf(draft, false) };
};
