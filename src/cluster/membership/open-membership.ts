// Opens the components that change the membership.
import { X509Certificate } from 'node:crypto';
import { describeNode } from '#cluster/peers/peer-calls.ts';
import { addressText } from '#config/config.ts';
import { nodeNameFrom } from '#identity/node-name.ts';
import type { Consensus } from '#replication/consensus.ts';
import type { NodeLoopOptions } from '#server/node-loop-options.ts';
import { marksOf } from '#tls/deny-list.ts';
import type { Transport } from '#transport/transport.ts';
import type { Members } from './members.ts';
import { MembershipChanges, type MembershipContext } from './membership-changes.ts';
import { MembershipUpkeep, type ToldAddresses } from './membership-upkeep.ts';

/** Changes of membership. */
export interface OpenMembership {
  readonly membership: MembershipChanges;
  readonly upkeep: MembershipUpkeep;
}

/** How long a member may take to say where it is. */
const describeMs = 1000;

/** What membership asks of the loop. */
export type LoopHandles = Pick<MembershipContext, 'drain' | 'stepDown'>;

/** Opens all of it. */
export const openMembership = (
  { config, identity, effects, log, material }: NodeLoopOptions,
  { raft }: Consensus,
  members: Members,
  transport: Transport,
  handles: LoopHandles,
): OpenMembership => {
  const { clock } = effects;
  const self = identity.name;
  const shared = { raft, members, transport, log, monotonicMs: () => clock.monotonicMs() };
  const wallMs = (): number => clock.wallMs();
  const membership = new MembershipChanges({
    ...{ ...shared, ...handles, self, wallMs },
    ownCertificate: () => marksOf(new X509Certificate(material().certificate)),
  });
  const own = {
    peerAddress: addressText(config.peer.advertise),
    apiUrl: `https://${addressText(config.http.advertise)}`,
  };
  const addressesOf = async (name: string): Promise<ToldAddresses | undefined> => {
    if (name === self) return own;
    const asked = { self, apiUrl: own.apiUrl, transport };
    const { description } = await describeNode(asked, name, describeMs);
    const peerAddress = members.toldBy(nodeNameFrom(name));
    if (description === undefined || peerAddress === undefined) return undefined;
    return { peerAddress, apiUrl: description.apiUrl };
  };
  const { reap } = config.cluster;
  return {
    membership,
    upkeep: new MembershipUpkeep({ ...shared, self, membership, reap, addressesOf }),
  };
};
