// Which changes of the voters would leave the cluster without a quorum. Pure; asked by the leader
// before it proposes, with what it sees of the others at that moment.
import { CodedError } from '#errors.ts';
import type { ClusterRecord, MemberRecord } from '#protocol/member.ts';
import { type CertificateMarks, isDeniedBy } from '#tls/deny-list.ts';
import type { Deniable } from './membership-records.ts';

/** The voters, and those of them that answer now (the leader itself among them). */
export interface VotersSeen {
  readonly voters: readonly string[];
  readonly up: readonly string[];
}

const majorityOf = (voters: number): number => Math.floor(voters / 2) + 1;

/** Why a voter cannot be removed now, or undefined. */
export const removalProblem = ({ voters, up }: VotersSeen, name: string): string | undefined => {
  if (!voters.includes(name)) return undefined;
  const rest = voters.filter((voter) => voter !== name);
  if (rest.length === 0) return `${name} is the last voter`;
  const living = rest.filter((voter) => up.includes(voter));
  const needed = majorityOf(rest.length);
  if (living.length >= needed) return undefined;
  const dead = rest.filter((voter) => !up.includes(voter));
  return `of the ${rest.length} voters that would be left, ${needed} must answer and ${dead.join(' and ')} ${dead.length === 1 ? 'does' : 'do'} not`;
};

/**
 * Why these members cannot be denied now, or undefined: they stay voters, so those that are left
 * must be a majority of all. Who is denied already is not left either, though it may still answer.
 */
export const denialProblem = (
  { voters, up }: VotersSeen,
  wanted: readonly string[],
  denied: readonly string[],
): string | undefined => {
  if (!wanted.some((name) => voters.includes(name) && !denied.includes(name))) return undefined;
  const out = new Set([...wanted, ...denied]);
  const living = voters.filter((voter) => !out.has(voter) && up.includes(voter)).length;
  const needed = majorityOf(voters.length);
  if (living >= needed) return undefined;
  const without = wanted.length === 1 ? 'it' : 'them';
  return `of the ${voters.length} voters ${needed} must answer, and without ${without} ${living} would`;
};

/**
 * Why a learner cannot become a voter now, or undefined: the cluster must live on if the joining
 * node dies at once. The second voter is the exception, for there is no way around it.
 */
export const promotionProblem = ({ voters, up }: VotersSeen): string | undefined => {
  if (voters.length <= 1) return undefined;
  const needed = majorityOf(voters.length + 1);
  const living = voters.filter((voter) => up.includes(voter));
  if (living.length >= needed) return undefined;
  return `with one more voter ${needed} must answer, and of the present ones only ${living.length} do`;
};

/**
 * Automatic removal never leaves fewer voters. Below, it would not make the cluster safer: two
 * voters survive no loss, as three of which one is dead do not, and the dead one may come back.
 */
const reapVotersMin = 3;

/** Why a silent member is not removed without an operator, or undefined. */
export const reapProblem = (seen: VotersSeen, name: string): string | undefined => {
  if (!seen.voters.includes(name)) return undefined;
  if (seen.voters.length - 1 < reapVotersMin) {
    return `fewer than ${reapVotersMin} voters would be left`;
  }
  return removalProblem(seen, name);
};

// Whom a denial would cut off, and whether the cluster would live on without them. A certificate
// counts as its member: by the pin of its key where the certificate was at hand, and by what
// members show on their connections where there is only a serial number. Pure; asked by the leader
// before it proposes.

/** What the leader sees of the members. */
export interface Sight {
  readonly self: string;
  readonly voters: VotersSeen;
  /** The certificates that a member shows now, this node among them; none when it is away. */
  readonly shownBy: (name: string) => readonly CertificateMarks[];
}

const showsIt = (denial: Deniable, { name }: MemberRecord, { shownBy }: Sight): boolean =>
  shownBy(name).some((marks) => isDeniedBy(denial, marks, name));

/** The member that a denial is about; undefined for a user's certificate, or one not known here. */
const memberOf = (
  denial: Deniable,
  { members }: ClusterRecord,
  sight: Sight,
): MemberRecord | undefined =>
  members.find((member) =>
    denial.name === ''
      ? member.keyPin === denial.keyPin || showsIt(denial, member, sight)
      : member.name === denial.name,
  );

/** Whom the denials in force keep away: one that showed another certificate since came back. */
const keptAway = (record: ClusterRecord, sight: Sight): readonly string[] =>
  record.members
    .filter((member) =>
      record.denied.some((denial) => denial.name === member.name || showsIt(denial, member, sight)),
    )
    .map(({ name }) => name);

/** The denials as they are to be recorded, each with the member that it is about. */
const judged = (record: ClusterRecord, wanted: readonly Deniable[], sight: Sight) =>
  wanted.map(({ name, serial, issuer, ...shown }) => {
    const member = memberOf({ name, serial, issuer, ...shown }, record, sight);
    const of = name === '' && member !== undefined ? { keyPin: member.keyPin } : {};
    return { member: member?.name, denial: { name, serial, issuer, ...of } };
  });

const refuseSelf = (all: ReturnType<typeof judged>, { self }: Sight): void => {
  if (all.some(({ member }) => member === self)) throw ownNode(self, 'denies');
};

/** @throws CodedError `bad_request` when one of them is about this node itself */
export const refuseOwnDenial = (
  record: ClusterRecord,
  wanted: readonly Deniable[],
  sight: Sight,
): void => refuseSelf(judged(record, wanted, sight), sight);

/**
 * Denials as they are to be recorded: with the key pin of the member where they are of one's
 * certificate, and with no other.
 *
 * @throws CodedError `bad_request` for this node itself, `not_ready` when the rest would have no
 *   quorum
 */
export const judgedDenials = (
  record: ClusterRecord,
  wanted: readonly Deniable[],
  sight: Sight,
): readonly Deniable[] => {
  const all = judged(record, wanted, sight);
  refuseSelf(all, sight);
  const members = [...new Set(all.flatMap(({ member }) => member ?? []))];
  const problem = denialProblem(sight.voters, members, keptAway(record, sight));
  if (problem !== undefined) {
    const names = members.join(' and ');
    throw new CodedError('not_ready', `denying ${names} would lose the quorum: ${problem}`, {
      hint: `Remove ${members.length === 1 ? 'it' : 'them one by one'} instead (stockade remove NAME), or start the nodes that do not answer.`,
    });
  }
  return all.map(({ denial }) => denial);
};

/** A node is asked to shut itself out. */
export const ownNode = (name: string, verb: string): CodedError =>
  new CodedError('bad_request', `${name} is this node itself`, {
    hint: `Run the command on another member: it takes over the leadership, if need be, and ${verb} this one.`,
  });
