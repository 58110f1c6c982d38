// Decides whether a cluster may be created, and by which node. To prevent two clusters, exactly the
// expected number of nodes must have found each other, every discovered address must have
// responded, and each node must have durably committed to the same configuration. The node with the
// smallest name then creates the cluster. No I/O.
import { isNodeName } from '#base/identity/names.ts';
import {
  configurationDigest,
  formatMemberArgument,
  type InitialMember,
  type Introduction,
} from './introduction.ts';
import type { Contact, LocatedContact } from './introduction-exchange.ts';

/** A node's persisted commitment to one initial configuration. */
export interface Commitment {
  /** Digest of the initial configuration. */
  readonly proposal: string;
  /** Only this node, with this store ID, can create that cluster. */
  readonly creator: string;
  readonly creatorStoreId: string;
}

/** What this node knows after one round of introductions. */
export interface View {
  readonly self: InitialMember;
  readonly run: string;
  readonly expect: number;
  readonly startsFromBackup: boolean;
  readonly contacts: readonly LocatedContact[];
  /** One message for each address that did not respond. */
  readonly failures: readonly string[];
  readonly commitment: Commitment | undefined;
}

export type Decision =
  /** `needsOperator`: the reason lasts until the operator acts. */
  | { readonly kind: 'wait'; readonly reason: string; readonly needsOperator?: true }
  /** Waiting will not help. */
  | { readonly kind: 'refuse'; readonly reason: string; readonly hint: string }
  /** The cluster exists and this node is a member. It trusts `seeds` until it has the record. */
  | { readonly kind: 'follow'; readonly by: string; readonly seeds: readonly InitialMember[] }
  /** All nodes agree. This node creates the cluster once the others have committed. */
  | {
      readonly kind: 'create';
      readonly initialMembers: readonly InitialMember[];
      readonly digest: string;
    }
  /** All nodes agree. Another node creates the cluster. */
  | { readonly kind: 'agree'; readonly creator: InitialMember; readonly digest: string };

export const lostCreatorAdvice = 'see "If the first node is lost" in docs/guides/restoring.md';

const wait = (reason: string, needsOperator = false): Decision => ({
  kind: 'wait',
  reason,
  ...(needsOperator && { needsOperator }),
});
const refuse = (reason: string, hint: string): Decision => ({ kind: 'refuse', reason, hint });

/** The other nodes, deduplicated because a node may respond at several addresses. */
export const otherNodesOf = ({
  contacts,
  run,
}: Pick<View, 'contacts' | 'run'>): readonly LocatedContact[] => {
  const byRun = new Map(contacts.map((node) => [node.introduction.run, node]));
  byRun.delete(run);
  return [...byRun.values()];
};

/** The member record for a contacted node. */
export const initialMemberOf = ({ name, keyPin, introduction }: Contact): InitialMember => ({
  name,
  keyPin,
  storeId: introduction.storeId,
  peerAddress: introduction.peerAddress,
  apiUrl: introduction.apiUrl,
});

export const decide = (view: View): Decision =>
  findObstacle(view) ?? checkAgreement(view, otherNodesOf(view));

/** What prevents a bootstrap from this node's point of view. */
const findObstacle = (view: View): Decision | undefined => {
  const others = otherNodesOf(view);
  return (
    checkDuplicateNames(view, others) ??
    checkExistingCluster(view, others) ??
    checkExpectedCount(view, others) ??
    checkAllFound(view, others) ??
    checkOwnCommitment(view, others)
  );
};

/** What other nodes are told. `obstacle` is empty if there is none. */
export const reportObstacle = (
  view: View,
  otherwise = '',
): Pick<Introduction, 'obstacle' | 'needsOperator'> => {
  const found = findObstacle(view);
  const reason = found !== undefined && 'reason' in found ? found.reason : otherwise;
  const needsOperator = found?.kind === 'wait' && found.needsOperator === true;
  return { obstacle: reason.slice(0, 400), needsOperator };
};

const checkDuplicateNames = (
  { self }: View,
  others: readonly LocatedContact[],
): Decision | undefined => {
  const duplicateOfSelf = others.find(({ name }) => name === self.name);
  if (duplicateOfSelf !== undefined) {
    return refuse(
      `another process uses the name ${self.name}, at ${duplicateOfSelf.address}`,
      'Stop one of them. Each node needs its own name and a data directory that is not a copy.',
    );
  }
  for (const node of others) {
    const duplicate = others.find((other) => other !== node && other.name === node.name);
    if (duplicate === undefined) continue;
    return refuse(
      `two processes use the name ${node.name}, at ${node.address} and at ${duplicate.address}`,
      'Stop the one that does not belong here, and revoke its certificate if it is not yours.',
    );
  }
  return undefined;
};

/** Prevents bootstrapping an existing cluster a second time. */
const checkExistingCluster = (
  { self }: View,
  others: readonly LocatedContact[],
): Decision | undefined => {
  const members = others.filter(({ introduction }) => introduction.stage === 'member');
  const acceptingMember = members.find(({ introduction }) => introduction.nonMemberReason === '');
  if (acceptingMember !== undefined) {
    const seeds = seedsOf(others, members).filter(({ name }) => name !== self.name);
    if (seeds.length === 0)
      return wait(
        'the members agree on no voter that this node may trust; stop any denied or removed node',
      );
    return { kind: 'follow', by: acceptingMember.name, seeds };
  }
  const [member] = members;
  if (member === undefined) return undefined;
  return refuse(
    `${member.name} at ${member.address} already belongs to a cluster without this node: ${member.introduction.nonMemberReason}`,
    `If this node replaces a member, remove that one first, and give this one a new key (docs/guides/certificates.md#add-or-replace-a-member). To join, run this on a voter and start this node again: stockade admit --node '${formatMemberArgument(self)}'`,
  );
};

/**
 * The voters that all these members list. A denied node still responds, and lists itself, but the
 * others leave it out. The lists of members that refuse this node count too, because a denied node
 * can accept it before it is admitted. A voter that is unreachable just now stays, because it may
 * need this node's vote before any leader has sent the cluster record. Without a list, all nodes
 * that responded.
 */
const seedsOf = (
  others: readonly Contact[],
  members: readonly Contact[],
): readonly InitialMember[] => {
  const reached = others.map(initialMemberOf);
  const lists = members.map(({ introduction }) => introduction.seen);
  const [first = reached, ...rest] = lists.filter((list) => list.length > 0);
  const isSame = (voter: InitialMember) => (other: InitialMember) =>
    other.name === voter.name && other.storeId === voter.storeId;
  const isListed = (voter: InitialMember) => (list: readonly InitialMember[]) =>
    list.find(isSame(voter))?.keyPin === voter.keyPin;
  return first
    .filter((voter) => isNodeName(voter.name) && rest.every(isListed(voter)))
    .map((voter) => ({ ...voter, ...reached.find(isSame(voter)), keyPin: voter.keyPin }));
};

const checkExpectedCount = (
  view: View,
  others: readonly LocatedContact[],
): Decision | undefined => {
  const { self, expect } = view;
  const bootstrapping = others.filter(({ introduction }) => introduction.stage === 'forming');
  const other = bootstrapping.find(({ introduction }) => introduction.expect !== expect);
  if (other !== undefined) {
    return refuse(
      `${other.name} expects ${other.introduction.expect} nodes and ${self.name} expects ${expect}`,
      'Set cluster.bootstrapExpect to the same number on all of them.',
    );
  }
  if (others.length + 1 > expect) {
    const names = [self.name, ...others.map(({ name }) => name)].sort().join(', ');
    return refuse(
      `found ${others.length + 1} nodes (${names}), but ${expect} are expected`,
      'Stop the extra nodes, or set cluster.bootstrapExpect to the actual number on every node.',
    );
  }
  return undefined;
};

const checkAllFound = (view: View, others: readonly LocatedContact[]): Decision | undefined => {
  const joining = others.find(({ introduction }) => introduction.stage === 'joining');
  if (joining !== undefined) return wait(`${joining.name} is waiting for its cluster`);
  const missing = view.expect - others.length - 1;
  if (missing > 0) {
    const names = [view.self.name, ...others.map(({ name }) => name)].sort().join(', ');
    const details = view.failures.length === 0 ? '' : `; ${view.failures.join('; ')}`;
    return wait(`${missing} of ${view.expect} nodes missing, found: ${names}${details}`);
  }
  const [failure] = view.failures;
  if (failure === undefined) return undefined;
  return wait(`found ${view.expect} nodes, but an address is still unchecked: ${failure}`);
};

/** A commitment holds until its creator reports that it has abandoned that configuration. */
const checkOwnCommitment = (
  { commitment, self }: View,
  others: readonly LocatedContact[],
): Decision | undefined => {
  if (commitment === undefined) return undefined;
  const initialMembers = [self, ...others.map(initialMemberOf)];
  if (commitment.proposal === configurationDigest(initialMembers)) return undefined;
  const creator = others.find(({ name }) => name === commitment.creator);
  if (creator !== undefined && creator.introduction.storeId !== commitment.creatorStoreId)
    return wait(
      `${creator.name} has lost its data since it began the cluster; ${lostCreatorAdvice}`,
      true,
    );
  return wait(
    `this node committed to a different initial configuration from ${commitment.creator}; start ${commitment.creator} or empty this node's data directory`,
  );
};

const checkAgreement = (view: View, others: readonly LocatedContact[]): Decision => {
  const { self } = view;
  const initialMembers = [self, ...others.map(initialMemberOf)].sort((a, b) =>
    a.name < b.name ? -1 : 1,
  );
  const digest = configurationDigest(initialMembers);
  const [creator = self] = initialMembers;
  const different = others.find(
    ({ introduction }) => configurationDigest(introduction.seen) !== digest,
  );
  if (different !== undefined) {
    return wait(`${different.name} has found different nodes than ${self.name} so far`);
  }
  const blocked = others.find(({ introduction }) => introduction.obstacle !== '');
  if (blocked !== undefined) {
    const { obstacle, needsOperator } = blocked.introduction;
    return wait(`${blocked.name} is waiting: ${obstacle}`, needsOperator);
  }
  const committedElsewhere = others.find(
    ({ introduction }) => introduction.commitment !== '' && introduction.commitment !== digest,
  );
  if (committedElsewhere !== undefined)
    return wait(`${committedElsewhere.name} committed to a different initial configuration`);
  if (creator.name !== self.name) return { kind: 'agree', creator, digest };
  return checkBackup(view, others) ?? { kind: 'create', initialMembers, digest };
};

/** Only the creator reads a backup, so the cluster would be empty if the others alone named one. */
const checkBackup = (creator: View, others: readonly LocatedContact[]): Decision | undefined => {
  const restoring = others.find(({ introduction }) => introduction.startsFromBackup === true);
  if (creator.startsFromBackup || restoring === undefined) return undefined;
  return refuse(
    `${restoring.name} is set to start from a backup, but ${creator.self.name} would create an empty cluster`,
    'Give all initial nodes the same restore.auto and backup.auto.rebuild.',
  );
};

/** Whether the creator, with the same store ID, no longer proposes the committed configuration. */
export const isReleased = (commitment: Commitment, contacts: readonly Contact[]): boolean =>
  contacts.some(
    ({ name, introduction }) =>
      name === commitment.creator &&
      introduction.storeId === commitment.creatorStoreId &&
      introduction.stage === 'forming' &&
      introduction.proposal !== commitment.proposal,
  );
