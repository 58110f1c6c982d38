// Keeps a running node's certificates valid: reloads their files, takes part in renewal, starts it
// if this node has the CA keys, and raises the expiry alarms.

import { tryRefresh } from '#base/configured-files/file-group.ts';
import { pollUntil } from '#base/io/timers.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import { peerCalls } from '#cluster/peers/peer-calls.ts';
import { watchPeerCertificates } from '#cluster/peers/peer-certificates.ts';
import { AutomaticRenewal } from '#cluster/renewal/automatic-renewal.ts';
import { OwnCertificates } from '#cluster/renewal/own-certificates.ts';
import { RenewalRelay } from '#cluster/renewal/renewal-relay.ts';
import type { ReloadableMaterial } from '#security/tls/reloadable-material.ts';
import { materialPollIntervalMs } from '#security/tls/reloadable-material.ts';
import type { PeerMaterial } from '#security/tls/tls-options.ts';
import type { AuditedRunner } from '#server/admin/admin-socket.ts';
import type { ApiServers } from '#server/api/api-servers.ts';
import { expiryPollMs, updateExpiryAlarms } from './expiry-alarms.ts';
import type { RaftNode } from './raft-node.ts';

export interface CertificatesOptions {
  readonly node: RaftNode;
  readonly peerFiles: ReloadableMaterial<PeerMaterial>;
  readonly apiServers: ApiServers;
  readonly runAudited: AuditedRunner;
  readonly log: Logger;
}

export const openCertificates = (options: CertificatesOptions) => {
  const { node, peerFiles, apiServers, runAudited, log } = options;
  const { config, identity, effects, members, peers, alarms } = node;
  const { certificates: files, authority } = node.outsideFiles;
  const watch = watchPeerCertificates({
    material: peerFiles,
    log,
    keyPinOnRecord: () => members.record(identity.name)?.keyPin,
    ownKey: peers.ownKey,
    registerKey: (key) => node.membership.registerKey(key),
    onReloaded: (expiries) => {
      apiServers.broadcast((server) => server.setPeerExpiries(expiries));
      peers.update();
    },
  });
  const updateAlarms = async (): Promise<void> =>
    updateExpiryAlarms(
      await apiServers.expiries(),
      alarms,
      effects.clock.wallMs(),
      config.ca.manual,
      watch.refusal(),
    );
  const reload = async (): Promise<void> => {
    await tryRefresh(files);
    log.info({ peer: watch.reload().kind }, 'peer certificate');
    for (const report of await apiServers.reload()) log.info({ report }, 'reloaded');
    await updateAlarms();
  };
  const renewal = new RenewalRelay({
    self: identity,
    lifetimeMs: config.ca.lifetime,
    own: new OwnCertificates(config, identity, { files, clock: effects.clock }, log),
    files,
    members,
    peers,
    material: () => peerFiles.current(),
    catchUp: () => catchUp(node),
    reload,
    runAudited,
  });
  const poll = async (): Promise<void> => {
    const mayHaveChanged = await files.poll();
    watch.reload();
    if (mayHaveChanged) await apiServers.reload();
  };
  const running = new DisposableStack();
  running.use(setInterval(() => void poll(), materialPollIntervalMs));
  running.use(setInterval(() => void updateAlarms(), expiryPollMs));
  running.use(
    new AutomaticRenewal({ settings: config.ca, service: renewal, alarms, files: authority, log }),
  );
  return { renewal, reload, stop: () => running.dispose() };
};

/** Long enough for an election. */
const catchUpMs = 5000;

/** Resolves to whether this node has every entry that was committed before the call. */
const catchUp = ({
  raft,
  leadership,
  rounds,
  peers,
  state,
  effects,
}: RaftNode): Promise<boolean> => {
  let index: number | undefined;
  const readIndex = async (): Promise<number | undefined> => {
    const { leader } = raft.softState;
    if (!leadership.isLeader)
      return peers.calls.tryCall(leader, peerCalls.readIndex, null, catchUpMs);
    const reply = await rounds.request();
    return reply.kind === 'index' ? reply.index : undefined;
  };
  const hasCaughtUp = async (): Promise<boolean> => {
    index ??= await readIndex();
    return index !== undefined && state.view().commitIndex >= index;
  };
  return pollUntil(hasCaughtUp, catchUpMs, effects.clock);
};
