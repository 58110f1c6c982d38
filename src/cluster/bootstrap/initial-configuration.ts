// Decides whether a cluster may be created, and by which node. To prevent two clusters, exactly the
// expected number of nodes must have found each other, every discovered address must have
// responded, and each node must have durably committed to the same configuration. The node with the
// smallest name then creates the cluster. No I/O.
import type { HostPort } from '#transport/peer-address.ts';
import { foundingDigest, type InitialMember } from './introduction.ts';
import type { Met } from './introduction-exchange.ts';

/** A node's persisted commitment to one initial configuration. */
export interface Pledge {
  /** Digest of the initial configuration. */
  readonly founding: string;
  /** Only this node, with this store ID, can create that cluster. */
  readonly creator: string;
  readonly creatorStoreId: string;
}

/** A node at an address. */
export interface MetAt extends Met {
  /** The address as configured or discovered, for messages. */
  readonly address: string;
  /** The resolved address that responded. */
  readonly at: HostPort;
}

/** What this node knows after one round of introductions. */
export interface View {
  readonly self: InitialMember;
  readonly run: string;
  readonly expect: number;
  readonly met: readonly MetAt[];
  /** One message for each address that did not respond. */
  readonly unexplained: readonly string[];
  readonly pledge: Pledge | undefined;
}

export type Decision =
  | { readonly kind: 'wait'; readonly why: string }
  /** Waiting will not help. */
  | { readonly kind: 'refuse'; readonly why: string; readonly hint: string }
  /** The cluster exists and this node is a member. */
  | { readonly kind: 'follow'; readonly by: string }
  /** All nodes agree. This node creates the cluster once the others have committed. */
  | {
      readonly kind: 'found';
      readonly initialMembers: readonly InitialMember[];
      readonly digest: string;
    }
  /** All nodes agree. Another node creates the cluster. */
  | { readonly kind: 'agree'; readonly creator: InitialMember; readonly digest: string };

const wait = (why: string): Decision => ({ kind: 'wait', why });
const refuse = (why: string, hint: string): Decision => ({ kind: 'refuse', why, hint });

/** The other nodes, deduplicated because a node may respond at several addresses. */
export const othersOf = ({ met, run }: Pick<View, 'met' | 'run'>): readonly MetAt[] => {
  const byRun = new Map(met.map((node) => [node.says.run, node]));
  byRun.delete(run);
  return [...byRun.values()];
};

/** The member record for a contacted node. */
export const initialMemberOf = ({ name, keyPin, says }: Met): InitialMember => ({
  name,
  keyPin,
  storeId: says.storeId,
  peerAddress: says.peerAddress,
  apiUrl: says.apiUrl,
});

export const decide = (view: View): Decision => obstacleTo(view) ?? agreed(view, othersOf(view));

/** What prevents a bootstrap from this node's point of view. */
const obstacleTo = (view: View): Decision | undefined => {
  const others = othersOf(view);
  return (
    twins(view, others) ??
    existing(view, others) ??
    contradiction(view, others) ??
    incomplete(view, others) ??
    pledged(view, others)
  );
};

/** The obstacle as reported to other nodes, or empty if there is none. */
export const obstacleText = (view: View): string => {
  const obstacle = obstacleTo(view);
  return obstacle === undefined || !('why' in obstacle) ? '' : obstacle.why.slice(0, 400);
};

const twins = ({ self }: View, others: readonly MetAt[]): Decision | undefined => {
  const own = others.find(({ name }) => name === self.name);
  if (own !== undefined) {
    return refuse(
      `another process is ${self.name} too, at ${own.address}`,
      'Stop one of them. Each node needs its own name and a data directory that is not a copy.',
    );
  }
  for (const node of others) {
    const schemaDb = others.find((other) => other !== node && other.name === node.name);
    if (schemaDb === undefined) continue;
    return refuse(
      `two processes are ${node.name}, at ${node.address} and at ${schemaDb.address}`,
      'Stop the one that does not belong here, and revoke its certificate if it is not yours.',
    );
  }
  return undefined;
};

/** Prevents bootstrapping an existing cluster a second time. */
const existing = ({ self }: View, others: readonly MetAt[]): Decision | undefined => {
  const members = others.filter(({ says }) => says.stage === 'member');
  const host = members.find(({ says }) => says.stranger === '');
  if (host !== undefined) return { kind: 'follow', by: host.name };
  const [member] = members;
  if (member === undefined) return undefined;
  return refuse(
    `${member.name} at ${member.address} is a member of a cluster already, and not with this node: ${member.says.stranger}`,
    `Join with a token (stockade admit ${self.name}). If that cluster is obsolete, stop ${member.name} and empty its data directory.`,
  );
};

const contradiction = (view: View, others: readonly MetAt[]): Decision | undefined => {
  const { self, expect } = view;
  const forming = others.filter(({ says }) => says.stage === 'forming');
  const other = forming.find(({ says }) => says.expect !== expect);
  if (other !== undefined) {
    return refuse(
      `${other.name} expects ${other.says.expect} nodes and ${self.name} expects ${expect}`,
      'Set cluster.bootstrapExpect to the same number on all of them.',
    );
  }
  if (others.length + 1 > expect) {
    const names = [self.name, ...others.map(({ name }) => name)].sort().join(', ');
    return refuse(
      `${others.length + 1} nodes meet (${names}), but ${expect} are expected`,
      'Stop the extra nodes, or set cluster.bootstrapExpect to the actual number on every node.',
    );
  }
  return undefined;
};

const incomplete = (view: View, others: readonly MetAt[]): Decision | undefined => {
  const joining = others.find(({ says }) => says.stage === 'joining');
  if (joining !== undefined) return wait(`${joining.name} waits for its cluster`);
  const missing = view.expect - others.length - 1;
  if (missing > 0) {
    const names = [view.self.name, ...others.map(({ name }) => name)].sort().join(', ');
    const where = view.unexplained.length === 0 ? '' : `; ${view.unexplained.join('; ')}`;
    return wait(`${missing} of ${view.expect} nodes missing, met: ${names}${where}`);
  }
  const [unexplained] = view.unexplained;
  if (unexplained === undefined) return undefined;
  return wait(`${view.expect} nodes have met, but an address is left: ${unexplained}`);
};

/** A commitment holds until its creator reports that it has abandoned that configuration. */
const pledged = ({ pledge, self }: View, others: readonly MetAt[]): Decision | undefined => {
  if (pledge === undefined) return undefined;
  const initialMembers = [self, ...others.map(initialMemberOf)];
  if (pledge.founding === foundingDigest(initialMembers)) return undefined;
  return wait(
    `this node committed to a different initial configuration from ${pledge.creator}; start ${pledge.creator} or empty this node's data directory`,
  );
};

const agreed = ({ self }: View, others: readonly MetAt[]): Decision => {
  const initialMembers = [self, ...others.map(initialMemberOf)].sort((a, b) =>
    a.name < b.name ? -1 : 1,
  );
  const digest = foundingDigest(initialMembers);
  const [creator = self] = initialMembers;
  const different = others.find(({ says }) => foundingDigest(says.seen) !== digest);
  if (different !== undefined) {
    return wait(`${different.name} has found different nodes than ${self.name} so far`);
  }
  const blocked = others.find(({ says }) => says.obstacle !== '');
  if (blocked !== undefined) return wait(`${blocked.name} waits: ${blocked.says.obstacle}`);
  const bound = others.find(({ says }) => says.pledge !== '' && says.pledge !== digest);
  if (bound !== undefined) return wait(`${bound.name} committed to a different initial configuration`);
  return creator.name === self.name
    ? { kind: 'found', initialMembers, digest }
    : { kind: 'agree', creator, digest };
};

/** Whether the creator, with the same store ID, no longer proposes the committed configuration. */
export const isReleased = (pledge: Pledge, met: readonly Met[]): boolean =>
  met.some(
    ({ name, says }) =>
      name === pledge.creator &&
      says.storeId === pledge.creatorStoreId &&
      says.stage === 'forming' &&
      says.founding !== pledge.founding,
  );
