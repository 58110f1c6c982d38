// Opens the Raft log, the peer transport and the membership, then starts a RaftNode on them.
// Events that arrive before the node exists are dropped or declined; peers retry.

import { AddressRefresh } from '#cluster/bootstrap/address-refresh.ts';
import { Members } from '#cluster/membership/members.ts';
import type { MembershipChanges } from '#cluster/membership/membership-changes.ts';
import { openMembership } from '#cluster/membership/membership-maintenance.ts';
import { Introductions } from '#cluster/peers/introductions.ts';
import { OwnKey } from '#cluster/peers/own-key.ts';
import { PeerGate } from '#cluster/peers/peer-gate.ts';
import { EngineFingerprints } from '#cluster/peers/sqlite-versions.ts';
import { formatAddress } from '#config/config.ts';
import { seedsFileName } from '#data-directory/identity-file.ts';
import { readMemberList } from '#data-directory/node-files.ts';
import { closeOnFailure } from '#io/file-system.ts';
import { refused } from '#protocol/write-request.ts';
import { openConsensus } from '#replication/consensus.ts';
import { recoverInstallation } from '#snapshot/snapshots.ts';
import { ThrottledLog } from '#telemetry/throttled-log.ts';
import { openTransport } from '#transport/peer-transport.ts';
import type { Transport } from '#transport/transport.ts';
import { RaftNode, type RaftNodeOptions } from './raft-node.ts';

/** @throws CodedError if the log or the peer port cannot be opened */
export const openRaftNode = async (options: RaftNodeOptions): Promise<RaftNode> => {
  const { config, effects, identity, bootstrap, database, supervisor, onFatal, log } = options;
  let node: RaftNode | undefined;
  // Computed while the log is opened. It may fail if the writer is replaced meanwhile.
  const pendingEngine = supervisor.engine().catch(() => undefined);
  const consensus = await openConsensus({
    config,
    identity,
    database: (log) =>
      recoverInstallation(log, database, supervisor, config.node.data, effects.files),
    bootstrap,
    ...effects,
    onDurable: (sequence) => node?.onDurable(sequence),
    onSynced: (micros) => node?.onSynced(micros),
    onDiskFull: (full) => {
      if (node !== undefined) node.onDiskFull(full);
      else if (full) log.error('no disk space for the Raft log; waiting for space before starting');
    },
    onFailed: onFatal,
  });
  return closeOnFailure(
    () => consensus.log.close(),
    async () => {
      // Safe: no snapshot is being created or received yet.
      await supervisor.removeLeftovers(true);
      const members = new Members(
        identity.name,
        consensus.records,
        () => consensus.raft.softState.term,
      );
      const seeds = readMemberList(config.node.data, seedsFileName, effects.files);
      members.seed(seeds ?? [], identity.store);
      let transport: Transport | undefined;
      const introductions = new Introductions({
        self: identity.name,
        members,
        transport: () => transport,
        monotonicMs: () => effects.clock.monotonicMs(),
        onAddressChanged: () => node?.setPeersLater(),
      });
      const engines = new EngineFingerprints((await pendingEngine) ?? (await supervisor.engine()));
      const throttledLog = new ThrottledLog(log, () => effects.clock.monotonicMs());
      const gate = new PeerGate({
        self: identity.name,
        raft: consensus.raft,
        members,
        engines,
        introductions,
        trustedVoters: config.insecure.trustedVoters,
        transport: () => transport,
        log: throttledLog,
        monotonicMs: () => effects.clock.monotonicMs(),
        onAddressChanged: () => node?.setPeersLater(),
      });
      let changes: MembershipChanges | undefined;
      let addressRefresh: AddressRefresh | undefined;
      const ownKey = new OwnKey(identity.name, config.node.data, options.material(), effects);
      const peerTransport = await openTransport({
        cluster: identity.cluster,
        self: identity.name,
        storeId: identity.store,
        engine: engines.own,
        advertise: formatAddress(config.peer.advertise),
        listenHost: config.peer.listen.host,
        listenPort: config.peer.listen.port,
        material: options.material,
        keyHistory: () => ownKey.history,
        denied: (authenticated) => members.denial(authenticated),
        admit: (peer) => gate.admit(peer),
        policy: gate,
        onIntroduction: (socket, authenticated) => {
          if (addressRefresh === undefined) socket.destroy();
          else addressRefresh.respond(socket, authenticated);
        },
        onMessages: (_from, messages) => node?.onMessages(messages),
        onCall: (from, method, payload, reply) => {
          if (introductions.handleCall(method, reply)) return;
          if (changes?.handleCall(from, method, payload, reply) === true) return;
          if (node === undefined) reply('declined');
          else node.onCall(from, method, payload, reply);
        },
        onSnapshot: (from, snapshot, incoming) => node?.onSnapshot(from, snapshot, incoming),
        onLink: (name, up, reason) => {
          if (up) gate.onConnected(name);
          if (members.record(name) !== undefined) node?.onLink(name, up, reason);
          else if (up && members.all.length > 0) {
            throttledLog.warn(
              'non-member',
              { peer: name },
              'a peer that is not a known member connected',
            );
          }
        },
        onRefused: (address, reason, cause) => {
          if (options.probes.isRefusalOf(address)) return;
          node?.onRefused(cause);
          throttledLog.warn(
            cause,
            { address, reason },
            'a connection to the peer port was refused',
          );
        },
        monotonicMs: () => effects.clock.monotonicMs(),
        wallMs: () => effects.clock.wallMs(),
        random: () => effects.random.below(2 ** 32) / 2 ** 32,
      });
      transport = peerTransport;
      const cluster = openMembership(options, consensus, members, peerTransport, {
        drain: () => node?.driver.drain(),
        stepDown: async (to, waitMs) =>
          (await node?.stepDown({ to, waitMs })) ?? refused('not_ready', 'this node is starting'),
      });
      changes = cluster.membership;
      addressRefresh = new AddressRefresh({
        ...options,
        random: effects.random,
        members,
        isUp: (name) => cluster.membership.isUp(name),
        requestAddresses: () => introductions.refresh(),
        onAddressChanged: () => node?.setPeersLater(),
      });
      const components = {
        consensus,
        members,
        transport: peerTransport,
        gate,
        ownKey,
        removal: gate.removal,
        engines,
        addressRefresh,
        ...cluster,
      };
      node = new RaftNode(options, components);
      node.start();
      return node;
    },
  );
};
