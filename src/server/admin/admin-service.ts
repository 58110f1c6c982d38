// The node's side of the admin socket methods (see admin-rpc.ts).

import type { Admission } from '#cluster/join/admission.ts';
import type { Members } from '#cluster/membership/members.ts';
import type { MembershipChanges } from '#cluster/membership/membership-changes.ts';
import type { ClusterId, NodeName } from '#identity/names.ts';
import {
  type AdminDeny,
  type AdminMember,
  adminAdmitNode,
  adminAdmitOffline,
  adminDeny,
  adminGrant,
  adminPromote,
  adminRemove,
  adminSignFor,
  adminStatus,
  adminTransfer,
} from '#ipc/admin-rpc.ts';
import type { Channel } from '#ipc/channel.ts';
import type { ViewPush } from '#server/api/node-rpc.ts';
import { version } from '#version.ts';
import type { AuditedRunner } from './admin-socket.ts';

export interface AdminContext {
  readonly self: NodeName;
  readonly cluster: ClusterId;
  readonly members: Members;
  readonly membership: MembershipChanges;
  readonly admission: Admission;
  readonly runAudited: AuditedRunner;
  readonly view: () => ViewPush;
  /** Messages of the active alarms. */
  readonly alarms: () => readonly string[];
}

/** Registers the methods on one connection. */
export const serveAdmin = (channel: Channel, context: AdminContext): void => {
  const { membership, admission, runAudited } = context;
  channel.serve(adminStatus, (_request, reply) => {
    const { leader, ready, role, voter, term, commitIndex, appliedIndex } = context.view();
    reply({
      kind: 'done',
      value: {
        name: context.self,
        cluster: context.cluster,
        version,
        role,
        voter,
        term,
        commitIndex,
        appliedIndex,
        leader: leader?.name ?? '',
        // As in /readyz, a node without a leader is not ready.
        ready: ready && (leader !== undefined || role === 'leader'),
        alarms: context.alarms(),
        members: describeMembers(context),
      },
    });
  });
  channel.serve(adminRemove, ({ name }, reply) => {
    runAudited(`remove ${name}`, reply, () =>
      membership.request({ type: 'remove', name }).then(() => null),
    );
  });
  channel.serve(adminPromote, ({ name }, reply) => {
    runAudited(`promote ${name}`, reply, () =>
      membership.request({ type: 'promote', name }).then(() => null),
    );
  });
  channel.serve(adminTransfer, ({ to }, reply) => {
    const transfer = () => membership.leadership.transfer(to).then((leader) => ({ leader }));
    runAudited(`transfer ${to}`.trim(), reply, transfer);
  });
  channel.serve(adminDeny, ({ deny, lift, reason }, reply) => {
    const action = `deny ${formatDenials(deny)} lift ${formatDenials(lift)}`;
    const change = () => changeDenied(context, { deny, lift, reason });
    runAudited(action, reply, () => change().then(() => context.members.committed.denied));
  });
  channel.serve(adminGrant, ({ grants, ttlMs }, reply) => {
    const names = grants.map(({ name }) => name).join(', ');
    runAudited(`admit ${names}`, reply, () => admission.grant(channel, grants, ttlMs));
  });
  channel.serve(adminAdmitOffline, (request, reply) => {
    runAudited(`admit ${request.name} by file`, reply, () => admission.admitOffline(request));
  });
  channel.serve(adminAdmitNode, ({ member, readReplica }, reply) => {
    runAudited(`admit ${member.name} with key ${member.keyPin}`, reply, () =>
      admission.admitNode(member, readReplica).then(() => null),
    );
  });
  channel.serve(adminSignFor, ({ names }, reply) => {
    runAudited(`sign for ${names.join(', ')}`, reply, () =>
      admission.signFor(channel, names).then(() => null),
    );
  });
};

const formatDenials = (denials: AdminDeny['deny']): string =>
  `[${denials.map(({ name, serial }) => (name === '' ? serial : name)).join(', ')}]`;

const changeDenied = async (
  { membership }: AdminContext,
  { deny, lift, reason }: AdminDeny,
): Promise<void> => {
  if (deny.length > 0) await membership.request({ type: 'deny', targets: deny, reason });
  if (lift.length > 0) await membership.request({ type: 'lift', targets: lift });
};

const describeMembers = ({ self, members, membership }: AdminContext): readonly AdminMember[] =>
  members.all.map(({ name, readReplica, keyPin, peerAddress, apiUrl }) => {
    const up = name === self || membership.isUp(name);
    // A connected member has a new certificate, even if an old one with the same key is denied.
    const denied = members.committed.denied.some(
      (denial) => denial.name === name || (!up && denial.keyPin === keyPin),
    );
    return {
      name,
      keyPin,
      peerAddress,
      apiUrl,
      role: membership.isVoter(name) ? 'voter' : readReplica === true ? 'read-replica' : 'learner',
      up,
      ...(denied ? { denied } : {}),
      ...(name === self ? {} : membership.progressOf(name)),
    };
  });
