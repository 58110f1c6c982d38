// Makes members of pods with empty volumes. Such a pod answers introductions at its peer port, and
// the leader's sidecar admits it as `stockade admit --node` does. No member is ever removed or
// replaced here: only the operator knows whether its volume is really lost.
import { randomUUID } from 'node:crypto';
import { report } from '#base/command-line/process-io.ts';
import { CodedError, toCodedError } from '#base/errors.ts';
import type { NodeName } from '#base/identity/names.ts';
import { systemEffects } from '#base/io/effects.ts';
import { unlessStopped, withLocalNode } from '#cli/cluster/admin-client.ts';
import type { Pod } from '#cli/kubernetes/release.ts';
import { initialMemberOf } from '#cluster/bootstrap/initial-configuration.ts';
import {
  type InitialMember,
  type Introduction,
  ownInitialMember,
} from '#cluster/bootstrap/introduction.ts';
import {
  contactAll,
  exchangeOverTls,
  type IntroductionRound,
  respondToIntroduction,
} from '#cluster/bootstrap/introduction-exchange.ts';
import { staticDiscovery } from '#cluster/discovery/discovery.ts';
import type { MemberRefusal } from '#cluster/membership/members.ts';
import type { NodeConfig } from '#config/config.ts';
import { readDirectoryIdentity } from '#config/data-directory/node-files.ts';
import { openPeerMaterial } from '#config/data-directory/tls-material.ts';
import { openPeerListener } from '#replication/transport/peer-listener.ts';
import { repeatUntil } from './repeat.ts';

const run = randomUUID();

/** Nodes that bootstrap wait for one in the stage `joining`, and do not count on it. */
const introductionOf = ({
  storeId,
  peerAddress,
  apiUrl,
}: Omit<InitialMember, 'name' | 'keyPin'>): Introduction => ({
  storeId,
  peerAddress,
  apiUrl,
  run,
  stage: 'joining',
  expect: 0,
  seen: [],
  obstacle: '',
  commitment: '',
  proposal: '',
  commitRequest: '',
  nonMemberReason: '',
});

/**
 * Resolves when the node may run: it has a log, or has been admitted, or is a voter to which every
 * other pod has said that it belongs to no cluster.
 *
 * @throws CodedError `certificate_invalid`, `address_in_use`
 */
export const waitForCluster = async (
  config: NodeConfig,
  listPods: () => readonly Pod[],
): Promise<void> => {
  const identity = readDirectoryIdentity(config.node.data, systemEffects.files);
  if (identity.hasLog) return;
  const peerFiles = openPeerMaterial(config.peer, identity, systemEffects);
  const context = { cluster: identity.cluster, material: () => peerFiles.current() };
  const introduction = introductionOf(ownInitialMember(config, identity, peerFiles.current()));
  const listener = await openPeerListener({
    ...config.peer.listen,
    ...context,
    storeId: identity.store,
    onAuthenticated: (socket) => socket.on('error', () => undefined).destroy(),
    onIntroduction: (socket, caller) => respondToIntroduction(socket, caller, () => introduction),
    onRefused: () => undefined,
  });
  await repeatUntil(async () => {
    peerFiles.tryReload();
    const pods = listPods();
    const others = pods.filter(({ name }) => name !== identity.name);
    const discovery = staticDiscovery(others.map(({ peerAddress }) => peerAddress));
    const round = await contactAll(discovery, introduction, exchangeOverTls(context));
    const obstacle = findObstacle(identity.name, pods, round);
    if (obstacle === undefined) return true;
    throw new CodedError('not_ready', `this volume is empty, and ${obstacle}`);
  });
  await listener.close();
};

/** Why the node of an empty volume must not run yet, if there is a reason. */
const findObstacle = (
  self: NodeName,
  pods: readonly Pod[],
  { contacts, failures }: IntroductionRound,
): string | undefined => {
  const members = contacts
    .map(({ introduction }) => introduction)
    .filter(({ stage }) => stage === 'member');
  if (members.some(({ nonMemberReason }) => nonMemberReason === '')) return undefined;
  if (members[0] !== undefined) return explainRefusal(self, members[0]);
  const isVoter = pods.some(({ name, readReplica }) => name === self && !readReplica);
  if (!isVoter) return 'no voter with a cluster has answered yet';
  // By name, because a stale DNS record can lead to another pod.
  const answered = new Set<string>([self, ...contacts.map(({ name }) => name)]);
  if (pods.every(({ name }) => answered.has(name))) return undefined;
  return `a pod that has not answered yet may have a cluster: ${failures.join('; ')}`;
};

const explainRefusal = (
  self: NodeName,
  { nonMemberCode, nonMemberReason }: Introduction,
): string => {
  const seeGuide = 'See "A lost volume" in docs/guides/kubernetes.md';
  const otherVolume = `the cluster still has a member ${self} with another volume. ${seeGuide}`;
  const explanations: Record<MemberRefusal['code'], string> = {
    not_admitted:
      "the leader's sidecar has not admitted it yet. If that takes over two minutes, see its log",
    removed: `the Secret ${self}-peer has the key of a removed member. ${seeGuide}`,
    other_key: otherVolume,
    other_store: otherVolume,
  };
  const explanation = new Map(Object.entries(explanations)).get(nonMemberCode ?? '');
  return explanation === undefined
    ? `a member refuses it: ${nonMemberReason}. ${seeGuide} if that lasts`
    : `${explanation} (${nonMemberCode})`;
};

/**
 * If the node of `data` leads, admits each pod that waits at its own address, with a certificate
 * for its own name.
 *
 * @throws CodedError `not_ready` with the reasons, after it has tried all pods
 */
export const admitWaitingPods = async (
  data: string,
  peer: Pick<NodeConfig['peer'], 'certificate' | 'key' | 'ca'>,
  pods: readonly Pod[],
): Promise<void> => {
  const status = await unlessStopped(withLocalNode(data, (node) => node.status()));
  if (status?.role !== 'leader' || !status.ready) return;
  const members = new Map(status.members.map((member) => [member.name, member]));
  const self = members.get(status.name);
  const missing = pods.filter(({ name }) => !members.has(name));
  if (self === undefined || missing.length === 0) return;

  const identity = readDirectoryIdentity(data, systemEffects.files);
  const peerFiles = openPeerMaterial(peer, identity, systemEffects);
  const { contacts } = await contactAll(
    staticDiscovery(missing.map(({ peerAddress }) => peerAddress)),
    introductionOf({ ...self, storeId: identity.store }),
    exchangeOverTls({ cluster: identity.cluster, material: () => peerFiles.current() }),
  );
  const refusals: string[] = [];
  for (const { name, peerAddress, readReplica } of missing) {
    const contact = contacts.find((one) => one.name === name && one.address === peerAddress);
    // A removed member runs until the operator drops its pod.
    if (contact === undefined || contact.introduction.stage === 'member') continue;
    const member = initialMemberOf(contact);
    try {
      await withLocalNode(data, (node) => node.admitNode({ member, readReplica }));
      report(`admitted ${name}`);
    } catch (error) {
      const { message, code } = toCodedError(error);
      refusals.push(`cannot admit ${name}: ${message} (${code})`);
    }
  }
  if (refusals.length > 0) throw new CodedError('not_ready', refusals.join('; '));
};
