// Checks that a removal, promotion or denial leaves the cluster with a quorum. The leader runs
// these pure functions on its current view before proposing a change.
import { CodedError } from '#base/errors.ts';
import type { ClusterRecord, MemberRecord } from '#protocol/member.ts';
import { majorityOf } from '#raft/quorum.ts';
import type { CertificateId } from '#security/tls/deny-list.ts';
import { deniesMember } from './denied-members.ts';
import type { DenyTarget } from './membership-records.ts';

/** The voters, and those that are reachable and can store entries, including the leader. */
export interface VoterStatus {
  readonly voters: readonly string[];
  readonly up: readonly string[];
}

/** Why a voter cannot be removed now, or undefined. */
export const removalProblem = ({ voters, up }: VoterStatus, name: string): string | undefined => {
  if (!voters.includes(name)) return undefined;
  const remaining = voters.filter((voter) => voter !== name);
  if (remaining.length === 0) return `${name} is the last voter`;
  const reachable = remaining.filter((voter) => up.includes(voter));
  const quorum = majorityOf(remaining.length);
  if (reachable.length >= quorum) return undefined;
  const unreachable = remaining.filter((voter) => !up.includes(voter));
  return `of the ${remaining.length} voters that would be left, ${quorum} must respond and store entries, and ${unreachable.join(' and ')} ${unreachable.length === 1 ? 'does' : 'do'} not`;
};

/**
 * Why these members cannot be denied now, or undefined. Denied members remain voters, so the rest
 * must be a majority of all. Members denied earlier do not count, even if still connected.
 */
export const denialProblem = (
  { voters, up }: VoterStatus,
  targets: readonly string[],
  denied: readonly string[],
): string | undefined => {
  if (!targets.some((name) => voters.includes(name) && !denied.includes(name))) return undefined;
  const excluded = new Set([...targets, ...denied]);
  const reachable = voters.filter((voter) => !excluded.has(voter) && up.includes(voter)).length;
  const quorum = majorityOf(voters.length);
  if (reachable >= quorum) return undefined;
  const pronoun = targets.length === 1 ? 'it' : 'them';
  return `of the ${voters.length} voters ${quorum} must respond and store entries, and without ${pronoun} only ${reachable} would`;
};

/**
 * Why a learner cannot be promoted now, or undefined. The cluster must survive the immediate
 * failure of the new voter. That is impossible for the second voter, which is exempt.
 */
export const promotionProblem = ({ voters, up }: VoterStatus): string | undefined => {
  if (voters.length <= 1) return undefined;
  const quorum = majorityOf(voters.length + 1);
  const reachable = voters.filter((voter) => up.includes(voter));
  if (reachable.length >= quorum) return undefined;
  return `with one more voter ${quorum} must respond and store entries, and only ${reachable.length} of the current voters do`;
};

/**
 * Automatic removal stops here. Two voters tolerate no more failures than three with one down, and
 * the third may still return.
 */
const reapVotersMin = 3;

/** Why an unreachable member cannot be removed automatically, or undefined. */
export const reapProblem = (status: VoterStatus, name: string): string | undefined => {
  if (!status.voters.includes(name)) return undefined;
  if (status.voters.length - 1 < reapVotersMin) {
    return `fewer than ${reapVotersMin} voters would be left`;
  }
  return removalProblem(status, name);
};

/** The leader's view of the members. */
export interface LeaderView {
  readonly self: string;
  readonly voters: VoterStatus;
  /** The certificates that a member, or this node, presents or has last presented, if known. */
  readonly certificatesOf: (name: string) => readonly CertificateId[];
}

/**
 * The member affected by a new denial, if any. Any certificate with its key counts, because the
 * member may present that one on its next connection.
 */
const affectedMember = (
  denial: DenyTarget,
  { members }: ClusterRecord,
  view: LeaderView,
): MemberRecord | undefined =>
  members.find(
    (member) =>
      deniesMember(denial, member) ||
      deniesMember(denial, member, view.certificatesOf(member.name)),
  );

/** Members blocked by existing denials. */
const blockedMembers = ({ members, denied }: ClusterRecord, view: LeaderView): readonly string[] =>
  members
    .filter((member) =>
      denied.some((denial) => deniesMember(denial, member, view.certificatesOf(member.name))),
    )
    .map(({ name }) => name);

/** Pairs each denial, in its stored form, with the affected member. */
const resolveDenials = (record: ClusterRecord, targets: readonly DenyTarget[], view: LeaderView) =>
  targets.map(({ name, serial, issuer, ...targetKey }) => {
    const member = affectedMember({ name, serial, issuer, ...targetKey }, record, view);
    const memberKey = name === '' && member !== undefined ? { keyPin: member.keyPin } : {};
    return { member: member?.name, denial: { name, serial, issuer, ...memberKey } };
  });

/** The members that these denials would disconnect. */
export const deniedMembers = (
  record: ClusterRecord,
  targets: readonly DenyTarget[],
  view: LeaderView,
): readonly string[] => [
  ...new Set(resolveDenials(record, targets, view).flatMap(({ member }) => member ?? [])),
];

/**
 * Validates denials and returns their stored form, which has a key pin only for a member's
 * certificate.
 * @throws CodedError `bad_request` for this node, `not_ready` if quorum would be lost
 */
export const validateDenials = (
  record: ClusterRecord,
  targets: readonly DenyTarget[],
  view: LeaderView,
): readonly DenyTarget[] => {
  const members = deniedMembers(record, targets, view);
  if (members.includes(view.self)) throw ownNodeError(view.self, 'denies');
  const problem = denialProblem(view.voters, members, blockedMembers(record, view));
  if (problem !== undefined) {
    const names = members.join(' and ');
    throw new CodedError('not_ready', `denying ${names} would lose the quorum: ${problem}`, {
      hint: `Remove ${members.length === 1 ? 'it' : 'them one by one'} instead (stockade remove NAME), or start the unreachable nodes.`,
    });
  }
  return resolveDenials(record, targets, view).map(({ denial }) => denial);
};

/** The error for an attempt to remove or deny the local node. */
export const ownNodeError = (name: string, verb: string): CodedError =>
  new CodedError('bad_request', `${name} is the local node`, {
    hint: `Run the command on another member, which ${verb} this one.`,
  });
