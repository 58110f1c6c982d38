// The methods that a node serves on its admin socket. Those that change the cluster return after
// the commit.

import type { Channel } from '#base/ipc/channel.ts';
import type { ClusterOverview } from '#base/json/cluster-overview.ts';
import { version } from '#base/version.ts';
import type { Admission } from '#cluster/join/admission.ts';
import type { PurgeStep } from '#cluster/peers/purge-messages.ts';
import type { Order, RenewalService } from '#cluster/renewal/renewal-messages.ts';
import { readCertificates } from '#config/data-directory/pem-files.ts';
import { databaseSizes } from '#db/storage/database-files.ts';
import type {
  AdminDeny,
  AdminGrant,
  AdminMember,
  AdminOfflineJoin,
  AdminStatus,
  DenyContext,
  UsersChange,
  UsersChanged,
} from '#protocol/admin-rpc.ts';
import type { MemberRecord } from '#protocol/member.ts';
import { nodeId } from '#raft/types.ts';
import { removedUsers } from '#security/auth/auth-file.ts';
import { builtInAuthorityOf, parseCertificateBlocks } from '#security/tls/certificate.ts';
import type { ApiServers } from '#server/api/api-servers.ts';
import { tryMeasure } from '#server/disk/disk-monitor.ts';
import { lowBytesOf } from '#server/disk/disk-space.ts';
import type { NodeDenials } from '#server/node-denials.ts';
import type { NodeUsers } from '#server/node-users.ts';
import type { Purge } from '#server/purge/purge.ts';
import type { RaftNode } from '#server/raft-node.ts';
import type { ClusterTokenUses } from '#server/token-uses.ts';
import type { AuditedRunner } from './admin-socket.ts';
import { collectSafetyReport } from './safety-report.ts';

export interface AdminContext {
  readonly node: RaftNode;
  readonly overview: () => Promise<ClusterOverview>;
  readonly tokenUses: () => Promise<ClusterTokenUses>;
  /** Why /readyz would respond with 503, or an empty string. */
  readonly notReadyReason: () => Promise<string>;
  readonly analyze: ApiServers['analyze'];
  readonly admission: Admission;
  readonly users: NodeUsers;
  readonly denials: NodeDenials;
  readonly renewal: RenewalService;
  readonly purge: Purge;
  readonly runAudited: AuditedRunner;
}

export type AdminService = ReturnType<typeof createAdminService>;

/** The methods for one connection. */
export const createAdminService = (channel: Channel, context: AdminContext) => {
  const { node, overview, admission, users, denials, renewal, runAudited } = context;
  const { members, membership, leadership } = node;
  return {
    /** With `cluster`, first asks the members for their lag and alarms. */
    status: async (scope?: 'cluster'): Promise<AdminStatus> => {
      const reason = await context.notReadyReason();
      if (scope !== 'cluster') return describeNode(node, reason);
      const reported = await overview();
      return withReports(describeNode(node, reason), reported);
    },

    remove: (name: string) =>
      runAudited(`remove ${name}`, () => membership.request({ type: 'remove', name })),

    /** Makes a read replica a voter. */
    promote: (name: string) =>
      runAudited(`promote ${name}`, () => membership.request({ type: 'promote', name })),

    /** Transfers leadership to a voter (empty: any). Returns the new leader. */
    transfer: (to: string) => runAudited(`transfer ${to}`.trim(), () => leadership.transfer(to)),

    /** Applies the changes, if any, and returns the committed deny list. */
    deny: ({ deny, lift, reason }: AdminDeny) =>
      runAudited(`deny ${formatDenials(deny)} lift ${formatDenials(lift)}`, async () => {
        if (deny.length > 0) await membership.request({ type: 'deny', targets: deny, reason });
        if (lift.length > 0) await membership.request({ type: 'lift', targets: lift });
        return members.committed.denied;
      }),

    /** What `stockade deny` needs to know before a change. */
    denyContext: (): DenyContext => ({
      denied: members.committed.denied,
      users: users.text,
      certificateUser: node.config.http.certificateUser,
      trustsOtherCa: trustsOtherCa(node),
    }),

    confirmDenials: () => denials.confirm(),

    /** Opens grants, with this connection as their signer until it closes. */
    grant: ({ grants, ttlMs }: { grants: readonly AdminGrant[]; ttlMs: number }) =>
      runAudited(`admit ${grants.map(({ name }) => name).join(', ')}`, () =>
        admission.grant(channel, grants, ttlMs),
      ),

    /** Makes this connection the signer of open grants, after the node has restarted. */
    signFor: (names: readonly string[]) =>
      runAudited(`sign for ${names.join(', ')}`, () => admission.signFor(channel, names)),

    /** Adds a node as a member. Idempotent. */
    admitOffline: (request: AdminOfflineJoin) =>
      runAudited(`admit ${request.name} by file`, () => admission.admitOffline(request)),

    /** Like `admitOffline`, for a node that has its certificates and configuration. */
    admitNode: ({ member, readReplica }: { member: MemberRecord; readReplica: boolean }) =>
      runAudited(`admit ${member.name} with key ${member.keyPin}`, () =>
        admission.admitNode(member, readReplica),
      ),

    /** Has a member take one step of a purge. */
    purge: ({ member, step }: { member: string; step: PurgeStep }) =>
      context.purge.ask(member, step),

    safetyReport: () => collectSafetyReport(node),

    surveyCertificates: (scope?: 'connected') => renewal.surveyCertificates(scope),

    orderCertificates: (request: { name: string; order: Order }) =>
      renewal.orderCertificates(request),

    getUsers: () => users.textToEdit(),

    tokenUses: () => context.tokenUses(),

    /** Finds what statements would access, so that `stockade user` can check table rules. */
    analyze: context.analyze,

    setUsers: (change: UsersChange) =>
      runAudited('change users', async (): Promise<UsersChanged> => {
        const [usersBefore, deniedBefore] = [users.text, members.committed.denied];
        const changed = await users.replace(change);
        const removed = removedUsers(usersBefore, change.text);
        if (removed.length === 0) return changed;
        return { ...changed, removal: { removed, deniedBefore, ...(await denials.confirm()) } };
      }),
  };
};

const trustsOtherCa = ({ config: { http }, outsideFiles }: RaftNode): boolean => {
  if (http.clientCa === undefined) return false;
  try {
    return parseCertificateBlocks(readCertificates(http.clientCa, outsideFiles.certificates)).some(
      ({ subject }) => builtInAuthorityOf(subject) === undefined,
    );
  } catch {
    // The node goes on with the file that it read last. This must not prevent a denial.
    return true;
  }
};

const describeNode = (node: RaftNode, notReadyReason: string): AdminStatus => {
  const { leader, role, voter, term, commitIndex, appliedIndex } = node.state.view();
  const archive = node.backups?.archiver.status();
  return {
    name: node.identity.name,
    cluster: node.identity.cluster,
    version,
    role,
    voter,
    term,
    commitIndex,
    appliedIndex,
    leader: leader?.name ?? '',
    ready: notReadyReason === '',
    ...(notReadyReason !== '' && { notReadyReason }),
    ...(archive && {
      archive: { archivedIndex: archive.archived_index, lagSeconds: archive.lag_seconds },
    }),
    disk: describeDisk(node),
    alarms: node.alarms.active.map(({ name, message }) => `${name}: ${message}`),
    members: describeMembers(node).map((member) => ({ ...member, ...lagOf(node, member) })),
  };
};

const describeDisk = ({ disk, config, effects }: RaftNode): AdminStatus['disk'] => ({
  freeBytes: disk.state.freeBytes,
  totalBytes: disk.state.totalBytes,
  refusalBytes: lowBytesOf(disk.state),
  ...tryMeasure(() => {
    const { databaseBytes, logBytes } = databaseSizes(config.node.data, effects.files);
    return { databaseBytes: databaseBytes + logBytes };
  }),
});

/** What this node knows without asking: its own lag and, as the leader, that of its followers. */
const lagOf = (
  { identity, writes, checker, followers }: RaftNode,
  { name, up }: AdminMember,
): Pick<AdminMember, 'lagEntries' | 'applyingSeconds'> => {
  const { feed, commitIndex } = writes;
  const [appliedIndex, applyingMs = 0] =
    name === identity.name
      ? [feed.appliedIndex, feed.stalledMs]
      : [checker.appliedIndexOf(name), followers.reportOf(nodeId(name))?.applyingMs];
  if (!up || appliedIndex === undefined) return {};
  return {
    lagEntries: Math.max(0, commitIndex - appliedIndex),
    ...(applyingMs >= 1000 && { applyingSeconds: Math.floor(applyingMs / 1000) }),
  };
};

const withReports = (status: AdminStatus, overview: ClusterOverview): AdminStatus => ({
  ...status,
  members: status.members.map((member) => {
    const { lag_entries: lagEntries, applying_seconds: applyingSeconds } =
      overview.members.find(({ id }) => id === member.name) ?? {};
    const alarms = overview.alarms
      .filter(({ node }) => node === member.name)
      .map(({ name, message }) => `${name}: ${message}`);
    const answered = !overview.unanswered.includes(member.name);
    return {
      ...member,
      ...(lagEntries !== undefined && { lagEntries }),
      ...(applyingSeconds !== undefined && { applyingSeconds }),
      answered,
      ...(answered && { alarms }),
    };
  }),
});

const formatDenials = (denials: AdminDeny['deny']): string =>
  `[${denials.map(({ name, serial }) => (name === '' ? serial : name)).join(', ')}]`;

const describeMembers = ({
  identity,
  members,
  membership,
  peers,
}: RaftNode): readonly AdminMember[] =>
  members.all.map((member) => {
    const { name, readReplica, keyPin, peerAddress, apiUrl } = member;
    const up = name === identity.name || peers.transport.isUp(name);
    return {
      name,
      keyPin,
      peerAddress,
      apiUrl,
      role: membership.isVoter(name) ? 'voter' : readReplica === true ? 'read-replica' : 'learner',
      up,
      ...(members.isDenied(member) && { denied: true }),
      ...(name === identity.name ? {} : membership.progressOf(name)),
    };
  });
