// Opens the admin socket and the admission of joining nodes.

import { tryRefresh } from '#base/configured-files/file-group.ts';
import { toCodedError } from '#base/errors.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import { ThrottledLog } from '#base/telemetry/throttled-log.ts';
import { Admission } from '#cluster/join/admission.ts';
import type { RenewalService } from '#cluster/renewal/renewal-messages.ts';
import type { PeerMaterial } from '#security/tls/tls-options.ts';
import type { NodeUsers } from '#server/node-users.ts';
import { Purge } from '#server/purge/purge.ts';
import type { RaftNode } from '#server/raft-node.ts';
import { offeredSettings } from '#server/voters/offered-settings.ts';
import { type AdminContext, createAdminService } from './admin-service.ts';
import { type AuditedRunner, openAdminSocket } from './admin-socket.ts';

export interface AdminOptions {
  readonly node: RaftNode;
  readonly overview: AdminContext['overview'];
  readonly tokenUses: AdminContext['tokenUses'];
  readonly notReadyReason: AdminContext['notReadyReason'];
  readonly analyze: AdminContext['analyze'];
  readonly material: () => PeerMaterial;
  readonly runAudited: AuditedRunner;
  readonly renewal: RenewalService;
  readonly users: NodeUsers;
  readonly denials: AdminContext['denials'];
  readonly log: Logger;
}

export interface OpenAdmin {
  close(): Promise<void>;
}

/** @throws CodedError `storage_failed` when the socket cannot be opened */
export const openAdmin = async (options: AdminOptions): Promise<OpenAdmin> => {
  const { node, overview, notReadyReason, analyze, material, runAudited, renewal, users, log } =
    options;
  const { config, effects, identity, members, membership } = node;
  const admission = new Admission({
    cluster: identity.cluster,
    config,
    material,
    members,
    membership,
    authFile: () => users.text,
    settings: async () => {
      await tryRefresh(node.outsideFiles.storeFile);
      return offeredSettings(config, node.outsideFiles.storeFile);
    },
    sqlite: () => node.writes.feed.engine?.sqlite ?? '',
    log,
    refusals: new ThrottledLog(log, () => effects.clock.monotonicMs()),
    wallMs: () => effects.clock.wallMs(),
  });
  const purge = new Purge(node, runAudited);
  const socket = await openAdminSocket(config.node.data, effects.files, (channel) => {
    const context = {
      node,
      overview,
      notReadyReason,
      analyze,
      admission,
      users,
      denials: options.denials,
      tokenUses: options.tokenUses,
      renewal,
      purge,
      runAudited,
    };
    const service = createAdminService(channel, context);
    // A malformed request must not end the node.
    channel.serve(service, { errorOf: toCodedError });
    return { onClose: () => admission.removeSigner(channel) };
  });
  return {
    close: async () => {
      admission.close();
      await socket.close();
    },
  };
};
