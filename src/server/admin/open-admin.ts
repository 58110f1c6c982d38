// Opens the admin socket and the admission of joining nodes.

import type { AuditLog } from '#audit/audit-log.ts';
import { Admission } from '#cluster/join/admission.ts';
import { toCodedError } from '#errors.ts';
import type { NodeUsers } from '#server/node-users.ts';
import type { RaftNode } from '#server/raft-node.ts';
import { ThrottledLog } from '#telemetry/throttled-log.ts';
import { createAdminService } from './admin-service.ts';
import { createAuditedRunner, openAdminSocket } from './admin-socket.ts';

export interface OpenAdmin {
  close(): Promise<void>;
}

/** @throws CodedError `storage_failed` when the socket cannot be opened */
export const openAdmin = async (
  node: RaftNode,
  audit: AuditLog,
  users: NodeUsers,
): Promise<OpenAdmin> => {
  const { config, effects, log, identity, material } = node.options;
  const { members, membership } = node.cluster;
  const admission = new Admission({
    cluster: identity.cluster,
    config,
    material,
    members,
    membership,
    authFile: () => users.text,
    log,
    refusals: new ThrottledLog(log, () => effects.clock.monotonicMs()),
    wallMs: () => effects.clock.wallMs(),
  });
  const socket = await openAdminSocket(config.node.data, effects.files, log, (channel) => {
    const runAudited = createAuditedRunner(audit, config.audit.onFailure === 'refuse');
    const service = createAdminService(channel, {
      self: identity.name,
      cluster: identity.cluster,
      members,
      membership,
      admission,
      users,
      runAudited,
      view: () => node.view(),
      alarms: () => node.alarms.active.map(({ name, message }) => `${name}: ${message}`),
    });
    // A malformed request must not end the node.
    channel.serve(service, { errorOf: toCodedError });
    return { onClose: () => admission.removeSigner(channel) };
  });
  return {
    close: async () => {
      admission.close();
      await socket?.close();
    },
  };
};
